package keeper

import (
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// Lease says until when the leased starts may run. Unless it is renewed or has an Extension, all their processes are
// dead when it ends, even if no agent talks to the keeper.
type Lease struct {
	Until time.Duration `json:"until_ns"` // on CLOCK_BOOTTIME; see Boottime
	Term  time.Duration `json:"term_ns"`  // this long before the end: TERM, and no new leased start
	Kill  time.Duration `json:"kill_ns"`  // this long before the end: KILL
}

// maxLease bounds a lease: a longer one would not fence a node whose agent has died.
const maxLease = time.Hour

func (l Lease) check(now time.Duration) error {
	if l.Until <= 0 || l.Kill < 0 || l.Term < l.Kill || l.Until > now+maxLease {
		return fmt.Errorf("%w: invalid lease (the node's time-limited permission to run services), whose times are out of range or in the wrong order: expiry at uptime %v, SIGTERM %v before expiry, SIGKILL %v before expiry, current uptime %v", ErrBadRequest, l.Until, l.Term, l.Kill, now)
	}
	return nil
}

// Boottime returns the time since the machine booted, including suspension. The monotonic clock of time.Now stops during suspension.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("keeper: CLOCK_BOOTTIME: " + err.Error()) // since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// leaseClock holds the present lease and a timer on the same clock, which fires at once when the machine wakes too late.
type leaseClock struct {
	timer *os.File

	mu         sync.Mutex // guards what follows
	now        Lease      // zero: none was ever given
	extensions Extensions
}

func newLeaseClock() (*leaseClock, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create a timer for the lease: %w", err)
	}
	return &leaseClock{timer: os.NewFile(uintptr(fd), "lease")}, nil
}

// renew accepts l if it ends later than the current lease.
func (c *leaseClock) renew(l Lease) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.Until <= c.now.Until {
		return nil
	}
	c.now = l
	return c.arm(0)
}

// cut accepts l if it ends earlier than the current lease.
func (c *leaseClock) cut(l Lease) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.now.Until <= l.Until {
		return nil
	}
	c.now = l
	return c.arm(0)
}

// arm has the timer fire at a time. Called with mu held.
func (c *leaseClock) arm(at time.Duration) error {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(max(int64(at), 1))} // 0 would disarm it
	return unixnet.WithFD(c.timer, func(fd int) error { return unix.TimerfdSettime(fd, unix.TFD_TIMER_ABSTIME, &spec, nil) })
}

// deadlines returns when a leased start gets its stop signal, and when it is killed. Called with mu held.
func (c *leaseClock) deadlines(e Extension) (stop, kill time.Duration) {
	switch {
	case e.Unlimited:
		return never, never
	case c.now.Until == 0:
		return 0, 0
	}
	return c.now.Until - c.now.Term + e.Stop, c.now.Until - c.now.Kill + e.Kill
}

const never time.Duration = math.MaxInt64

// allows reports whether a spec may be launched now.
func (c *leaseClock) allows(spec Spec) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.extensions[spec.leaseExtensionKey()]
	stop, _ := c.deadlines(e)
	return !spec.Leased || !e.Revoked && Boottime() < stop
}

// recheck has watchLease look at the starts at once.
func (c *leaseClock) recheck() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.arm(0)
}

// watchLease enforces the lease whenever a deadline has come. It returns when the timer is closed.
func (k *keeper) watchLease() {
	var fired [8]byte
	for {
		if _, err := k.lease.timer.Read(fired[:]); err != nil {
			return
		}
		k.enforceLease()
	}
}

// overslept is how late the keeper must be for a stop to conclude that the machine was paused.
const overslept = 500 * time.Millisecond

// enforceLease stops, freezes or thaws each leased start as its lease says, and arms the timer for the next deadline.
func (k *keeper) enforceLease() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lease.mu.Lock()
	defer k.lease.mu.Unlock()
	next := never
	for _, in := range k.instances {
		if in.spec.Leased {
			next = min(next, k.enforce(in, Boottime()))
		}
	}
	if next == never {
		return
	}
	if err := k.lease.arm(next); err != nil {
		k.log.Error("cannot set the timer that stops exclusive services when the node's lease expires", "error", err)
	}
}

// enforce is enforceLease for one start. It returns the start's next deadline.
func (k *keeper) enforce(in *instance, now time.Duration) (next time.Duration) {
	e, extended := k.lease.extensions[in.spec.leaseExtensionKey()]
	stop, kill := k.lease.deadlines(e)
	switch {
	case e.Revoked && e.Unlimited:
		k.unlease(in, in.spec.Grace)
	case e.Revoked:
		k.unlease(in, max(kill-now, 0))
	case now < stop:
		k.thawInstance(in)
		return stop
	case extended && k.freezeIfTooLateToStop(in, now-stop > overslept):
	default:
		if k.unlease(in, max(kill-now, 0)); now < kill {
			return kill // the timer of a stop does not count while the machine is suspended
		}
	}
	return never
}

// unlease tells a start to end because its lease is over.
func (k *keeper) unlease(in *instance, grace time.Duration) {
	in.mu.Lock()
	state := in.state
	in.unleased = in.unleased || state == Running
	in.bounded = true
	in.mu.Unlock()
	if state == Running {
		k.log.Warn("stopping an exclusive service, because the lease is over (the node's time-limited permission to run the service was not renewed)", "start", in.spec.ID, "kill_after", grace)
	}
	if state == Running || state == Stopping {
		_ = in.pause(0) // if that fails, it is killed after the grace time
		in.stop(grace)
	}
}
