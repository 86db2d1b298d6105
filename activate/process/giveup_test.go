package process

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
)

// TestStopOvertakesNoStart: a start is given up, or its agent dies, while the keeper is starting the program. Once the instance is
// stopped, nothing of it runs or begins to.
func TestStopOvertakesNoStart(t *testing.T) {
	t.Parallel()
	t.Run("same agent", func(t *testing.T) {
		t.Parallel()
		newRig(t).stopWhileStarting(func(r *rig, in activate.Instance, gaveUp <-chan error) error {
			if err := <-gaveUp; !errors.Is(err, context.Canceled) {
				return err
			}
			return r.Stop(t.Context(), in)
		})
	})
	t.Run("next agent", func(t *testing.T) {
		t.Parallel()
		newRig(t).stopWhileStarting(func(r *rig, in activate.Instance, _ <-chan error) error {
			k, err := keeper.Connect(t.Context(), r.dir)
			if err != nil {
				return err
			}
			defer k.Close()
			return New(filepath.Join(r.dir, "marks"), k, r.log).Stop(t.Context(), in)
		})
	})
}

// stopWhileStarting gives a start up while the program is being executed. stop is told how the start ended.
func (r *rig) stopWhileStarting(stop func(r *rig, in activate.Instance, gaveUp <-chan error) error) {
	r.Helper()
	program := r.slowProgram()
	in := r.instance("a", program.Name(), "1000")
	ctx, giveUp := context.WithCancel(r.Context())
	defer giveUp()
	gaveUp, stopped := make(chan error, 1), make(chan error, 1)
	go func() { gaveUp <- r.Start(ctx, in) }()
	r.await("exec", func() string {
		if lease, err := unix.FcntlInt(program.Fd(), unix.F_GETLEASE, 0); err != nil || lease == unix.F_WRLCK {
			return "nobody opens the program"
		}
		return ""
	})
	giveUp()
	go func() { stopped <- stop(r, in, gaveUp) }()
	select {
	case err := <-stopped:
		r.Errorf("it counts as stopped (%v) while it is being started", err)
		stopped <- err
	case <-time.After(100 * time.Millisecond): // too short would only make the test weaker
	}
	program.Close()
	if err := <-stopped; err != nil {
		r.Fatal(err)
	}
	if all := r.observed(); len(all) > 0 {
		r.Errorf("it runs after it was stopped: %+v", all)
	}
}

// slowProgram is a copy of sleep that nobody can execute until the file that is returned is closed.
func (r *rig) slowProgram() *os.File {
	r.Helper()
	sleep, err := os.ReadFile("/bin/sleep")
	if err != nil {
		r.Fatal(err)
	}
	r.write("sleep", string(sleep))
	f, err := os.Open(filepath.Join(r.dir, "sleep"))
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { f.Close() })
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		r.Skipf("no leases on files here: %v", err)
	}
	return f
}

// The agent delays reports while Launching is true, so it must be false again when a launch is over.
func TestLaunchingLastsAsLongAsTheLaunch(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if r.Launching() {
		t.Fatal("it is launching before the first start")
	}
	program := r.slowProgram()
	started := make(chan error, 1)
	go func() { started <- r.Start(t.Context(), r.instance("a", program.Name(), "1000")) }()
	r.await("a launch", func() string {
		if !r.Launching() {
			return "none is under way"
		}
		return ""
	})
	program.Close()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	if r.Launching() {
		t.Error("it is launching after the start")
	}
}
