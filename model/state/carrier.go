package state

import (
	"cmp"
	"fmt"
	"slices"
)

// A carrier is a server whose data contains the data of other services, such as its databases. Each carried service has its own custody (ownership)
// record, for its snapshots and timelines. That record follows the carrier to another node, without a snapshot or restore. Data that enters or leaves
// a carrier moves through a final snapshot, even on the same node.

// needsDataTransfer reports whether the data of r must be saved and restored to reach the instance that replaces r.
func needsDataTransfer(r, successor *InstanceSpec) bool {
	return successor.Carrier != r.Carrier || r.Carrier == "" && successor.Node != r.Node
}

// IsWith reports whether the data is on r's node and in r's carrier (hosting server), so that r can use it where it is.
func (c Custody) IsWith(r InstanceSpec) bool { return c.Node == r.Node && c.Carrier == r.Carrier }

// CameFrom reports whether the data is being moved away from r's node and carrier, so that r could use the old copy without a restore.
func (c Custody) CameFrom(r InstanceSpec) bool { return c.From == r.Node && c.Carrier == r.Carrier }

// DataKey returns the key in State.Custody under which r's data is physically stored: the key of its carrier (hosting server), or else its own.
func (r InstanceSpec) DataKey() string { return cmp.Or(r.Carrier, r.CustodyKey()) }

// IsReplicable reports whether r is a server that can have replicas, or keeps its data in such a server.
func (r InstanceSpec) IsReplicable() bool { return r.Replicates || r.Server() != "" }

// CarrierIsWith reports whether r's node owns the data of r's carrier (hosting server). After a failover, another node owns that data.
func (s *State) CarrierIsWith(r InstanceSpec) bool { return s.Custody.At(r.Carrier).Node == r.Node }

// RunsServer reports whether r runs, or is about to run, the replicated server whose key in State.Custody is component.
func (r Instance) RunsServer(component string) bool {
	isServer := r.Replicates && r.CustodyKey() == component && !r.IsSaver()
	return isServer && (r.Phase.Alive() || !r.Obsolete && r.Halted == "")
}

// Carried returns the State.Custody keys of the databases and volumes that are stored inside the given carrier (hosting server).
func (s *State) Carried(carrier string) (components []string) {
	system, _, _ := SplitCustodyKey(carrier)
	for key, c := range s.Custody.Refs(system + "/") {
		if c.Carrier == carrier && (c.Snapshot == "" || c.From != "") {
			components = append(components, key)
		}
	}
	return components
}

// blockStartUntilHostServerActive blocks the start of r until the server that hosts r's data is active on r's node.
func blockStartUntilHostServerActive(s *State, r Instance) string {
	if r.Carrier == "" {
		return ""
	}
	system, service, _ := SplitCustodyKey(r.Carrier)
	serves := func(o Instance) bool { return o.Node == r.Node && o.Phase == Active && o.CustodyKey() == r.Carrier }
	if !slices.ContainsFunc(s.ServiceInstances(system, service), serves) {
		return fmt.Sprintf("%s, which has its data, is not active on %s", service, s.NodeName(r.Node))
	}
	return ""
}

// moveHostedDataOwnership makes node the owner of all databases and volumes inside a server, after the server itself has moved there.
func (t *tx) moveHostedDataOwnership(carrier, node string) {
	for _, component := range t.s.Carried(carrier) {
		held := t.s.Custody.At(component)
		switch old := cmp.Or(held.Node, held.From); old {
		case node:
			continue
		case held.Node:
			t.revokeLeases(old, LeaseKeyOf(component))
			held.Node, held.Epoch, held.Pinned = node, t.index, ""
		default:
			held.From = node
		}
		putCustody(t.s, component, held)
		t.updateInstancesAfterOwnerChange(component, node)
	}
}

// updateInstancesAfterOwnerChange updates a service's instances after its data changed nodes without a final snapshot. A pending save moves to the new node.
func (t *tx) updateInstancesAfterOwnerChange(component, node string) {
	system, service, _ := SplitCustodyKey(component)
	t.sweep(t.s.ServiceInstances(system, service))
	g, _ := t.s.Generation(system, t.s.Systems.At(system).Generation)
	for _, r := range t.s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Node == node && r.CustodyKey() == component {
			addSaver(t.s, r.InstanceSpec, g, g.At)
		}
	}
}

// deleteHostedDataOwnership deletes the ownership records of the data inside a deleted server. Data lost with its node falls back to its own snapshots.
func (t *tx) deleteHostedDataOwnership(carrier string) {
	for _, component := range t.s.Carried(carrier) {
		held := t.s.Custody.At(component)
		if t.s.Nodes.Has(held.Node) || held.Node == "" && held.Snapshot == "" {
			dropCustody(t.s, component)
			continue
		}
		held.Carrier, held.From = "", ""
		putCustody(t.s, component, held)
		if held.Node != "" {
			t.reassignDataOfRemovedNode(Node{ID: held.Node}, t.s.Removed.At(held.Node).At)
		}
	}
}
