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
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
	"github.com/isonomia-mesh/isonomia/node/server/fresh"
	"github.com/isonomia-mesh/isonomia/node/server/route"
)

// handler returns the public API under /v1. Users of this machine and other nodes that forward a request get the same.
// Requests that only the leader can answer are forwarded to it.
func (n *Server) handler() http.Handler {
	mux := http.NewServeMux()
	guard, judges := n.guard(), n.judges()
	for _, group := range n.routeGroups() {
		for _, rt := range group.Routes {
			mux.HandleFunc(rt.Pattern, n.withComposeNames(guard.Protect(ruleOf(rt, judges), n.afterUpgrade(rt.Pattern, rt.ServeHTTP))))
		}
	}
	mux.HandleFunc("/", handle(func(r *http.Request) (any, error) {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no " + r.Method + " " + r.URL.Path,
			Hint: "The node may run an earlier release: compare with isonomia version, and upgrade it."}
	}))
	return namesSystems(mux)
}

func ruleOf(rt route.Route, judges map[string]access.Judge) access.Rule {
	return access.Rule{Needs: rt.Right, OfNoSystem: rt.OfNoSystem, FiltersBySystem: slices.Contains(rt.Params, onlySystemParam),
		Operation: rt.ID, Summary: cmp.Or(rt.Summary, rt.Pattern), Judge: judges[rt.ID]}
}

func (n *Server) guard() access.Guard {
	return access.Guard{Node: n.cluster.Self, State: n.cluster.State, Leader: n.cluster.Raft.Leader, Refuse: writeError, Record: n.cfg.Record, Read: n.cluster.Read,
		SignIns: &n.signIns, Outlive: n.outliveClient, Address: func() string { return n.cluster.Mesh.Addr() }}
}

// handle adapts a function to a handler: its value becomes JSON, its error an api.Error.
func handle(f func(r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		v, err := f(r)
		if err != nil {
			writeError(w, explain(r.Context(), err))
			return
		}
		if list := reflect.ValueOf(v); list.Kind() == reflect.Slice && list.IsNil() {
			v = []any{} // openapi.json promises that an answer is never null
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(prepared(r.Context(), v))
	}
}

func writeError(w http.ResponseWriter, err error) {
	e := cluster.AsError(err)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(statusOf(e.Code))
	_ = json.NewEncoder(w).Encode(e)
}

func statusOf(code string) int {
	switch code {
	case api.CodeNotFound:
		return http.StatusNotFound
	case api.CodeStale, api.CodeOutdated, api.CodeOvertaken, api.CodeConflict:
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
	return api.Version{Version: n.cfg.Version, Go: runtime.Version(), Node: n.cluster.Name, ID: n.cluster.Self}, nil
}

// namesSystems refuses requests whose query has an invalid system name.
func namesSystems(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := cluster.CheckSystem(r.URL.Query().Get("system")); err != nil {
			writeError(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// stateFor returns State as new as the request wants it: consistent=1 asks the leader first.
func (n *Server) stateFor(r *http.Request) (*state.State, bool, error) {
	if r.URL.Query().Get("consistent") == "" {
		if !n.cluster.HasNoState() {
			return n.cluster.State(), true, nil
		}
		return nil, true, errNoClusterState
	}
	s, err := n.cluster.Read(r.Context())
	return s, false, err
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

var errNoClusterState = &api.Error{Code: api.CodeNoQuorum, Message: "this node does not know the state of the cluster yet: it has no saved copy (journal), and has not heard from a leader",
	Hint: "Start more than half of the voting nodes (voters), or ask another node."}

// withStaleHeader wraps a handler that returns a list from the local State. A JSON list has no field for staleness, so a header reports it.
func (n *Server) withStaleHeader(answer func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		handle(func(r *http.Request) (any, error) {
			if n.cluster.HasNoState() {
				return nil, errNoClusterState
			}
			v, err := answer(r)
			if err == nil && n.cluster.IsStale() {
				w.Header().Set(api.StaleHeader, n.cluster.LastKnownCurrentAt().UTC().Format(time.RFC3339))
			}
			return v, err
		})(w, r)
	}
}

// routesOfOutdatedState are all that a node answers while its State is outdated: they show what the upgrade waits for, and regain a quorum.
var routesOfOutdatedState = []string{"GET /v1/version", "GET /v1/entrance", "GET /v1/members", "GET /v1/events", "POST /v1/recover", "POST /v1/reconstruct"}

// upgradePatience is how long a request waits for the leader to upgrade an outdated State. In a new cluster that takes a moment.
const upgradePatience = 3 * time.Second

// afterUpgrade returns a handler for a route that refuses requests while State is outdated.
func (n *Server) afterUpgrade(pattern string, h http.HandlerFunc) http.HandlerFunc {
	if slices.Contains(routesOfOutdatedState, pattern) {
		return h
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if err := n.awaitUpgradeOfOutdatedState(r.Context()); err != nil {
			writeError(w, err)
			return
		}
		h(w, r)
	}
}

func (n *Server) awaitUpgradeOfOutdatedState(ctx context.Context) error {
	if wait.Retry(ctx, upgradePatience, 10*time.Millisecond, func() bool { return !n.cluster.State().IsOutdated() }) {
		return nil
	}
	const message = "the cluster state is from before release fd2b74a5, and no service starts until it is upgraded"
	if n.cluster.Raft.Leader() == "" {
		return &api.Error{Code: api.CodeNoQuorum, Message: message + ", which needs a leader",
			Hint: "Start this release on more than half of the voting nodes (voters). If they are lost for good, run isonomia recover."}
	}
	return &api.Error{Code: api.CodeNoQuorum, Message: message + "; the upgrade waits for " + change.NamesOfNodesToUpgrade(n.cluster.State()),
		Hint: "Start this release on those nodes, or switch them off. See isonomia members."}
}
