package provision

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// UninstallOptions are the arguments of Uninstall. Targets must have exactly one element.
type UninstallOptions struct {
	Options
	DeleteData bool
	Confirm    func(Removal) error     // asks the user to confirm; called before any change, even in a dry run
	Leave      func(node string) error // takes the node out of the cluster, and returns once it has left
}

// Removal describes what Uninstall is about to do, so that the user can confirm it.
type Removal struct {
	Node, Dir string
	Leaves    bool // the node leaves the cluster, and its services move to other nodes first
	Last      bool // this is the cluster's last node
}

// Uninstall takes a machine out of its cluster, stops everything that Isonomia runs there, and removes the program.
func Uninstall(ctx context.Context, o UninstallOptions) (Report, error) {
	r := &commandRun{Options: o.Options}
	return r.closeAndBuildReport(ctx, r.uninstall(ctx, o))
}

func (r *commandRun) uninstall(ctx context.Context, o UninstallOptions) (err error) {
	if r.known, err = readKnownMachines(r.Dir); err != nil {
		return err
	}
	var c clusterInfo
	if r.Client != nil {
		var silence error
		if c, silence = fetchClusterInfo(ctx, r.Client); api.CodeOf(silence) == api.CodeDenied {
			return silence
		} else if silence != nil { // not fatal: a machine whose agent is disabled can be uninstalled without its cluster
			r.Progress(r.Targets[0].Destination, "your cluster does not answer: "+Explain(silence).Message)
		}
	}
	r.report.Cluster, r.Targets = c.id, resolveNodeNames(r.Targets, c.members, r.known.Nodes)
	if err := r.connectAndInspectMachines(ctx, true); err != nil {
		return err
	}
	m := r.machines[0]
	var removal Removal
	if removal, m.err = planUninstall(m, c, o.DeleteData); m.err != nil {
		return r.combinedError(unchangedOutcome)
	}
	onMachine := []Step{StepStop, StepUninstall}
	if o.DeleteData {
		onMachine = append(onMachine, StepDeleteData)
	}
	if m.steps = onMachine; removal.Leaves {
		m.steps = append([]Step{StepLeave}, onMachine...)
	}
	if err := o.Confirm(removal); err != nil || r.DryRun {
		return err
	}
	if removal.Leaves {
		err = o.Leave(removal.Node)
	} else if removal.Last {
		r.known.Closed = append(r.known.Closed, c.id)
		err = r.saveKnownMachines()
	}
	if err != nil {
		return err
	}
	r.printProgressf(m, "%s", describeSteps(onMachine))
	_, m.err = m.callInstaller(Request{Op: OpUninstall, Steps: m.steps})
	m.done = m.err == nil
	return r.combinedError(unfinishedStepsMessage)
}

// planUninstall decides how to uninstall a machine, and refuses if a cluster may still depend on it. c is zero if no cluster answers.
func planUninstall(m *machine, c clusterInfo, deleteData bool) (Removal, error) {
	f := m.facts
	r := Removal{Node: f.Name, Dir: f.Dir}
	others := slices.DeleteFunc(slices.Clone(c.members), func(n api.Member) bool { return n.ID == f.NodeID || hasLeftCluster(n) })
	self := slices.IndexFunc(c.members, func(n api.Member) bool { return n.ID == f.NodeID })
	switch {
	case m.Name != "" && m.Name != f.Name:
		return r, Failf("name the machine as USER@HOST", "this machine is node %s, not %s", f.Name, m.Name)
	case !f.Maintains:
		return r, installerTooOldError(f)
	case f.ByHand:
		return r, Failf("stop that agent", "an Isonomia agent that systemd did not start is using the data directory %s", f.Dir)
	case deleteData && f.KeepData != "":
		return r, Failf("fix the cause, or leave out --delete-data", "%s is not deleted: %s", f.Dir, f.KeepData)
	case f.Cluster == "" || f.Left || self >= 0 && hasLeftCluster(c.members[self]):
	case self < 0 && (f.Runs || f.Enabled):
		return r, Failf("log in to that cluster; or, to uninstall without leaving the cluster properly, run systemctl disable --now isonomia on the machine, and repeat this command",
			"this machine is node %s of a cluster (%.8s) that you cannot reach from here", f.Name, f.Cluster)
	case self < 0:
	case len(others) == 0:
		r.Last = true
	case !slices.ContainsFunc(others, func(n api.Member) bool { return n.Role != state.RoleWorker }):
		return r, Failf("uninstall the worker nodes first", "%s is the last manager, and the worker %s depends on it", f.Name, others[0].Name)
	case !isAlive(c.members[self]):
		return r, Failf("start the node's agent; or abandon the data that only this node has: isonomia remove "+f.Name, "node %s is %s, so it cannot hand over its data to other nodes", f.Name, c.members[self].Status)
	default:
		r.Leaves = true
	}
	return r, nil
}
