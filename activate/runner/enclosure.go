package runner

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// Enclosure is a cgroup that confines a command to its system when the service has no running process to join. Ports that admit only that system's
// services also admit the command, and nothing that it starts outlives Close.
//
// That needs root and cgroup v2, and the port rules also need BPF. Without them the command runs like the agent's own programs.
type Enclosure struct {
	chore *confine.Chore
	group *confine.CommandGroup
}

// Enclose creates an Enclosure, inside the background task of ctx if there is one. If system is "", no restricted port admits the command.
func Enclose(ctx context.Context, system string) (Enclosure, error) {
	e := Enclosure{chore: ChoreOf(ctx)}
	can, err := detectEnclosureSupport()
	if feature.IsTransient(err) {
		return Enclosure{}, fmt.Errorf("make a control group for a command: %w", err)
	}
	if !can.groups {
		return e, nil
	}
	if e.group, err = confine.NewCommandGroup(e.chore); err != nil {
		return Enclosure{}, err
	}
	if !can.stamps {
		return e, nil
	}
	if err := sockhook.StampAll(e.group.Dir(), system); err != nil {
		e.Close()
		return Enclosure{}, fmt.Errorf("keep a command from the closed ports of other systems: %w", err)
	}
	return e, nil
}

// Start calls start, which must fork with sys, so that the new process begins in the enclosure. The caller must run inside ownthread.Run.
func (e Enclosure) Start(sys *syscall.SysProcAttr, start func() error) error {
	return e.chore.Start(sys, func() error {
		e.group.Receive(sys)
		return start()
	})
}

// Close kills the command's remaining processes. Do not call it on a thread that has entered another mount namespace.
func (e Enclosure) Close() { e.group.Close() }

// newCgroupEnclosure returns the Enclosure for c. A program with a View is enclosed even if its system is unknown, because a model can choose the program.
func (c Command) newCgroupEnclosure(ctx context.Context) (Enclosure, error) {
	isAgentsOwn := c.System == "" && c.View == nil
	if isAgentsOwn || c.Isolated && CanIsolate() {
		return Enclosure{chore: ChoreOf(ctx)}, nil
	}
	return Enclose(ctx, c.System)
}

// cgroupEnclosureSupport records whether cgroups and BPF packet tags work on this machine. If one fails later, the command does not run.
type cgroupEnclosureSupport struct{ groups, stamps bool }

var detectEnclosureSupport = feature.OnceValue(func() (cgroupEnclosureSupport, error) {
	if os.Geteuid() != 0 {
		return cgroupEnclosureSupport{}, nil
	}
	group, err := confine.NewCommandGroup(nil)
	if err != nil {
		return cgroupEnclosureSupport{}, err
	}
	defer group.Close()
	probe := exec.Command("/bin/sh", "-c", ":")
	probe.SysProcAttr = &syscall.SysProcAttr{}
	group.Receive(probe.SysProcAttr)
	if err := probe.Run(); err != nil {
		return cgroupEnclosureSupport{}, err
	}
	err = feature.WithBPF(func() error { return sockhook.StampAll(group.Dir(), "") })
	return cgroupEnclosureSupport{groups: true, stamps: err == nil}, err
})
