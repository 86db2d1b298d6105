package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
)

// Many Compose files name no order: their programs wait for each other, or exit until the other is there. So a drill starts
// databases first, then all programs at once, and restarts those that may have been early.

const (
	// warmUp is how long a member may still refuse clients after it has counted as ready.
	warmUp            = 20 * time.Second
	drillRestartPause = 2 * time.Second
)

type memberPhase int

const (
	memberWaiting memberPhase = iota
	memberStarting
	memberUp
	memberDown
)

// siteMember is a member in the sandbox. Only the goroutine of scratchSite.run changes it.
type siteMember struct {
	drill.Member
	program  bool // and no database
	phase    memberPhase
	attempts int
	began    time.Time // its last attempt
	firstUp  time.Time
}

type memberStart struct {
	member *siteMember
	err    error
}

// startAll returns when no further member can start. An error ends the drill.
func (c *scratchSite) startAll(ctx context.Context) error {
	results := make(chan memberStart, len(c.members))
	for {
		next := c.nextToStart()
		for _, m := range next {
			if err := c.load(ctx, m); err != nil {
				return err
			}
		}
		for _, m := range next {
			c.launch(ctx, m, results)
		}
		if len(c.inPhase(memberStarting)) == 0 {
			return nil
		}
		result := <-results
		if err := c.started(ctx, result.member, result.err); err != nil {
			return err
		}
	}
}

func (c *scratchSite) inPhase(phase memberPhase) []*siteMember {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *siteMember) bool { return m.phase != phase })
}

// nextToStart returns one store, or else all programs that can start.
func (c *scratchSite) nextToStart() []*siteMember {
	isStore := func(m *siteMember) bool { return !m.program }
	if slices.ContainsFunc(c.inPhase(memberStarting), isStore) {
		return nil
	}
	ready := slices.DeleteFunc(c.inPhase(memberWaiting), func(m *siteMember) bool { return c.awaitedBy(m) != "" })
	if i := slices.IndexFunc(ready, isStore); i >= 0 {
		return ready[i : i+1]
	}
	return ready
}

// awaitedBy returns a member that must be up before m starts; "" if all are.
func (c *scratchSite) awaitedBy(m *siteMember) string {
	for _, other := range c.members {
		if other.phase != memberUp && slices.Contains(m.After, other.Spec.Service) {
			return other.Spec.Service
		}
	}
	return ""
}

// load gives a member its data before its first start.
func (c *scratchSite) load(ctx context.Context, m *siteMember) error {
	if m.attempts > 0 {
		return nil
	}
	err := c.restore(ctx, m.Member)
	if err != nil {
		err = fmt.Errorf("snapshot %d of %s cannot be loaded: %w", m.Snapshot.Generation, m.Spec.Service, err)
	} else if m.Carried && m.IsTested() {
		err = c.measureCarried(ctx, m.Member)
	}
	return c.fault(m.Spec.Service, m, plan.DrillDamaged, err)
}

func (c *scratchSite) launch(ctx context.Context, m *siteMember, results chan<- memberStart) {
	m.phase = memberStarting
	m.began = time.Now()
	m.attempts++
	if m.Spec.IsJob() { // a run is no test of the data
		results <- memberStart{member: m}
		return
	}
	if m.attempts == 1 {
		c.tell(drill.Starting, m.Member)
	}
	_, in := c.instance(m.Member)
	go func() {
		if in.Attempt > 1 {
			wait.For(ctx, drillRestartPause)
		}
		results <- memberStart{m, c.module(m.Member).Start(ctx, in)}
	}()
}

// started takes the result of a start. A member that is up answers wherever the others look for it.
func (c *scratchSite) started(ctx context.Context, m *siteMember, err error) error {
	var exited *activate.ExitedError
	switch {
	case err == nil:
		_, in := c.instance(m.Member)
		err = activate.Untried(c.route(ctx, m.Member, in))
	case errors.As(err, &exited) && m.hasCompleted(exited.Exit):
		err = nil
	case errors.Is(err, keeper.ErrContainer), exited != nil && isCrowdedOut(exited.Exit, err): // that says nothing about the data
		err = activate.Untried(err)
	case c.mayHaveBeenEarly(m):
		m.phase = memberWaiting
		return nil
	}
	if err != nil {
		m.phase = memberDown
		return c.fault(m.Spec.Service, m, plan.DrillNotStarted, fmt.Errorf("%s does not start: %w", m.Spec.Service, err))
	}
	m.phase = memberUp
	if m.firstUp.IsZero() {
		m.firstUp = time.Now()
		c.retryFailedStarts()
	}
	return nil
}

func (m *siteMember) hasCompleted(exit activate.Exit) bool {
	return m.program && exit.Status() == 0 && reconcile.MayComplete(m.Spec)
}

// isCrowdedOut reports whether a program has ended because the members share one node's memory and ports.
func isCrowdedOut(exit activate.Exit, err error) bool {
	return exit.OutOfMemory && exit.Memory == 0 || strings.Contains(strings.ToLower(err.Error()), syscall.EADDRINUSE.Error())
}

func (c *scratchSite) mayHaveBeenEarly(m *siteMember) bool {
	return c.Whole && m.program && slices.ContainsFunc(c.members, func(other *siteMember) bool {
		return other != m && other.program && m.began.Before(other.firstUp.Add(warmUp))
	})
}

// retryFailedStarts gives programs another chance, because a further member is up.
func (c *scratchSite) retryFailedStarts() {
	c.report.Faults = slices.DeleteFunc(c.report.Faults, func(f plan.DrillFault) bool {
		retry := f.Program && f.Kind == plan.DrillNotStarted
		if retry {
			c.member(f.Service).phase = memberWaiting
		}
		return retry
	})
}

// ended returns why a member that was up no longer runs.
func (c *scratchSite) ended(ctx context.Context, m *siteMember) error {
	r, in := c.instance(m.Member)
	if hasProcess := in.Type == types.Process && !r.IsJob() || r.IsImageServer(); !hasProcess {
		return nil
	}
	switch p, err := c.running(ctx, m.Member, in); {
	case p.Exit != nil && m.hasCompleted(*p.Exit):
		return nil
	case p.Exit != nil && isCrowdedOut(*p.Exit, err):
		return activate.Untried(err)
	default:
		return err
	}
}

// restartEnded reports whether a program is to start again, having exited after it counted as ready.
func (c *scratchSite) restartEnded(ctx context.Context) (again bool) {
	for _, m := range c.inPhase(memberUp) {
		if c.mayHaveBeenEarly(m) && c.ended(ctx, m) != nil {
			m.phase = memberWaiting
			again = true
		}
	}
	return again
}

// fault reports the error of a service, which has shown in a member. It returns the error if the drill ends with it.
func (c *scratchSite) fault(service string, in *siteMember, kind plan.DrillFaultKind, err error) error {
	if err == nil {
		return nil
	}
	isFatal := kind == plan.DrillDamaged || !c.Whole
	if db, isDatabase := c.database(in.Member); data.Hindered(err) {
		kind = plan.DrillHindered
	} else if isDatabase && db.ShowsDamage(err.Error()) {
		kind = plan.DrillDamaged
		isFatal = true
	}
	_, reason := judgeDrill(err)
	c.report.Faults = append(c.report.Faults, plan.DrillFault{Service: service, Kind: kind, Reason: reason, Program: in.program})
	if isFatal {
		return err
	}
	return nil
}
