package reconcile

import "time"

// conditionFirstSeenAt returns since when the condition named key has held in every call of Decide. A condition that one call skips is forgotten.
func (d *decision) conditionFirstSeenAt(key string) time.Time {
	first, seen := d.old.Seen[key]
	if !seen {
		first = d.now
	}
	d.next.Seen[key] = first
	return first
}

// hasConditionLasted reports whether the condition named key has held in every call of Decide for the given time. If not, it schedules a wake-up.
func (d *decision) hasConditionLasted(key string, patience time.Duration) bool {
	at := d.conditionFirstSeenAt(key).Add(patience)
	if d.now.Before(at) {
		d.wakeAt(at)
	}
	return !d.now.Before(at)
}
