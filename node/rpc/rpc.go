// Package rpc declares the calls between nodes. Client and server share each declaration, which has the request and response types, who may call, and
// whether the call may be retried.
//
// Nodes of different releases talk to each other during an upgrade, so a call's pattern and encoding must never change.
package rpc

import (
	"encoding/json"
	"net/url"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Callers says which nodes may make a call. The zero value admits none.
type Callers int

// The values of Callers.
const (
	Members   Callers = iota + 1 // any member, including workers
	Managers                     // only manager nodes
	Holders                      // managers, and the nodes that run the service that the request is about
	Users                        // like Holders, plus the nodes that run a service that depends on the requested service
	Concerned                    // any member, but the handler must serve only what concerns the calling node
	AsRoute                      // a route of the public API, which has its own authorisation and handler
)

// Spec is the declaration of a call, without its request and response types.
type Spec struct {
	Pattern string // HTTP method and path
	From    Callers

	// Idempotent allows resending the call after it may have arrived. A GET must be idempotent, because net/http retries GETs by itself.
	Idempotent bool
	Bulk       bool // the call uses separate streams, so that short calls do not wait behind its data
	CBOR       bool // encode with CBOR instead of JSON

	// Timeout limits OnLeader and OnEach on a LAN, and is extended for slow links. With 0, only the context limits them.
	Timeout time.Duration
	// FirstTry is how long OnLeader waits for a remote leader before it resends the call. 0 means the whole Timeout.
	FirstTry time.Duration

	query string
}

// Call declares a call with request type Q and response type A. []byte and Text are sent unchanged, None as an empty body, and other types as JSON.
//
// Calls are made and served by functions and not by methods, because a method would be compiled for each declared call, in each package that sees it.
type Call[Q, A any] Spec

type (
	// None is the type of an empty request or response body.
	None struct{}
	// Text is a body that is a plain string, without JSON quoting.
	Text string
	// Stream marks a streamed body of any length; see Open and Send.
	Stream struct{}
)

// WithQuery returns a copy of the call with the given URL query parameters.
func (c Call[Q, A]) WithQuery(query url.Values) Call[Q, A] {
	c.query = query.Encode()
	return c
}

// Within returns a copy of the call with a different Timeout.
func (c Call[Q, A]) Within(timeout time.Duration) Call[Q, A] {
	c.Timeout = timeout
	return c
}

func (s Spec) methodAndURI() (method, uri string) {
	method, uri, _ = strings.Cut(s.Pattern, " ")
	if s.query != "" {
		uri += "?" + s.query
	}
	return method, uri
}

func (s Spec) encodeBody(v any) ([]byte, error) {
	switch v := v.(type) {
	case None:
		return nil, nil
	case []byte:
		return v, nil
	case Text:
		return []byte(v), nil
	}
	if s.CBOR {
		return cbor.Marshal(v)
	}
	return json.Marshal(v)
}

func (s Spec) decodeBody(body []byte, into any) error {
	switch v := into.(type) {
	case *None:
	case *[]byte:
		*v = body
	case *Text:
		*v = Text(body)
	default:
		if s.CBOR {
			return cbor.Unmarshal(body, into)
		}
		return json.Unmarshal(body, into)
	}
	return nil
}
