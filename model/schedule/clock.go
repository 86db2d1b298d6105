package schedule

import "time"

// In this file, a "reading" is a zone's wall-clock time, represented as a time in UTC. A daylight saving change skips or repeats some readings.

const fullDay = 24 * time.Hour

// In returns a function like Next that uses the given time zone. A schedule for every hour, or whose minute field begins with *, keeps its interval
// through a daylight saving change. Any other schedule has fixed times: each runs once, when the wall clock first reaches or passes it.
func (s Schedule) In(zone *time.Location) func(time.Time) time.Time {
	const everyHour = 1<<24 - 1
	c := zonedSchedule{zone, s.Next}
	if s.anyMinute || s.hour == everyHour {
		return c.nextWallClockMatch
	}
	return c.nextFixedTime
}

// Every is like Schedule.In, for the multiples of an interval: one hour gives each full hour, and 24 hours each midnight. Intervals of more than an
// hour count as fixed times.
func Every(interval time.Duration, zone *time.Location) func(time.Time) time.Time {
	c := zonedSchedule{zone, func(t time.Time) time.Time { return t.Truncate(interval).Add(interval) }}
	if interval <= time.Hour {
		return c.nextWallClockMatch
	}
	return c.nextFixedTime
}

type zonedSchedule struct {
	zone *time.Location
	next func(reading time.Time) time.Time // returns the next scheduled wall-clock time, or zero if there is none
}

// utcOffset returns the zone's offset from UTC at t, and a time until which it stays valid. A zero time means forever.
func (c zonedSchedule) utcOffset(t time.Time) (ahead time.Duration, until time.Time) {
	local := t.In(c.zone)
	_, seconds := local.Zone()
	if _, until = local.ZoneBounds(); !until.IsZero() && !until.After(t) { // ZoneBounds ends a leap year one day early
		until = until.Add(fullDay)
	}
	return time.Duration(seconds) * time.Second, until.UTC()
}

// nextWallClockMatch returns the first time after t at which the wall clock shows a scheduled time. It is zero if clock changes skip all.
func (c zonedSchedule) nextWallClockMatch(t time.Time) time.Time {
	for from := t.UTC().Add(time.Nanosecond); from.Sub(t) < horizon*fullDay; {
		ahead, until := c.utcOffset(from)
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

// nextFixedTime returns the first time after t at which the wall clock reaches or passes a scheduled time that it has not reached before.
func (c zonedSchedule) nextFixedTime(t time.Time) time.Time {
	ahead, _ := c.utcOffset(t)
	for reading := c.next(t.UTC().Add(ahead)); !reading.IsZero(); reading = c.next(reading) {
		if at := c.whenWallClockReaches(reading); at.After(t) {
			return at
		}
	}
	return time.Time{}
}

// whenWallClockReaches returns when the wall clock first shows the given time or a later one.
func (c zonedSchedule) whenWallClockReaches(reading time.Time) time.Time {
	for from := reading.Add(-fullDay); ; { // start a day early, because no zone is that far ahead of UTC
		ahead, until := c.utcOffset(from)
		switch at := reading.Add(-ahead); {
		case at.Before(from):
			return from
		case until.IsZero() || at.Before(until):
			return at
		}
		from = until
	}
}
