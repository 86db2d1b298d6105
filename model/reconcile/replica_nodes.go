package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ReplicaPatience is how long a replica must have had a Problem before another node gets one.
const ReplicaPatience = 30 * time.Second

// RebootPatience is how long a replica is awaited whose machine was shut down. It then needs only the WAL of that time.
const RebootPatience = 3 * time.Minute

// replicaNodes proposes the nodes of the replicas of a system's servers.
func (d *decision) replicaNodes(sys state.System) {
	for component, all := range d.s.Replication.Prefix(sys.Name + "/") {
		failing, rebooting := d.failingReplicas(component, all), d.rebootingReplicas(component, all)
		memo, print := "replicas "+component, d.replicasPrint(sys, component, failing)+fmt.Sprint(rebooting)
		if d.old.Composed[memo] != print {
			s := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Fenced = false; return n }, rebooting...)
			if nodes := plan.WantedReplicas(d.v.parser(), s, component, failing); !slices.Equal(nodes, all.Nodes()) {
				d.cmds = append(d.cmds, state.SetReplicas{Component: component, Base: all.Revision, Nodes: nodes})
				continue
			}
		}
		d.next.Composed[memo] = print
	}
}

func (d *decision) failingReplicas(component string, all state.Replication) (nodes []string) {
	for _, replica := range all.Replicas {
		if replica.Problem != "" && d.hasLasted("replica/"+component+"/"+replica.Node, ReplicaPatience) {
			nodes = append(nodes, replica.Node)
		}
	}
	return nodes
}

// rebootingReplicas returns the nodes whose replicas are not replaced yet. A strict server cannot wait: its commits would, too.
func (d *decision) rebootingReplicas(component string, all state.Replication) (nodes []string) {
	for _, id := range all.Nodes() {
		n := d.s.Nodes.At(id)
		mayReturn := n.Off || n.Down && state.IsMirror(component) // a mirror has one partner, and a new one needs all data
		if mayReturn && !d.s.PolicyOf(component).Strict && !d.hasLasted("reboot/"+component+"/"+id, RebootPatience) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// replicasPrint returns a fingerprint of the inputs of plan.WantedReplicas. Other systems and servers may free resources.
func (d *decision) replicasPrint(sys state.System, component string, failing []string) string {
	_, service, _ := state.SplitCustodyKey(component)
	// The whole record counts: a failure ends, and a whole copy is released, without a new revision.
	print := fmt.Append(nil, d.nodesPrint(sys), failing, d.s.Replication.At(component), d.s.Custody.At(component))
	for _, r := range d.s.ServiceInstances(sys.Name, service) {
		print = fmt.Append(print, r.Phase)
	}
	for _, other := range d.s.Systems.All() {
		print = fmt.Appendln(print, other.Generation)
	}
	for _, other := range d.s.Replication.All() {
		print = fmt.Appendln(print, other.Revision)
	}
	for id, n := range d.s.Nodes.Refs("") {
		if n.Fenced || n.Removed || n.Away > 0 {
			print = fmt.Appendln(print, id, n.Fenced, n.Removed)
		}
	}
	return string(print)
}
