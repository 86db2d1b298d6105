package keeper

import (
	"cmp"
	"time"
)

// watchdogSteps is the number of consecutive timers that make up the watchdog's timeout. So a stall of the machine costs one step at most, and the
// program can still ping afterwards. A step does not count if the program is frozen, or its mirror (replicated disk) has blocked writes.
const watchdogSteps = 10

// Special values and limits of WATCHDOG_USEC.
const (
	watchdogOff = time.Duration(-1)
	minWatchdog = 100 * time.Millisecond
	maxWatchdog = 366 * 24 * time.Hour // a longer timeout turns the watchdog off
)

// watchdogSettings are the watchdog settings that a program has sent in sd_notify messages.
type watchdogSettings struct {
	Timeout   time.Duration `json:"timeout_ns,omitempty"` // the watchdog's timeout; if it is 0, Spec.Watchdog applies
	Triggered bool          `json:"triggered,omitempty"`
	// Delegate is the process that last pinged the watchdog, or 0 if the service itself ever has. The watchdog ends with that process, unless Relayed
	// is set: then each message has a different sender, as with a shell script.
	Delegate int  `json:"delegate,omitempty"`
	Relayed  bool `json:"relayed,omitempty"`
}

// feedWatchdog applies a message to the watchdog. delegate is its sender, or 0 for the service. Called with in.mu held.
func (k *keeper) feedWatchdog(in *instance, n notice, delegate int) {
	terms := &in.notices.terms.Dog
	switch {
	case terms.Triggered: // a triggered watchdog cannot be reset
		return
	case delegate == 0:
	case n.stopping && delegate == terms.Delegate:
		in.notices.disarmWatchdog()
		return
	case in.notices.dog == nil:
		n.hung = false
	case terms.Delegate == 0: // another process may only ping the service's watchdog, not configure it
		n, delegate = notice{ping: n.ping}, 0
	}
	if !n.ping && !n.hung && n.timeout == 0 {
		return
	}
	*terms = watchdogSettings{Timeout: cmp.Or(n.timeout, terms.Timeout), Triggered: n.hung, Delegate: delegate,
		Relayed: terms.Delegate != 0 && terms.Delegate != delegate}
	in.notices.hung = n.hung
	k.resetWatchdog(in)
}

func (s *notices) disarmWatchdog() {
	if s.dog != nil {
		s.dog.Stop()
	}
	s.dog, s.hung, s.terms.Dog = nil, false, watchdogSettings{}
}

func (in *instance) watchdogStepDuration() time.Duration {
	return cmp.Or(in.notices.terms.Dog.Timeout, in.spec.Watchdog) / watchdogSteps
}

// resetWatchdog restarts the timer that waits for the next WATCHDOG=1. Called with in.mu held.
func (k *keeper) resetWatchdog(in *instance) {
	step := in.watchdogStepDuration()
	switch in.silent = 0; {
	case step <= 0:
	case in.notices.dog != nil:
		in.notices.dog.Reset(step)
	default:
		in.notices.dog = time.AfterFunc(step, func() {
			if in.advanceWatchdog(k.wereMirrorWritesBlocked(in, max(step, minWatchdog))) {
				k.changed(in.spec.ID)
			}
		})
	}
}

// advanceWatchdog counts one watchdog step without a ping, and begins the next. It reports whether the service now counts as hung.
func (in *instance) advanceWatchdog(held bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	step, terms := in.watchdogStepDuration(), in.notices.terms.Dog
	if in.state == Exited || in.notices.dog == nil || step <= 0 || terms.Triggered {
		return false
	}
	if in.thaw == nil && !in.frozen && !held {
		in.silent++
	}
	switch {
	case in.silent < watchdogSteps || time.Since(in.started) < in.notices.until && in.notices.until != in.notices.startUntil:
		in.notices.dog.Reset(step)
	case terms.Delegate != 0 && !terms.Relayed && !isProcessAlive(terms.Delegate):
		in.notices.disarmWatchdog()
	default:
		in.notices.hung = true
	}
	return in.notices.hung
}
