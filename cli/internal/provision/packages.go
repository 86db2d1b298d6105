package provision

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// choosePackages decides what each machine gets from its distribution. It gets nothing that the person has not agreed to.
func (a *adding) choosePackages() (err error) {
	var offered []string
	for _, m := range a.machines {
		if f := m.facts; f.LacksRuntime && f.Cluster == "" && f.PackageManager != "" {
			offered = append(offered, f.Name)
		}
	}
	accepted, named := false, namesRuntime(a.opts.Packages)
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
			m.err = tooOld(m.facts)
		case m.packages != nil && m.facts.PackageManager == "":
			m.err = Failf("install "+strings.Join(m.packages, ", ")+" there yourself", "this machine has neither apt-get nor dnf")
		}
	}
	return a.failure(unchanged)
}

func tooOld(f Facts) error {
	return Failf("upgrade the node first: isonomia node upgrade", "the node's version %s does not support this command", f.Offered.Version)
}

func namesRuntime(packages []string) bool {
	return slices.Contains(packages, ospackage.Runtime) || slices.Contains(packages, "crun")
}

func isAboutContainers(f doctor.Finding) bool { return f.Code == doctor.CodeContainers }

func (a *adding) installPackages(m *machine) error {
	if m.packages == nil {
		return nil
	}
	a.sayf(m, "installing %s with %s", strings.Join(m.packages, ", "), m.facts.PackageManager)
	_, err := m.call(Request{Op: OpPackages, Packages: m.packages})
	if err == nil && slices.Contains(m.packages, "drbd-utils") {
		err = a.tryMirror(m)
	}
	if err != nil || !namesRuntime(m.packages) {
		return err
	}
	return a.tryContainer(m)
}

// tryMirror warns if DRBD's programs were not all that a machine lacked.
func (a *adding) tryMirror(m *machine) error {
	reply, err := m.call(Request{Op: OpDoctor})
	for _, f := range reply.Findings {
		if f.Code == doctor.CodeMirror && f.Status != doctor.OK {
			a.warn(m, f.Message)
		}
	}
	return err
}

// tryContainer warns if a machine runs no container with the runtime that it has just got.
func (a *adding) tryContainer(m *machine) error {
	reply, err := m.call(Request{Op: OpDoctor})
	if i := slices.IndexFunc(reply.Findings, isAboutContainers); i >= 0 {
		return a.judge(m, reply.Findings[i:i+1])
	}
	return err
}

func (m *machine) allSteps() []Step {
	if m.packages == nil {
		return append([]Step{}, m.steps...)
	}
	return append([]Step{StepPackages}, m.steps...)
}

// knownWays replaces the names of nodes among the targets by the remembered ways to their machines.
func knownWays(given []Target, members []api.Member, known map[string]Target) []Target {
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
