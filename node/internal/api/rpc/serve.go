package rpc

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

// Func answers a call.
type Func[Q, A any] = func(context.Context, Q) (A, error)

// Handler is a declaration with the function that answers it.
type Handler struct {
	Spec
	serve func(Gate, http.ResponseWriter, *http.Request) error
}

// Gate admits the Callers of a declaration. Its checks return an error unless the context is that of such a node.
type Gate struct {
	Manager      func(ctx context.Context) error
	Holder, User func(ctx context.Context, system, service string) error
	Refuse       func(http.ResponseWriter, error)
}

// Mux returns what answers on the streams for short calls, and on those for Bulk. public answers the calls AsRoute.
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
		public.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), forwardedKey{}, r.Method+" "+r.URL.Path)))
	})
	return shortMux, bulkMux
}

type forwardedKey struct{}

// wasForwarded reports whether ctx is that of this same call, from another node.
func (s Spec) wasForwarded(ctx context.Context) bool { return ctx.Value(forwardedKey{}) == s.Pattern }

func (g Gate) admit(ctx context.Context, from Callers, request any) error {
	switch about, named := request.(aboutService); {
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

// Serve answers the call with f.
func Serve[Q, A any](c Call[Q, A], f Func[Q, A]) Handler {
	return serveBody(c, func(ctx context.Context, q Q, _ []byte) ([]byte, error) {
		answer, err := f(ctx, q)
		if err != nil {
			return nil, err
		}
		return Spec(c).encode(answer)
	})
}

// ServeEncoded is Serve for a function whose released signature has the bodies as bytes.
func ServeEncoded[Q, A any](c Call[Q, A], f Func[[]byte, []byte]) Handler {
	return serveBody(c, func(ctx context.Context, _ Q, body []byte) ([]byte, error) { return f(ctx, body) })
}

func serveBody[Q, A any](c Call[Q, A], f func(context.Context, Q, []byte) ([]byte, error)) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		var q Q
		body, err := Spec(c).accept(g, w, r, &q)
		if err != nil {
			return err
		}
		answer, err := f(r.Context(), q, body)
		if err == nil {
			_, _ = w.Write(answer) // the caller has gone
		}
		return err
	}}
}

// ServeStream is Serve for an answer that is a Stream. f returns an error only if it has written nothing.
func ServeStream[Q, A any](c Call[Q, A], f func(context.Context, http.ResponseWriter, Q) error) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		var q Q
		if _, err := Spec(c).accept(g, w, r, &q); err != nil {
			return err
		}
		return f(r.Context(), w, q)
	}}
}

// ServeRaw is Serve for a handler that reads the request itself.
func ServeRaw[Q, A any](c Call[Q, A], h http.HandlerFunc) Handler {
	return Handler{Spec(c), func(g Gate, w http.ResponseWriter, r *http.Request) error {
		if err := g.admit(r.Context(), c.From, nil); err != nil {
			return err
		}
		h(w, r)
		return nil
	}}
}

// accept admits the caller and reads the request into q. It reads first only if the right depends on the request.
func (s Spec) accept(g Gate, w http.ResponseWriter, r *http.Request, q any) (body []byte, err error) {
	if _, named := q.(aboutService); !named {
		if err := g.admit(r.Context(), s.From, nil); err != nil {
			return nil, err
		}
		return s.read(w, r, q)
	}
	if body, err = s.read(w, r, q); err != nil {
		return nil, err
	}
	return body, g.admit(r.Context(), s.From, q)
}

func (s Spec) read(w http.ResponseWriter, r *http.Request, q any) ([]byte, error) {
	limit := int64(peer.MaxBody)
	if s.From == Managers { // the order of a drill is as large as a model
		limit = api.MaxRequest
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	omitted := r.Method == http.MethodGet && len(body) == 0 // by an earlier release
	if err == nil && !omitted {
		err = s.decode(body, q)
	}
	if err != nil {
		return nil, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("read the request %s: %v", s.Pattern, err)}
	}
	return body, nil
}
