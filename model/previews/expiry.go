package previews

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// clockTrustedAfter is how long the time of day must have run without a step before it alone lets a system expire.
	clockTrustedAfter = time.Hour
	// maxClockDrift is the largest correction of the time of day between two looks that does not count as a step.
	maxClockDrift = time.Minute
	// maxPause limits the time between two looks, in which the time of day may be corrected.
	maxPause = 10 * time.Minute
)

// Watch decides when systems expire. The time of day may be wrong, so it also counts how long it has been watching, on a clock that nobody sets.
// Each leader begins with the zero value.
type Watch struct {
	began       time.Time     // the time of day at which the watch began, according to the last look
	steadySince time.Duration // the last step of the time of day
	seen        map[string]sighting
}

// sighting says since when a Watch knows an expiry.
type sighting struct {
	expires time.Time
	since   time.Duration
	isNew   bool // the expiry was set during the watch, which therefore knows its age
}

// Due returns the systems that are to be removed now, and how long the next look may wait. watched is the time since the first look.
func (w *Watch) Due(s *state.State, now time.Time, watched time.Duration) (systems []string, pause time.Duration) {
	began := now.Round(0).Add(-watched) // Round drops the monotonic reading, which would hide a step
	if began.Sub(w.began).Abs() > maxClockDrift {
		w.steadySince = watched
	}
	seen, pause := map[string]sighting{}, maxPause
	for system, p := range s.Previews.All() {
		if p.Ending {
			systems = append(systems, system)
		}
		if p.Ending || !p.IsTemporary() {
			continue
		}
		first := w.seen[system]
		if !first.expires.Equal(p.Expires) {
			first = sighting{expires: p.Expires, since: watched, isNew: w.seen != nil}
		}
		seen[system] = first
		if left := max(p.Expires.Sub(now), w.certainAt(p, first)-watched); left <= 0 {
			systems = append(systems, system)
		} else {
			pause = min(pause, left)
		}
	}
	w.began, w.seen = began, seen
	return systems, pause
}

// certainAt returns after how much watching an expiry in the past can be believed.
func (w *Watch) certainAt(p state.Preview, first sighting) time.Duration {
	trusted := w.steadySince + clockTrustedAfter
	switch {
	case p.TTL == 0:
		return trusted
	case first.isNew:
		return first.since + p.TTL
	}
	return min(first.since+p.TTL, trusted)
}
