package previews

import (
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

func TestExpiryNeedsMoreThanOneReadingOfTheClock(t *testing.T) {
	t.Parallel()
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	during := func(from, until, offset time.Duration) func(time.Duration) time.Duration {
		return func(at time.Duration) time.Duration {
			if at >= from && at < until {
				return offset
			}
			return 0
		}
	}
	right := during(0, 0, 0)
	// The system is deployed at 0. A leader that begins before that sees the deployment.
	for name, tc := range map[string]struct {
		ttl, leaderBegins, want time.Duration
		clockError              func(at time.Duration) time.Duration
	}{
		"a right clock":                       {day, -time.Minute, day, right},
		"ahead for hours":                     {day, -time.Minute, day, during(time.Hour, 9*time.Hour, year)},
		"behind at the deployment":            {day, -time.Minute, day, during(-time.Minute, time.Minute, -year)},
		"a later leader":                      {day, time.Hour, day, right},
		"a later leader, ahead for a moment":  {day, time.Hour, day, during(5*time.Hour, 5*time.Hour+30*time.Minute, year)},
		"a later leader that boots ahead":     {day, time.Hour, day, during(time.Hour, time.Hour+30*time.Minute, year)},
		"the cluster was off at the expiry":   {day, 2 * day, 2*day + time.Hour, right},
		"a short life and a change of leader": {5 * time.Minute, time.Minute, 6 * time.Minute, right},
	} {
		c := modeltest.NewCluster(t, 1)
		clock := func(at time.Duration) time.Time { return modeltest.Epoch.Add(at + tc.clockError(at)) }
		set, err := Change(c.S, "pr-1", Terms{TTL: &tc.ttl}, clock(0))
		if err != nil {
			t.Fatal(err)
		}
		var watch Watch
		at := tc.leaderBegins
		for ; at < 3*day; at += time.Minute {
			if at == max(tc.leaderBegins, 0) {
				c.Must(set)
			}
			if due, _ := watch.Due(c.S, clock(at), at-tc.leaderBegins); len(due) > 0 {
				break
			}
		}
		if at != tc.want {
			t.Errorf("%s: removed after %v, want %v", name, at, tc.want)
		}
	}
}
