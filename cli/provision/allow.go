package provision

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// AllowOptions are the arguments of Allow. Without permissions, Allow changes nothing.
type AllowOptions struct {
	Options
	Permissions []rights.Permission
	Remove      bool // take the permissions back
}

// Allow changes what the targets allow services, and reports what each allows afterwards. It uses the program that is installed on them.
func Allow(ctx context.Context, o AllowOptions) (Report, error) {
	r := &commandRun{Options: o.Options}
	return r.closeAndBuildReport(ctx, r.allow(ctx, o))
}

func (r *commandRun) allow(ctx context.Context, o AllowOptions) (err error) {
	if r.known, err = readKnownMachines(r.Dir); err != nil {
		return err
	}
	var members []api.Member
	if r.Client != nil {
		all, _ := r.Client.Members(ctx) // the error is ignored: root on a machine needs no cluster to change it
		members = all.Members
	}
	r.Targets = resolveNodeNames(r.Targets, members, r.known.Nodes)
	for _, t := range r.Targets {
		if t.Name == "" && slices.ContainsFunc(members, func(n api.Member) bool { return n.Name == t.Destination }) {
			return usageErrorf("run the command as root on that node, or write "+t.Destination+"=USER@HOST once, which this computer then remembers", "no SSH address is known for %s", t.Destination)
		}
	}
	for _, t := range r.Targets { // connect one at a time, because ssh and sudo may prompt the user
		m := &machine{Target: t}
		r.machines = append(r.machines, m)
		m.err = m.startInstalledProgram(ctx, r.Password)
	}
	if err := r.combinedError(unchangedOutcome); err != nil {
		return err
	}
	if err := r.forEachMachine(r.machines, unfinishedStepsMessage, func(m *machine) error { return r.changePermissions(m, o.Permissions, o.Remove) }); err != nil {
		return err
	}
	return r.saveKnownMachines()
}

// startInstalledProgram connects to a node, and starts the installer that it has.
func (m *machine) startInstalledProgram(ctx context.Context, password func(destination string, again bool) (string, error)) error {
	if err := m.connectOverSSH(ctx, password); err != nil {
		return err
	}
	if !m.survey.systemd || m.survey.installed == "" {
		return Failf("if you started an agent there by hand, run the command as root on that machine", "systemd runs no Isonomia node on this machine")
	}
	switch err := m.startInstaller(nil); {
	case err != nil:
		return err
	case m.facts.Cluster == "":
		return Failf("isonomia node add takes the same flags", "this machine is no node yet")
	case m.Name != "" && m.Name != m.facts.Name:
		return Failf("name the machine as USER@HOST", "this machine is node %s, not %s", m.facts.Name, m.Name)
	case !m.facts.Allows:
		return installerTooOldError(m.facts)
	}
	return nil
}

func (r *commandRun) changePermissions(m *machine, permissions []rights.Permission, remove bool) error {
	reply, err := m.callInstaller(Request{Op: OpAllow, Permissions: permissions, Remove: remove})
	m.allowed, m.done = reply.Allowed, err == nil
	for _, text := range reply.Warnings {
		r.addMachineWarning(m, text)
	}
	return err
}
