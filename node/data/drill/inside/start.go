package inside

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
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

// Many Compose files define no start order: their programs wait for each other, or exit until their dependency is there. So a drill starts databases
// first, then all programs at once, and restarts programs that may have started too early.

const (
	// warmUpPeriod is how long a service may still refuse clients after it has counted as ready.
	warmUpPeriod      = 20 * time.Second
	drillRestartPause = 2 * time.Second
)

type serviceStartPhase int

const (
	serviceWaiting serviceStartPhase = iota
	serviceStarting
	serviceUp
	serviceDown
)

// drilledService tracks one of a drill's services in the sandbox. Only the goroutine of sandboxDrill.run changes it.
type drilledService struct {
	drill.Member
	isProgram bool // true for a process that is not a database server
	phase     serviceStartPhase
	attempts  int
	began     time.Time // when the service's last start attempt began
	firstUp   time.Time
}

type startResult struct {
	member *drilledService
	err    error
}

// startAll starts the drill's services until no further one can start. An error ends the drill.
func (c *sandboxDrill) startAll(ctx context.Context) error {
	results := make(chan startResult, len(c.members))
	for {
		next := c.nextServicesToStart()
		for _, m := range next {
			if err := c.loadData(ctx, m); err != nil {
				return err
			}
		}
		for _, m := range next {
			c.launchService(ctx, m, results)
		}
		if len(c.servicesInPhase(serviceStarting)) == 0 {
			return nil
		}
		result := <-results
		if err := c.handleStartResult(ctx, result.member, result.err); err != nil {
			return err
		}
	}
}

func (c *sandboxDrill) servicesInPhase(phase serviceStartPhase) []*drilledService {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *drilledService) bool { return m.phase != phase })
}

// nextServicesToStart returns the next volume or database to start, or else all programs whose dependencies are up.
func (c *sandboxDrill) nextServicesToStart() []*drilledService {
	isStore := func(m *drilledService) bool { return !m.isProgram }
	if slices.ContainsFunc(c.servicesInPhase(serviceStarting), isStore) {
		return nil
	}
	ready := slices.DeleteFunc(c.servicesInPhase(serviceWaiting), func(m *drilledService) bool { return c.missingDependency(m) != "" })
	if i := slices.IndexFunc(ready, isStore); i >= 0 {
		return ready[i : i+1]
	}
	return ready
}

// missingDependency returns a service that must be up before m starts, or "" if all of them are up.
func (c *sandboxDrill) missingDependency(m *drilledService) string {
	for _, other := range c.members {
		if other.phase != serviceUp && slices.Contains(m.After, other.Spec.Service) {
			return other.Spec.Service
		}
	}
	return ""
}

func (c *sandboxDrill) loadData(ctx context.Context, m *drilledService) error {
	if m.attempts > 0 {
		return nil
	}
	err := c.restoreSnapshot(ctx, m.Member)
	if err != nil {
		err = fmt.Errorf("snapshot %d of %s cannot be loaded: %w", m.Snapshot.Generation, m.Spec.Service, err)
	} else if m.Carried && m.IsTested() {
		err = c.measureHostedDatabase(ctx, m.Member)
	}
	return c.recordFault(m.Spec.Service, m, drills.DrillDamaged, err)
}

func (c *sandboxDrill) launchService(ctx context.Context, m *drilledService, results chan<- startResult) {
	m.phase = serviceStarting
	m.began = time.Now()
	m.attempts++
	if m.Spec.IsJob() || m.runsOnlyItsCommand() { // running a job would not test the data
		results <- startResult{member: m}
		return
	}
	if m.attempts == 1 {
		c.sendProgress(drill.Starting, m.Member)
	}
	_, in := c.instanceOf(m.Member)
	go func() {
		if in.Attempt > 1 {
			wait.For(ctx, drillRestartPause)
		}
		results <- startResult{m, c.moduleOf(m.Member).Start(ctx, in)}
	}()
}

// handleStartResult processes the result of a service's start. Once a service is up, its production addresses are routed to it.
func (c *sandboxDrill) handleStartResult(ctx context.Context, m *drilledService, err error) error {
	var exited *activate.ExitedError
	switch {
	case m.runsOnlyItsCommand():
	case err == nil:
		_, in := c.instanceOf(m.Member)
		if err = activate.Untried(c.mountHostPath(ctx, m.Member)); err == nil {
			err = activate.Untried(c.routeAddresses(ctx, m.Member, in))
		}
	case errors.As(err, &exited) && m.hasCompleted(exited.Exit):
		err = nil
	case errors.Is(err, keeper.ErrContainer), exited != nil && isResourceConflict(exited.Exit, err): // these failures do not show that the data is bad
		err = activate.Untried(err)
	case c.mayHaveStartedTooEarly(m):
		m.phase = serviceWaiting
		return nil
	}
	if err != nil {
		m.phase = serviceDown
		return c.recordFault(m.Spec.Service, m, drills.DrillNotStarted, fmt.Errorf("%s does not start: %w", m.Spec.Service, err))
	}
	m.phase = serviceUp
	if m.firstUp.IsZero() {
		m.firstUp = time.Now()
		c.retryFailedStarts()
	}
	return nil
}

func (m *drilledService) hasCompleted(exit activate.Exit) bool {
	return m.isProgram && exit.Status() == 0 && reconcile.MayComplete(m.Spec)
}

// isResourceConflict reports whether a program has ended only because the drill's services share one node's memory and ports.
func isResourceConflict(exit activate.Exit, err error) bool {
	return exit.OutOfMemory && exit.Memory == 0 || strings.Contains(strings.ToLower(err.Error()), syscall.EADDRINUSE.Error())
}

func (c *sandboxDrill) mayHaveStartedTooEarly(m *drilledService) bool {
	return c.Whole && m.isProgram && slices.ContainsFunc(c.members, func(other *drilledService) bool {
		return other != m && other.isProgram && m.began.Before(other.firstUp.Add(warmUpPeriod))
	})
}

// retryFailedStarts lets the programs that failed to start try again, because another service has come up.
func (c *sandboxDrill) retryFailedStarts() {
	c.report.Faults = slices.DeleteFunc(c.report.Faults, func(f drills.DrillFault) bool {
		retry := f.Program && f.Kind == drills.DrillNotStarted
		if retry {
			c.serviceByName(f.Service).phase = serviceWaiting
		}
		return retry
	})
}

// exitError returns why a service that was up no longer runs, or nil if it runs or has completed its work.
func (c *sandboxDrill) exitError(ctx context.Context, m *drilledService) error {
	r, in := c.instanceOf(m.Member)
	if hasProcess := in.Type == types.Process && !r.IsJob() || r.IsImageServer(); !hasProcess || m.runsOnlyItsCommand() {
		return nil
	}
	switch p, err := c.findProcess(ctx, m.Member, in); {
	case p.Exit != nil && m.hasCompleted(*p.Exit):
		return nil
	case p.Exit != nil && isResourceConflict(*p.Exit, err):
		return activate.Untried(err)
	default:
		return err
	}
}

// restartExitedPrograms queues a restart for each program that exited after it counted as ready, if it may have started too early. It reports whether there
// was any.
func (c *sandboxDrill) restartExitedPrograms(ctx context.Context) (again bool) {
	for _, m := range c.servicesInPhase(serviceUp) {
		if c.mayHaveStartedTooEarly(m) && c.exitError(ctx, m) != nil {
			m.phase = serviceWaiting
			again = true
		}
	}
	return again
}

// recordFault reports a fault of the named service, which was observed while running the service "in". It returns err if the fault ends the drill.
func (c *sandboxDrill) recordFault(service string, in *drilledService, kind drills.DrillFaultKind, err error) error {
	if err == nil {
		return nil
	}
	isFatal := kind == drills.DrillDamaged || !c.Whole
	if db, isDatabase := c.databaseServerOf(in.Member); data.Hindered(err) {
		kind = drills.DrillHindered
	} else if isDatabase && db.ShowsDamage(err.Error()) {
		kind = drills.DrillDamaged
		isFatal = true
	}
	_, reason := Judge(err)
	c.report.Faults = append(c.report.Faults, drills.DrillFault{Service: service, Kind: kind, Reason: reason, Program: in.isProgram})
	if isFatal {
		return err
	}
	return nil
}
