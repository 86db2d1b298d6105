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
)

const membersHint = "See isonomia members."

// Cluster is one node's view of the cluster, for calls that the local node may have to answer itself.
type Cluster struct {
	Self  string
	Peers *Client
	Raft  Raft

	Name         func(node string) string
	QueryTimeout func(lan time.Duration) time.Duration // extends a LAN timeout for slow links
	AsError      func(error) *api.Error                // converts a local error to the form in which another node would receive it

	skipReason func(node string) string
	forSession bool
}

// ForSession returns a copy of cl with which Proxy uses mesh.ProtoSession.
func (cl Cluster) ForSession() Cluster {
	cl.forSession = true
	return cl
}

// Skipping returns a copy of cl that does not call the nodes for which why returns a reason.
func (cl Cluster) Skipping(why func(node string) string) Cluster {
	cl.skipReason = why
	return cl
}

// AbsentError is the reason why a node was skipped; see Cluster.Skipping.
type AbsentError string

func (e AbsentError) Error() string { return string(e) }

// On runs a call once on the given node; if that is the local node, it calls here instead. If the node does not answer, the error names it.
func On[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q, here Func[Q, A]) (answer A, err error) {
	if node == cl.Self {
		return here(ctx, q)
	}
	if Spec(c).wasForwarded(ctx) { // do not forward twice, or two nodes that disagree on where a service runs would pass the call back and forth
		return answer, &api.Error{Code: api.CodeConflict, Message: "the service has just moved to another node", Hint: "Try again."}
	}
	answer, err = askUnlessNodeSkipped(ctx, c, cl, node, q)
	return answer, cl.toUserError(node, err)
}

// OnEach runs a call once on each of the nodes, in parallel. For the local node, it calls here instead.
func OnEach[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, nodes []string, q Q, here Func[Q, A]) Answers[A] {
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cl.QueryTimeout(c.Timeout))
		defer cancel()
	}
	return Each(nodes, func(node string) (A, error) {
		if node == cl.Self {
			return here(ctx, q)
		}
		answer, err := askUnlessNodeSkipped(ctx, c, cl, node, q)
		if transport, silent := errors.AsType[*url.Error](err); silent { // drop the internal URL, which means nothing to users
			err = fmt.Errorf("%s: %w", Silent, transport.Err)
		}
		return answer, err
	})
}

func askUnlessNodeSkipped[Q, A any](ctx context.Context, c Call[Q, A], cl Cluster, node string, q Q) (answer A, err error) {
	if cl.skipReason != nil {
		if why := cl.skipReason(node); why != "" {
			return answer, AbsentError(why)
		}
	}
	if answer, err = Ask(ctx, c, cl.Peers, node, q); errors.Is(err, ErrNodeIsDown) {
		return answer, ErrNodeIsDown
	}
	return answer, err
}

// Proxy forwards r to a node as the given call, and copies the response or the upgraded connection to w. If it returns an error, nothing has been
// written.
func Proxy[Q, A any](c Call[Q, A], w http.ResponseWriter, r *http.Request, cl Cluster, node string, q Q, header http.Header) error {
	body, err := Spec(c).encodeBody(q)
	if err != nil {
		return fmt.Errorf("encode %s: %w", c.Pattern, err)
	}
	method, uri := Spec(c).methodAndURI()
	to, err := url.Parse("http://" + node + uri)
	if err != nil {
		return err
	}
	transport := cl.Peers.rpc.Transport
	if cl.forSession {
		transport = cl.Peers.session.Transport
	}
	proxy := &httputil.ReverseProxy{Transport: transport, FlushInterval: -1,
		ErrorLog: log.New(io.Discard, "", 0), // no logging is needed: the client sees the stream break off
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.Method, pr.Out.URL = method, to
			pr.Out.Body, pr.Out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			maps.Copy(pr.Out.Header, header)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = failed }}
	proxy.ServeHTTP(w, r)
	return cl.toUserError(node, err)
}

// Answers are the results of OnEach, in the order of its nodes argument.
type Answers[A any] []Answer[A]

// Split returns the successful answers, and the reason for each missing answer, both by node id.
func (all Answers[A]) Split() (values map[string]A, missing map[string]string) {
	values, missing = map[string]A{}, map[string]string{}
	for _, a := range all {
		if a.Err != nil {
			missing[a.Node] = missingAnswerReason(a.Err)
		} else {
			values[a.Node] = a.Value
		}
	}
	return values, missing
}

// Silent returns the ids of the nodes that gave no answer for an unknown reason: they are neither known to be absent, nor too old.
func (all Answers[A]) Silent() (nodes []string) {
	for _, a := range all {
		hasReason := errors.As(a.Err, new(AbsentError)) || errors.Is(a.Err, ErrNoRoute)
		if a.Err != nil && !hasReason || errors.Is(a.Err, AbsentError(Silent)) {
			nodes = append(nodes, a.Node)
		}
	}
	return nodes
}

// Silent is the reason shown for a node that did not answer, if nothing more specific is known.
const Silent = "it does not answer"

func missingAnswerReason(err error) string {
	if absent, ok := errors.AsType[AbsentError](err); ok {
		return absent.Error()
	}
	if errors.Is(err, ErrNoRoute) {
		return "the node's release is too old"
	}
	return Silent
}

// toUserError converts a failure to reach a node into an error for users. An *api.Error from the node itself is returned unchanged.
func (cl Cluster) toUserError(node string, err error) error {
	if err == nil || errors.As(err, new(*api.Error)) {
		return err
	}
	if errors.As(err, new(AbsentError)) || errors.Is(err, ErrNoRoute) {
		return &api.Error{Code: api.CodeUnreachable, Message: "ask " + cl.Name(node) + ": " + missingAnswerReason(err), Hint: membersHint}
	}
	if transport := (*url.Error)(nil); errors.As(err, &transport) {
		err = transport.Err // drop the internal URL, which means nothing to users
	}
	return &api.Error{Code: api.CodeUnreachable, Message: fmt.Sprintf("node %s does not answer: %v", cl.Name(node), err), Hint: membersHint}
}
