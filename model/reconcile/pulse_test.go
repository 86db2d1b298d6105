package reconcile

import (
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPulse(t *testing.T) {
	t.Parallel()
	down := state.Vitals{Fault: "down"}
	for name, c := range map[string]struct {
		at       func(second int) state.Vitals
		takeOver time.Duration
		failsAt  int // 0: not within two minutes
	}{
		"down":                    {func(int) state.Vitals { return down }, 0, 10},
		"down, with little time":  {func(int) state.Vitals { return down }, time.Second, 3},
		"down, with never":        {func(int) state.Vitals { return down }, -1, 10},
		"a crash now and then":    {func(n int) state.Vitals { return map[bool]state.Vitals{true: down}[n%10 < 5] }, 0, 0},
		"one crash after another": {func(n int) state.Vitals { return map[bool]state.Vitals{true: down}[n%2 == 0] }, 0, 20},
		"a disk that is busy":     {func(n int) state.Vitals { return state.Vitals{Stall: "disk", Progress: fmt.Sprint(n / 9)} }, time.Second, 0},
		"a disk that hangs":       {func(int) state.Vitals { return state.Vitals{Stall: "disk", Progress: "0/1"} }, time.Second, 11},
		"a slow recovery": {func(n int) state.Vitals {
			return state.Vitals{Recovers: true, Stall: "wal", Progress: fmt.Sprint(n / 50)}
		}, 0, 0},
		"a recovery that hangs": {func(int) state.Vitals { return state.Vitals{Recovers: true, Stall: "wal"} }, 0, 60},
	} {
		var p Pulse
		failsAt := 0
		for n := 1; n <= 120 && failsAt == 0; n++ {
			if p = p.After(c.at(n), time.Second); p.Failure(state.StatePolicy{TakeOver: c.takeOver}) != "" {
				failsAt = n
			}
		}
		if failsAt != c.failsAt {
			t.Errorf("%s: it fails after %d s, want %d", name, failsAt, c.failsAt)
		}
	}
}
