package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"reflect"
	"runtime"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/fresh"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// handler returns the public API under /v1. Users of this machine and other nodes that forward a request get the same.
// Requests that only the leader can answer are forwarded to it.
func (n *Server) handler() http.Handler {
	mux := http.NewServeMux()
	guard := n.guard()
	for _, group := range n.routeGroups() {
		for _, rt := range group.Routes {
			mux.HandleFunc(rt.Pattern, guard.Protect(rt.Right, rt.OfNoSystem, n.known.afterUpgrade(rt.Pattern, rt.ServeHTTP)))
		}
	}
	mux.HandleFunc("/", handle(func(r *http.Request) (any, error) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no " + r.Method + " " + r.URL.Path}
	}))
	return namesSystems(mux)
}

func (n *Server) guard() access.Guard {
	return access.Guard{Node: n.id.ID, State: n.known.State, Leader: n.fsm.Leader, Refuse: writeError, Record: n.cfg.Record, Read: n.cfg.Replica.Read,
		Address: func() string { return n.cfg.Mesh.Addr() }}
}

// handle adapts a function to a handler: its value becomes JSON, its error an api.Error.
func handle(f func(r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			writeError(w, err)
			return
		}
		if list := reflect.ValueOf(v); list.Kind() == reflect.Slice && list.IsNil() {
			v = []any{} // openapi.json promises that an answer is never null
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(v)
	}
}

func writeError(w http.ResponseWriter, err error) {
	e := asError(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(statusOf(e.Code))
	_ = json.NewEncoder(w).Encode(e)
}

func statusOf(code string) int {
	switch code {
	case api.CodeNotFound:
		return http.StatusNotFound
	case api.CodeStale, api.CodeOutdated, api.CodeConflict:
		return http.StatusConflict
	case api.CodeUsage, api.CodeInvalidModel:
		return http.StatusUnprocessableEntity
	case api.CodeNoQuorum, api.CodeUnreachable:
		return http.StatusServiceUnavailable
	case api.CodeDenied:
		return http.StatusForbidden
	}
	return http.StatusInternalServerError
}

// asError returns any error as an api.Error.
func asError(err error) *api.Error {
	var e *api.Error
	var refused *state.ResultError
	switch {
	case errors.As(err, &e):
		return e
	case errors.As(err, &refused):
		return &api.Error{Code: codeOf(refused.Result.Code), Message: err.Error()}
	case errors.Is(err, codec.ErrTooLarge):
		return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%v (an entry can have at most %d MiB)", err, codec.MaxEntryBytes>>20), Hint: "Split the change into smaller requests."}
	case errors.Is(err, raftfsm.ErrNoQuorum), errors.Is(err, context.DeadlineExceeded):
		return &api.Error{Code: api.CodeNoQuorum, Message: "no leader of the cluster answered in time: " + err.Error(),
			Hint: "See isonomia members; more than half of the voting nodes (voters) must be up."}
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

func codeOf(c state.Code) string {
	switch c {
	case state.ErrStale:
		return api.CodeStale
	case state.ErrUnknown, state.ErrRevoked:
		return api.CodeNotFound
	case state.ErrConflict, state.ErrPhase:
		return api.CodeConflict
	case state.ErrDenied:
		return api.CodeDenied
	}
	return api.CodeFailed
}

// asked adapts a function that takes the decoded body of a request.
func asked[Q, A any](f func(context.Context, Q) (A, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		req, err := decode[Q](r)
		if err != nil {
			return nil, err
		}
		return f(r.Context(), req)
	}
}

func decode[T any](r *http.Request) (T, error) {
	var v T
	b, err := io.ReadAll(io.LimitReader(r.Body, api.MaxRequest+1))
	if err != nil {
		return v, &api.Error{Code: api.CodeUsage, Message: "read the request: " + err.Error()}
	}
	if len(b) > api.MaxRequest {
		return v, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("the request is larger than %d MiB", api.MaxRequest>>20)}
	}
	if err := json.Unmarshal(b, &v); err != nil {
		// The body is not decoded: package access has judged these very bytes.
		if textfile.IsUTF16(b) || bytes.HasPrefix(b, []byte("\ufeff")) {
			err = fmt.Errorf("it %s; send UTF-8 without a byte order mark", textfile.Describe(b))
		}
		return v, &api.Error{Code: api.CodeUsage, Message: "the request body is not the expected JSON: " + err.Error()}
	}
	return v, nil
}

// serveSocket serves the API on the local socket, which belongs to the agent's user and group. Package access decides
// the rights of its callers.
func (n *Server) serveSocket(ctx context.Context, l net.Listener, start fresh.Start) error {
	srv := &http.Server{Handler: start.Hold(n.handler()), ReadHeaderTimeout: 10 * time.Second, ErrorLog: quietLog(n.cfg.Log),
		ConnContext: access.OnSocket(n.cfg.Keeper), BaseContext: func(net.Listener) context.Context { return ctx }}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	select {
	case err := <-done:
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if srv.Shutdown(grace) != nil {
		_ = srv.Close()
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
	return nil
}

func (n *Server) getVersion(*http.Request) (any, error) {
	return api.Version{Version: n.cfg.Version, Go: runtime.Version(), Node: n.cfg.Name, ID: n.id.ID}, nil
}

// systemOf returns the system that a request names, or the default one.
func systemOf(name string) string { return cmp.Or(name, api.DefaultSystem) }

// checkSystem refuses what cannot be the name of a system.
func checkSystem(name string) error {
	if state.ValidSystem(systemOf(name)) {
		return nil
	}
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid system name", name), Hint: config.NameHint}
}

// namesSystems refuses requests whose query has an invalid system name.
func namesSystems(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkSystem(r.URL.Query().Get("system")); err != nil {
			writeError(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// stateFor returns State as new as the request wants it: consistent=1 asks the leader first.
func (n *Server) stateFor(r *http.Request) (*state.State, bool, error) {
	if r.URL.Query().Get("consistent") == "" {
		if !n.known.hasNoState() {
			return n.known.State(), true, nil
		}
		return nil, true, errNoClusterState
	}
	s, err := n.cfg.Replica.Read(r.Context())
	return s, false, err
}

// Replica is this node's copy of State.
type Replica struct {
	*raftfsm.Node
	Disk *disk.Watch
}

// Read returns State as new as the leader's. If it fails while this node's disk is sick, the error names the disk.
func (r Replica) Read(ctx context.Context) (*state.State, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second+min(r.Slack(), maxQueryTimeoutExtension))
	defer cancel()
	s, err := r.Node.Read(ctx)
	if sick := r.Disk.Sick(); err != nil && sick != "" {
		return nil, &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("this node cannot keep up with the cluster: %s (%v)", sick, err), Hint: "Ask another node."}
	}
	return s, err
}

func intParam(r *http.Request, name string, otherwise int) (int, error) {
	v := r.URL.Query().Get(name)
	if v == "" {
		return otherwise, nil
	}
	i, err := strconv.Atoi(v)
	if err != nil || i < 0 {
		return 0, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%s: %q is not a number", name, v)}
	}
	return i, nil
}
