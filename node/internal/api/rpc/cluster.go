package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const membersHint = "See isonomia members."

// Cluster is the nodes as one of them sees them. It is for calls that this node may have to answer itself.
type Cluster struct {
	Self  string
	Peers *peer.Client
	Raft  Raft

	Name         func(node string) string
	QueryTimeout func(lan time.Duration) time.Duration // adds the time of slow links
	AsError      func(error) *api.Error                // returns a local error as another node would get it

	whyAbsent  func(node string) string
	forSession bool
}

// ForSession returns a Cluster for which Proxy uses mesh.ProtoSession.
func (cl Cluster) ForSession() Cluster {
	cl.forSession = true
	return cl
}

// Skipping returns a Cluster that does not wait for the other nodes for which why has a reason.
func (cl Cluster) Skipping(why func(node string) string) Cluster {
	cl.whyAbsent = why
	return cl
}

// AbsentError is the reason why a node was skipped.
type AbsentError string

func (e AbsentError) Error() string { return string(e) }

// On has one node answer the call, once; here does so for this node. If there is no answer, the error names the node.
func On[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q, here Func[Q, A]) (answer A, err error) {
	if node == cl.Self {
		return here(ctx, q)
	}
	if Spec(c).wasForwarded(ctx) { // two nodes that disagree would pass it back and forth
		return answer, &api.Error{Code: api.CodeConflict, Message: "the service has just moved to another node", Hint: "Try again."}
	}
	answer, err = askPresent(ctx, c, cl, node, q)
	return answer, cl.explain(node, err)
}

// OnEach has the nodes answer the call at the same time, each once; here does so for this node.
func OnEach[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, nodes []string, q Q, here Func[Q, A]) Answers[A] {
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cl.QueryTimeout(c.Timeout))
		defer cancel()
	}
	return peer.Each(nodes, func(node string) (A, error) {
		if node == cl.Self {
			return here(ctx, q)
		}
		answer, err := askPresent(ctx, c, cl, node, q)
		if transport, silent := errors.AsType[*url.Error](err); silent { // its URL means nothing to people
			err = fmt.Errorf("%s: %w", Silent, transport.Err)
		}
		return answer, err
	})
}

func askPresent[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q) (answer A, err error) {
	if cl.whyAbsent != nil {
		if why := cl.whyAbsent(node); why != "" {
			return answer, AbsentError(why)
		}
	}
	return Ask(ctx, c, cl.Peers, node, q)
}

// Proxy makes the call with the headers of r, and copies the answer or the upgraded connection to w. After an error
// nothing has been written.
func Proxy[Q, A any](c Call[Q, A], w http.ResponseWriter, r *http.Request, cl Cluster, node string, q Q, header http.Header) error {
	body, err := Spec(c).encode(q)
	if err != nil {
		return fmt.Errorf("encode %s: %w", c.Pattern, err)
	}
	method, uri := Spec(c).target()
	to, err := url.Parse("http://" + node + uri)
	if err != nil {
		return err
	}
	transport := cl.Peers.Transport()
	if cl.forSession {
		transport = cl.Peers.SessionTransport()
	}
	proxy := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1,
		ErrorLog: log.New(io.Discard, "", 0), // the client sees a stream that breaks off
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.Method, pr.Out.URL = method, to
			pr.Out.Body, pr.Out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			maps.Copy(pr.Out.Header, header)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = failed }}
	proxy.ServeHTTP(w, r)
	return cl.explain(node, err)
}

// Answers are in the order in which the nodes were named.
type Answers[A any] []peer.Answer[A]

// Split returns the values, and the reasons why the others are missing, by node id.
func (all Answers[A]) Split() (values map[string]A, missing map[string]string) {
	values, missing = map[string]A{}, map[string]string{}
	for _, a := range all {
		if a.Err != nil {
			missing[a.Node] = whyUnanswered(a.Err)
		} else {
			values[a.Node] = a.Value
		}
	}
	return values, missing
}

// Silent is the reason for a missing answer if no more is known.
const Silent = "it does not answer"

func whyUnanswered(err error) string {
	switch {
	case errors.As(err, new(AbsentError)):
		return err.Error()
	case errors.Is(err, peer.ErrNoRoute):
		return "the node's release is too old"
	}
	return Silent
}

// explain turns the lack of an answer into an error for people. The node's own refusal stays as it is.
func (cl Cluster) explain(node string, err error) error {
	if err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	if errors.As(err, new(AbsentError)) || errors.Is(err, peer.ErrNoRoute) {
		return &api.Error{Code: api.CodeUnreachable, Message: "ask " + cl.Name(node) + ": " + whyUnanswered(err), Hint: membersHint}
	}
	if transport := (*url.Error)(nil); errors.As(err, &transport) {
		err = transport.Err // without the URL
	}
	return &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("node %s does not answer: %v", cl.Name(node), err), Hint: membersHint}
}
