package confine

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	commandPrefix           = "isonomia-command."
	maxCommandGroupAttempts = 10 // another agent's EndCommands can remove a group before it is locked
)

// CommandGroup is the cgroup v2 of one command that the agent runs, with all that the command starts. The group has no limits of its own.
// A nil CommandGroup leaves processes in the caller's group.
type CommandGroup struct {
	lock *os.File // the open cgroup directory, whose lock tells EndCommands that the agent that created the cgroup is alive
}

// NewCommandGroup creates a cgroup below that of the background task, or below the agent's own if chore is nil.
func NewCommandGroup(chore *Chore) (*CommandGroup, error) {
	parent, err := commandCgroupParent(chore)
	if err != nil {
		return nil, err
	}
	for range maxCommandGroupAttempts {
		dir := filepath.Join(parent, commandPrefix+rand.Text())
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, fmt.Errorf("make control group: %w", err)
		}
		if err := unix.Access(filepath.Join(dir, "cgroup.kill"), unix.F_OK); err != nil && isCgroupDir(dir) {
			rmdir(dir)
			return nil, errors.New("the kernel cannot kill a control group, which needs Linux 5.14")
		}
		if lock := lockDir(dir); lock != nil {
			return &CommandGroup{lock}, nil
		}
		rmdir(dir)
	}
	return nil, fmt.Errorf("cannot lock a new control group in %s", parent)
}

func commandCgroupParent(chore *Chore) (string, error) {
	if chore != nil {
		return chore.dir, nil
	}
	return Of("self")
}

// Dir returns the group's directory.
func (g *CommandGroup) Dir() string { return g.lock.Name() }

// Receive sets up sys so that the forked process starts in this cgroup.
func (g *CommandGroup) Receive(sys *syscall.SysProcAttr) {
	if g != nil {
		sys.UseCgroupFD = true
		sys.CgroupFD = int(g.lock.Fd())
	}
}

// Close kills the processes that are left, and removes the group. The calling thread must see the machine's files.
func (g *CommandGroup) Close() {
	if g == nil {
		return
	}
	(&Group{dir: g.Dir()}).Kill()
	rmdir(g.Dir())
	g.lock.Close()
}

// EndCommands kills and removes the command cgroups that killed agents have left below this process's cgroup.
func EndCommands() {
	own, err := Of("self")
	if err != nil {
		return
	}
	entries, _ := os.ReadDir(own)
	for _, e := range entries {
		if isCommand, _ := filepath.Match(commandPrefix+"*", e.Name()); !isCommand {
			continue
		}
		if lock := lockDir(filepath.Join(own, e.Name())); lock != nil {
			(&CommandGroup{lock}).Close()
		}
	}
}
