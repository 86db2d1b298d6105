package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// simAilment is what is wrong with the server on a node that lives.
type simAilment int

const (
	simSound simAilment = iota
	// simHalfDead is the worst case: the node reports a failure, hears no more from the log, and its primary goes on committing.
	simHalfDead
	simCannotStart
)

// watchPrimary reports for a node, as its agent does.
func (s *sim) watchPrimary(n *simNode) {
	st := s.log[n.seen]
	all := st.Replication.At(simCarrier)
	_, runs := n.primary()
	if _, watched := reconcile.WatchedPrimary(st, simCarrier, n.id); !watched || n.paused || s.rng.IntN(10) > 0 {
		return
	}
	report := state.ReportPrimary{Component: simCarrier, Node: n.id, Epoch: st.Custody.At(simCarrier).Epoch}
	if n.ailment != simSound && all.Failure == "" && s.now.Sub(n.ailing) > snapshots.DefaultPromotion {
		report.Failure = "it ails"
		s.propose(n, report)
	} else if n.ailment == simSound && all.Failure != "" && runs {
		s.propose(n, report)
	}
}

// opens reports whether a server's start goes ahead. It is called before the start takes the data.
func (s *sim) opens(n *simNode, r state.Instance) bool {
	st := s.log[n.seen]
	all := st.Replication.At(simCarrier)
	switch {
	case !r.Replicates || n.procs[r.Key].Running || all.Primary != n.id:
		return true
	case n.pg.standby:
		s.appendWAL(n) // the new timeline
		return true
	case all.Behind:
		return false
	}
	own, copies := state.ServerCopy{Timeline: 1, End: uint64(n.disk[simServer])}, reconcile.Copies{}
	for _, m := range s.nodes {
		c := state.ServerCopy{End: uint64(m.disk[simServer]), Standby: m.pg.standby}
		if s.wal.contains(m.disk[simServer], n.disk[simServer]) {
			c.Timeline = own.Timeline
		}
		if m.up && n.up && !m.paused {
			copies[m.id] = c
		}
	}
	opening, ahead := reconcile.DecideOpening(st, simCarrier, own, copies, s.now.Sub(n.since))
	if opening == reconcile.StandBack {
		s.propose(n, state.ReportPrimary{Component: simCarrier, Node: n.id, Epoch: st.Custody.At(simCarrier).Epoch, Failure: "it is behind", Cause: state.PrimaryFaulty, Ahead: ahead})
	}
	return opening == reconcile.Open || opening == reconcile.OpenUnchecked
}

func (s *sim) ail(n *simNode, how simAilment) {
	s.note("%s: ailment %d", n.id, how)
	n.ailment, n.ailing = how, s.now
	if r, _ := n.primary(); how == simCannotStart {
		delete(n.procs, r.Key)
	}
}

// wantAnotherPrimary requires that commits go on elsewhere, without a person and on the same timeline.
func (s *sim) wantAnotherPrimary(than ...*simNode) {
	timeline := s.state.Custody.At(simCarrier).Timeline
	s.until("a promotion", func() bool { return !slices.Contains(than, s.holder()) })
	if s.awaitCommit(); s.state.Custody.At(simCarrier).Timeline != timeline {
		s.fatal("the failover began a timeline: %+v", s.state.Custody.At(simCarrier))
	}
}

// healAll ends all ailments, and waits until no node is a suspect.
func (s *sim) healAll() {
	for _, n := range s.nodes {
		if n.ailment = simSound; !n.up {
			s.back(n)
		}
	}
	s.awaitReplicas()
	if all := s.state.Replication.At(simCarrier); len(all.Suspects) > 0 { // ten minutes would take most of the test's time
		s.accept(state.Acquit{Component: simCarrier, Base: all.Revision})
	}
	s.awaitReplicas()
}

// simDeposals each begin and end with a settled server that has two replicas.
var simDeposals = []func(s *sim, primary *simNode){
	func(s *sim, old *simNode) { s.ail(old, simHalfDead); s.wantAnotherPrimary(old) },
	func(s *sim, old *simNode) { s.ail(old, simCannotStart); s.wantAnotherPrimary(old) },
	func(s *sim, old *simNode) { // its disk forgets the last commits
		s.crash(old)
		old.disk[simServer] = s.wal.parents[s.truth[simServer+" on timeline "+s.state.Custody.At(simCarrier).Timeline]]
		s.back(old)
		s.wantAnotherPrimary(old)
	},
	func(s *sim, old *simNode) { // the heir dies before it serves, and the former primary is back
		s.crash(old)
		s.until("a promotion", func() bool { return s.holder() != old })
		heir := s.holder()
		s.crash(heir)
		s.back(old)
		s.wantAnotherPrimary(heir)
	},
	func(s *sim, old *simNode) { // the heir cannot start either
		s.ail(old, simHalfDead)
		s.until("a promotion", func() bool { return s.holder() != old })
		heir := s.holder()
		s.ail(heir, simCannotStart)
		s.wantAnotherPrimary(old, heir)
	},
	func(s *sim, old *simNode) { // the fault follows the primary
		moves, last := 0, old
		for _, n := range s.nodes {
			s.ail(n, simCannotStart)
		}
		for end := s.now.Add(3 * snapshots.DefaultPromotion); s.now.Before(end); s.turn() {
			if s.holder() != last {
				moves, last = moves+1, s.holder()
			}
		}
		if moves != 2 {
			s.fatal("the primary has moved %d times", moves)
		}
	},
}

// TestSimulatedDeposals has primaries fail on nodes that live, and heirs fail before they serve.
//
//soak:promotions
func TestSimulatedDeposals(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	for seed := range soak.Rounds(t, 4, 12, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := newSim(t, rewiringSeeds+4*uint64(seed), 4)
			s.deployServer(2, seed%2 == 0, []string{"", "n1"}[seed/2%2])
			for _, i := range s.rng.Perm(len(simDeposals)) {
				s.note("deposal %d", i)
				simDeposals[i](s, s.awaitReplicas())
				s.healAll()
			}
		})
	}
}

// recordDeposals has a primary deposed and fall behind, and a person promote a copy that may lack commits.
func (s *sim) recordDeposals() {
	for _, scene := range simDeposals[1:3] {
		scene(s, s.awaitReplicas())
		s.healAll()
	}
	all := s.state.Replication.At(simCarrier)
	heir := all.Replicas[0]
	s.accept(state.MarkReplica{Component: simCarrier, Node: all.Primary, Replica: heir.Node, Base: heir.Revision, Status: state.Async})
	s.accept(state.Nominate{Component: simCarrier, Base: s.state.Replication.At(simCarrier).Revision, Node: heir.Node})
	all = s.state.Replication.At(simCarrier)
	s.accept(state.Depose{Component: simCarrier, Base: all.Revision}, state.Promote{Component: simCarrier, Node: heir.Node, Base: all.Replicas[0].Revision, Unproven: true})
	s.healAll()
}
