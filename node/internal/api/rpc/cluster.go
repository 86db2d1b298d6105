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

// Cluster is one node's view of all nodes, for calls that may be answered either by another node or by this node itself.
type Cluster struct {
	Self  string
	Peers *peer.Client
	Raft  Raft

	Name         func(node string) string
	QueryTimeout func(lan time.Duration) time.Duration // extends a timeout for the round trips of slow links
	AsError      func(error) *api.Error                // converts a local error to the form in which another node would receive it

	whyAbsent  func(node string) string
	forSession bool
}

// ForSession returns a Cluster for which Proxy uses mesh.ProtoSession.
func (cl Cluster) ForSession() Cluster {
	cl.forSession = true
	return cl
}

// Skipping returns a Cluster that does not call the nodes for which why returns a reason, such as that the node is down.
func (cl Cluster) Skipping(why func(node string) string) Cluster {
	cl.whyAbsent = why
	return cl
}

// AbsentError is the error for a node that was not called. Its text is the reason.
type AbsentError string

func (e AbsentError) Error() string { return string(e) }

// On sends the call to one node, without retrying, or runs here if that is this node. If the node does not answer, the error names it.
func On[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q, here Func[Q, A]) (answer A, err error) {
	if node == cl.Self {
		return here(ctx, q)
	}
	if Spec(c).wasForwarded(ctx) { // forward only once, or two nodes that disagree would pass the call back and forth
		return answer, &api.Error{Code: api.CodeConflict, Message: "the service has just moved to another node", Hint: "Try again."}
	}
	answer, err = askUnlessAbsent(ctx, c, cl, node, q)
	return answer, cl.explain(node, err)
}

// OnEach sends the call to all the nodes in parallel, without retrying. For this node it runs here instead.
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
		answer, err := askUnlessAbsent(ctx, c, cl, node, q)
		if transport, silent := errors.AsType[*url.Error](err); silent { // drop the internal URL, which means nothing to users
			err = fmt.Errorf("%s: %w", Silent, transport.Err)
		}
		return answer, err
	})
}

func askUnlessAbsent[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q) (answer A, err error) {
	if cl.whyAbsent != nil {
		if why := cl.whyAbsent(node); why != "" {
			return answer, AbsentError(why)
		}
	}
	return Ask(ctx, c, cl.Peers, node, q)
}

// Proxy makes the call with the headers of r, and copies the response or the upgraded connection to w. If it returns an error, it has written
// nothing.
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
		ErrorLog: log.New(io.Discard, "", 0), // nothing is logged: the client sees that the stream has broken off
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.Method, pr.Out.URL = method, to
			pr.Out.Body, pr.Out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			maps.Copy(pr.Out.Header, header)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = failed }}
	proxy.ServeHTTP(w, r)
	return cl.explain(node, err)
}

// Answers has each node's result of OnEach, in the order in which the nodes were given.
type Answers[A any] []peer.Answer[A]

// Split returns the values of the nodes that answered, and for each other node the reason why it did not, both by node id.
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

// Silent returns the ids of the nodes that gave no answer for an unknown reason: they are neither known to be absent, nor too old.
func (all Answers[A]) Silent() (nodes []string) {
	for _, a := range all {
		hasReason := errors.As(a.Err, new(AbsentError)) || errors.Is(a.Err, peer.ErrNoRoute)
		if a.Err != nil && !hasReason || errors.Is(a.Err, AbsentError(Silent)) {
			nodes = append(nodes, a.Node)
		}
	}
	return nodes
}

// Silent is the reason shown for a node that did not answer, if nothing more specific is known.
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

// explain turns a failure to reach a node into an error for users. An error that the node itself returned is left unchanged.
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
