package confine

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Kills counts the OOM kills in a cgroup.
type Kills struct {
	Processes int64 // processes that the kernel has killed
	AtLimit   int64 // how often the cgroup ran out of memory at its own limit
}

// KillsOfMachine returns how many processes the kernel has killed for lack of memory, in all groups.
func KillsOfMachine() int64 {
	stat, _ := os.ReadFile("/proc/vmstat")
	return sumStatFields(stat, "oom_kill")
}

func (m memoryCgroup) readOOMKills() Kills {
	if m.dir == "" {
		return Kills{}
	}
	var buf [256]byte
	events := procfile.Read(buf[:], m.pathForCgroupVersion("memory.events", "memory.oom_control"))
	return Kills{Processes: sumStatFields(events, "oom_kill"), AtLimit: sumStatFields(events, "oom")}
}

// Kills returns the group's OOM kill counters. It is not safe for concurrent use.
func (g *Group) Kills() Kills {
	kills := g.memoryController().readOOMKills()
	if g.shortages != nil {
		kills.AtLimit = g.shortages.eventCount() - g.shortagesAbove.eventCount()
	}
	return kills
}

// OutOfMemory reports whether the kernel killed a process of the group for lack of memory.
func (g *Group) OutOfMemory() bool { return g.memoryController().readOOMKills().Processes > 0 }

// oomNotifier receives the cgroup v1 events which say that a group, or one above it, is out of memory. A nil oomNotifier never fires.
type oomNotifier struct {
	events *os.File
	raised int64
}

func newOOMNotifier(dir string) (*oomNotifier, error) {
	control, err := openPlain(filepath.Join(dir, "memory.oom_control"))
	if err != nil {
		return nil, err
	}
	defer control.Close()
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	if err := set(filepath.Join(dir, "cgroup.event_control"), fmt.Sprintf("%d %d", fd, control.Fd())); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return &oomNotifier{events: os.NewFile(uintptr(fd), "alarm")}, nil
}

// eventCount returns how many OOM events have occurred so far. It does not block.
func (a *oomNotifier) eventCount() int64 {
	if a == nil {
		return 0
	}
	var news [8]byte
	if raw, err := a.events.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = unix.Read(int(fd), news[:]) })
	}
	a.raised += int64(binary.NativeEndian.Uint64(news[:]))
	return a.raised
}

func (a *oomNotifier) close() {
	if a != nil {
		a.events.Close()
	}
}

// watchOOMEvents counts OOM events in the group and its parent, because cgroup v1 does not say whose limit has caused a kill.
func (g *Group) watchOOMEvents() {
	if dir := g.old["memory"]; dir != "" && g.limits.Memory > 0 {
		g.shortages, _ = newOOMNotifier(dir) // without the notifier, OOM kills are attributed to a lack of memory on the whole machine
		g.shortagesAbove, _ = newOOMNotifier(filepath.Dir(dir))
	}
}

// oomKillDelay is how long after an out-of-memory event the kernel may take to kill a process.
const oomKillDelay = time.Second

// OnOutOfMemory calls f when the kernel has first killed a process of a group that has a limit, so that f can kill the
// rest. Version 2 does that by itself. The notification ends with Close.
func (g *Group) OnOutOfMemory(f func()) (err error) {
	dir := g.old["memory"]
	if dir == "" || g.limits.Memory == 0 {
		return nil
	}
	if g.alarm, err = newOOMNotifier(dir); err != nil {
		return err
	}
	go func() {
		count := make([]byte, 8)
		for {
			if _, err := g.alarm.events.Read(count); err != nil {
				return
			}
			// An out-of-memory event also fires for parent cgroups. Such an event concerns this cgroup only if one of its processes is killed.
			if wait.Retry(context.Background(), oomKillDelay, 5*time.Millisecond, g.OutOfMemory) {
				f()
				return
			}
		}
	}()
	return nil
}
