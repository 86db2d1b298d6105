package alerts

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

// site is two raft servers, a and b, on a clock that the test moves, with one webhook.
type site struct {
	t       *testing.T
	s       *state.State
	now     time.Time
	servers map[string]*server
	logErr  error
	got     chan string
}

type server struct {
	*Alerter
	site   *site
	leader string
	keys   [][]byte
	events []api.Event
}

func (*server) Watch() (<-chan struct{}, func())             { return nil, func() {} }
func (s *server) Leader() string                             { return s.leader }
func (s *server) Read(context.Context) (*state.State, error) { return s.site.s, nil }

func newSite(t *testing.T) *site {
	w := &site{t: t, now: time.Now(), servers: map[string]*server{}, got: make(chan string, 10000),
		s: &state.State{Version: state.StateVersion, Cluster: state.Cluster{ID: "c", Sealed: map[string][]byte{"a": {1}, "b": {1}}}}}
	for id := range w.s.Cluster.Sealed {
		w.s.Nodes = w.s.Nodes.Set(id, state.Node{ID: id, Name: id})
		n := &server{site: w, leader: "a", keys: [][]byte{make([]byte, 32)}}
		observe := func(*state.State) health.Observations {
			return health.Observations{Now: w.now, Self: id, Leader: n.leader}
		}
		n.Alerter = New(Config{Node: id, File: filepath.Join(t.TempDir(), "outage"), Log: slog.New(slog.DiscardHandler), Replica: n, Propose: w.propose, ObserveCluster: observe,
			Emit:      func(e api.Event) { n.events = append(n.events, e) },
			Emitted:   func() []api.Event { return n.events },
			Known:     func() *state.State { return w.s },
			Keys:      func(state.Cluster) ([][]byte, error) { return n.keys, nil },
			Observe:   func(_ context.Context, s *state.State, _ time.Duration) health.Observations { return observe(s) },
			AskOutage: func(_ context.Context, id string) (Outage, error) { return w.servers[id].Outage(), nil }})
		w.servers[id] = n
	}
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n api.Notification
		json.NewDecoder(r.Body).Decode(&n)
		if n.Status == api.AlertFiring {
			n.Status += " " + n.Alerts[0].Message[:1] // the node that reports it
		}
		w.got <- n.Status
	}))
	t.Cleanup(hook.Close)
	if _, err := w.servers["a"].AddReceiver(t.Context(), api.ReceiverRequest{Name: "ops", Kind: "webhook", Severity: api.SeverityCritical, Endpoint: api.Endpoint{URLs: []string{hook.URL}}}); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *site) propose(_ context.Context, c state.Command) error {
	if w.logErr != nil {
		return w.logErr
	}
	var results []state.Result
	w.s, results = state.Apply(w.s, w.s.Index+1, []state.Command{c})
	return results[0].Err()
}

// run lets time pass in which the named servers check, and know that leader.
func (w *site) run(d time.Duration, leader string, ids ...string) {
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(alertCheckInterval(w.s)) {
		for _, id := range ids {
			n := w.servers[id]
			n.leader = leader
			n.checkAlerts(w.t.Context(), w.now)
			n.senders.Wait()
			n.recordFinishedDeliveries(w.t.Context())
		}
	}
}

func TestWithoutAQuorum(t *testing.T) {
	t.Parallel()
	const long = 10 * time.Minute
	for _, test := range []struct {
		name    string
		happens func(w *site, a *server)
		want    string
	}{
		{"elections", func(w *site, _ *server) {
			for range 10 {
				w.run(time.Second, "", "a", "b")
				w.run(time.Minute, "a", "a", "b")
			}
		}, ""},
		{"one speaks for both, and reminds", func(w *site, _ *server) { w.run(5*time.Hour, "", "b", "a") }, "firing a, firing a, resolved"},
		{"the first cannot send", func(w *site, a *server) { a.keys = nil; w.run(long, "", "a", "b") }, "firing b, resolved"},
		{"reboots", func(w *site, a *server) {
			for range 3 {
				w.run(long, "", "a", "b")
				a.Alerter = New(a.cfg)
			}
		}, "firing a, resolved"},
		{"it comes and goes", func(w *site, _ *server) {
			for range 10 {
				w.run(45*time.Second, "", "a", "b")
				w.run(time.Minute, "a", "a", "b")
			}
		}, "firing a, resolved"},
		{"only one has lost the leader", func(w *site, _ *server) { w.run(long, "", "b") }, ""},
		{"the only voter cannot write", func(w *site, _ *server) {
			delete(w.s.Cluster.Sealed, "b")
			w.s.Nodes, w.logErr = w.s.Nodes.Set("c", state.Node{ID: "c", Name: "c", Down: true}), errors.New("disk full")
			w.run(long, "a", "a")
			w.logErr = nil
			w.run(time.Second, "a", "a")
		}, "firing a, resolved"},
	} {
		w := newSite(t)
		test.happens(w, w.servers["a"])
		w.run(time.Hour, "b", "b") // a is gone for good
		var got []string
		for len(w.got) > 0 {
			got = append(got, <-w.got)
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: %q, want %q", test.name, got, test.want)
		}
	}
}

func TestRecoveredReceiversAreMuted(t *testing.T) {
	t.Parallel()
	w := newSite(t)
	a, keys := w.servers["a"], [][]byte{bytes.Repeat([]byte{1}, 32)}
	r, err := Recovered(w.s.Receivers.At("ops"), a.keys, keyring.New(a.cfg.Known, func(state.Cluster) ([][]byte, error) { return keys, nil }))
	testkit.Check(t, err)
	w.s.Receivers, a.keys = w.s.Receivers.Set("ops", r), keys
	w.run(time.Hour, "", "a", "b")
	a.Test(t.Context(), "")
	if results, err := a.Test(t.Context(), "ops"); err != nil || results[0].Error != "" || len(w.got) != 1 {
		t.Errorf("%d messages, want only the test by name: %+v, %v", len(w.got), results, err)
	}
}

func TestOnlyManagersReadAReceiver(t *testing.T) {
	t.Parallel()
	w := newSite(t)
	r := w.s.Receivers.At("ops")
	if plain, err := decryptEndpoint(r, w.servers["a"].keys); err != nil || !bytes.Contains(plain, []byte("http://")) {
		t.Errorf("a manager reads %q: %v", plain, err)
	}
	_, err := decryptEndpoint(r, keyring.Keys{bytes.Repeat([]byte{1}, 32)})
	if stored := fmt.Sprint(r) + string(r.Box); err == nil || strings.Contains(stored, "http://") {
		t.Errorf("the receiver's URL is readable without the managers' key: %q, %v", stored, err)
	}
}
