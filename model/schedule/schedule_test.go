package schedule

import (
	"strings"
	"testing"
	"time"
)

func at(text string) time.Time {
	t, err := time.Parse("2006-01-02 15:04", text)
	if err != nil {
		panic(err)
	}
	return t
}

func TestNext(t *testing.T) {
	t.Parallel()
	for _, k := range []struct{ schedule, from, want string }{
		{"0 3 * * *", "2026-12-21 03:00", "2026-12-22 03:00"},
		{"0 3 * * *", "2026-12-21 02:59", "2026-12-21 03:00"},
		{"*/15 * * * *", "2026-12-31 23:50", "2027-01-01 00:00"},
		{"5-20/15 8,20 * * *", "2026-12-21 08:05", "2026-12-21 08:20"},
		{"50/5 8 * * *", "2026-12-21 08:50", "2026-12-21 08:55"},
		{"0 0 29 2 *", "2026-12-21 00:00", "2028-02-29 00:00"},
		{"0 12 * * mon-fri", "2026-12-25 12:00", "2026-12-28 12:00"}, // a Friday
		{"0 12 * * 7", "2026-12-21 00:00", "2026-12-27 12:00"},
		{"0 0 13 * fri", "2026-12-21 00:00", "2026-12-25 00:00"},   // either
		{"0 0 */10 * sun", "2026-12-21 00:00", "2027-01-31 00:00"}, // both: the 1st, 11th, 21st or 31st, and a Sunday
		{"30 6 1 JAN *", "2026-12-21 00:00", "2027-01-01 06:30"},
		{"@weekly", "2026-12-21 00:00", "2026-12-27 00:00"},
	} {
		s, err := Parse(k.schedule)
		if err != nil {
			t.Errorf("%q: %v", k.schedule, err)
		} else if got := s.Next(at(k.from)); !got.Equal(at(k.want)) {
			t.Errorf("%q after %s: %v, not %s", k.schedule, k.from, got, k.want)
		}
	}
}

func TestMistakes(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                "0 fields",
		"* * * *":         "4 fields",
		"60 * * * *":      "minute",
		"* 5-3 * * *":     "ends before",
		"* * 0 * *":       "day of the month",
		"* * * * fun":     "day of the week",
		"*/0 * * * *":     "no step",
		"0 0 31 feb *":    "a day that does not exist",
		"-1 * * * *":      "minute",
		"1,,2 * * * *":    "minute",
		"0 0 30,31 2 * *": "6 fields",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, which does not say %q", text, err, want)
		}
	}
}

// FuzzNext holds that whatever parses has a next time that it contains, and that none is left out.
func FuzzNext(f *testing.F) {
	f.Add("*/7 1-5 1,15 * mon", int64(1_800_000_000))
	f.Add("0 0 29 2 3", int64(0))
	f.Fuzz(func(t *testing.T, text string, unix int64) {
		s, err := Parse(text)
		if err != nil {
			return
		}
		from := time.Unix(unix%(1<<33), 0)
		next := s.Next(from)
		if !next.After(from) || s.minute>>next.Minute()&1 == 0 || s.hour>>next.Hour()&1 == 0 || !s.on(next) {
			t.Fatalf("%q after %v: %v", text, from, next)
		}
		if again := s.Next(next.Add(-time.Second)); !again.Equal(next) {
			t.Fatalf("%q just before %v: %v", text, next, again)
		}
	})
}

func TestLast(t *testing.T) {
	t.Parallel()
	s, _ := Parse("0 * * * *")
	if last, n := Last(s.Next, at("2026-12-21 03:30"), at("2026-12-21 06:00")); n != 3 || !last.Equal(at("2026-12-21 06:00")) {
		t.Errorf("%d runs, the last at %v", n, last)
	}
	if last, n := Last(s.Next, at("2026-12-21 03:00"), at("2026-12-21 03:59")); n != 0 || !last.IsZero() {
		t.Errorf("%d runs, the last at %v", n, last)
	}
	if last, n := Last(s.Next, at("2020-12-21 03:00"), at("2026-12-21 03:59")); n != 1000 || last.IsZero() {
		t.Errorf("%d runs, the last at %v", n, last)
	}
}
