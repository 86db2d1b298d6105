package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ReplicaPatience is how long a replica must have had a Problem before it is replaced by one on another node.
const ReplicaPatience = 30 * time.Second

// RebootPatience is how long to wait for a replica whose machine was shut down before replacing it. If it returns, it only needs the WAL it missed.
const RebootPatience = 3 * time.Minute

// proposeReplicaNodes chooses the nodes for the replicas of each of a system's servers, and proposes any change.
func (d *decision) proposeReplicaNodes(sys state.System) {
	for component, all := range d.s.Replication.Prefix(sys.Name + "/") {
		failing, rebooting := d.failingReplicas(component, all), d.rebootingReplicas(component, all)
		memo, print := "replicas "+component, d.replicasFingerprint(sys, component, failing)+fmt.Sprint(rebooting)
		if d.old.Composed[memo] != print {
			s := plan.WithNodes(d.s, func(n state.Node) state.Node { n.Fenced = false; return n }, rebooting...)
			if nodes := plan.WantedReplicas(d.v.parser(), s, component, failing); !slices.Equal(nodes, all.Nodes()) {
				d.proposeAndAssume(state.SetReplicas{Component: component, Base: all.Revision, Nodes: nodes})
				continue
			}
		}
		d.next.Composed[memo] = print
	}
}

func (d *decision) failingReplicas(component string, all state.Replication) (nodes []string) {
	for _, replica := range all.Replicas {
		if replica.Problem != "" && d.hasConditionLasted("replica/"+component+"/"+replica.Node, ReplicaPatience) {
			nodes = append(nodes, replica.Node)
		}
	}
	return nodes
}

// rebootingReplicas returns the down nodes whose replicas are not replaced yet, because they may be rebooting. A strict server does not wait, because
// its commits would be blocked meanwhile.
func (d *decision) rebootingReplicas(component string, all state.Replication) (nodes []string) {
	for _, id := range all.Nodes() {
		n := d.s.Nodes.At(id)
		mayReturn := n.Off || n.Down && state.IsMirror(component) // wait for a mirror's replica even after a crash: a new one needs a full copy
		if mayReturn && !d.s.PolicyOf(component).Strict && !d.hasConditionLasted("reboot/"+component+"/"+id, RebootPatience) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// replicasFingerprint returns a fingerprint of the inputs of plan.WantedReplicas. It includes other systems and servers, which may free resources.
func (d *decision) replicasFingerprint(sys state.System, component string, failing []string) string {
	_, service, _ := state.SplitCustodyKey(component)
	// Include the whole Replication record, because its Revision does not change when a failure ends or a complete copy is released.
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
