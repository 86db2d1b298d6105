package schedule

import "time"

// A reading is what a zone's clocks show, written as a time in UTC. A clock change skips some readings, or repeats them.

const fullDay = 24 * time.Hour

// In returns Next by the clocks of a zone. A schedule for every hour, or one whose minutes begin with *, keeps its pace
// through a clock change. Any other has fixed times: each runs once, when the clocks first reach or pass it.
func (s Schedule) In(zone *time.Location) func(time.Time) time.Time {
	const everyHour = 1<<24 - 1
	c := clock{zone, s.Next}
	if s.anyMinute || s.hour == everyHour {
		return c.nextShown
	}
	return c.nextReached
}

// Every is like In, for the multiples of an interval: an hour gives each full hour, and 24 hours each midnight. Intervals of
// more than an hour count as fixed times.
func Every(interval time.Duration, zone *time.Location) func(time.Time) time.Time {
	c := clock{zone, func(t time.Time) time.Time { return t.Truncate(interval).Add(interval) }}
	if interval <= time.Hour {
		return c.nextShown
	}
	return c.nextReached
}

// clock turns scheduled readings into times.
type clock struct {
	zone *time.Location
	next func(reading time.Time) time.Time // zero: there is none
}

// offset returns how far the clocks are ahead of UTC at t, and until when at least; zero means for ever.
func (c clock) offset(t time.Time) (ahead time.Duration, until time.Time) {
	local := t.In(c.zone)
	_, seconds := local.Zone()
	if _, until = local.ZoneBounds(); !until.IsZero() && !until.After(t) { // Go ends a leap year a day early
		until = until.Add(fullDay)
	}
	return time.Duration(seconds) * time.Second, until.UTC()
}

// nextShown returns the first time after t at which the clocks show a scheduled reading. It is zero if they skip all of them.
func (c clock) nextShown(t time.Time) time.Time {
	for from := t.UTC().Add(time.Nanosecond); from.Sub(t) < horizon*fullDay; {
		ahead, until := c.offset(from)
		reading := c.next(from.Add(ahead - time.Nanosecond))
		if reading.IsZero() {
			break
		}
		if at := reading.Add(-ahead); until.IsZero() || at.Before(until) {
			return at
		}
		from = until
	}
	return time.Time{}
}

// nextReached returns the first time after t at which the clocks get to a scheduled reading for the first time.
func (c clock) nextReached(t time.Time) time.Time {
	ahead, _ := c.offset(t)
	for reading := c.next(t.UTC().Add(ahead)); !reading.IsZero(); reading = c.next(reading) {
		if at := c.reaches(reading); at.After(t) {
			return at
		}
	}
	return time.Time{}
}

// reaches returns when the clocks first show a reading or a later one.
func (c clock) reaches(reading time.Time) time.Time {
	for from := reading.Add(-fullDay); ; { // no zone is that far ahead
		ahead, until := c.offset(from)
		switch at := reading.Add(-ahead); {
		case at.Before(from):
			return from
		case until.IsZero() || at.Before(until):
			return at
		}
		from = until
	}
}
