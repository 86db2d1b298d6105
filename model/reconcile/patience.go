package reconcile

import "time"

// firstSeen returns the time since which every call of Decide has asked about key. A key that one call skips is forgotten.
func (d *decision) firstSeen(key string) time.Time {
	first, seen := d.old.Seen[key]
	if !seen {
		first = d.now
	}
	d.next.Seen[key] = first
	return first
}

// hasLasted reports whether every call of Decide has asked about key for at least the given time. If not, it schedules a wake-up.
func (d *decision) hasLasted(key string, patience time.Duration) bool {
	at := d.firstSeen(key).Add(patience)
	if d.now.Before(at) {
		d.wakeAt(at)
	}
	return !d.now.Before(at)
}
