package usage

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var (
	epoch = time.Unix(1_500_000_000, 0)
	web   = Service{"shop", "web"}

	unmeasured = machineCounters{totals: unknownValues}
)

// having returns a State with instances SERVICE.VERSION on node n.
func having(names ...string) *state.State {
	s := &state.State{}
	for _, name := range names {
		service, _, _ := strings.Cut(name, ".")
		s.Instances = s.Instances.Set("n/"+name, state.Instance{Phase: state.Active, Key: "n/" + name, Node: "n", System: "shop", Service: service,
			Needs: map[string]int64{state.AttrCores: 500}, Spec: state.Spec{Ports: map[string]int{"http": 80}}})
	}
	return s
}

func start(instance, attempt string, seconds time.Duration) Start {
	return Start{ID: instance + attempt, Instance: "n/" + instance, CPU: seconds * time.Second, Memory: 100}
}

func wantJSON(t *testing.T, what string, v any, want string) {
	t.Helper()
	if got, err := json.Marshal(v); string(got) != want {
		t.Errorf("%s: %s, %v; want %s", what, got, err, want)
	}
}

func TestTotalsBeginAtZeroAndNeverFall(t *testing.T) {
	t.Parallel()
	l := newUsageLedger("n", epoch)
	for _, step := range []struct {
		what     string
		starts   []Start
		sent     uint64
		restarts int
		want     string // totals of processor, bytes and restarts; memory; cores of the first instance
	}{
		{"before the agent", []Start{start("web.1", "a", 900)}, 5000, 7, "[0,0,0,100,null]"},
		{"work", []Start{start("web.1", "a", 905)}, 5010, 7, "[5,10,0,100,0.5]"},
		{"a restart", []Start{start("web.1", "b", 2)}, 5010, 8, "[7,10,1,100,0.2]"},
		{"the keeper is silent", nil, 0, 8, "[null,null,1,null,null]"},
		{"it has older counts", []Start{start("web.1", "b", 3)}, 4000, 8, "[8,10,1,100,null]"},
		{"an update", []Start{start("web.1", "b", 3), start("web.2", "a", 1)}, 4001, 8, "[9,11,1,200,0]"},
		{"a start is missed", []Start{start("web.2", "a", 1)}, 4001, 8, "[9,11,1,100,null]"},
		{"and found again", []Start{start("web.1", "b", 4)}, 4001, 8, "[10,11,1,100,0.1]"},
	} {
		l.add(having("web.1", "web.2"), Counters{Measured: step.starts != nil, Starts: step.starts, Traffic: map[int]api.Traffic{80: {Sent: step.sent}},
			Restarts: map[string]int{"n/web.1": step.restarts}}, unmeasured, l.at.Add(10*time.Second))
		r := l.currentReading()
		total := r.Services[web]
		wantJSON(t, step.what, []any{total.CPUSeconds, total.Sent, total.Restarts, total.Memory, r.Instances["n/web.1"].Used.CPU}, step.want)
	}
	if l.add(having(), Counters{Measured: true}, unmeasured, epoch.Add(time.Hour)); len(l.services)+len(l.instances)+len(l.starts)+len(l.ports) > 0 {
		t.Errorf("something is left: %+v", l)
	}
}

func TestHistory(t *testing.T) {
	t.Parallel()
	l, h := newUsageLedger("n", epoch), newRecentHistory(epoch)
	measure := func(after time.Duration, instance string, starts ...Start) {
		l.add(having(instance), Counters{Measured: true, Starts: starts}, unmeasured, l.at.Add(after))
		h.add(l.last)
	}
	measure(0, "web.1", start("web.1", "", 50))
	measure(Step/3, "web.1", start("web.1", "", 65)) // somebody asks
	measure(Step*2/3, "web.1", start("web.1", "", 65))
	measure(Step, "web.2", start("web.2", "", 3))    // an update
	measure(Step, "web.2")                           // it sleeps
	measure(2*Step, "web.2", start("web.2", "b", 0)) // the agent was paused
	measure(Step, "other.1")                         // it has moved away
	got := h.seriesEndingAt(web, l.at)
	wantJSON(t, "processor", got.CPU[Points-7:], "[null,1,0.2,null,null,0,null]")
	if got.Sent != nil || !Fits(got) || Fits(api.UsageSeries{CPU: got.CPU[1:]}) {
		t.Errorf("%+v", got)
	}
	measure(time.Hour-3*Step, "web.3", start("web.3", "", 0))
	wantJSON(t, "an hour later", h.seriesEndingAt(web, l.at).Memory, "[null,100,"+strings.Repeat("null,", Points-3)+"100]")
	if measure(time.Hour, "other.1"); len(h.closed) != 1 {
		t.Error("it is never forgotten")
	}
}

func noProxy(context.Context) accesslog.Stats { return accesslog.Stats{} }

func TestMeter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		m := New(Config{Node: "n", Dir: t.TempDir(), Ingress: noProxy, State: func() *state.State { return having("web.1") }, Disk: func() (int64, int64) { return 10, 3 }, Measure: func(ctx context.Context) Counters {
			if time.Since(began) > time.Minute {
				<-ctx.Done()
				return Counters{}
			}
			return Counters{Measured: true, Starts: []Start{{Instance: "n/web.1", CPU: time.Since(began) / 4}}}
		}})
		defer run(t, m)()
		time.Sleep(40 * time.Second)
		wantJSON(t, "when asked", m.Read(t.Context()).Services[web].CPUSeconds, "10")
		ago := time.Since(time.Unix(Times(time.Now())[Points-1], 0))
		wantJSON(t, "service", m.History(Query{web, ago}).CPU[Points-3:], "[null,0.25,0.25]")
		wantJSON(t, "machine", m.History(Query{Ago: ago}).Disk[Points-3:], "[null,7,7]")
		time.Sleep(25 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantJSON(t, "while the keeper hangs", m.Read(ctx).Services[web].CPUSeconds, "15")
	})
}

func TestJoin(t *testing.T) {
	t.Parallel()
	s := having("web.1", "web.2")
	s.Nodes = s.Nodes.Set("n", state.Node{Name: "n1", Attributes: map[string]string{state.AttrMemory: "1KiB"}}).Set("x", state.Node{Left: true})
	old := s.Instances.At("n/web.2")
	old.Obsolete = true
	s.Instances = s.Instances.Set(old.Key, old)
	in := Instance{Traffic: &api.TrafficRate{}}
	said, all := Reading{Instances: map[string]Instance{"n/web.1": in, "n/web.2": in}}, func(string) bool { return true }
	if got := Join(s, map[string]Reading{"n": said}, nil, all).Instances; got[0].Traffic == nil || got[1].Traffic != nil {
		t.Errorf("during an update: %+v", got)
	}
	if got := Join(s, map[string]Reading{"x": said}, nil, all).Instances; got[0].Traffic != nil {
		t.Error("one node spoke for another")
	}
	got := Join(s, nil, map[string]string{"n": "down"}, func(string) bool { return false })
	wantJSON(t, "hidden", got.Instances, "[]")
	wantJSON(t, "nodes", got.Nodes, `[{"node":"n1","capacity":{"memory":1024},"reserved":{"cpu":0.5,"memory":0,"disk":0},"used":{},"missing":"down"}]`)
}

func run(t *testing.T, m *Meter) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- m.Run(ctx) }()
	return func() {
		cancel()
		<-done
	}
}
