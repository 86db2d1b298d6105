package keeper

import (
	"cmp"
	"time"
)

// watchdogSteps is the number of timers, one after the other, that make up the watchdog's time. A stall of the machine then counts as one
// step at most, and the program has time to speak afterwards. A step that ends during a Pause does not count, nor one in
// which a mirror has held writes.
const watchdogSteps = 10

// Values of WATCHDOG_USEC.
const (
	watchdogOff = time.Duration(-1)
	minWatchdog = 100 * time.Millisecond
	maxWatchdog = 366 * 24 * time.Hour // longer is off
)

// watchdogTerms are what a start has said about its watchdog.
type watchdogTerms struct {
	Timeout   time.Duration `json:"timeout_ns,omitempty"` // 0: Spec.Watchdog
	Triggered bool          `json:"triggered,omitempty"`
	// Delegate is the process that has fed it last; 0 if the service itself has ever done so. The watchdog ends with that process,
	// unless Relayed says that each message has another sender, as those of a script have.
	Delegate int  `json:"delegate,omitempty"`
	Relayed  bool `json:"relayed,omitempty"`
}

// feed applies a message to the watchdog. delegate is its sender, or 0 for the service. Called with in.mu held.
func (k *keeper) feed(in *instance, n notice, delegate int) {
	terms := &in.notices.terms.Dog
	switch {
	case terms.Triggered: // that is final
		return
	case delegate == 0:
	case n.stopping && delegate == terms.Delegate:
		in.notices.disarm()
		return
	case in.notices.dog == nil:
		n.hung = false
	case terms.Delegate == 0: // it may help to feed the service's, and no more
		n, delegate = notice{ping: n.ping}, 0
	}
	if !n.ping && !n.hung && n.timeout == 0 {
		return
	}
	*terms = watchdogTerms{Timeout: cmp.Or(n.timeout, terms.Timeout), Triggered: n.hung, Delegate: delegate,
		Relayed: terms.Delegate != 0 && terms.Delegate != delegate}
	in.notices.hung = n.hung
	k.watchdog(in)
}

func (s *notices) disarm() {
	if s.dog != nil {
		s.dog.Stop()
	}
	s.dog, s.hung, s.terms.Dog = nil, false, watchdogTerms{}
}

func (in *instance) watchdogStep() time.Duration {
	return cmp.Or(in.notices.terms.Dog.Timeout, in.spec.Watchdog) / watchdogSteps
}

// watchdog waits for the next WATCHDOG=1 from now on. Called with in.mu held.
func (k *keeper) watchdog(in *instance) {
	step := in.watchdogStep()
	switch in.silent = 0; {
	case step <= 0:
	case in.notices.dog != nil:
		in.notices.dog.Reset(step)
	default:
		in.notices.dog = time.AfterFunc(step, func() {
			if in.staysSilent(k.wasHeld(in, max(step, minWatchdog))) {
				k.changed(in.spec.ID)
			}
		})
	}
}

// staysSilent counts a step of the watchdog, and begins the next. It reports whether that was the last, so that the start is hung.
func (in *instance) staysSilent(held bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	step, terms := in.watchdogStep(), in.notices.terms.Dog
	if in.state == Exited || in.notices.dog == nil || step <= 0 || terms.Triggered {
		return false
	}
	if in.thaw == nil && !in.frozen && !held {
		in.silent++
	}
	switch {
	case in.silent < watchdogSteps || time.Since(in.started) < in.notices.until && in.notices.until != in.notices.startUntil:
		in.notices.dog.Reset(step)
	case terms.Delegate != 0 && !terms.Relayed && !lives(terms.Delegate):
		in.notices.disarm()
	default:
		in.notices.hung = true
	}
	return in.notices.hung
}
