// Package schedule parses cron schedules and computes the times of their runs. They are in UTC unless a time
// zone is given.
package schedule

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Schedule is a cron schedule. Each of its five fields is a bit set.
type Schedule struct {
	minute, hour, day, month, weekday uint64
	anyDay, anyWeekday                bool // the field begins with *: then the other one decides alone
	anyMinute                         bool // that field begins with *
}

// field is one of the five.
type field struct {
	name          string
	lowest, above int      // valid numbers are lowest to above-1
	words         []string // for the numbers from lowest on
}

var fields = [5]field{
	{"minute", 0, 60, nil},
	{"hour", 0, 24, nil},
	{"day of the month", 1, 32, nil},
	{"month", 1, 13, []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}},
	{"day of the week", 0, 8, []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}},
}

// short are names for whole timetables.
var short = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *",
}

// horizon is how far ahead a time is looked for. The 29th of February on a given day of the week may be 40 years away.
const horizon = 41 * 366

// Parse reads "MINUTE HOUR DAY MONTH WEEKDAY".
func Parse(text string) (s Schedule, err error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if long, ok := short[text]; ok {
		text = long
	}
	parts := strings.Fields(text)
	if len(parts) != len(fields) {
		return s, fmt.Errorf("the schedule has %d fields, not %d", len(parts), len(fields))
	}
	for i, set := range []*uint64{&s.minute, &s.hour, &s.day, &s.month, &s.weekday} {
		if *set, err = fields[i].parse(parts[i]); err != nil {
			return s, fmt.Errorf("%s: %w", fields[i].name, err)
		}
	}
	s.weekday |= s.weekday >> 7 & 1 // 7 is Sunday, too
	s.anyMinute, s.anyDay, s.anyWeekday = parts[0][0] == '*', parts[2][0] == '*', parts[4][0] == '*'
	if s.Next(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return s, errors.New("the schedule specifies a day that does not exist")
	}
	return s, nil
}

// parse reads a list of ranges with steps: "*", "1-5", "*/15", "mon,wed".
func (f field) parse(text string) (set uint64, err error) {
	for part := range strings.SplitSeq(text, ",") {
		span, step, stepped := strings.Cut(part, "/")
		from, to := f.lowest, f.above-1
		if span != "*" {
			first, last, ranged := strings.Cut(span, "-")
			if from, err = f.number(first); err != nil {
				return 0, err
			}
			if ranged {
				if to, err = f.number(last); err != nil {
					return 0, err
				}
			} else if !stepped {
				to = from
			}
		}
		by := 1
		if stepped {
			if by, err = strconv.Atoi(step); err != nil || by < 1 {
				return 0, fmt.Errorf("%q is no step", step)
			}
		}
		if from > to {
			return 0, fmt.Errorf("the range %q ends before it begins", part)
		}
		for n := from; n <= to; n += min(by, f.above) {
			set |= 1 << n
		}
	}
	return set, nil
}

func (f field) number(text string) (int, error) {
	for i, word := range f.words {
		if text == word {
			return f.lowest + i, nil
		}
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < f.lowest || n >= f.above {
		return 0, fmt.Errorf("%q is not between %d and %d", text, f.lowest, f.above-1)
	}
	return n, nil
}

// Next returns the first time after t; the zero time if there is none.
func (s Schedule) Next(t time.Time) time.Time {
	t = t.UTC().Truncate(time.Minute).Add(time.Minute)
	for range horizon {
		if s.on(t) {
			for date := t.Day(); t.Day() == date; t = t.Truncate(time.Hour).Add(time.Hour) {
				if s.hour>>t.Hour()&1 == 0 {
					continue
				}
				for minute := t.Minute(); minute < 60; minute++ {
					if s.minute>>minute&1 == 1 {
						return t.Truncate(time.Hour).Add(time.Duration(minute) * time.Minute)
					}
				}
			}
			continue // it is the next day now
		}
		t = time.Date(t.Year(), t.Month(), t.Day()+1, 0, 0, 0, 0, time.UTC)
	}
	return time.Time{}
}

// on reports whether the timetable has anything for a day. If both of its fields for days are restricted, either is enough.
func (s Schedule) on(t time.Time) bool {
	day, weekday := s.day>>t.Day()&1 == 1, s.weekday>>int(t.Weekday())&1 == 1
	if s.month>>int(t.Month())&1 == 0 {
		return false
	}
	if s.anyDay || s.anyWeekday {
		return day && weekday
	}
	return day || weekday
}

// Last returns the latest scheduled time in (from, now], or the zero time, and how many such times there are. After a
// thousand it stops counting and returns now.
func Last(next func(time.Time) time.Time, from, now time.Time) (last time.Time, count int) {
	const most = 1000
	for t := next(from); !t.IsZero() && !t.After(now); t = next(t) {
		last = t
		if count++; count == most {
			return now, count
		}
	}
	return last, count
}
