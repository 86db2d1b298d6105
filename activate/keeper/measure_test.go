package keeper

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func (b *bench) measured(id string) (Measurement, bool) {
	all, _, err := b.Measure(b.Context())
	testkit.Check(b, err)
	if i := slices.IndexFunc(all, func(m Measurement) bool { return m.ID == id }); i >= 0 {
		return all[i], true
	}
	return Measurement{}, false
}

// The work is done by a child that has ended, and the memory is held by an orphan.
func TestMeasure(t *testing.T) {
	const (
		burned, held = 100 * time.Millisecond, 16 << 20
		burn         = `(while read -r line < /proc/self/stat && set -- $line && [ $((${14} + ${15})) -lt 10 ]; do :; done)`
		hold         = `({ head -c 16777216 /dev/zero; sleep 1000; } | tail &); sleep 1000`
	)
	inEachMode(t, func(b *bench) {
		b.start(b.sh("idle", "exec sleep 1000"))
		for id, limit := range map[string]int64{"free": 0, "limited": 1 << 30} {
			spec := b.sh(id, burn+";"+hold)
			spec.Limits.Memory, spec.Grace = limit, 0
			b.start(spec)
			b.await("the load of "+id, func() string {
				if m, _ := b.measured(id); m.CPU < burned*8/10 || m.CPU > 100*burned || m.Memory < held*9/10 || m.Memory > held*3/2 {
					return fmt.Sprintf("%+v", m)
				}
				return ""
			})
		}
		if m, ok := b.measured("idle"); !ok || m.Memory > held/4 {
			b.Errorf("the idle one: %+v", m)
		}
		b.start(b.sh("short", burn))
		b.exited("short")
		if m, _ := b.measured("short"); m.CPU < burned && strings.Contains(b.ownLog(), "cgroups=true") {
			b.Errorf("a start that has ended: %+v", m)
		}
		if _, again := b.measured("short"); again {
			b.Error("it is reported twice")
		}
	})
}

func TestWhichExitsAKillExplains(t *testing.T) {
	container := Spec{Container: &Container{}}
	for name, c := range map[string]struct {
		spec  Spec
		exit  Exit
		after time.Duration
		want  bool
	}{
		"the main process was the victim": {container, Exit{Code: -1, Signal: syscall.SIGKILL}, 5 * time.Second, true},
		"its shell passes that on":        {container, Exit{Code: 137}, 5 * time.Second, true},
		"it gives up at once":             {container, Exit{Code: 1}, 0, true},
		"it fails later":                  {container, Exit{Code: 1}, 5 * time.Second, false},
		"somebody kills it much later":    {container, Exit{Code: 137}, time.Hour, false},
		"it is stopped":                   {container, Exit{Code: 137, Stopped: true}, 0, false},
		"it completes":                    {container, Exit{}, 0, false},
		"a process ends as a whole":       {Spec{}, Exit{Code: 1}, time.Minute, true},
	} {
		if got := (Kill{Processes: 1}).causedExit(c.exit, c.spec, c.after); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
