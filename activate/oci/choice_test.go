package oci

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runc := filepath.Join(t.TempDir(), "runc")
		crun := filepath.Join(t.TempDir(), "crun")
		faults := map[string]error{}
		trials := 0
		c := runtimeChooser{try: func(runtime, _ string) error {
			time.Sleep(time.Second)
			trials++
			return faults[runtime]
		}}
		install := func(runtime string, fault error) {
			faults[runtime] = fault
			testkit.Check(t, os.WriteFile(runtime, make([]byte, trials), 0o600))
		}
		expect := func(when, runtime string, wantedTrials int, cause error) {
			t.Helper()
			before := trials
			got := c.choose(t.Context(), []string{runc, crun}, "")
			if got.Runtime != runtime || trials-before != wantedTrials || !errors.Is(got.Err, cause) {
				t.Fatalf("%s: %+v after %d trials", when, got, trials-before)
			}
		}

		brief, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if got := c.choose(brief, []string{runc, crun}, ""); !errors.Is(got.Err, ErrUndecided) {
			t.Fatalf("before the trial's end: %+v", got)
		}
		expect("the next caller", runc, 1, nil)
		time.Sleep(time.Hour)
		expect("nothing has changed", runc, 0, nil)
		install(runc, ErrRuntimeFails)
		expect("runc is broken", crun, 2, ErrRuntimeFails)
		install(crun, errors.New("mkdir: No space left on device"))
		expect("the disk is full", "", 2, ErrUndecided)
		faults[crun] = nil
		expect("at once", "", 0, ErrUndecided)
		time.Sleep(noRuntimeCacheTTL)
		expect("later", crun, 2, ErrRuntimeFails)
		install(runc, unix.EINVAL)
		expect("the machine is at fault", "", 1, unix.EINVAL)
	})
}
