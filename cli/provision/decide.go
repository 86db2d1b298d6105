package provision

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// checkMachineCanBeNode returns an error if a machine's inspection shows that it cannot be a node, or that it was already listed under another name.
func checkMachineCanBeNode(m *machine, earlier []*machine) error {
	switch {
	case m.survey.os != "linux":
		return Failf("", "a node needs Linux, and this machine runs %s", m.survey.os)
	case !m.survey.systemd:
		return Failf("start the agent on that machine by hand: see docs/guides/CLUSTER.md", "this machine does not run systemd")
	case m.survey.installed != "" && !strings.HasPrefix(path.Base(m.survey.installed), "isonomia"):
		return Failf("make ExecStart in the systemd unit run the isonomia program directly", "its unit isonomia.service runs %s", m.survey.installed)
	}
	for _, other := range earlier {
		if other.survey.instance == m.survey.instance {
			return Failf("name each machine once", "this is the same machine as %s", other.Destination)
		}
	}
	return nil
}

// clusterInfo identifies the cluster that a command works on. It is the zero value if the cluster does not exist yet.
type clusterInfo struct {
	id      string
	members []api.Member
}

// stepsToAddMachine returns the steps that make a machine a running node of c. earlier holds the machines named before it on the command line.
func stepsToAddMachine(m *machine, earlier []*machine, c clusterInfo) (steps []Step, err error) {
	f := m.facts
	if err := cmp.Or(checkMayJoin(f, c), checkUniqueNameAndAddress(m, earlier, c)); err != nil {
		return nil, err
	}
	member := f.Cluster != ""
	if f.ByHand && member {
		return nil, nil
	}
	if f.Installed == (Program{}) || !member && f.Installed != f.Offered { // an existing member's program is only replaced by node upgrade
		steps = append(steps, StepInstall)
	}
	switch {
	case !member && c.id == "" && len(earlier) == 0:
		return append(steps, StepConfigure, StepBootstrap, StepStart), nil
	case !member:
		return append(steps, StepConfigure, StepJoin, StepStart), nil
	case !f.HasUnit:
		return append(steps, StepConfigure, StepStart), nil
	case !f.Runs || !f.Enabled:
		return append(steps, StepStart), nil
	}
	return steps, nil
}

// withCloseNodePortsStep adds the step that writes the user's choice of close_node_ports on a new node. note is a message for the user, or "".
func withCloseNodePortsStep(steps []Step, f Facts, choice *bool) (_ []Step, note string) {
	step := StepOpenNodePorts
	switch {
	case choice == nil:
		return steps, ""
	case f.Cluster != "" || !f.PortsUnset:
		return steps, "the node's setting close_node_ports stays as it is; to change it, edit the agent's configuration on that machine, and restart the agent"
	case *choice:
		step, note = StepCloseNodePorts, "containers will reach this machine's own ports only through host-gateway"
	}
	return slices.Insert(steps, slices.Index(steps, StepConfigure)+1, step), note
}

func checkMayJoin(f Facts, c clusterInfo) error {
	wipe := "to delete that node and its data in " + f.Dir + ": isonomia node uninstall --delete-data USER@HOST"
	switch {
	case f.Cluster != "" && f.Cluster != c.id:
		return Failf("to add nodes to that cluster, use isonomia login first; "+wipe, "this machine is node %s of another cluster (%.8s)", f.Name, f.Cluster)
	case f.Left || slices.ContainsFunc(c.members, func(n api.Member) bool { return n.ID == f.NodeID && hasLeftCluster(n) }):
		return Failf("to bring back a node that has left, run isonomia agent --prepare --rejoin on it and start its systemd unit; "+wipe, "node %s has left the cluster, or was removed", f.Name)
	case f.ByHand && f.Cluster == "":
		return Failf("stop that agent", "an Isonomia agent that systemd did not start is using the data directory %s", f.Dir)
	}
	return nil
}

func checkUniqueNameAndAddress(m *machine, earlier []*machine, c clusterInfo) error {
	const rename = "give the new node another name: NAME=USER@HOST"
	f := m.facts
	switch {
	case !state.ValidName(f.Name):
		return Failf(invalidNodeNameHint, "%q cannot be the name of a node", f.Name)
	case m.Name != "" && m.Name != f.Name:
		return Failf("leave out "+m.Name+"=", "the node on this machine already has the name %s", f.Name)
	}
	for _, other := range earlier {
		switch {
		case other.facts.Name == f.Name:
			return Failf(rename, "%s is also the name of the node on %s", f.Name, other.Destination)
		case other.facts.Address == f.Address:
			return Failf("choose addresses with --advertise HOST=ADDRESS", "%s is also the address of %s", f.Address, other.Destination)
		}
	}
	for _, n := range c.members {
		if n.Name == f.Name && n.ID != f.NodeID && n.Status != statusRemoved {
			return Failf(rename+"; or, if the new node replaces the existing one: isonomia remove "+n.Name, "the cluster has another node with the name %s", n.Name)
		}
	}
	return nil
}

// classifyDoctorFindings turns doctor's findings for a new machine into warnings, and an error for the failures that are not ignored.
func classifyDoctorFindings(findings []doctor.Finding, ignored []string) (warnings []string, err error) {
	var failures, remedies []string
	for _, f := range findings {
		text := fmt.Sprintf("%s (%s)", f.Message, f.Code)
		if !strings.Contains(text, f.Peer) {
			text = f.Peer + ": " + text
		}
		switch {
		case f.Code == doctor.CodeAgent: // ignore an agent that is still trying to join, since it is about to be restarted
		case f.Status == doctor.Failure && !slices.Contains(ignored, string(f.Code)):
			failures, remedies = append(failures, text), append(remedies, f.Remedy)
		case f.Status == doctor.Failure || f.Status == doctor.Warning:
			warnings = append(warnings, text)
		}
	}
	if failures != nil {
		err = Failf(strings.Join(slices.Compact(remedies), "\n      "), "%s", strings.Join(failures, "\n"))
	}
	return warnings, err
}
