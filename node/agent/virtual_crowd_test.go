package agent

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const crowdSize = 10

func (s *site) drain(on bool, nodes ...string) {
	for _, name := range nodes {
		s.commit("owner", []state.Command{state.DrainNode{ID: s.machine(name).id, On: on}})
	}
}

func (m *machine) countPrograms() int {
	return len(slices.DeleteFunc(m.keeper.list(), func(st fakeStart) bool { return st.State != keeper.Running }))
}

// newCrowdedSite has three machines, and crowdSize systems on n1. Each system has one program, with data of which all machines hold a snapshot.
func newCrowdedSite(t *testing.T) *site {
	const model = `
service "db" {
  type = "process"
  run { command = ["run"] }
  state {
    copies    = 3
    take_over = "20s"
  }
}`
	s := newSite(t, 3, model)
	t.Cleanup(s.close)
	s.drain(true, "n2", "n3")
	s.mu.Lock()
	for i := range crowdSize {
		s.log.DeploySystem(fmt.Sprint("p", i), model)
	}
	s.mu.Unlock()
	s.drain(false, "n2", "n3")
	s.runUntil("all programs", func() bool { return s.state().Unsettled.Len() == 0 })
	for _, r := range s.state().Instances.All() {
		succeeds(t, s.machine("n1").request(func(ctx context.Context, a *Agent) error {
			_, err := a.TakeSnapshot(ctx, r, "by request")
			return err
		}))
	}
	s.runUntil("all copies", func() bool {
		copies := 0
		for _, snap := range s.state().Snapshots.All() {
			copies += len(snap.Holders)
		}
		return copies >= 3*crowdSize
	})
	s.passed = nil
	return s
}

// runUntilSpread waits until n2 and n3 have half of the programs each, and returns the most programs that were missing at one time.
func (s *site) runUntilSpread() (mostDown int) {
	s.runUntil("half of the programs on each node", func() bool {
		n1, n2, n3 := s.machine("n1").countPrograms(), s.machine("n2").countPrograms(), s.machine("n3").countPrograms()
		mostDown = max(mostDown, crowdSize-n1-n2-n3)
		return n1 == 0 && n2 == crowdSize/2 && n3 == crowdSize/2
	})
	return mostDown
}

func TestCrowdedNodeIsDrained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newCrowdedSite(t)
		began := time.Now()
		s.drain(true, "n1")
		if mostDown := s.runUntilSpread(); mostDown > reconcile.SystemsAtOnce {
			t.Errorf("%d programs were down at one time", mostDown)
		}
		if took := time.Since(began); took >= reconcile.MovePatience {
			t.Errorf("the drain took %v, so a move that had ended kept the next one waiting", took)
		}
	})
}

func TestCrowdedNodeDies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newCrowdedSite(t)
		s.machine("n1").powerOff()
		s.runUntilSpread()
	})
}
