package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// sim runs Next, Decide and Apply against a world of simulated machines in virtual time: nodes see State late, lose
// claims and reports, crash and return; processes die. Processes are the world: the invariants look at them, not at
// State.
type sim struct {
	siblings bool // its models have per_node
	mirrors  bool
	mirrored map[string]int // see diskOf

	simCounts
	wal     simWAL
	elected time.Time
	t       *testing.T
	rng     *rand.Rand
	parsed  map[string]*config.Model // by source
	now     time.Time
	log     []*state.State // every State by log position
	entries [][]byte       // what made them, from position 1
	state   *state.State   // the newest
	nodes   []*simNode
	mem     reconcile.Memory
	late    []simLate
	trace   []string
	moves   int            // states restored
	truth   map[string]int // by service with managed state and timeline: what was acknowledged last
	returns int            // data returned to an earlier snapshot
	leader  *simNode
	taken   int  // states that went on elsewhere from a copy
	pinned  bool // models say where services with state have to be
	slept   int  // how often a service went to sleep
	freed   int  // how often a node gave up the files of one that sleeps

	unloadable func(state.Attempt) bool // which copies of take-overs do not load; nil: all do
}

// simLate is a message that comes again, long after its sender counted on it.
type simLate struct {
	at  time.Time
	cmd state.Command
}

type simNode struct {
	simLeases
	pg       simPostgres
	drbd     simDRBD
	ailment  simAilment
	ailing   time.Time // since when
	id       string
	up       bool
	since    time.Time // of the last change of up
	seen     int       // position in log that it sees
	procs    map[string]reconcile.Process
	pkgs     map[string]bool
	failures map[string]reconcile.Failure
	busy     map[string]simStep
	ended    map[string]uint64 // by instance: the claim under which the node last stopped it
	flaky    float64
	foreign  int                           // a port number that a program of somebody else's has; 0 = none
	disk     map[string]int                // by service: what its state directory holds
	specs    map[string]state.InstanceSpec // of procs
	downs    map[string]simDown            // since when it has seen others down
	well     map[string]time.Time
	callers  map[int]bool // ports at which somebody waits
}

type simDown struct {
	epoch uint64
	at    time.Time
}

// looks has the node notice who is down or away in the State that it sees.
func (n *simNode) looks(s *state.State, now time.Time) {
	downs := map[string]simDown{}
	for id, m := range s.Nodes.All() {
		gone := m.Down || m.Away > 0
		if d := n.downs[id]; gone && d.epoch == m.Epoch {
			downs[id] = d
		} else if gone {
			downs[id] = simDown{m.Epoch, now}
		}
	}
	n.downs = downs
}

// simStep is a step under way: it ends at a time, then acts.
type simStep struct {
	step  reconcile.Step
	claim uint64
	ends  time.Time
}

const simSystem = "default"

func newSim(t *testing.T, seed uint64, nodes int) *sim {
	s := &sim{t: t, rng: rand.New(rand.NewPCG(seed, 7)), now: time.Unix(1_800_000_000, 0).UTC(), state: &state.State{}, truth: map[string]int{}, pinned: true}
	s.siblings = seed >= siblingSeeds
	release := state.StateVersion
	if seed%4 == 3 {
		release = state.StateVersion - 1 // until upgradeNodes
	}
	s.log = []*state.State{s.state}
	for i := range nodes {
		id := fmt.Sprintf("node%02d", i+1)
		n := state.Node{ID: id, Name: fmt.Sprintf("n%d", i+1), Host: fmt.Sprintf("10.0.0.%d", i+1), Server: true, Epoch: 1, Key: []byte{byte(i)}, StateMax: release,
			Attributes: map[string]string{state.DataAttribute: "/data"}}
		if seed >= rewiringSeeds {
			n.Attributes[state.AttrNetwork] = "yes"
		}
		if i == 0 {
			s.apply(state.Init{Cluster: state.Cluster{ID: "sim"}, Node: n})
		} else {
			tok := fmt.Sprintf("t%d", i)
			s.apply(state.CreateToken{Token: state.Token{ID: tok, UsesLeft: 1, Expires: s.now.Add(time.Hour), Created: s.now}},
				state.Admit{Token: tok, Node: n, Now: s.now})
		}
		s.nodes = append(s.nodes, &simNode{specs: map[string]state.InstanceSpec{},
			simLeases: simLeases{permits: reconcile.Permits{}, marks: map[string]uint64{}, frozen: map[string]bool{}, forced: map[string]bool{}},
			id:        id, up: true, since: s.now, procs: map[string]reconcile.Process{}, pkgs: map[string]bool{},
			failures: map[string]reconcile.Failure{}, busy: map[string]simStep{}, ended: map[string]uint64{}, disk: map[string]int{}, well: map[string]time.Time{}, callers: map[int]bool{}})
	}
	s.apply(state.Upgrade{Version: release})
	return s
}

// upgradeNodes gives every node the newest release.
func (s *sim) upgradeNodes() {
	for _, n := range s.state.Nodes.All() {
		s.apply(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: n.Host, StateMax: state.StateVersion})
	}
}

func (s *sim) apply(cmds ...state.Command) []state.Result {
	b, err := codec.EncodeCommands(cmds)
	if err != nil {
		s.t.Fatalf("encode: %v", err)
	}
	if cmds, err = codec.DecodeCommands(b); err != nil {
		s.t.Fatalf("decode: %v", err)
	}
	s.entries = append(s.entries, b)
	var res []state.Result
	s.state, res = state.Apply(s.state, uint64(len(s.log)), cmds)
	s.log = append(s.log, s.state)
	return res
}

// send applies a command of a node; now and then it comes once more, later.
func (s *sim) send(cmd state.Command) state.Result {
	if s.rng.IntN(15) == 0 {
		s.late = append(s.late, simLate{s.now.Add(time.Duration(s.rng.IntN(8000)) * time.Millisecond), cmd})
	}
	return s.apply(cmd)[0]
}

func (s *sim) deliverLate() {
	s.late = slices.DeleteFunc(s.late, func(l simLate) bool {
		if s.now.Before(l.at) {
			return false
		}
		s.note("late: %T: %+v", l.cmd, s.apply(l.cmd)[0])
		return true
	})
}

// simModel writes a model of n services whose dependencies form a random acyclic graph. Some have managed state, some
// several instances, some only an order. Ports are shared, private, absent, or written in the model and exchanged
// between services from one version to the next.
func (s *sim) simModel(n int, version string, broken string) state.Source {
	var b strings.Builder
	var pins []string
	for i := range n {
		name := fmt.Sprintf("s%02d", i)
		fmt.Fprintf(&b, "service %q {\n type = \"process\"\n", name)
		var deps []string
		for j := range i {
			if s.rng.IntN(i+1) == 0 {
				deps = append(deps, fmt.Sprintf("d%d = \"s%02d\"", j, j))
			}
		}
		if len(deps) > 0 {
			fmt.Fprintf(&b, " depends_on = { %s }\n", strings.Join(deps, ", "))
		}
		if i > 0 && s.rng.IntN(6) == 0 {
			fmt.Fprintf(&b, " activates_after = [\"s%02d\"]\n", s.rng.IntN(i))
		}
		port := func(assign string) { fmt.Fprintf(&b, " port \"http\" {\n assign = %s\n }\n", assign) }
		switch i % 5 { // by name, so that it stays the same from one model to the next
		case 0:
			port(fmt.Sprint(9000 + (i/5+len(s.log))%4))
		case 1:
			fmt.Fprintf(&b, " state {\n managed = true\n copies = 2\n every = \"24h\"\n %s\n }\n", s.simPolicy())
			if s.pinned && s.rng.IntN(2) == 0 { // its state has to move there
				pins = append(pins, fmt.Sprintf("%s = [\"n%d\"]", name, 1+s.rng.IntN(len(s.nodes))))
			}
			port(`"private"`)
		case 2:
			fmt.Fprintf(&b, " instances = %d\n", 1+s.rng.IntN(2))
			port(`"private"`)
		case 3:
			port(`"shared"`)
		case 4:
			fmt.Fprintf(&b, " exclusive = %t\n", i == 4)
		}
		v := "1"
		if version != "" && s.rng.IntN(3) == 0 {
			v = version
		}
		if name == broken {
			v = "broken"
		}
		env := ""
		if i%5 < 4 && i%7 != 6 { // the rest binds its number itself
			env = "env = { PORT = self.port.http }\n"
			if s.siblings && i%5 != 1 && s.rng.IntN(4) > 0 {
				fmt.Fprintf(&b, " per_node = %d\n", 1+s.rng.IntN(3))
			} else if s.rng.IntN(2) == 0 {
				stored := ""
				if i%5 == 1 && s.rng.IntN(2) == 0 {
					stored = "on_idle = \"snapshot\""
				}
				fmt.Fprintf(&b, " on_demand {\n %s\n }\n", stored)
			}
		}
		fmt.Fprintf(&b, " run {\n command = [\"run\", %q]\n %s }\n}\n", v, env)
	}
	if n%3 == 1 {
		fmt.Fprintf(&b, simFileUser, s.simPolicy(), version)
		pins = append(pins, fmt.Sprintf(`files = ["n%d", "n3"]`, 1+s.rng.IntN(2)))
	}
	if len(pins) > 0 {
		fmt.Fprintf(&b, "distribution {\n pin = { %s }\n}\n", strings.Join(pins, ", "))
	}
	return state.Source{Files: map[string][]byte{"services.hcl": []byte(b.String())}}
}

func (s *sim) deploy(id string, src state.Source) {
	m, diags := s.parse(src)
	if diags.HasErrors() {
		s.t.Fatalf("parse: %v", diags)
	}
	man, diags := plan.Compose{State: s.state, System: simSystem, Model: m}.Run()
	if diags.HasErrors() {
		s.note("compose refused: %v", diags)
		return
	}
	p := diff.Diff(s.state, simSystem, man)
	for _, r := range s.apply(p.Commands(diff.Draft{ID: id, Kind: state.KindDeploy, Source: src, At: s.now})...) {
		if r.Code != state.OK {
			s.t.Fatalf("deploy: %+v", r)
		}
	}
}

// rollback goes back to what the newest settled intent replaced, now and then with the data.
func (s *sim) rollback() {
	sys := s.state.Systems.At(simSystem)
	in, _ := s.state.Intent(simSystem, sys.Settled)
	if sys.Settled == sys.Intent {
		in, _ = s.state.Intent(simSystem, in.Parent)
	}
	if in.Number == 0 {
		return
	}
	var returns []state.Return
	if s.rng.IntN(3) > 0 {
		returns, _ = timelines.ChooseReturns(s.state, simSystem, in)
	}
	man, diags := plan.ComposeRollback(s.state, simSystem, in.Number, returns)
	if diags.HasErrors() {
		s.note("rollback refused: %v", diags)
		return
	}
	id := fmt.Sprint("rollback", len(s.log))
	s.note("%s to intent %d, returns %v", id, in.Number, returns)
	draft := diff.Draft{ID: id, Kind: state.KindRollback, Source: in.Source, Packages: in.Packages, Target: in.Number, At: s.now}
	for _, r := range s.apply(diff.Diff(s.state, simSystem, man).Commands(draft)...) {
		if r.Code != state.OK {
			s.fatal("rollback: %+v", r)
		}
	}
	for _, r := range returns {
		s.returns++
		s.truth[r.Service+" on timeline "+r.Timeline] = s.value(r.Service, r.Snapshot)
	}
}

// value is what a snapshot holds.
func (s *sim) value(service, snapshot string) (value int) {
	if _, err := fmt.Sscanf(strings.TrimPrefix(snapshot, service), "=%d", &value); err != nil {
		s.fatal("snapshot %q of %s: %v", snapshot, service, err)
	}
	return value
}

func (s *sim) note(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf("%6.2fs @%d ", s.now.Sub(time.Unix(1_800_000_000, 0)).Seconds(), len(s.log)-1)+fmt.Sprintf(format, args...))
	if len(s.trace) > 4000 {
		s.trace = s.trace[2000:]
	}
}

func (s *sim) fatal(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\ntrace:\n%s", fmt.Sprintf(format, args...), strings.Join(s.trace[max(0, len(s.trace)-4000):], "\n"))
}

// turn moves time and lets everybody do something.
func (s *sim) turn() {
	s.now = s.now.Add(time.Duration(10+s.rng.IntN(90)) * time.Millisecond)
	for _, i := range s.rng.Perm(len(s.nodes)) {
		n := s.nodes[i]
		if n.paused {
			continue
		}
		if s.lapse(n, false); !n.up {
			if s.finishSteps(n); n.alone { // cut off, not dead: a start under way goes on
				s.actAlone(n)
			}
			continue
		}
		if n.stale {
			n.seen, n.stale = len(s.log)-1, false
		}
		if s.rng.IntN(40) == 0 {
			n.journal = n.seen
		}
		if s.rng.IntN(3) > 0 && n.ailment != simHalfDead { // a node may lag
			n.seen += s.rng.IntN(len(s.log) - n.seen)
			if s.rng.IntN(2) == 0 {
				n.seen = len(s.log) - 1
			}
		}
		n.looks(s.log[n.seen], s.now)
		s.lapse(n, false)
		s.comeBack(n)
		s.renew(n)
		s.finishSteps(n)
		s.act(n)
		s.snapshot(n)
	}
	s.deliverLate()
	s.lead()
	s.write()
	s.replicate()
	s.mirror()
	s.check()
}

// snapshot takes one now and then of what is active, and has another node fetch it.
func (s *sim) snapshot(n *simNode) {
	for _, key := range sorted(n.procs) {
		p := n.procs[key]
		r, ok := s.state.Instances.Get(key)
		if !ok || !p.Running || !r.HasSnapshots() || r.Phase != state.Active || s.rng.IntN(15) > 0 {
			continue
		}
		snap := state.Snapshot{System: r.System, Service: r.Service, Container: r.Container, ID: fmt.Sprintf("%s=%d", r.Service, s.diskOf(n, r)[r.Service]), Node: n.id, At: s.now}
		res := s.apply(state.TakeSnapshot{Snapshot: snap, Epoch: s.state.Nodes.At(n.id).Epoch})[0]
		if res.Code != state.OK {
			continue
		}
		kept := s.state.Snapshots.At(res.Value)
		if other := s.nodes[s.rng.IntN(len(s.nodes))]; other.up {
			s.apply(state.HoldSnapshots{Node: other.id, Items: []state.HeldSnapshot{{Key: kept.Key(), ID: kept.ID}}})
		}
	}
}

// write has the clients write to services with managed state: what runs and is active acknowledges.
func (s *sim) write() {
	for _, n := range s.nodes {
		for _, key := range sorted(n.procs) {
			if r := n.specs[key]; s.acknowledges(n, key) && !followsWAL(r) && s.rng.IntN(4) == 0 {
				line := r.Service + " on timeline " + r.Spec.Timeline
				if n.disk[r.Service] != s.truth[line] {
					s.fatal("%s on %s serves state %d, and %d was acknowledged", line, n.id, n.disk[r.Service], s.truth[line])
				}
				n.disk[r.Service]++
				s.truth[line]++
			}
		}
	}
}

func (s *sim) lead() {
	if s.leader == nil || !s.leader.up || s.rng.IntN(40) == 0 && (s.now.Unix()/30)%2 == 0 { // calm times let fences pass
		s.mem, s.leader, s.elected = reconcile.Memory{}, s.nodes[s.rng.IntN(len(s.nodes))], s.now
	}
	if !s.leader.up {
		return
	}
	s.leader.seen = len(s.log) - 1 // a leader has applied everything before it decides
	s.leader.looks(s.state, s.now)
	cmds, mem, _ := reconcile.Decide(s.state, s.view(), s.mem, s.now)
	for _, c := range cmds {
		s.note("leader: %T %+v", c, brief(c))
	}
	if len(cmds) > 0 {
		before := s.state
		results := s.apply(cmds...)
		s.tookOver(before, cmds, results)
		if slices.ContainsFunc(results, func(r state.Result) bool { return r.Code != state.OK }) {
			return // as node does: look again
		}
	}
	s.mem = mem
}

// tookOver notes what is acknowledged on the timelines that begin with a take-over: what the copy held.
func (s *sim) tookOver(before *state.State, cmds []state.Command, results []state.Result) {
	for i, c := range cmds {
		if c, ok := c.(state.FallBack); ok && results[i].Code == state.OK {
			s.fellBack(before, c)
		}
		if c, ok := c.(state.TakeOver); ok && results[i].Code == state.OK {
			snap := s.state.Snapshots.At(state.SnapshotKey(c.System, c.Service, c.Container, c.Snapshot))
			s.truth[c.Service+" on timeline "+results[i].Value] = s.value(c.Service, snap.ID)
			s.taken++
			// The data were about to return, so they continue on that timeline. An undo finds the old one as of its newest snapshot.
			key := state.CustodyKey(c.System, c.Service, c.Container)
			if old := before.Custody.At(key); old.Wanted == snap.ID {
				if last, ok := before.NewestOwn(key, func(x state.Snapshot) bool { return x.Timeline == old.Timeline }); ok {
					s.truth[c.Service+" on timeline "+old.Timeline] = s.value(c.Service, last.ID)
				}
			}
		}
	}
}

func (s *sim) view() reconcile.View {
	v := reconcile.View{Elected: s.elected, Parse: s.parse, Silent: map[string]time.Duration{}, Gone: map[string]reconcile.Gone{}}
	if s.leader != nil {
		for id, d := range s.leader.downs {
			v.Gone[id] = reconcile.Gone{Epoch: d.epoch, For: s.now.Sub(d.at)}
		}
	}
	for _, n := range s.nodes {
		v.Silent[n.id] = 0
		if !n.up {
			v.Silent[n.id] = s.now.Sub(n.since)
		}
	}
	return v
}

func brief(c state.Command) string {
	switch c := c.(type) {
	case state.Begin:
		return c.Kind + " " + c.Why
	case state.Part:
		return fmt.Sprintf("+%d -%d", len(c.Added), len(c.Gone))
	}
	return fmt.Sprint(c)
}

// checkShortcut fails if AwaitsTrial keeps an instance that CanStop would let go.
func (s *sim) checkShortcut(st *state.State, node string) {
	for _, old := range st.Instances.Refs(node + "/") {
		for _, next := range st.Instances.Refs(node + "/") {
			if state.AwaitsTrial(st, old, next) && state.CanStop(st, *old) == "" {
				s.fatal("%s may stop, but awaits the trial of %s", old.Key, next.Key)
			}
		}
	}
}

// observe returns what a node's agent knows of itself.
func (s *sim) observe(n *simNode) reconcile.Own {
	st := s.log[n.seen]
	for key := range st.Instances.Prefix(n.id + "/") {
		if r := st.Instances.At(key); r.Phase != state.Active || !n.procs[key].Running {
			delete(n.well, key)
		} else if n.well[key].IsZero() {
			n.well[key] = s.now
		}
	}
	own := n.own(s.now)
	own.Processes, own.Packages, own.Busy, own.Failures, own.Well = n.procs, n.pkgs, map[string]bool{}, n.failures, n.well
	for k := range n.busy {
		own.Busy[k] = true
	}
	for key, claim := range n.ended {
		if st.Index < claim { // as the agent's awaitClaim
			own.Busy[key] = true
		}
	}
	return own
}

func (s *sim) act(n *simNode) {
	st, own := s.log[n.seen], s.observe(n)
	if st.Nodes.At(n.id).Down {
		s.actAlone(n)
		return
	}
	s.changeTerms(n, own)
	own.Callers, own.Idle = s.clients(n)
	s.checkShortcut(st, n.id)
	steps, _ := reconcile.Next(st, n.id, own, s.now)
	s.checkSpared(n, st, steps)
	for _, step := range steps {
		if _, busy := n.busy[step.Key()]; busy {
			s.fatal("Next gave a step for something busy: %+v", step)
		}
		s.note("%s: %s %s claim=%s (%s)", n.id, step.Kind, step.Instance, step.Claim, step.Reason)
		claim := uint64(0)
		if s.fallsAsleep(&step) {
			continue
		}
		if step.Claim != "" {
			epoch := st.Nodes.At(n.id).Epoch
			res := s.send(state.Claims{Node: n.id, Epoch: epoch, At: s.now, Items: []state.Claim{{Instance: step.Instance, Phase: step.Claim, Generation: step.Generation}}})
			if res.Code != state.OK || res.Verdicts[0].Code != state.OK {
				s.note("   refused: %+v", res)
				continue
			}
			if step.Claim == state.Stopping {
				s.sleeps(step.Instance, res.Index-1)
			}
			if s.rng.IntN(10) == 0 {
				s.note("   the answer was lost")
				continue
			}
			if claim = res.Index; step.Claim == state.Stopping || step.Claim == state.Saving {
				n.ended[step.Instance] = claim
			}
		}
		n.busy[step.Key()] = simStep{step, claim, s.now.Add(time.Duration(s.rng.IntN(400)) * time.Millisecond)}
	}
}

func (s *sim) finishSteps(n *simNode) {
	for _, key := range sorted(n.busy) {
		if b := n.busy[key]; !s.now.Before(b.ends) {
			delete(n.busy, key)
			s.perform(n, b)
		}
	}
}

func sorted[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// perform does what node/agent/steps.go does, on simulated processes.
func (s *sim) perform(n *simNode, b simStep) {
	st := s.log[n.seen]
	r, _ := st.Instances.Get(b.step.Instance)
	claim := b.claim
	if claim == 0 {
		claim = r.Claim
	}
	n.mark(reconcile.Marks(st, b.step), max(claim, st.Index))
	if starts := b.step.Kind == reconcile.StepStart || b.step.Kind == reconcile.StepRepair; starts && !s.opens(n, r) {
		return
	}
	if !s.mirrorAllows(n, r, b.step.Kind) {
		return
	}
	s.takeData(n, r, b.step.Kind)
	var snap *state.Snapshot
	var switchover string
	var generation uint64
	report := func(phase state.Phase, reason string) {
		if s.rng.IntN(12) == 0 || !n.up {
			s.note("%s: report %s of %s was lost", n.id, phase, r.Key)
			return
		}
		res := s.send(state.Reports{Node: n.id, Epoch: st.Nodes.At(n.id).Epoch, At: s.now, Items: []state.Report{{Instance: b.step.Instance, Phase: phase, Claim: claim, Reason: reason, Snapshot: snap, Switchover: switchover, Unsaved: phase == state.Saved && snap == nil && switchover == "", Generation: generation,
			Unloadable: phase == state.Failed && s.rejects(st.Custody.At(r.CustodyKey()))}}})
		s.note("%s: report %s of %s: %+v", n.id, phase, b.step.Instance, res)
	}
	switch b.step.Kind {
	case reconcile.StepPrepare:
		taken := n.foreign != 0 && state.PortName(r, n.foreign) != ""
		if taken {
			s.announce(n)
		}
		if r.Key != "" && (taken || s.rng.Float64() < n.flaky) {
			s.failed(n, r, b.step.Instance, claim)
			return
		}
		if !s.awaitsReplica(st, r) {
			report(state.Prepared, "")
		}
	case reconcile.StepReload:
		if r.Reloading != nil {
			generation = r.Reloading.Generation
			report(state.Reloaded, map[string]string{badValue: "invalid value"}[r.Spec.Settings["work_mem"]])
		}
	case reconcile.StepProve:
		report(state.Proven, "")
	case reconcile.StepArm:
		if r.Phase == state.Sleeping && !n.procs[r.Key].Running {
			n.procs[r.Key] = reconcile.Process{Armed: true, Claim: r.Claim}
		}
	case reconcile.StepCall:
		report(map[bool]state.Phase{false: state.Called, true: state.Sleeping}[r.Called], "")
	case reconcile.StepStart, reconcile.StepRepair:
		spec, ok := s.state.Specs.Get(b.step.Instance)
		if !ok || r.Key == "" || r.Obsolete && b.step.Kind == reconcile.StepStart {
			return // the agent gives up starts that are not wanted any more
		}
		if slices.Contains(spec.Spec.Command, "broken") || s.rng.Float64() < n.flaky || r.Replicates && n.ailment == simCannotStart {
			s.failed(n, r, b.step.Instance, claim)
			return
		}
		if !reconcile.MayRun(st, spec, n.own(s.now)) {
			return // the keeper refuses it
		}
		if p := n.procs[b.step.Instance]; !p.Running {
			s.started(n, b)
			n.specs[spec.Key] = spec
			delete(n.frozen, spec.Key)
			n.procs[b.step.Instance] = reconcile.Process{Running: true, PID: 1, Claim: claim, Since: s.now}
		}
		if b.step.Kind == reconcile.StepStart {
			report(state.Active, "")
		}
	case reconcile.StepStop:
		s.stopped(n, b)
		delete(n.procs, b.step.Instance)
		report(state.Stopped, "")
	case reconcile.StepSave:
		delete(n.procs, b.step.Instance)
		if s.rng.Float64() < n.flaky {
			s.failed(n, r, b.step.Instance, claim)
			return
		}
		isOptional := state.MayEndUnsaved(st, r)
		if switchover = state.SwitchoverTo(st, r); switchover != "" {
			s.wal.switchovers++
		} else if isTooLarge := isOptional && claim%4 == 0; !isTooLarge {
			snap = &state.Snapshot{ID: fmt.Sprintf("%s=%d", r.Service, s.diskOf(n, r)[r.Service]), Optional: isOptional}
		}
		report(state.Saved, "")
	case reconcile.StepRestore:
		c := st.Custody.At(r.CustodyKey())
		if c.Snapshot == "" || s.rejects(c) || s.rng.Float64() < n.flaky {
			s.failed(n, r, b.step.Instance, claim)
			return
		}
		if p := n.procs[b.step.Instance]; p.Running && p.Claim >= claim {
			s.fatal("%s is restored on %s after it was started", r.Service, n.id)
		}
		delete(n.procs, b.step.Instance) // of an earlier claim, which was lost with the node
		s.diskOf(n, r)[r.Service] = s.value(r.Service, c.Snapshot)
		s.moves++
		snap = &state.Snapshot{ID: c.Snapshot}
		report(state.Restored, "")
	case reconcile.StepGiveUp:
		delete(n.procs, b.step.Instance)
		report(state.Failed, b.step.Reason)
	case reconcile.StepKill:
		delete(n.procs, b.step.Instance)
	}
}

func (s *sim) failed(n *simNode, r state.Instance, key string, claim uint64) {
	f := n.failures[key]
	if f.Claim != claim || f.Retry != r.Retry || f.First != r.First {
		f = reconcile.Failure{Claim: claim, Retry: r.Retry, First: r.First}
	}
	f.Attempts, f.At, f.Reason = f.Attempts+1, s.now, "it is broken"
	n.failures[key] = f
}

// started holds a start against the world: every dependency must have a process, somewhere, unless its node crashed.
func (s *sim) started(n *simNode, b simStep) {
	if b.step.Kind != reconcile.StepStart {
		return
	}
	r, ok := s.state.Instances.Get(b.step.Instance)
	if !ok || r.Claim == 0 || r.Claim != b.claim && b.claim != 0 {
		return // lost meanwhile
	}
	for first := s.log[r.Claim-1].Instances.At(r.Key); first.Phase == state.Starting; first = s.log[r.Claim-1].Instances.At(r.Key) {
		r.Claim = first.Claim // the gate is not asked again for a claim that is repeated after a lost answer
	}
	for _, on := range s.log[r.Claim].Instances.At(r.Key).DependsOn { // it may have been rewired since
		counted, _ := s.log[r.Claim].Dependency(on) // the one that the claim was accepted for
		if counted.Phase == state.Lost && s.log[r.Claim].Instances.At(r.Key).ServedIn != 0 {
			continue // it was serving before its own node went down
		}
		if counted.Phase != state.Active && servedBefore(s.log[r.Claim], r, on) {
			continue
		}
		if r.Phase == state.Starting && counted.Phase != state.Active {
			s.fatal("%s may start on %s although %s is %q", r.Service, n.id, on, counted.Phase)
		}
		d, exists := s.state.Instances.Get(counted.Key)
		if _, _, _, _, place := state.SplitPlace(on); place && (d.Obsolete || d.Phase == state.Planned || d.Phase == state.Prepared) {
			continue // replaced since the claim, and maybe wanted again: whoever calls it waits for the next one in its place
		}
		if d.Phase == state.Failed {
			continue // it has died since the claim, on trial or too often; no gate can prevent that
		}
		on, node := d.Key, d.Node
		for _, m := range s.nodes {
			if m.id == node && m.up && exists && d.Phase == state.Active && !m.procs[on].Running && s.now.Sub(m.since) > 5*time.Second {
				s.note("start of %s while %s is being repaired", r.Key, on)
			}
		}
		died := s.log[r.Claim].Nodes.At(node).Epoch != s.state.Nodes.At(node).Epoch // after the claim was taken
		if exists && d.Phase != state.Active && d.Phase != state.Lost && !r.Obsolete && r.Phase == state.Starting && !died {
			s.fatal("%s starts on %s while %s is %s", r.Service, n.id, d.Service, d.Phase)
		}
	}
}

// stopped holds a stop against the world: nothing that depends on it runs, unless its node is out of reach. A lost
// instance is stopped without a claim when its node is back, which may come after the claim.
func (s *sim) stopped(n *simNode, b simStep) {
	if b.step.Claim != state.Stopping {
		return
	}
	for _, m := range s.nodes {
		for _, key := range sorted(m.procs) {
			p := m.procs[key]
			spec, ok := s.state.Specs.Get(key)
			r, exists := s.state.Instances.Get(key)
			if exists && (r.Phase == state.Stopping || r.Phase == state.Saving) && r.Claim > b.claim {
				continue
			}
			if r.Obsolete && s.log[b.claim].Instances.At(key).IsDisplaced() {
				continue // its node came back after the claim, and it passed no gate: see state.servesOn
			}
			if ok && exists && p.Running && r.Phase.Alive() && slices.Contains(spec.DependsOn, b.step.Instance) {
				s.fatal("%s stops on %s while %s, which depends on it, is %s", b.step.Instance, n.id, spec.Service, r.Phase)
			}
		}
	}
}

// check holds what must be true of the world at every instant: one process per service and node at the most, no port
// twice on a node, and of what is exclusive one process anywhere, behind a cut too.
func (s *sim) check() {
	exclusive := map[string]string{}
	for _, n := range s.nodes {
		services, ports := map[string]string{}, map[int]string{}
		for key, p := range n.procs {
			spec, ok := s.state.Specs.Get(key)
			if !p.Running || !ok {
				continue
			}
			if other, twice := services[spec.Service]; twice && !s.mayOverlap(key, other) {
				s.fatal("%s runs twice on %s: %s and %s", spec.Service, n.id, other, key)
			}
			services[spec.Service] = key
			if other, twice := exclusive[spec.Service]; twice && spec.Exclusive && n.acts(key) {
				s.fatal("%s, which is exclusive, runs as %s and %s", spec.Service, other, key)
			}
			if spec.Exclusive && n.acts(key) && !followsWAL(spec) {
				exclusive[spec.Service] = key
			}
			for _, port := range spec.Spec.Ports {
				if spec.Spec.Floating {
					continue // it listens elsewhere
				}
				if other, taken := ports[port]; taken {
					s.fatal("port %d is used twice on %s: %s and %s", port, n.id, other, spec.Service)
				}
				ports[port] = spec.Service
			}
		}
	}
	if files, user := s.state.Specs.At(exclusive["files"]).Node, s.state.Specs.At(exclusive["user"]).Node; files != "" && user != "" && files != user {
		s.fatal("the files are in use on %s, and a program writes to their copy on %s", files, user)
	}
	s.checkFollowers()
	s.checkState()
}

// mayOverlap reports whether two instances of one place may run at the same time: while one replaces the other, if they share nothing.
func (s *sim) mayOverlap(keys ...string) bool {
	for _, key := range keys {
		r := s.state.Specs.At(key)
		if r.Exclusive || r.Managed || !r.Spec.Floating && len(r.Spec.Ports) > 0 {
			return false
		}
	}
	return true
}

// checkState holds what must be true of State itself.
func (s *sim) checkState() {
	numbers := map[string]string{}
	for _, r := range s.state.Reservations.All() {
		if other, taken := numbers[r.NumberKey()]; taken {
			s.fatal("number %s is reserved by %s and %s", r.NumberKey(), other, r.Key())
		}
		numbers[r.NumberKey()] = r.Key()
	}
	dependents, moving, unsettled, listening := 0, 0, 0, 0
	for key, r := range s.state.Instances.All() {
		if r.Moving() {
			if moving++; !s.state.Moving.Has(key) {
				s.fatal("instance %s is %s and not in the index of those", key, r.Phase)
			}
		}
		if k := r.UnsettledKey(); k != "" {
			if unsettled++; !s.state.Unsettled.Has(k) {
				s.fatal("instance %s is %s and not in the index of those", key, r.Phase)
			}
		}
		for _, k := range r.ListeningKeys() {
			if listening++; !s.state.Listening.Has(k) {
				s.fatal("instance %s is %s and not in the index of ports", key, r.Phase)
			}
		}
		if r.Phase == state.Saved {
			s.fatal("instance %s of %s is saved and still there", key, r.Service)
		}
		for _, k := range r.DependentKeys() {
			if dependents++; !s.state.Dependents.Has(k) {
				s.fatal("instance %s is not in the index of dependents", key)
			}
		}
		if key != r.Key || !s.state.ByService.Has(state.ServiceKey(r.InstanceSpec)) || !s.state.Specs.Has(key) {
			s.fatal("instance %s is not indexed", key)
		}
	}
	transit := 0
	for key, c := range s.state.Custody.All() {
		if c.Snapshot != "" {
			if transit++; !s.state.Transit.Has(key) {
				s.fatal("the state of %s is on its way and not in the index of those", key)
			}
		}
	}
	if s.state.Moving.Len() != moving || s.state.Transit.Len() != transit {
		s.fatal("indexes hold %d/%d instances that move and %d/%d states on their way", s.state.Moving.Len(), moving, s.state.Transit.Len(), transit)
	}
	if s.state.Unsettled.Len() != unsettled || s.state.Listening.Len() != listening {
		s.fatal("indexes hold %d/%d unsettled instances and %d/%d ports", s.state.Unsettled.Len(), unsettled, s.state.Listening.Len(), listening)
	}
	if n := s.state.Dependents.Len(); n != dependents {
		s.fatal("the index of dependents holds %d of %d", n, dependents)
	}
	if s.state.ByService.Len() != s.state.Instances.Len() || s.state.Numbers.Len() != s.state.Reservations.Len() {
		s.fatal("indexes hold %d/%d instances and %d/%d numbers", s.state.ByService.Len(), s.state.Instances.Len(), s.state.Numbers.Len(), s.state.Reservations.Len())
	}
}

// await turns until the newest intent is settled and the world is what State says.
func (s *sim) await(limit time.Duration) state.Outcome {
	for end := s.now.Add(limit); s.now.Before(end); {
		s.turn()
		sys := s.state.Systems.At(simSystem)
		if in, ok := s.state.Intent(simSystem, sys.Intent); ok && in.Outcome == state.Settled && s.quiet() == "" {
			return in.Outcome
		}
	}
	in, _ := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent)
	for _, r := range s.state.SystemInstances(simSystem) {
		if r.Obsolete || r.Phase != state.Active {
			s.note("%s on %s is %s, obsolete %t; start: %s; stop: %s; save: %s; restore: %s", r.Service, s.state.NodeName(r.Node), r.Phase, r.Obsolete,
				state.CanStart(s.state, r), state.CanStop(s.state, r), state.CanSave(s.state, r), state.CanRestore(s.state, r))
		}
	}
	s.fatal("not settled after %v: intent %d is %s (%s): %s; %s", limit, in.Number, in.Outcome, in.Reason, state.CanSettle(s.state, simSystem), s.quiet())
	return ""
}

// quiet says what of the world differs from State: every wanted instance has its process, there is no other, and the leader
// has nothing left to decide.
func (s *sim) quiet() string {
	if cmds, _, _ := reconcile.Decide(s.state, s.view(), reconcile.Memory{}, s.now); len(cmds) > 0 {
		return fmt.Sprintf("the leader is about to %T", cmds[0])
	}
	want, may := map[string]bool{}, map[string]bool{}
	for _, r := range s.state.SystemInstances(simSystem) {
		want[r.Key], may[r.Key] = r.OnDemand == nil && r.Halted == "", true
	}
	in, _ := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent)
	if m, diags := s.parse(in.Source); !diags.HasErrors() {
		for _, service := range m.Services {
			if len(s.state.ServiceInstances(simSystem, service.Name)) == 0 {
				return "nothing of " + service.Name
			}
		}
	}
	for _, n := range s.nodes {
		if !n.up {
			continue
		}
		if s.state.Nodes.At(n.id).Down {
			return n.id + " is not back in State"
		}
		for key, p := range n.procs {
			if p.Running && !may[key] {
				return "a process too many: " + key
			}
		}
		for key := range want {
			if want[key] && strings.HasPrefix(key, n.id+"/") && !n.procs[key].Running {
				return "no process for " + key
			}
		}
	}
	return ""
}

func (s *sim) crash(n *simNode) {
	s.note("%s: power off", n.id)
	n.lease, n.seen, n.stale = time.Time{}, n.journal, true
	n.drbd.losePower()
	clear(n.ended)
	clear(n.marks)
	n.up, n.since = false, s.now
	n.procs, n.busy, n.failures, n.downs = map[string]reconcile.Process{}, map[string]simStep{}, map[string]reconcile.Failure{}, nil
}

// restartAgent kills only the agent: its processes go on.
func (s *sim) restartAgent(n *simNode) {
	s.note("%s: agent killed and started", n.id)
	n.busy, n.failures = map[string]simStep{}, map[string]reconcile.Failure{}
}

func (s *sim) cutOff(n *simNode) {
	s.note("%s: cut off, processes go on", n.id)
	n.alone = true
	n.up, n.since = false, s.now
}

// endAgent has an agent end in order, as one that is to be back soon; its processes go on, and so does what is exclusive if the log has the absence.
func (s *sim) endAgent(n *simNode) {
	within, asked := time.Duration(5+s.rng.IntN(60))*time.Second, s.now
	cmd := state.GoAway{ID: n.id, Epoch: s.log[n.seen].Nodes.At(n.id).Epoch, Within: within, At: s.now, Voters: sorted(s.voters())}
	res := s.send(cmd)
	s.note("%s: its agent ends, to be back within %v: %+v", n.id, within, res)
	if res.Code == state.OK {
		n.lease = asked.Add(within)
	}
	n.up, n.since, n.busy, n.failures = false, s.now, map[string]simStep{}, map[string]reconcile.Failure{}
}

// voters are the first three nodes.
func (s *sim) voters() map[string]bool {
	voters := map[string]bool{}
	for _, n := range s.nodes[:3] {
		voters[n.id] = true
	}
	return voters
}

// comeBack ends an absence that the node sees in State, as its agent does before anything else: with a shorter lease first.
func (s *sim) comeBack(n *simNode) {
	if self := s.log[n.seen].Nodes.At(n.id); self.Away > 0 {
		if until := s.now.Add(reconcile.LeaseTTL); n.lease.After(until) {
			n.lease = until
		}
		s.note("%s: its agent is back: %+v", n.id, s.send(state.ComeBack{ID: n.id, Epoch: self.Epoch}))
	}
}

// switchOff stops all processes of a node, which says so.
func (s *sim) switchOff(n *simNode) {
	n.journal = n.seen
	s.crash(n)
	s.note("%s: was switched off: %+v", n.id, s.send(state.SwitchOff{ID: n.id, Epoch: s.log[n.seen].Nodes.At(n.id).Epoch}))
}

// stranger has a program of somebody else's listen on a node, where nothing of ours does.
func (s *sim) stranger(n *simNode) {
	port := 8000 + s.rng.IntN(4)
	for range s.state.PortHolders(n.id, port) {
		return
	}
	n.foreign = port
	s.note("%s: a stranger has port %d", n.id, port)
}

// announce has State know which port a stranger has.
func (s *sim) announce(n *simNode) {
	m := s.state.Nodes.At(n.id)
	cmd := state.UpdateNode{ID: n.id, Attributes: m.Attributes, Host: m.Host, StateMax: m.StateMax}
	if n.foreign != 0 {
		cmd.Taken = []int{n.foreign}
	}
	s.apply(cmd)
}

func (s *sim) back(n *simNode) {
	s.note("%s: back", n.id)
	s.lapse(n, n.paused)
	n.up, n.since, n.paused, n.alone = true, s.now, false, false
}

// parse parses each source once, as a leader does.
func (s *sim) parse(src state.Source) (m *config.Model, diags config.Diagnostics) {
	key := fmt.Sprintf("%s", src.Files)
	if s.parsed == nil {
		s.parsed = map[string]*config.Model{}
	}
	if s.parsed[key] == nil {
		s.parsed[key], diags = config.ParseKnown(src)
	}
	return s.parsed[key], diags
}

// TestSimulation runs random systems through deploys, crashes, cuts and returns, and waits for each to settle.
//
//soak:simulation
func TestSimulation(t *testing.T) {
	hasOneThread(t)
	simulateSeeds(t, 0, quickSeeds, 2, 184, 338, 978, 1680, 1805, 1875) // these found a needless move, circles, a state stored under a running instance, and a late SwitchOff
}

const quickSeeds = 2

// siblingSeeds is the first seed with per_node. Those below keep the histories in which they once found faults.
const siblingSeeds = 1 << 20

//soak:rewiring
func TestSimulatedSiblings_Long(t *testing.T) {
	seeds := uint64(soak.Count(t, 8, 16, 200))
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			simulate(t, siblingSeeds+seed)
		})
	}
}

//soak:simulation
func TestSimulation_Long(t *testing.T) {
	end := uint64(soak.Count(t, 36, 80, 2000))
	simulateSeeds(t, quickSeeds, end)
}

// simulateSeeds runs the given seeds, and those from first up to end.
func simulateSeeds(t *testing.T, first, end uint64, seeds ...uint64) {
	var moves, returns, taken, slept, freed, alone, thawed, shortened atomic.Int64
	t.Cleanup(func() {
		if !t.Failed() && (alone.Load() == 0 || shortened.Load() == 0 || thawed.Load() == 0) {
			t.Error("no state started without a quorum, or no lease was shortened, or nothing thawed: the simulation shows nothing of it")
		}
		t.Logf("%d states started without a quorum, %d leases shortened, %d processes thawed", alone.Load(), shortened.Load(), thawed.Load())
		if !t.Failed() && (moves.Load() == 0 || returns.Load() == 0 || slept.Load() == 0 || freed.Load() == 0 || taken.Load() == 0 && end > quickSeeds) {
			t.Error("no state was moved, or none returned, or none taken over, or nothing slept: the simulation shows nothing of it")
		}
		t.Logf("%d states moved, %d asked to return, %d taken over; services slept %d times, and %d times their files were given up", moves.Load(), returns.Load(), taken.Load(), slept.Load(), freed.Load())
	})
	for seed := first; seed < end; seed++ {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			s := simulate(t, seed)
			moves.Add(int64(s.moves))
			returns.Add(int64(s.returns))
			taken.Add(int64(s.taken))
			slept.Add(int64(s.slept))
			freed.Add(int64(s.freed))
			alone.Add(int64(s.startedAlone))
			thawed.Add(int64(s.thawed))
			shortened.Add(int64(s.shortened))
		})
	}
}

// TestSimulationRepeats_Long runs seeds twice. A difference means that something besides State and the question had an
// influence, such as the order of a map: two leaders would decide differently.
func TestSimulationRepeats_Long(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	for seed := range uint64(4) {
		if a, b := simulate(t, seed), simulate(t, seed); !slices.Equal(a.trace, b.trace) {
			i := 0
			for i < min(len(a.trace), len(b.trace)) && a.trace[i] == b.trace[i] {
				i++
			}
			t.Fatalf("seed %d: two runs differ:\n%s\n\n%s", seed, strings.Join(a.trace[max(0, i-5):min(i+5, len(a.trace))], "\n"), strings.Join(b.trace[max(0, i-5):min(i+5, len(b.trace))], "\n"))
		}
	}
}

// simulate takes one random system through all of it.
func simulate(t *testing.T, seed uint64) *sim {
	s := newSim(t, seed, 3+int(seed%4))
	s.unloadable = func(a state.Attempt) bool { return a.Snapshot%2 == 0 }
	s.deploy("first", s.simModel(4+int(seed%17), "", ""))
	s.storm(120)
	s.await(10 * time.Minute)
	s.upgradeNodes()
	s.deploy("second", s.simModel(4+int(seed%13), "2", ""))
	s.storm(100)
	s.deploy("hasty", s.simModel(4+int(seed%11), "3", "")) // whatever the second has come to
	s.storm(100)
	s.await(10 * time.Minute)
	s.absence()
	s.await(10 * time.Minute)
	s.pauseAll()
	s.interruptedDeploy(s.simModel(4+int(seed%11), "", ""))
	before, _ := s.state.Manifest(simSystem, s.state.Systems.At(simSystem).Generation)
	s.deploy("broken", s.simModel(6, "3", "s03"))
	s.await(10 * time.Minute)
	after, _ := s.state.Manifest(simSystem, s.state.Systems.At(simSystem).Generation)
	if !slices.Equal(before, after) {
		s.fatal("rolled back to something else:\n%v\n%v", before, after)
	}
	s.noNews()
	return s
}

// interruptedDeploy has a node away for long in the middle of a deployment, which moves states and changes their policies.
func (s *sim) interruptedDeploy(src state.Source) {
	s.deploy("interrupted", src)
	for range s.rng.IntN(60) {
		s.turn()
	}
	s.absence()
	s.await(10 * time.Minute)
}

// noNews holds that composing the newest intent again, as a new leader does, changes nothing.
func (s *sim) noNews() {
	was := s.state.Systems.At(simSystem)
	for range 20 {
		s.mem = reconcile.Memory{}
		s.turn()
	}
	if now := s.state.Systems.At(simSystem); now != was {
		s.fatal("new leaders changed a settled system: %+v to %+v", was, now)
	}
}

// absence has a node away for long enough that its states go on elsewhere, and back again.
func (s *sim) absence() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if key := s.anyProcess(n); key != "" && !s.state.Instances.At(key).Managed { // rather one that has a state
		n = s.nodes[s.rng.IntN(len(s.nodes))]
	}
	[]func(*simNode){s.crash, s.cutOff, s.pause, s.rebootAlone}[s.rng.IntN(4)](n)
	for range 100 + s.rng.IntN(700) {
		if s.rng.IntN(500) == 0 {
			s.force(n)
		}
		s.turn()
	}
	s.back(n)
}

// anyProcess gives the key of one of a node's processes, "" if it has none.
func (s *sim) anyProcess(n *simNode) string {
	keys := sorted(n.procs)
	if len(keys) == 0 {
		return ""
	}
	return keys[s.rng.IntN(len(keys))]
}

// dies ends one of a node's processes.
func (s *sim) dies(n *simNode) {
	key := s.anyProcess(n)
	if key == "" {
		return
	}
	s.note("%s: process of %s dies", n.id, key)
	n.procs[key] = reconcile.Process{Claim: n.procs[key].Claim, Since: s.now}
	if r, ok := s.state.Instances.Get(key); ok && r.Phase == state.Active {
		s.failed(n, r, key, r.Claim)
	}
}

// storm lets things go wrong for a number of turns, then brings every node back.
func (s *sim) storm(turns int) {
	for range turns {
		n := s.nodes[s.rng.IntN(len(s.nodes))]
		n.flaky = 0.3 * float64(s.rng.IntN(8)/7)
		switch x := s.rng.IntN(100); {
		case x < 2 && n.up:
			s.crash(n)
		case x < 3 && n.up:
			s.cutOff(n)
		case x < 6 && !n.up:
			s.back(n)
		case x < 9 && n.up:
			s.restartAgent(n)
		case x < 10 && s.state.Systems.At(simSystem).Settled > 0:
			s.note("abort: %+v", s.apply(state.Abort{Proposal: fmt.Sprint("abort", len(s.log)), System: simSystem, By: "ann"})[0])
		case x < 12 && s.rng.IntN(2) == 0:
			s.rollback()
		case x < 12:
			drain := state.DrainNode{ID: n.id, On: !s.state.Nodes.At(n.id).Draining}
			s.note("%+v: %+v", drain, s.apply(drain)[0])
		case x >= 97:
			s.adjust()
		case x < 15 && n.up:
			s.dies(n)
		case x < 17 && n.up:
			s.endAgent(n)
		case x < 18 && n.up:
			s.switchOff(n)
		case x < 20 && n.up:
			s.stranger(n)
		case x < 21 && n.up:
			s.pause(n)
		case x < 23 && n.up:
			s.rebootAlone(n)
		}
		s.turn()
	}
	for _, n := range s.nodes {
		n.flaky, n.foreign = 0, 0
		s.announce(n)
		s.apply(state.DrainNode{ID: n.id})
		if !n.up {
			s.back(n)
		}
	}
	s.wakeAll()
}
