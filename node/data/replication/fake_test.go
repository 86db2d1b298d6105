package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var errInjected = errors.New("injected failure")

// site is a log with a server on n1, whose replica is on n2. Both nodes have a real Manager and a fake engine.
type site struct {
	*modeltest.Cluster
	t         *testing.T
	component string
	n1, n2    *fake

	mu sync.Mutex // guards Cluster and the steps while a loop's tasks run
}

func newSite(t *testing.T) *site {
	s := &site{Cluster: modeltest.NewReplicated(t, "replicas = 1"), t: t}
	s.component = s.Instance("pg").CustodyKey()
	s.n1, s.n2 = s.newFake("id-n1", engine.Primary), s.newFake("id-n2", engine.Replica)
	return s
}

func (s *site) record() state.Replication { return s.S.Replication.At(s.component) }

func (s *site) wantStatus(when string, want state.ReplicaStatus) {
	s.t.Helper()
	if got := s.record().Replicas[0].Status; got != want {
		s.t.Fatalf("%s: the replica is %s, want %s", when, got, want)
	}
}

// fake is all that one node's Manager talks to. It notes the steps that it is asked for.
type fake struct {
	site    *site
	manager *Manager
	replica *replicaLoop
	steps   []string
	failing []string     // steps
	stale   *state.State // nil: the node has the newest State

	role      engine.Role
	lineage   string
	running   bool
	streaming bool
	altered   string
	size      int64
	diagnosis engine.Diagnosis
	rule      state.CommitRule
	flushed   engine.Position
	vitals    state.Vitals
}

func (s *site) newFake(node string, role engine.Role) *fake {
	f, dir, no := &fake{site: s, role: role, lineage: "ours", flushed: 100}, s.t.TempDir(), func() bool { return false }
	f.manager = New(Config{
		Node: node, Cluster: f, Modules: map[string]activate.Replicator{types.PostgreSQLServer: f}, Log: slog.New(slog.DiscardHandler),
		Emit: func(api.Event) {}, SoleVoter: func() bool { return true }, Booting: no, Offline: no,
		StateDir:    func(string) string { return dir },
		AwaitRoutes: func(context.Context, *state.State) {},
		Instance: func(context.Context, *state.State, state.Instance) (activate.Instance, error) {
			return activate.Instance{}, nil
		},
		Starts: func(string) bool { return false }, Sick: no, ProposeAround: f.Propose,
		Entrust: func(context.Context, string) error { return f.do("entrust") },
		KeepStray: func(_ context.Context, _ state.InstanceSpec, worth Worth) error {
			return f.do(map[Worth]string{Unacknowledged: "save", OtherHistory: "must-save", LostCommits: "save-lost"}[worth])
		},
	})
	f.manager.ask = func(ctx context.Context, to string, _ time.Duration, q Question) (Answer, error) {
		if err := f.do("ask-" + string(q.Kind)); err != nil {
			return Answer{}, err
		}
		return map[string]*fake{"id-n1": s.n1, "id-n2": s.n2}[to].manager.Answer(ctx, node, q)
	}
	f.replica = &replicaLoop{controlLoop: f.manager.newControlLoop(s.component)}
	return f
}

func (f *fake) do(step string) error {
	f.site.mu.Lock()
	defer f.site.mu.Unlock()
	f.steps = append(f.steps, step)
	return f.read(step)
}

// read is do for what changes nothing, and so is not noted.
func (f *fake) read(step string) error {
	if slices.Contains(f.failing, step) {
		return errInjected
	}
	return nil
}

// pass runs one pass of the replica's loop, and returns its steps.
func (f *fake) pass() string {
	f.steps = nil
	f.replica.reconcileOnce(f.site.t.Context())
	return strings.Join(f.steps, " ")
}

func (f *fake) State() *state.State {
	f.site.mu.Lock()
	defer f.site.mu.Unlock()
	return cmp.Or(f.stale, f.site.S)
}

func (f *fake) Watch() (<-chan struct{}, func())                   { return nil, func() {} }
func (f *fake) Wait(context.Context, uint64) (*state.State, error) { return f.State(), nil }

func (f *fake) Propose(_ context.Context, cmds ...state.Command) (_ []state.Result, err error) {
	switch c := cmds[0].(type) {
	case state.MarkReplica:
		err = f.do("mark-" + string(c.Status))
	case state.Promote:
		err = f.do("promote")
	}
	if err != nil {
		return nil, err
	}
	f.site.mu.Lock()
	defer f.site.mu.Unlock()
	return f.site.Apply(cmds...), nil
}

func (f *fake) Member(string) engine.Member                          { return f }
func (f *fake) Standbys(context.Context) ([]string, error)           { return nil, nil }
func (f *fake) StopStandby(context.Context, activate.Instance) error { return f.do("stop") }
func (f *fake) Server(context.Context, activate.Instance) (engine.Server, error) {
	return f, f.read("open")
}

func (f *fake) HasData() (bool, error)                              { return f.role != engine.NoData, nil }
func (f *fake) Lineage() (string, error)                            { return f.lineage, f.read("lineage") }
func (f *fake) Role() (engine.Role, error)                          { return f.role, f.read("role") }
func (f *fake) Runs() bool                                          { return f.running }
func (f *fake) ClearStale() error                                   { return f.do("clear") }
func (f *fake) Reread() error                                       { return f.read("reread") }
func (f *fake) Altered() string                                     { return f.altered }
func (f *fake) ResetAltered() error                                 { return f.do("reset") }
func (f *fake) CanFollow() bool                                     { return true }
func (f *fake) Accept(engine.Offer) error                           { return f.do("accept") }
func (f *fake) CheckPromotion(context.Context) error                { return f.do("check") }
func (f *fake) Release(context.Context, state.CommitRule) error     { return f.do("release") }
func (f *fake) Demote(state.CommitRule) error                       { return f.do("demote") }
func (f *fake) Rewind(context.Context, engine.Source) error         { return f.do("rewind") }
func (f *fake) Clone(context.Context, engine.Source) error          { return f.do("clone") }
func (f *fake) DropCopy() error                                     { return f.do("drop-copy") }
func (f *fake) CheckpointAt(context.Context, engine.Position) error { return f.do("checkpoint") }

func (f *fake) Shutdown(context.Context) (engine.Position, error) {
	return f.flushed, f.read("shutdown")
}

func (f *fake) AwaitShutdown(_ context.Context, at engine.Position) error {
	if f.flushed < at {
		return errors.New("the standby lacks WAL")
	}
	return nil
}

func (f *fake) WriteCommitRule(rule state.CommitRule) (bool, error) {
	err := f.do("rule")
	if err == nil {
		f.rule = rule
	}
	return true, err
}

func (f *fake) Barrier(context.Context, state.CommitRule) (engine.Position, error) {
	return f.flushed + 1, f.read("barrier")
}

func (f *fake) Follow(_ context.Context, up engine.Upstream) (int, error) {
	if up.Host == "" {
		return 1, f.do("detach")
	}
	return 1, nil
}

func (f *fake) Replay(context.Context) (engine.Replay, error) {
	return engine.Replay{Streaming: f.streaming, Starved: !f.streaming, Position: f.flushed}, f.read("replay")
}

func (f *fake) Diagnose(context.Context, engine.Offer, engine.Symptoms, *engine.Progress) engine.Diagnosis {
	return f.diagnosis
}

func (f *fake) Senders(context.Context, engine.Role) (engine.Senders, error) {
	return f, f.read("session")
}

func (f *fake) Dismiss(context.Context, func() []string) error          { return nil }
func (f *fake) Disconnect(context.Context, string, time.Duration) error { return nil }
func (f *fake) Reserve(context.Context, ...string) error                { return f.do("reserve") }
func (f *fake) Unreserve(context.Context) error                         { return nil }
func (f *fake) Checkpoint(context.Context) (engine.Position, error)     { return f.flushed, nil }
func (f *fake) Size(context.Context) (int64, error)                     { return f.size, nil }
func (f *fake) Close()                                                  {}

func (f *fake) Admit(context.Context, string) (engine.Offer, error) {
	return engine.Offer{Lineage: f.lineage}, f.do("admit")
}

func (f *fake) Sample(context.Context) (engine.Sample, error) {
	sample := engine.Sample{Flushed: f.flushed}
	if standby := f.site.n2; standby.streaming {
		sample.Senders = map[string]engine.Sender{"id-n2": {Flushed: standby.flushed}}
	}
	return sample, nil
}

func (f *fake) Branch(unchecked uint32) error { return f.do(fmt.Sprint("branch-", unchecked)) }
func (f *fake) Fork(string) error             { return f.do("fork") }

func (f *fake) Inspect(context.Context) (state.ServerCopy, error) {
	return state.ServerCopy{Lineage: f.lineage, Timeline: 1, End: uint64(f.flushed), Standby: f.role == engine.Replica}, f.read("inspect")
}

func (f *fake) Vitals(context.Context) state.Vitals {
	f.site.mu.Lock()
	defer f.site.mu.Unlock()
	return f.vitals
}
