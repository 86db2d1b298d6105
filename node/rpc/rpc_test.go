package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// follower knows the node "other" as its leader, unless it leads.
type follower struct{ leads bool }

func (f follower) IsLeader() bool                              { return f.leads }
func (follower) Read(context.Context) (*state.State, error)    { return &state.State{}, nil }
func (follower) CommitTimeout(lan time.Duration) time.Duration { return lan }
func (follower) WithLeader(ctx context.Context, f func(context.Context, string) error) error {
	return f(ctx, "other")
}

func asError(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return &api.Error{Code: cmp.Or(api.CodeOf(err), api.CodeFailed), Message: err.Error()}
}

func refuse(w http.ResponseWriter, err error) {
	w.WriteHeader(http.StatusConflict)
	_ = json.NewEncoder(w).Encode(asError(err))
}

// clusterWith returns a Cluster whose other nodes answer with h, once so many dials have failed.
func clusterWith(t *testing.T, failedDials int32, h http.HandlerFunc) Cluster {
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	var dials atomic.Int32
	peers := NewClient(func(ctx context.Context, _ string, _ mesh.Proto) (net.Conn, error) {
		if dials.Add(1) <= failedDials {
			return nil, mesh.ErrUnreachable
		}
		return new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
	})
	t.Cleanup(peers.Close)
	return Cluster{Self: "self", Peers: peers, Raft: follower{}, AsError: asError, Name: strings.ToUpper}
}

func TestOnlyIdempotentCallsArriveTwice(t *testing.T) {
	t.Parallel()
	answers := func(http.ResponseWriter) {}
	hangsUp := func(http.ResponseWriter) { panic(http.ErrAbortHandler) }
	deposed := func(w http.ResponseWriter) { refuse(w, ErrNoLeader) }
	byCode := func(w http.ResponseWriter) { refuse(w, &api.Error{Code: api.CodeNoQuorum, NotLeader: true}) }
	denies := func(w http.ResponseWriter) { refuse(w, &api.Error{Code: api.CodeDenied}) }
	for name, tc := range map[string]struct {
		idempotent, patiently bool
		failedDials           int32
		first                 func(http.ResponseWriter)
		arrivals              int32
		succeeds              bool
	}{
		"unsent":                  {failedDials: 2, first: answers, arrivals: 1, succeeds: true},
		"not begun":               {first: func(w http.ResponseWriter) { refuse(w, errNotLeader) }, arrivals: 2, succeeds: true},
		"not begun, other words":  {first: byCode, arrivals: 2, succeeds: true},
		"lost answer":             {first: hangsUp, arrivals: 1},
		"deposed":                 {first: deposed, arrivals: 1},
		"idempotent, lost answer": {idempotent: true, first: hangsUp, arrivals: 2, succeeds: true},
		"idempotent, deposed":     {idempotent: true, first: deposed, arrivals: 2, succeeds: true},
		"idempotent, denied":      {idempotent: true, first: denies, arrivals: 1},
		"patient, unsent":         {patiently: true, failedDials: 1, first: answers, arrivals: 1, succeeds: true},
		"patient, lost answer":    {patiently: true, first: hangsUp, arrivals: 1},
		"patient and idempotent":  {patiently: true, idempotent: true, first: hangsUp, arrivals: 2, succeeds: true},
	} {
		var arrivals atomic.Int32
		cl := clusterWith(t, tc.failedDials, func(w http.ResponseWriter, _ *http.Request) {
			if arrivals.Add(1) == 1 {
				tc.first(w)
			}
		})
		call := Call[None, None]{Pattern: "POST /x", Idempotent: tc.idempotent, Timeout: time.Minute}
		var err error
		if tc.patiently {
			_, err = AskPatiently(t.Context(), call, cl.Peers, "other", None{}, time.Minute, func(string) bool { return false })
		} else {
			_, err = OnLeader(t.Context(), call, cl, None{}, nil)
		}
		if arrivals.Load() != tc.arrivals || (err == nil) != tc.succeeds {
			t.Errorf("%s: arrived %d times: %v", name, arrivals.Load(), err)
		}
	}
}

func TestLeaderRepeatsItsOwnWorkOnlyIfSafe(t *testing.T) {
	t.Parallel()
	cl := Cluster{Raft: follower{leads: true}, AsError: asError}
	for _, tc := range []struct {
		idempotent bool
		first      error
		runs       int
	}{{false, ErrNoLeader, 1}, {true, ErrNoLeader, 2}, {true, io.EOF, 1}, {false, keyring.ErrExposed, 2}} {
		runs := 0
		call := Call[None, None]{Idempotent: tc.idempotent, Timeout: time.Minute}
		_, err := OnLeader(t.Context(), call, cl, None{}, func(context.Context, None) (None, error) {
			if runs++; runs == 1 {
				return None{}, tc.first
			}
			return None{}, nil
		})
		if runs != tc.runs {
			t.Errorf("%+v: %d runs: %v", tc, runs, err)
		}
	}
}

// A forwarded restore may ask the leader to compose, but is not passed on again itself.
func TestACallIsForwardedOnce(t *testing.T) {
	t.Parallel()
	cl := clusterWith(t, 0, func(http.ResponseWriter, *http.Request) {})
	var got []string
	short, _ := Gate{}.Mux(nil, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		for _, call := range []Call[None, None]{{Pattern: "POST /v1/restore"}, {Pattern: "POST /v1/compose"}} {
			_, onNode := On(r.Context(), call, cl, "other", None{}, nil)
			_, onLeader := OnLeader(r.Context(), call, cl, None{}, nil)
			got = append(got, fmt.Sprint(onNode == nil, onLeader == nil))
		}
	}))
	short.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/v1/restore", nil))
	if !slices.Equal(got, []string{"false false", "true true"}) {
		t.Errorf("passed on: %q", got)
	}
}

func TestMissingAnswersHaveReasons(t *testing.T) {
	t.Parallel()
	cl := clusterWith(t, 0, func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "old" {
			panic(http.ErrAbortHandler)
		}
		http.NotFound(w, r)
	}).Skipping(func(node string) string { return map[string]string{"down": "it is down"}[node] })
	call, echo := Call[int, int]{Pattern: "POST /x"}, func(_ context.Context, q int) (int, error) { return q, nil }
	answers := OnEach(t.Context(), call, cl, []string{"self", "old", "down", "mute"}, 7, echo)
	if silent := strings.Join(answers.Silent(), " "); silent != "mute" {
		t.Errorf("silent: %s", silent)
	}
	values, missing := answers.Split()
	want := map[string]string{"old": "the node's release is too old", "down": "it is down", "mute": Silent}
	if !maps.Equal(values, map[string]int{"self": 7}) || !maps.Equal(missing, want) {
		t.Errorf("%v, missing %v", values, missing)
	}
	if err := OnEach(t.Context(), call, cl, []string{"mute"}, 7, echo)[0].Err; strings.Contains(err.Error(), "http://") {
		t.Errorf("people are shown: %v", err)
	}
	for node := range want {
		if _, err := On(t.Context(), call, cl, node, 7, echo); api.CodeOf(err) != api.CodeUnreachable || !strings.Contains(err.Error(), cl.Name(node)) {
			t.Errorf("%s: %v", node, err)
		}
	}
}

// The bodies are those of earlier releases, which parse the read index without trimming it.
func TestServing(t *testing.T) {
	t.Parallel()
	echo := func(_ context.Context, q Text) (Text, error) { return q, nil }
	short, _ := Gate{Refuse: refuse}.Mux([]Handler{
		Serve(ReadIndex, func(context.Context, None) (uint64, error) { return 42, nil }),
		Serve(Lease, func(context.Context, uint64) (None, error) { return None{}, nil }),
		Serve(Call[Text, Text]{Pattern: "POST /text", From: Members}, echo),
		Serve(Call[Text, Text]{Pattern: "POST /no-callers"}, echo),
		Serve(Call[Text, Text]{Pattern: "POST /no-service", From: Holders}, echo),
	}, nil)
	for _, tc := range []struct{ method, path, body, want string }{
		{"GET", "/raft/index", "", "42"},
		{"POST", "/lease", "3", ""},
		{"POST", "/lease", "", api.CodeUsage},
		{"POST", "/text", "a/b", "a/b"},
		{"POST", "/text", strings.Repeat("x", MaxBody+1), api.CodeUsage},
		{"POST", "/no-callers", "", api.CodeDenied},
		{"POST", "/no-service", "", api.CodeDenied},
	} {
		w := httptest.NewRecorder()
		short.ServeHTTP(w, httptest.NewRequest(tc.method, tc.path, strings.NewReader(tc.body)))
		var refusal api.Error
		_ = json.Unmarshal(w.Body.Bytes(), &refusal) // an answer is none
		if got := cmp.Or(refusal.Code, w.Body.String()); got != tc.want {
			t.Errorf("%s %.10q: %.80q, want %q", tc.path, tc.body, got, tc.want)
		}
	}
}
