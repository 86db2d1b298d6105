package provision

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// choosePackages decides which distribution packages to install on each machine: only those that the user requested or agreed to.
func (a *addNodesCommand) choosePackages() (err error) {
	var offered []string
	for _, m := range a.machines {
		if f := m.facts; f.LacksRuntime && f.Cluster == "" && f.PackageManager != "" {
			offered = append(offered, f.Name)
		}
	}
	accepted, named := false, includesContainerRuntime(a.opts.Packages)
	if len(offered) > 0 && a.opts.Offer != nil && !named && !a.DryRun {
		if accepted, err = a.opts.Offer(offered); err != nil {
			return err
		}
	}
	for _, m := range a.machines {
		m.packages = append(m.packages, a.opts.Packages...)
		wantsRuntime := a.opts.Runtime || accepted && slices.Contains(offered, m.facts.Name)
		if wantsRuntime && m.facts.LacksRuntime && !named {
			m.packages = append(m.packages, ospackage.Runtime)
		}
		switch {
		case (m.packages != nil || wantsRuntime) && !m.facts.Maintains:
			m.err = installerTooOldError(m.facts)
		case m.packages != nil && m.facts.PackageManager == "":
			m.err = Failf("install "+strings.Join(m.packages, ", ")+" there yourself", "this machine has neither apt-get nor dnf")
		}
	}
	return a.combinedError(unchangedOutcome)
}

func installerTooOldError(f Facts) error {
	return Failf("upgrade the node first: isonomia node upgrade", "the node's version %s does not support this command", f.Offered.Version)
}

func includesContainerRuntime(packages []string) bool {
	return slices.Contains(packages, ospackage.Runtime) || slices.Contains(packages, "crun")
}

func isContainerFinding(f doctor.Finding) bool { return f.Code == doctor.CodeContainers }

func (a *addNodesCommand) installPackages(m *machine) error {
	if m.packages == nil {
		return nil
	}
	a.printProgressf(m, "installing %s with %s", strings.Join(m.packages, ", "), m.facts.PackageManager)
	_, err := m.callInstaller(Request{Op: OpPackages, Packages: m.packages})
	if err == nil && slices.Contains(m.packages, "drbd-utils") {
		err = a.checkMirrorSupport(m)
	}
	if err != nil || !includesContainerRuntime(m.packages) {
		return err
	}
	return a.checkContainerRuntime(m)
}

func (a *addNodesCommand) checkMirrorSupport(m *machine) error {
	reply, err := m.callInstaller(Request{Op: OpDoctor})
	for _, f := range reply.Findings {
		if f.Code == doctor.CodeMirror && f.Status != doctor.OK {
			a.addMachineWarning(m, f.Message)
		}
	}
	return err
}

func (a *addNodesCommand) checkContainerRuntime(m *machine) error {
	reply, err := m.callInstaller(Request{Op: OpDoctor})
	if i := slices.IndexFunc(reply.Findings, isContainerFinding); i >= 0 {
		return a.reportDoctorFindings(m, reply.Findings[i:i+1])
	}
	return err
}

// allSteps returns the machine's steps, with those that are requests of their own.
func (m *machine) allSteps() []Step {
	steps := []Step{}
	if m.packages != nil {
		steps = append(steps, StepPackages)
	}
	if steps = append(steps, m.steps...); m.granted != nil {
		steps = append(steps, StepAllow)
	}
	return steps
}

// resolveNodeNames replaces each target that is a node's name with the ssh destination and options remembered for that node.
func resolveNodeNames(given []Target, members []api.Member, known map[string]Target) []Target {
	targets := slices.Clone(given)
	for i, t := range given {
		for _, n := range members {
			way, ok := known[n.ID]
			if !ok || t.Destination != n.Name || t.Name != "" || n.Status == statusRemoved {
				continue
			}
			if targets[i].Name, targets[i].Destination = n.Name, way.Destination; t.Options == nil {
				targets[i].Options = way.Options
			}
		}
	}
	return targets
}
