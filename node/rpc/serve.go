package rpc

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Func is a function that serves a call.
type Func[Q, A any] = func(context.Context, Q) (A, error)

// Handler pairs the declaration of a call with the function that serves it.
type Handler struct {
	Spec
	serve func(Gate, http.ResponseWriter, *http.Request) error
}

// Gate authorises incoming calls. Each check returns an error unless the calling node, taken from the context, has that role.
type Gate struct {
	Manager      func(ctx context.Context) error
	Holder, User func(ctx context.Context, system, service string) error
	Refuse       func(http.ResponseWriter, error)
}

// Mux returns the HTTP handlers for short calls and for Bulk calls. public serves the calls that are declared AsRoute.
func (g Gate) Mux(handlers []Handler, public http.Handler) (short, bulk http.Handler) {
	shortMux, bulkMux := http.NewServeMux(), http.NewServeMux()
	for _, h := range handlers {
		mux := shortMux
		if h.Bulk {
			mux = bulkMux
		}
		mux.HandleFunc(h.Pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := h.serve(g, w, r); err != nil {
				g.Refuse(w, err)
			}
		})
	}
	shortMux.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		public.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), forwardedCallContextKey{}, r.Method+" "+r.URL.Path)))
	})
	return shortMux, bulkMux
}

type forwardedCallContextKey struct{}

// wasForwarded reports whether ctx belongs to this same call, received from another node.
func (s Spec) wasForwarded(ctx context.Context) bool {
	return ctx.Value(forwardedCallContextKey{}) == s.Pattern
}

func (g Gate) authorize(ctx context.Context, from Callers, request any) error {
	switch about, named := request.(serviceScopedRequest); {
	case from == Members, from == Concerned:
		return nil
	case from == Managers:
		return g.Manager(ctx)
	case from == Holders && named:
		system, service := about.service()
		return g.Holder(ctx, system, service)
	case from == Users && named:
		system, service := about.service()
		return g.User(ctx, system, service)
	}
	return &api.Error{Code: api.CodeDenied, Message: "this request is not allowed from another node"}
}

// Serve returns a Handler that serves the call with f.
func Serve[Q, A any](c Call[Q, A], f Func[Q, A]) Handler {
	return newEncodedBodyHandler(c, func(ctx context.Context, q Q, _ []byte) ([]byte, error) {
		answer, err := f(ctx, q)
		if err != nil {
			return nil, err
		}
		return Spec(c).encodeBody(answer)
	})
}

// ServeEncoded is like Serve, for a function that takes and returns the encoded bodies.
func ServeEncoded[Q, A any](c Call[Q, A], f Func[[]byte, []byte]) Handler {
	return newEncodedBodyHandler(c, func(ctx context.Context, _ Q, body []byte) ([]byte, error) { return f(ctx, body) })
}

func newEncodedBodyHandler[Q, A any](c Call[Q, A], f func(context.Context, Q, []byte) ([]byte, error)) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		var q Q
		body, err := Spec(c).authorizeAndRead(g, w, r, &q)
		if err != nil {
			return err
		}
		answer, err := f(r.Context(), q, body)
		if err == nil {
			_, _ = w.Write(answer) // a write error only means that the caller has disconnected
		}
		return err
	}}
}

// ServeStream is like Serve, for a response that is a Stream. f may return an error only if it has written nothing.
func ServeStream[Q, A any](c Call[Q, A], f func(context.Context, http.ResponseWriter, Q) error) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		var q Q
		if _, err := Spec(c).authorizeAndRead(g, w, r, &q); err != nil {
			return err
		}
		return f(r.Context(), w, q)
	}}
}

// ServeRaw is like Serve, for an HTTP handler that reads the request itself.
func ServeRaw[Q, A any](c Call[Q, A], h http.HandlerFunc) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		if err := g.authorize(r.Context(), c.From, nil); err != nil {
			return err
		}
		h(w, r)
		return nil
	}}
}

// authorizeAndRead checks the caller and decodes the request into q. It reads the body first only if authorisation depends on the request.
func (s Spec) authorizeAndRead(g Gate, w http.ResponseWriter, r *http.Request, q any) (body []byte, err error) {
	if _, named := q.(serviceScopedRequest); !named {
		if err := g.authorize(r.Context(), s.From, nil); err != nil {
			return nil, err
		}
		return s.readRequest(w, r, q)
	}
	if body, err = s.readRequest(w, r, q); err != nil {
		return nil, err
	}
	return body, g.authorize(r.Context(), s.From, q)
}

func (s Spec) readRequest(w http.ResponseWriter, r *http.Request, q any) ([]byte, error) {
	limit := int64(MaxBody)
	if s.From == Managers { // a request for a restore drill is as large as a deployment's model
		limit = api.MaxRequest
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	omitted := r.Method == http.MethodGet && len(body) == 0 // earlier releases send some GETs without a body
	if err == nil && !omitted {
		err = s.decodeBody(body, q)
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("read the request %s: %v", s.Pattern, err)}
	}
	return body, nil
}

// Tell adapts a getter.
func Tell[A any](get func() A) Func[None, A] {
	return func(context.Context, None) (A, error) { return get(), nil }
}
