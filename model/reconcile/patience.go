package reconcile

import "time"

// firstSeen returns since when every decision has asked about a key.
func (d *decision) firstSeen(key string) time.Time {
	first, seen := d.old.Seen[key]
	if !seen {
		first = d.now
	}
	d.next.Seen[key] = first
	return first
}

// hasLasted reports whether that is so long ago. If not, it sets the wake-up.
func (d *decision) hasLasted(key string, patience time.Duration) bool {
	at := d.firstSeen(key).Add(patience)
	if d.now.Before(at) {
		d.wakeAt(at)
	}
	return !d.now.Before(at)
}
