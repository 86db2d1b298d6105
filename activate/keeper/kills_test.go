package keeper

import (
	"syscall"
	"testing"
	"time"
)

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
