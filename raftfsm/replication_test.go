package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	simServer  = "pg"
	simCarrier = simSystem + "/" + simServer + "/postgresql"
)

// simWAL has the records of all histories of the server. A node's disk holds the number of its last record; 0 is none.
type simWAL struct {
	parents                 map[int]int
	promotions, switchovers int
	lost                    string // the first violation
	mayLose                 bool   // the test expects one
}

// contains reports whether the history that ends with last has a record.
func (w *simWAL) contains(last, record int) bool {
	for last > record {
		last = w.parents[last]
	}
	return last == record
}

// followsWAL reports whether the rules of commit apply to an instance, and not those for other states.
func followsWAL(r state.InstanceSpec) bool { return r.IsReplicable() || r.Mirrored }

// simPostgres is the server on one node.
type simPostgres struct {
	standby bool             // its data are a replica's
	slow    bool             // it receives nothing
	rule    state.CommitRule // on its disk
	flushed map[string]int   // by replica: what that has confirmed
	heard   map[string]time.Time
	probes  map[uint64]int // by Replica.Revision: the record that proves it caught up
	waiting []int          // commits that are not acknowledged yet
}

// primary returns the instance of the server that runs on the node.
func (n *simNode) primary() (state.InstanceSpec, bool) {
	for key, p := range n.procs {
		if p.Running && n.specs[key].Replicates {
			return n.specs[key], !n.paused && !n.frozen[key]
		}
	}
	return state.InstanceSpec{}, false
}

// takeData ends the standby for a step that works on the server's data.
func (s *sim) takeData(n *simNode, r state.Instance, step reconcile.StepKind) {
	starts := (step == reconcile.StepStart || step == reconcile.StepRepair) && !n.procs[r.Key].Running
	if r.Replicates && (starts || step == reconcile.StepSave || step == reconcile.StepRestore) {
		n.pg = simPostgres{rule: n.pg.rule, flushed: map[string]int{}, heard: map[string]time.Time{}, probes: map[uint64]int{}}
		s.followRule(n)
	}
}

// awaitsReplica reports whether the preparation of r waits for a switchover. It does not always, so that final snapshots occur too.
func (s *sim) awaitsReplica(st *state.State, r state.Instance) bool {
	all := st.Replication.At(r.CustodyKey())
	return all.Primary != "" && all.Primary != r.Node && !slices.Contains(all.Nodes(state.Sync), r.Node) && s.rng.IntN(30) > 0
}

func (s *sim) followRule(n *simNode) {
	if rule := state.CommitRuleOf(s.log[n.seen], simCarrier, n.id); !rule.OlderThan(n.pg.rule) {
		n.pg.rule = rule
	}
}

// replicate gives each server a turn, by the State that its own node sees.
func (s *sim) replicate() {
	if s.state.Replication.Len() == 0 || s.mirrors {
		return
	}
	for _, n := range s.nodes {
		s.watchPrimary(n)
		if r, runs := n.primary(); runs {
			s.followRule(n)
			s.commit(n, r)
			s.markReplicas(n)
		} else if r.Key == "" && (n.up || n.alone) {
			s.keepStandby(n)
		}
	}
}

func (s *sim) appendWAL(n *simNode) int {
	record := len(s.wal.parents) + 1
	s.wal.parents[record], n.disk[simServer] = n.disk[simServer], record
	return record
}

// commit has a client write, wherever a primary runs. Each acknowledged commit must follow from the one before.
func (s *sim) commit(n *simNode, r state.InstanceSpec) {
	if s.log[n.seen].Custody.Has(simCarrier) && s.rng.IntN(4) == 0 {
		n.pg.waiting = append(n.pg.waiting, s.appendWAL(n))
	}
	line := simServer + " on timeline " + r.Spec.Timeline
	for ; len(n.pg.waiting) > 0 && !n.pg.rule.Blocked; n.pg.waiting = n.pg.waiting[1:] {
		record := n.pg.waiting[0]
		if slices.ContainsFunc(n.pg.rule.Nodes, func(id string) bool { return n.pg.flushed[id] < record }) {
			return
		}
		switch {
		case n.forced[r.LeaseKey()] || s.wal.contains(s.truth[line], record): // the latter: a late answer
		case s.wal.contains(record, s.truth[line]):
			s.truth[line] = record
		default:
			if s.wal.lost = fmt.Sprintf("%s acknowledges commit %d without commit %d", n.id, record, s.truth[line]); !s.wal.mayLose {
				s.fatal("%s", s.wal.lost)
			}
		}
	}
}

func (s *sim) markReplicas(n *simNode) {
	st, streams := s.log[n.seen], map[string]reconcile.Stream{}
	for _, replica := range st.Replication.At(simCarrier).Replicas {
		n.pg.heard[replica.Node] = cmp.Or(n.pg.heard[replica.Node], s.now)
		flushed, connected := n.pg.flushed[replica.Node]
		stream := reconcile.Stream{Stalled: s.now.Sub(n.pg.heard[replica.Node]).Truncate(time.Second)}
		stream.Near = connected && stream.Stalled == 0
		if probe := n.pg.probes[replica.Revision]; probe == 0 && replica.Status == state.CatchingUp {
			n.pg.probes[replica.Revision] = s.appendWAL(n)
		} else if probe != 0 && flushed >= probe {
			stream.CaughtUp = replica.Revision
		}
		streams[replica.Node] = stream
	}
	for _, cmd := range reconcile.ReplicaMarks(st, simCarrier, n.id, streams, false) {
		s.propose(n, cmd)
	}
}

// propose reports whether a node learns that its command was accepted. Some commands arrive much later.
func (s *sim) propose(n *simNode, cmd state.Command) bool {
	if !n.up {
		return false
	}
	if s.rng.IntN(5) == 0 {
		s.late = append(s.late, simLate{s.now.Add(time.Duration(s.rng.IntN(15000)) * time.Millisecond), cmd})
		return false
	}
	res := s.send(cmd)
	s.note("%s: %T%+v: %+v", n.id, cmd, cmd, res)
	return res.Code == state.OK
}

func (s *sim) keepStandby(n *simNode) {
	st := s.log[n.seen]
	all := st.Replication.At(simCarrier)
	replica, named := all.Replica(n.id)
	i := slices.IndexFunc(s.nodes, func(m *simNode) bool { return m.id == all.Primary })
	if !named || i < 0 || s.rng.IntN(3) == 0 {
		return
	}
	if cmd, _, due := reconcile.Promotion(st, simCarrier, n.id); due && (n.pg.standby || replica.Whole) {
		if s.propose(n, cmd) {
			s.wal.promotions++
		}
		return
	}
	from := s.nodes[i]
	if _, runs := from.primary(); !runs || from.alone != n.alone || n.pg.slow || all.Promoting {
		return
	}
	last := from.disk[simServer]
	if n.pg.standby && s.wal.contains(last, n.disk[simServer]) {
		for last != n.disk[simServer] && s.rng.IntN(2) == 0 { // it lags
			last = s.wal.parents[last]
		}
		n.disk[simServer], from.pg.flushed[n.id], from.pg.heard[n.id] = last, last, s.now
	} else if s.propose(n, state.MarkReplica{Component: simCarrier, Node: n.id, Replica: n.id, Base: replica.Revision, Status: state.Async}) {
		n.disk[simServer], n.pg.standby = 0, true
	}
}

// deployServer deploys a server with a database and its client. pin is "" or a node's name.
func (s *sim) deployServer(replicas int, strict bool, pin string) {
	if s.wal.parents == nil {
		s.wal.parents = map[int]int{}
		for _, n := range s.state.Nodes.All() {
			attributes := maps.Clone(n.Attributes)
			attributes[types.AttrPostgreSQL] = types.FormatInstallations([]types.Installation{{Major: 15}})
			s.accept(state.UpdateNode{ID: n.ID, Attributes: attributes, Host: n.Host, StateMax: n.StateMax})
		}
	}
	model := fmt.Appendf(nil, `
service "pg" {
  type     = "postgresql"
  version  = 15
  replicas = %d
  strict   = %t
  settings = { max_connections = %d }
}
service "orders" { type = "postgresql-database" }
service "client" {
  type       = "process"
  depends_on = ["orders"]
  run { command = ["run", dep.orders.database] }
}
`, replicas, strict && replicas > 0, 100+s.rng.IntN(2))
	if pin != "" {
		model = fmt.Appendf(model, "distribution { pin = { pg = [%q] } }\n", pin)
	}
	s.note("deploy: %d replicas, strict %t, on %q", replicas, strict, pin)
	s.deploy(fmt.Sprint("server", len(s.log)), state.Source{Files: map[string][]byte{"services.hcl": model}})
}

func (s *sim) until(what string, holds func() bool) {
	for end := s.now.Add(5 * time.Minute); !holds(); s.turn() {
		if s.now.After(end) {
			s.fatal("not within five minutes: %s; %+v, %+v", what, maps.Collect(s.state.Replication.All()), maps.Collect(s.state.Leases.All()))
		}
	}
}

// awaitReplicas waits until all is settled with as many replicas as the policy has, and returns the primary's node.
func (s *sim) awaitReplicas() *simNode {
	s.await(10 * time.Minute)
	s.until("all replicas are in sync", func() bool {
		all, want := s.state.Replication.At(simCarrier), s.state.PolicyOf(simCarrier).Replicas
		return len(all.Replicas) == want && len(all.Nodes(state.Sync)) == want && state.CanSettle(s.state, simSystem) == "" && s.quiet() == ""
	})
	s.awaitCommit()
	if database, server := s.state.Custody.At(simSystem+"/orders/postgresql-database"), s.state.Custody.At(simCarrier); database.Node != server.Node {
		s.fatal("the database is at %+v, and its server at %+v", database, server)
	}
	return s.holder()
}

func (s *sim) awaitCommit() {
	newest := len(s.wal.parents)
	s.until("a new commit is acknowledged", func() bool {
		return s.truth[simServer+" on timeline "+s.state.Custody.At(simCarrier).Timeline] > newest || s.wal.lost != ""
	})
}

func (s *sim) holder() *simNode {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.id == s.state.Custody.At(simCarrier).Node })]
}

func (s *sim) strike(n *simNode) {
	[]func(*simNode){s.crash, s.cutOff, s.pause, s.rebootAlone, s.endAgent}[s.rng.IntN(5)](n)
}

// failOver strikes the primary of a settled server. Without a second failure, another node must take over on the same timeline.
func (s *sim) failOver(twice bool) {
	old := s.awaitReplicas()
	timeline := s.state.Custody.At(simCarrier).Timeline
	s.strike(old)
	if second := s.nodes[s.rng.IntN(len(s.nodes))]; twice && second != old {
		for turns := s.rng.IntN(500); turns > 0 && s.holder() == old; turns-- {
			s.turn()
		}
		s.runFor(time.Duration(s.rng.IntN(1500)) * time.Millisecond)
		s.strike(second)
		s.runFor(time.Duration(s.rng.IntN(30)) * time.Second)
		s.back(old)
		s.runFor(time.Duration(s.rng.IntN(20)) * time.Second)
		s.back(second)
	} else {
		s.until("a promotion", func() bool { return s.holder() != old })
		s.awaitCommit()
		s.back(old)
	}
	if s.awaitReplicas(); s.state.Custody.At(simCarrier).Timeline != timeline {
		s.fatal("the failover began a timeline: %+v", s.state.Custody.At(simCarrier))
	}
}

// recordReplicas has a server fail over, switch over and be deleted with its database.
func (s *sim) recordReplicas() {
	s.deployServer(1, false, "n1")
	s.failOver(false)
	s.recordContents()
	s.recordDeposals()
	replica := s.state.Replication.At(simCarrier).Replicas[0]
	s.accept(state.ReportReplica{Component: simCarrier, Node: replica.Node, Port: 20000})
	s.apply(state.Promote{Component: simCarrier, Node: replica.Node, Base: replica.Revision})
	s.deployServer(0, false, s.state.NodeName(replica.Node))
	home := s.awaitReplicas().id
	s.deploy("without the server", s.simModel(2, "", ""))
	s.await(10 * time.Minute)
	s.accept(state.GiveUpState{System: simSystem, Service: simServer, Container: types.PostgreSQLServer, Node: home, Epoch: s.state.Nodes.At(home).Epoch})
}

func simulateReplicas(t *testing.T, seed uint64) *sim {
	s := newSim(t, rewiringSeeds+4*seed, 3+int(seed%3))
	anyNode := func() string { return []string{"", "n1", "n2", "n3"}[s.rng.IntN(4)] }
	s.deployServer(1+int(seed%2), seed%5 == 0, anyNode())
	s.failOver(false)
	s.failOver(true)
	for range 3 {
		s.deployServer(s.rng.IntN(3), s.rng.IntN(3) == 0, anyNode())
		s.runFor(time.Duration(s.rng.IntN(4000)) * time.Millisecond)
		if s.rng.IntN(2) == 0 {
			s.storm(150)
			s.await(10 * time.Minute)
			s.wakeAll() // an abort may have gone back to a stopped server
		} else {
			s.absence()
		}
		s.awaitReplicas()
	}
	s.noNews()
	return s
}

// TestSimulatedPromotions_Long takes a replicated server through failovers, second failures, switchovers and storms. No lease stops
// a former primary, so only the gates keep it from acknowledging.
//
//soak:promotions
func TestSimulatedPromotions_Long(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	promotions, switchovers := 0, 0
	for seed := range soak.Rounds(t, 12, 40, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := simulateReplicas(t, uint64(seed))
			promotions, switchovers = promotions+s.wal.promotions, switchovers+s.wal.switchovers
		})
	}
	if t.Logf("%d promotions, %d switchovers", promotions, switchovers); promotions == 0 || switchovers == 0 {
		t.Error("the simulation shows nothing of one of them")
	}
}

// TestSimulatedLaggingReplica shows that the gate refuses a replica that lags, and that the simulation notices if it is deceived.
func TestSimulatedLaggingReplica(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	for _, deceived := range []bool{false, true} {
		s := newSim(t, rewiringSeeds, 2)
		s.deployServer(1, false, "n1")
		old, lagging := s.awaitReplicas(), s.nodes[1]
		replica := func() state.Replica { return s.state.Replication.At(simCarrier).Replicas[0] }
		lagging.pg.slow, s.wal.mayLose = true, true
		s.awaitCommit()
		if s.crash(old); deceived {
			for _, status := range []state.ReplicaStatus{state.CatchingUp, state.Sync} {
				s.accept(state.MarkReplica{Component: simCarrier, Node: old.id, Replica: lagging.id, Base: replica().Revision, Status: status})
			}
		}
		s.until("the fence", func() bool { return s.state.Nodes.At(old.id).Fenced })
		s.apply(state.Promote{Component: simCarrier, Node: lagging.id, Base: replica().Revision, Forced: true})
		s.runFor(time.Minute)
		if promoted := s.holder() == lagging; promoted != deceived || (s.wal.lost != "") != deceived {
			s.fatal("deceived: %t; promoted: %t; the checker says %q", deceived, promoted, s.wal.lost)
		}
	}
}
