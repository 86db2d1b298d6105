package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	outputLines = 20 // of last output in an error
	maxForks    = 8  // launched at once: the keeper forks one after the other

	endPatience = time.Minute // beyond the grace time, for a process that is ending
)

// Start starts the instance, unless this attempt is known already, and waits until it is ready. It first stops the
// processes of earlier attempts. The deadline counts from the process's start, even across a restart of the agent. An
// attempt that is past its deadline is probed once more.
func (m *Module) Start(ctx context.Context, in activate.Instance) error {
	in, err := m.asArmed(ctx, in)
	if err == nil {
		in, err = m.onItsPorts(ctx, in)
	}
	if err != nil {
		return err
	}
	spec, err := m.spec(in)
	if err != nil {
		return err
	}
	ready, err := newReadiness(in)
	if err != nil {
		return err
	}
	attempts, err := m.launched(ctx, in)
	if err != nil {
		return err
	}
	st, known, armed := keeper.Status{}, false, false
	attempts = slices.DeleteFunc(attempts, func(s keeper.Status) bool {
		if s.ID != spec.ID {
			return false
		}
		armed = s.State == keeper.Armed
		st, known = s, !armed
		return true
	})
	if err := m.end(ctx, in, attempts); err != nil {
		return err
	}
	if !known {
		if st, err = m.launch(ctx, in, spec, armed); err != nil {
			return err
		}
	}
	if err = m.await(ctx, in, ready, st); err == nil {
		err = m.awaitDatabase(ctx, in, st.ID)
	}
	return endVolumeInitialization(in, err)
}

// Arm has the keeper start the instance as soon as a client connects, with or without an agent.
func (m *Module) Arm(ctx context.Context, in activate.Instance) error {
	in, err := m.onItsPorts(ctx, in)
	if err != nil {
		return err
	}
	spec, err := m.spec(in)
	if err != nil {
		return err
	}
	ended, err := m.attempts(ctx, in)
	if err == nil {
		err = m.end(ctx, in, slices.DeleteFunc(ended, func(s keeper.Status) bool { return s.State != keeper.Exited }))
	}
	if err == nil {
		err = m.awaitWritableLayerFree(ctx, in)
	}
	defer lockVolumes(in)()
	if err == nil {
		err = checkVolumesInitialized(in)
	}
	if err == nil {
		err = makeDirs(in, spec.User)
	}
	if err != nil {
		return err
	}
	loadImageProfile(in)
	chooseRuntime(ctx, in, spec.Container)
	return m.keeper.Arm(ctx, spec)
}

// asArmed sets in.Attempt to the attempt that is armed or was woken, if there is one, so that Start continues with it.
func (m *Module) asArmed(ctx context.Context, in activate.Instance) (activate.Instance, error) {
	attempts, err := m.launched(ctx, in)
	for _, st := range attempts {
		if st.Woken && (st.State == keeper.Armed || st.State == keeper.Running) {
			_, in.Attempt, _ = m.parseID(st.ID)
		}
	}
	return in, err
}

// launch makes the directories, which empties TMPDIR, and has the keeper start spec.
func (m *Module) launch(ctx context.Context, in activate.Instance, spec keeper.Spec, armed bool) (keeper.Status, error) {
	if err := m.awaitWritableLayerFree(ctx, in); err != nil {
		return keeper.Status{}, err
	}
	select {
	case m.forks <- struct{}{}:
		defer func() { <-m.forks }()
	case <-ctx.Done():
		return keeper.Status{}, context.Cause(ctx)
	}
	if err := m.markStarted(in); err != nil {
		return keeper.Status{}, err
	}
	defer lockVolumes(in)()
	if err := fetchAnonymousVolumes(in, spec.User); err != nil {
		return keeper.Status{}, err
	}
	if err := m.beginVolumeInitialization(ctx, in, spec.ID); err != nil {
		return keeper.Status{}, err
	}
	if !armed { // Arm has made them, and they may be in use by now
		if err := makeDirs(in, spec.User); err != nil {
			return keeper.Status{}, err
		}
	}
	markOnlyVolumes(in, spec.Env)
	if err := markLayerInitializing(in); err != nil {
		return keeper.Status{}, err
	}
	loadImageProfile(in)
	chooseRuntime(ctx, in, spec.Container)
	ctx, cancel := withinLaunch(ctx, in)
	defer cancel()
	st, err := m.keeper.Start(ctx, spec)
	if err != nil {
		return st, explain(err, spec.Root)
	}
	m.log.Info("started", "service", in.Service, "instance", in.ID, "attempt", in.Attempt, "pid", st.PID)
	return st, nil
}

// withinLaunch gives a launch as much time as its program has to become ready, but at least the default.
func withinLaunch(ctx context.Context, in activate.Instance) (context.Context, context.CancelFunc) {
	limit := max(in.Spec.ReadyWithin(), activate.Spec{}.ReadyWithin())
	return in.Holds.Within(ctx, time.Now(), limit, fmt.Errorf("the service was not launched within %v; if the machine is only slow, increase start_deadline", limit))
}

// launched is attempts, but first waits for a launch that a client or an earlier call has begun. Until then it has no pid and no ports.
func (m *Module) launched(ctx context.Context, in activate.Instance) ([]keeper.Status, error) {
	launching := func(s keeper.Status) bool { return s.State == keeper.Running && s.PID == 0 }
	attempts, err := m.attempts(ctx, in)
	i := slices.IndexFunc(attempts, launching)
	if err != nil || i < 0 {
		return attempts, err
	}
	waiting, cancel := withinLaunch(ctx, in)
	defer cancel()
	if err := m.keeper.Watch(waiting, attempts[i].ID, launching); err != nil {
		return nil, err
	}
	return m.attempts(ctx, in)
}

// Launching reports whether a start is being launched, or waits for that.
func (m *Module) Launching() bool { return len(m.forks) > 0 }

// explain adds to an error of exec what it usually means.
func explain(err error, root *confine.Root) error {
	var ee *keeper.ExecError
	if errors.As(err, &ee) {
		path := ee.Path
		if root != nil {
			path = filepath.Join(root.Files, path)
		}
		if cause := cannotRun(path, ee.Errno); cause != "" {
			return fmt.Errorf("%w: %s", err, cause)
		}
	}
	return err
}

// await returns nil when the start is ready. If it ends, or is not ready in time, what is left of it is stopped.
func (m *Module) await(ctx context.Context, in activate.Instance, ready *readiness, st keeper.Status) error {
	began := time.Now().Add(-st.Age)
	ready.pid, ready.probe = st.PID, checkOnceListening(in, ready.probe)
	ready.follow(adviceFromContext(ctx))
	waiting, cancel := context.WithCancel(ctx)
	late := time.NewTimer(max(in.Spec.ReadyWithin()-st.Age, ready.timeout))
	defer late.Stop()
	until := in.Spec.ReadyWithin()
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	news, watched := make(chan keeper.Status), make(chan error, 1)
	helpers.Go(func() { watched <- m.follow(waiting, st.ID, news) })
	probed := make(chan error)
	if ready.probe != nil {
		helpers.Go(func() {
			if in.Spec.Launch.Sockets == "" { // no program listens at its first instruction
				wait.Until(waiting, began.Add(firstProbe))
			}
			m.probing.Add(1)
			defer m.probing.Add(-1)
			ready.probeUntilWell(waiting, m.leastPause, probed)
		})
	}
	alive, oldEnough := time.After(ready.alive-st.Age), time.After(ready.least-st.Age)
	var granted chan time.Duration // nil unless overtime is being asked for, which may take a while
	for {
		if st.State != keeper.Running && st.State != keeper.Armed { // Armed is older than the launch
			return m.ended(ctx, in, st.ID)
		}
		if ready.is(st, time.Since(began)) {
			return nil
		}
		if st.Until > until { // it has asked for more time
			until = st.Until
			late.Reset(until - time.Since(began))
		}
		var again <-chan time.Time
		if st.Delegate.PID != 0 && !st.Delegate.Ready {
			again = time.After(delegatePoll)
		}
		select {
		case st = <-news:
		case <-again:
		case err := <-probed:
			ready.record(ctx, err)
		case <-alive:
		case <-oldEnough:
		case err := <-watched:
			if waiting.Err() == nil {
				return fmt.Errorf("watch pid %d: %w", st.PID, err)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-late.C:
			if ready.isAtLast(st) {
				return nil
			}
			if granted == nil {
				answer := make(chan time.Duration, 1)
				helpers.Go(func() { answer <- extraStartTime(waiting, time.Since(began), in.Spec.ReadyWithin()) })
				granted = answer
			}
		case more := <-granted:
			granted = nil
			if more = max(more, until-time.Since(began), in.Holds.Left(in.Spec.ReadyWithin())); more > 0 {
				until = time.Since(began) + more
				late.Reset(more)
				continue
			}
			if ctx.Err() != nil { // the answer was cut short
				return context.Cause(ctx)
			}
			cancel()
			return m.late(ctx, in, ready, st)
		}
	}
}

// follow sends every change of one start to news, until ctx ends.
func (m *Module) follow(ctx context.Context, id string, news chan<- keeper.Status) error {
	return m.keeper.Watch(ctx, id, func(s keeper.Status) bool {
		select {
		case news <- s:
			return true
		case <-ctx.Done():
			return false
		}
	})
}

// ended returns the error for a start that ended unexpectedly. The keeper keeps the exit status until the next start or
// stop, so a retry gets the same error.
func (m *Module) ended(ctx context.Context, in activate.Instance, id string) error {
	ending, cancel := context.WithTimeout(ctx, in.Spec.StopGrace()+endPatience)
	defer cancel()
	st, err := m.keeper.Await(ending, id)
	if err != nil {
		return fmt.Errorf("wait for pid %d to exit: %w", st.PID, err)
	}
	if st.Exit == nil {
		return errors.New("the instance was stopped while it was starting")
	}
	if err := noteOwnExit(in, id, *st.Exit); err != nil {
		return fmt.Errorf("%v; %w", exit(*st.Exit), err)
	}
	output, err := m.keeper.Tail(ctx, id, outputLines)
	if err != nil && !errors.Is(err, keeper.ErrUnknownID) {
		return fmt.Errorf("%v; read last output: %w", exit(*st.Exit), err)
	}
	return &activate.ExitedError{Exit: exit(*st.Exit), Cause: causeOf(in, st, output), Output: output}
}

// late stops a start that missed its deadline. It reads the output first, so that the error does not show shutdown messages.
func (m *Module) late(ctx context.Context, in activate.Instance, ready *readiness, st keeper.Status) error {
	output, tailErr := m.keeper.Tail(ctx, st.ID, outputLines)
	last := ready.why(st)
	last += "; " + cmp.Or(m.whereItListens(ctx, in, st), "if the service only needs more time, increase start_deadline")
	if _, err := m.kill(ctx, st.ID, in.Spec); err != nil {
		return err
	}
	if tailErr != nil {
		m.log.Warn("cannot read the last output of a service that did not become ready", "service", in.Service, "error", tailErr)
	}
	return &activate.NotReadyError{Within: in.Spec.ReadyWithin(), Last: last, Output: output}
}
