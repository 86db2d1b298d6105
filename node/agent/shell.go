package agent

import (
	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Shell returns the program for looking at an instance's data: the module's own client, or else a shell. withCommand says that the caller
// names another program. That never runs as root, unless the node allows root.
func Shell(a *Agent, r state.Instance, withCommand bool) (runner.Command, error) {
	return shellAs(a, r, withCommand, a.cfg.Allowed.Now().Root)
}

// UnprivilegedShell is like Shell on a node that does not allow root.
func UnprivilegedShell(a *Agent, r state.Instance, withCommand bool) (runner.Command, error) {
	return shellAs(a, r, withCommand, false)
}

func shellAs(a *Agent, r state.Instance, withCommand, mayBeRoot bool) (runner.Command, error) {
	c, err := shellOf(a, r, mayBeRoot)
	if asRoot := c.User == nil || c.User.UID == 0; asRoot && !mayBeRoot && (withCommand || !c.Closed) {
		c.User = runner.Nobody()
	}
	// A module manages the machine's own processes, whose numbers must mean the same in its shell.
	if managesMachine := r.Spec.Type == types.Dysnomia && mayBeRoot; !managesMachine {
		c.System = r.System
	}
	return c, err
}

func shellOf(a *Agent, r state.Instance, mayBeRoot bool) (runner.Command, error) {
	in := a.instances.of(a.cfg.Replica.State(), r.InstanceSpec, r.Claim)
	in.Spec.MayBeRoot = mayBeRoot
	m, err := a.instances.modules.get(r.Spec.Type)
	if err != nil {
		return runner.Command{}, err
	}
	if own, ok := m.Module.(activate.ShellProvider); ok {
		return own.Shell(in)
	}
	c := runner.Command{Program: "sh"}
	if types.Runs(r.Spec.Type) || !types.Of(r.Spec.Type).StateDir && !types.Of(r.Spec.Type).Owner {
		return c, nil
	}
	c.Dir = types.Of(r.Spec.Type).Values(in.Service, in.StateDir, in.Settings)["path"]
	owner, err := statedir.OwnerOf(in.Spec)
	c.User = owner.User()
	return c, err
}
