package keeper

import (
	"context"
	"net"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer/syncertest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestWatchdogWaitsForHeldWrites(t *testing.T) {
	b := newBench(t, "keeper-without-cgroups")
	disk := syncertest.New(t, b.dir)
	dog := b.sh("dog", "exec sleep 100")
	dog.System = syncertest.System
	dog.Notify = b.NotifyPath("dog")
	dog.Watchdog = 200 * time.Millisecond
	b.start(dog)
	disk.Hold(true)
	c, err := net.Dial("unixgram", dog.Notify)
	testkit.Check(t, err)
	defer c.Close()
	c.Write([]byte("WATCHDOG=1"))
	hangsWithin := func(limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return b.Watch(ctx, "dog", func(s Status) bool { return !s.Hung }) == nil
	}
	if hangsWithin(5 * dog.Watchdog) {
		t.Error("it counts as hung while writes are held")
	}
	if disk.Hold(false); !hangsWithin(time.Minute) {
		t.Error("it does not count as hung afterwards")
	}
}

func TestSignalDoesNotWaitForAFork(t *testing.T) {
	running := exec.CommandContext(t.Context(), "sleep", "60")
	testkit.Check(t, running.Start())
	c := &children{live: map[int]chan syscall.WaitStatus{}, ownMask: true}
	c.adopt(running.Process.Pid)
	c.forkStill(&forkJob{view: func() (func(), error) {
		go c.signal(running.Process.Pid, syscall.SIGKILL)
		if running.Wait() == nil {
			t.Error("the signal has not come during the fork")
		}
		return nil, syscall.EIO
	}})
}
