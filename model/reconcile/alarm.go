package reconcile

import "time"

// alarm is the earliest time at which to look again even without a change. The zero time means only after a change.
type alarm struct{ wake time.Time }

func (a *alarm) wakeAt(t time.Time) {
	if a.wake.IsZero() || t.Before(a.wake) {
		a.wake = t
	}
}
