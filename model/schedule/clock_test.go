package schedule

import (
	"strings"
	"testing"
	"time"
)

func nextIn(t *testing.T, text, name string) (func(time.Time) time.Time, *time.Location) {
	t.Helper()
	zone, err := Zone(name)
	if err != nil {
		t.Fatal(err)
	}
	if interval, err := time.ParseDuration(text); err == nil {
		return Every(interval, zone), zone
	}
	s, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s.In(zone), zone
}

func TestClockChanges(t *testing.T) {
	t.Parallel()
	const berlin, havana, lordHowe = "Europe/Berlin", "America/Havana", "Australia/Lord_Howe"
	for _, k := range []struct{ name, schedule, zone, fromUTC, want string }{
		{"skipped", "30 2 * * *", berlin, "2025-03-29 00:00", "29 02:30+0100, 30 03:00+0200, 31 02:30+0200"},
		{"repeated", "30 2 * * *", berlin, "2025-10-25 12:00", "26 02:30+0200, 27 02:30+0100"},
		{"the run ends in the repeated hour", "30 2 * * *", berlin, "2025-10-26 01:10", "27 02:30+0100"},
		{"two fall together", "0 2,3 * * *", berlin, "2025-03-29 12:00", "30 03:00+0200, 31 02:00+0200"},
		{"hourly, skipped", "30 * * * *", berlin, "2025-03-30 00:00", "30 01:30+0100, 30 03:30+0200"},
		{"hourly, repeated", "@hourly", berlin, "2025-10-25 23:30", "26 02:00+0200, 26 02:00+0100, 26 03:00+0100"},
		{"frequent at night", "*/30 0-5 * * *", berlin, "2025-10-26 00:10", "26 02:30+0200, 26 02:00+0100, 26 02:30+0100"},
		{"no midnight", "@daily", havana, "2025-03-08 12:00", "09 01:00-0400, 10 00:00-0400"},
		{"two midnights", "@daily", havana, "2025-11-01 12:00", "02 00:00-0400, 03 00:00-0500"},
		{"back into Saturday", "30 23 * * sat", "America/Santiago", "2025-04-05 12:00", "05 23:30-0300, 12 23:30-0400"},
		{"half an hour skipped", "15 2 * * *", lordHowe, "2025-10-04 00:00", "05 02:30+1100, 06 02:15+1100"},
		{"half an hour repeated", "45 1 * * *", lordHowe, "2025-04-05 00:00", "06 01:45+1100, 07 01:45+1030"},
		{"half an hour, frequent", "*/15 * * * *", lordHowe, "2025-04-05 14:40", "06 01:45+1100, 06 01:30+1030, 06 01:45+1030"},
		{"a day skipped", "0 9 * * *", "Pacific/Apia", "2011-12-29 12:00", "29 09:00-1000, 31 00:00+1400, 31 09:00+1400"},
		{"end of a leap year", "0 * * * *", berlin, "2028-12-31 21:30", "31 23:00+0100, 01 00:00+0100"},
		{"a day as interval", "24h", havana, "2025-03-08 12:00", "09 01:00-0400, 10 00:00-0400"},
		{"an hour as interval", "1h", berlin, "2025-10-25 23:30", "26 02:00+0200, 26 02:00+0100"},
		{"full hours are local", "1h", "Asia/Kathmandu", "2025-01-01 00:00", "01 06:00+0545"},
	} {
		next, zone := nextIn(t, k.schedule, k.zone)
		var runs []string
		for run := next(at(k.fromUTC)); len(runs) <= strings.Count(k.want, ","); run = next(run) {
			runs = append(runs, run.In(zone).Format("02 15:04-0700"))
		}
		if got := strings.Join(runs, ", "); got != k.want {
			t.Errorf("%s: %s, not %s", k.name, got, k.want)
		}
	}
}

func TestDailyInEveryZone(t *testing.T) {
	t.Parallel()
	names := ZoneNames()
	if len(names) < 500 {
		t.Fatalf("only %d zones", len(names))
	}
	for _, name := range names {
		next, zone := nextIn(t, "15 2 * * *", name)
		run := time.Date(2027, 12, 31, 12, 0, 0, 0, zone)
		for day := 1; day <= 366; day++ {
			if run = next(run); run.In(zone).YearDay() != day {
				t.Fatalf("%s: run %d of the year is at %v", name, day, run.In(zone))
			}
		}
	}
}

func TestAlwaysSkipped(t *testing.T) {
	t.Parallel()
	next, _ := nextIn(t, "* 2 25-31 mar */7", "Europe/Berlin")
	if run := next(at("2025-01-01 00:00")); !run.IsZero() {
		t.Errorf("a run at %v", run)
	}
}
