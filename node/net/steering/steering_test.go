package steering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/dnstest"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	host     = "shop." + dnstest.Zone
	floats   = "10.0.0.50"
	patience = time.Minute

	byCloudflare = "dns {\n provider = \"cloudflare\"\n token = secret.token\n}\n"
	byFloating   = "floating_addresses = [\"" + floats + "\"]\n"
)

// world is a leader with a log in memory, and three nodes that serve a host.
type world struct {
	*Manager
	t        *testing.T
	api      *dnstest.Cloudflare
	noQuorum atomic.Bool
	refused  atomic.Int32 // reads without a quorum
	answers  atomic.Bool  // the health path of a node that is down
	knocks   atomic.Int32

	mu       sync.Mutex // guards what follows
	cluster  *modeltest.Cluster
	token    string
	watchers []chan struct{}
}

func newWorld(t *testing.T, ingress string, records ...dnstest.CloudflareRecord) *world {
	t.Parallel()
	w := &world{t: t, api: dnstest.NewCloudflare(records...), cluster: modeltest.NewCluster(t, 3)}
	w.cluster.Upgrade()
	w.setToken(dnstest.Token)
	w.deploy(ingress)
	for id := range w.cluster.S.Nodes.All() {
		w.cluster.Must(state.ReportEntrance{Node: id, Entrance: state.Entrance{HTTPPort: 80}})
	}
	w.Manager = New(Config{Node: "id-n1", Log: slog.New(slog.DiscardHandler), Emit: func(e api.Event) { t.Log(e.Message) }, Transport: w.api,
		Changes: w.watch, Known: w.state, Read: w.read, Propose: w.propose,
		Knocks: func() serving.Findings {
			return serving.Findings{}.After(state.SortedKeys(serving.DoorsToTry(w.state())), nil, time.Now())
		},
		Answers: func(context.Context, *state.State, string) bool { w.knocks.Add(1); return w.answers.Load() },
		Secret: func(*state.State, string, string) ([]byte, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			return []byte(w.token), nil
		}})
	return w
}

// lead begins a term, and returns what ends it.
func (w *world) lead() (end func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var loops sync.WaitGroup
	loops.Go(func() { w.LeadRecords(ctx, 1) })
	loops.Go(func() { w.LeadAddresses(ctx, 1) })
	w.t.Cleanup(loops.Wait)
	return func() { cancel(); loops.Wait() }
}

func (w *world) edit(f func(*modeltest.Cluster)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.cluster)
	for _, c := range w.watchers {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

func (w *world) deploy(ingress string) {
	w.edit(func(c *modeltest.Cluster) {
		c.Run(modeltest.Service("web", `port "http" {}`) + modeltest.Pin(`web = ["n3"]`) + fmt.Sprintf("ingress %q {\nservice = \"web\"\ntls = \"off\"\n%s}", host, ingress))
	})
}

func (w *world) setToken(token string) {
	w.edit(func(c *modeltest.Cluster) {
		w.token = token
		number := c.S.Secrets.At(state.SecretKey(api.DefaultSystem, "token")).Newest().Number + 1
		c.Must(state.SetSecret{System: api.DefaultSystem, Name: "token", Version: state.SecretVersion{Number: number, Box: []byte("box")}})
	})
}

func (w *world) dies(name string) { w.edit(func(c *modeltest.Cluster) { c.Down(name) }) }

func (w *world) watch() (<-chan struct{}, func()) {
	c := make(chan struct{}, 1)
	w.edit(func(*modeltest.Cluster) { w.watchers = append(w.watchers, c) })
	return c, func() {}
}

func (w *world) state() *state.State {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cluster.S
}

func (w *world) read(context.Context) (*state.State, error) {
	if w.noQuorum.Load() {
		w.refused.Add(1)
		return nil, errors.New("no quorum")
	}
	return w.state(), nil
}

func (w *world) propose(ctx context.Context, command state.Command) (err error) {
	if _, err = w.read(ctx); err == nil {
		w.edit(func(c *modeltest.Cluster) { err = c.Apply(command)[0].Err() })
	}
	return err
}

func (w *world) await(what string, have func() string, fits func(have, want string) bool) {
	w.t.Helper()
	testkit.Await(w.t, patience, fmt.Sprintf("%q", what), func() string {
		if got := have(); !fits(got, what) {
			return "it is " + got
		}
		return ""
	})
}

func equal(a, b string) bool { return a == b }

func (w *world) awaitRecords(want ...string) {
	w.t.Helper()
	w.await(strings.Join(want, ", "), func() string { return strings.Join(w.api.Records(host), ", ") }, equal)
}

// awaitProblem waits for none if says is "".
func (w *world) awaitProblem(says string) {
	w.t.Helper()
	w.await(says, func() (text string) {
		s := w.state()
		for _, p := range health.SteeringProblems(s, api.DefaultSystem, s.Systems.At(api.DefaultSystem).Ingresses()[0]) {
			text += p.Message
		}
		return text
	}, func(have, want string) bool { return strings.Contains(have, want) && (have == "") == (want == "") })
}

func (w *world) awaitCount(what string, count *atomic.Int32) {
	w.t.Helper()
	const enough = 2 // so the first has had its effect
	from := count.Load()
	w.await(what, func() string { return fmt.Sprint(count.Load() - from) }, func(string, string) bool { return count.Load()-from >= enough })
}

func (w *world) awaitHolder(name string) {
	w.t.Helper()
	w.await("id-"+name, func() string { return w.state().Addresses.At(floats).LeadsTo() }, equal)
}

var allThree = []string{"60 A 10.0.0.1", "60 A 10.0.0.2", "60 A 10.0.0.3"}

func TestFailuresChangeNothing(t *testing.T) {
	w := newWorld(t, byCloudflare)
	w.lead()
	w.awaitRecords(allThree...)
	writes := w.api.Writes()

	w.setToken("revoked")
	w.awaitProblem("Invalid access token")
	w.dies("n2")
	w.api.Intercept(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusBadGateway) })
	w.setToken(dnstest.Token)
	w.awaitProblem("answers 502")

	w.noQuorum.Store(true)
	w.api.Intercept(nil)
	w.setToken(dnstest.Token)
	w.awaitCount("tries without a quorum", &w.refused)
	if w.api.Writes() != writes {
		t.Fatal(w.api.Records(host))
	}
	w.noQuorum.Store(false)
	w.awaitRecords("60 A 10.0.0.1", "60 A 10.0.0.3")
	w.awaitProblem("")
}

func TestForeignRecordsStayUntilAdopted(t *testing.T) {
	w := newWorld(t, byCloudflare, dnstest.CloudflareRecord{Type: "CNAME", Name: host, Content: "old.example", Proxied: true},
		dnstest.CloudflareRecord{Type: "TXT", Name: host, Content: "verification", TTL: 300})
	w.lead()
	w.awaitProblem("leads to old.example, and the cluster knows no public address")
	if _, err := w.Adopt(t.Context(), "other", host, true); api.CodeOf(err) != api.CodeNotFound || w.api.Writes() > 0 {
		t.Fatalf("%v, with %v", err, w.api.Records(host))
	}
	if _, err := w.Adopt(t.Context(), api.DefaultSystem, host, false); !strings.Contains(fmt.Sprint(err), "only to 10.0.0.1") {
		t.Fatalf("for private addresses: %v", err)
	}
	if done, err := w.Adopt(t.Context(), api.DefaultSystem, host, true); err != nil || !slices.Equal(done.Replaced, []string{"old.example"}) {
		t.Fatal(done, err)
	}
	w.awaitRecords("1 A 10.0.0.1 proxied", "1 A 10.0.0.2 proxied", "1 A 10.0.0.3 proxied", "300 TXT verification")
	w.awaitProblem("")
}

func TestRecordBehindNAT(t *testing.T) {
	const public = "192.0.2.1"
	w := newWorld(t, byCloudflare, dnstest.CloudflareRecord{Type: "A", Name: host, Content: public, TTL: 300})
	w.edit(func(c *modeltest.Cluster) {
		c.Must(state.RecordArrival{Host: host, Arrival: state.Arrival{Nodes: map[string]string{public: "id-n2"}}})
	})
	w.lead()
	w.awaitProblem("where node n2 answers")
	testkit.Check(t, w.AddAddress(t.Context(), api.AddressRequest{Address: public, Node: "n2"}))
	w.awaitRecords("60 A " + public)
	w.awaitProblem("")
}

// TestNextLeaderKnowsTheRecords has a node go for good between two terms. Its address must not pass for a foreign one.
func TestNextLeaderKnowsTheRecords(t *testing.T) {
	w := newWorld(t, byCloudflare, dnstest.CloudflareRecord{Type: "A", Name: host, Content: "10.0.0.2", TTL: 3600})
	end := w.lead()
	w.awaitRecords(allThree...)
	end()
	w.edit(func(c *modeltest.Cluster) { c.Must(state.RemoveNode{ID: "id-n2"}) })
	w.lead()
	w.awaitRecords("60 A 10.0.0.1", "60 A 10.0.0.3")

	w.deploy("")
	w.await("0", func() string { return fmt.Sprint(w.state().DNSRecords.Len()) }, equal)
	w.awaitRecords("60 A 10.0.0.1", "60 A 10.0.0.3")
}

func TestHolderWithoutItsAgent(t *testing.T) {
	w := newWorld(t, byFloating+byCloudflare)
	w.lead()
	w.awaitProblem("has not allowed it")
	testkit.Check(t, w.AddAddress(t.Context(), api.AddressRequest{Address: floats, Floating: true}))
	w.awaitHolder("n1")
	w.awaitRecords("60 A " + floats)

	w.answers.Store(true)
	w.dies("n1")
	w.awaitCount("knocks", &w.knocks)
	w.awaitHolder("n1")
	w.deploy(byFloating + byCloudflare + "max_body = \"1MiB\"\n") // which that proxy misses
	w.awaitHolder("n2")
}

func TestHookRoutesTheAddress(t *testing.T) {
	w, dir := newWorld(t, byFloating), testkit.OpenDir(t)
	calls, broken := filepath.Join(dir, "calls"), filepath.Join(dir, "broken")
	err := errors.Join(os.Chmod(dir, 0o777), // hooks run as nobody
		w.AddAddress(t.Context(), api.AddressRequest{Address: floats, Floating: true, Hook: []string{"/bin/sh", "-c", `cd "$0"; [ ! -e broken ] && echo "$@" >>calls`, dir}}))
	testkit.Check(t, err)
	end := w.lead()
	w.awaitHolder("n1")
	testkit.Check(t, os.WriteFile(broken, nil, 0o600))
	w.dies("n1")
	w.awaitProblem("cannot be moved to n2: the address's hook failed on n1: exit status 1")
	end()
	testkit.Check(t, os.Remove(broken))
	w.lead()
	w.awaitHolder("n2")
	w.awaitProblem("")
	if text, _ := os.ReadFile(calls); string(text) != floats+" n1\n"+floats+" n2\n" {
		t.Errorf("calls: %q", text)
	}

	wake := (&floatingAddressMover{Manager: w.Manager}).reconcileAddress(t.Context(), floats) // a new leader's first: the holder may be the one who has just died
	if text, _ := os.ReadFile(calls); strings.Count(string(text), "\n") != 2 || wake.IsZero() {
		t.Errorf("a new leader must call the hook, but not at once: %q, and again at %v", text, wake)
	}
}

func TestBadAddresses(t *testing.T) {
	w := newWorld(t, byFloating)
	testkit.Check(t, w.AddAddress(t.Context(), api.AddressRequest{Address: floats, Floating: true}))
	for want, req := range map[string]api.AddressRequest{
		"not an IP address that":         {Address: "10.0.0.60/24", Floating: true},
		"either floating":                {Address: "10.0.0.60"},
		"already the address of node n2": {Address: "10.0.0.2", Floating: true},
		"already the address of node n3": {Address: "10.0.0.3", Node: "n1"},
		"no node":                        {Address: "10.0.0.60", Node: "n9"},
		"absolute path":                  {Address: "10.0.0.60", Floating: true, Hook: []string{"assign"}},
		"only a floating address":        {Address: "10.0.0.60", Node: "n1", Systems: []string{"shop"}},
		"the floating address of":        {Address: floats, Node: "n1"},
	} {
		if err := w.AddAddress(t.Context(), req); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %q", req, err, want)
		}
	}
	if err := w.RemoveAddress(t.Context(), floats); api.CodeOf(err) != api.CodeConflict || w.state().Addresses.Len() != 1 {
		t.Errorf("removing one in use: %v", err)
	}
}
