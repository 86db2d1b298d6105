package runner

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func needGroups(t *testing.T) {
	t.Helper()
	if can, _ := detectEnclosureSupport(); !can.groups {
		t.Skip("needs root and cgroup v2")
	}
}

// TestNothingOutlivesAnEnclosedCommand starts a daemon, as the \! of an SQL file can.
func TestNothingOutlivesAnEnclosedCommand(t *testing.T) {
	needGroups(t)
	t.Parallel()
	const daemon = `setsid -f sh -c 'echo $$; exec sleep 60 >/dev/null' 2>/dev/null | cat`
	for _, c := range []Command{{System: "shop"}, {View: &View{}}} {
		c.Program = "sh"
		c.Args = []string{"-c", daemon}
		said, err := Output(t.Context(), c)
		pid, _ := strconv.Atoi(strings.TrimSpace(said))
		if err != nil || pid == 0 {
			t.Fatalf("%q, %v", said, err)
		}
		if args, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline"); len(args) > 0 {
			t.Errorf("system %q: the daemon %q still runs", c.System, args)
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

// TestEndCommandsSparesLiveAgents: several agents can share a control group.
func TestEndCommandsSparesLiveAgents(t *testing.T) {
	needGroups(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	group, err := confine.NewCommandGroup(nil)
	testkit.Check(t, err)
	defer group.Close()
	left := exec.CommandContext(ctx, "sleep", "120")
	left.SysProcAttr = &syscall.SysProcAttr{}
	group.Receive(left.SysProcAttr)
	testkit.Check(t, left.Start())
	confine.EndCommands()
	if _, err := os.Stat(group.Dir()); err != nil {
		t.Errorf("the group of a live agent: %v", err)
	}
	if err := unix.Flock(left.SysProcAttr.CgroupFD, unix.LOCK_UN); err != nil { // as when the agent dies
		t.Fatal(err)
	}
	confine.EndCommands()
	if _ = left.Wait(); ctx.Err() != nil {
		t.Error("the command of a dead agent still runs")
	}
}
