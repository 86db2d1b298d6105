package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	aliveFor    = time.Second           // a program without ports, health check or notification is ready after this time, or after Steady
	firstProbe  = 10 * time.Millisecond // pause after the first probe of a start; each is a quarter longer than the last, so readiness is seen soon
	probeAtMost = time.Second           // the longest pause: a deployment waits for the answer
	// knockAtMost is the longest pause while no port is open. Such a probe costs the program nothing, and clients may be waiting.
	knockAtMost = 50 * time.Millisecond
	// probeGap is the least pause for each start that is being probed. Many starts at once are slow, and need the processors themselves.
	probeGap = 3 * time.Millisecond
	// lastPortWithin is how long a container is given to open all its ports. Then one is enough: Compose files also list those of debuggers.
	lastPortWithin = 3 * time.Second
	// delegatePoll is how often a start looks whether the process that has announced a READY=1 is still there.
	delegatePoll = 100 * time.Millisecond
)

// readiness decides when a start is ready, as the package comment says. It belongs to one await.
type readiness struct {
	probe   probe         // nil: none
	timeout time.Duration // of one probe
	health  bool          // the probe decides alone
	notify  bool          // READY=1 decides alone
	alive   time.Duration // how long it must run if nothing else decides
	least   time.Duration // how long it must run in any case

	container, image bool
	optional         bool // the probe can only shorten the time alive

	pid  int   // of the instance's main process
	well bool  // the probe has succeeded
	last error // the last probe's error
}

func newReadiness(in activate.Instance) (*readiness, error) {
	r := &readiness{timeout: types.HealthTimeout, alive: max(aliveFor, min(in.Spec.Steady, in.Spec.ReadyWithin()/2))}
	r.least = min(in.Spec.LeastAge, in.Spec.ReadyWithin()/2)
	r.container, r.image = isContainer(in), in.Spec.Launch.Image
	h := in.Spec.Health
	switch {
	case h == nil && in.Spec.Launch.Sockets != "": // they accept before the program does
	case h == nil && len(in.Spec.Ports) > 0 && needsOpenPorts(in):
		r.probe = probeAllPorts(in)
	case h == nil:
	default:
		r.timeout = cmp.Or(h.Timeout, r.timeout)
		if r.notify = h.Notify; r.notify {
			return r, nil
		}
		var err error
		r.health = true
		r.probe, err = newProbe(in)
		return r, err
	}
	return r, nil
}

// follow makes a program without a health check ready as soon as the advice says that it serves.
func (r *readiness) follow(advice Advice) {
	if advice.Serves == nil || r.health || r.notify {
		return
	}
	usual := r.probe
	r.optional = usual == nil
	r.probe = func(ctx context.Context, pid int) error {
		switch {
		case advice.Serves(pid):
			return nil
		case usual == nil:
			return errors.New("the service's ports are not open")
		}
		return usual(ctx, pid)
	}
}

// is reports whether the start is ready.
func (r *readiness) is(st keeper.Status, age time.Duration) bool {
	switch {
	case age < r.least:
		return false
	case r.health:
		return r.well
	case st.Ready:
		return true
	case r.awaitsReady(st):
		return false
	case r.optional:
		return r.well || age >= r.alive
	case r.probe != nil: // a delegate that is ready and has no port open may be a temporary server
		return r.well || errors.As(r.last, &partlyOpenError{}) && (st.Delegate.Ready || r.container && age >= lastPortWithin)
	default:
		return st.Delegate.Ready && (!r.image || r.notify || st.Notified) || age >= r.alive
	}
}

// awaitsReady reports whether a READY=1 was announced, and has not come.
func (r *readiness) awaitsReady(st keeper.Status) bool {
	return !st.Delegate.Ready && (r.notify || st.Notified || st.Delegate.IsStarting())
}

// isAtLast reports whether a start that has reached its deadline passes on the word of a delegate. A server below a wrapper
// may be ready without its ports. An image's entry point may still be filling a database.
func (r *readiness) isAtLast(st keeper.Status) bool {
	return !r.health && !r.image && st.Delegate.Ready
}

// why returns the reason that the start is not ready.
func (r *readiness) why(st keeper.Status) string {
	switch {
	case !r.health && r.awaitsReady(st):
		if st.Text != "" {
			return fmt.Sprintf("the service has not sent READY=1 (sd_notify), and its status is %q", st.Text)
		}
		return "the service has not sent READY=1 (sd_notify)"
	case r.last != nil:
		return r.last.Error()
	default:
		return "no health probe finished in time"
	}
}

type failedProbesKey struct{}

// WithFailedProbes returns a context in which a start tells why each of its probes has failed.
func WithFailedProbes(ctx context.Context, tell func(error)) context.Context {
	return context.WithValue(ctx, failedProbesKey{}, tell)
}

// record takes the result of a probe.
func (r *readiness) record(ctx context.Context, err error) {
	r.last, r.well = err, err == nil
	if tell, ok := ctx.Value(failedProbesKey{}).(func(error)); ok && err != nil {
		tell(err)
	}
}

// leastPause returns the least pause between two probes of a start.
func (m *Module) leastPause() time.Duration {
	return time.Duration(m.probing.Load()) * probeGap
}

// probeUntilWell probes, quickly at first and then every probeAtMost, until a probe succeeds or ctx ends. No pause is shorter than least returns.
func (r *readiness) probeUntilWell(ctx context.Context, least func() time.Duration, results chan<- error) {
	for wait := firstProbe; ; wait = min(wait+wait/4, probeAtMost) {
		err := r.probeOnce(ctx)
		if ctx.Err() != nil { // cut short: it says nothing about the instance
			return
		}
		select {
		case results <- err:
		case <-ctx.Done():
			return
		}
		if err == nil {
			return
		}
		switch {
		case r.health && !errors.As(err, &notListeningError{}):
		case !errors.As(err, &partlyOpenError{}):
			wait = min(wait, knockAtMost)
		case r.container: // its open ports are called each time, but only until lastPortWithin
			wait = min(wait, 2*knockAtMost)
		}
		select {
		case <-time.After(max(wait, least())):
		case <-ctx.Done():
			return
		}
	}
}

func (r *readiness) probeOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	return r.probe(ctx, r.pid)
}

// Check probes the health of a running instance once. It returns nil if the instance has no health check, or only Notify.
func (m *Module) Check(ctx context.Context, in activate.Instance) error {
	if h := in.Spec.Health; h == nil || h.Notify {
		return nil
	}
	in, err := m.onItsPorts(ctx, in)
	if err != nil {
		return err
	}
	r, err := newReadiness(in)
	if err != nil {
		return err
	}
	if len(in.Spec.Health.Command) > 0 || isContainer(in) {
		attempts, err := m.attempts(ctx, in)
		if err != nil {
			return err
		}
		for _, a := range attempts {
			if a.State == keeper.Running {
				r.pid = a.PID
			}
		}
	}
	return r.probeOnce(ctx)
}
