package state

import (
	"fmt"
	"slices"
)

// A node usually deletes the data of an undeployed service itself (GiveUpState). A node that is down cannot, and a service without a custody record
// starts on whatever files it finds. So State remembers for such a node which files it has to delete before it runs the service again.

// DiscardData ends the data of undeployed services for good, wherever copies of it are. Its snapshots stay, but no failover chooses them. Since
// Version 25.
type DiscardData struct {
	Components []string `cbor:"1,keyasint"`
	// Nodes may still have files of the data, besides the nodes that State lists as having a copy.
	Nodes []string `cbor:"2,keyasint,omitempty"`
}

// ReportDiscarded is the command with which a node reports that it has no files of discarded data any more.
type ReportDiscarded struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
}

func (DiscardData) command()     {}
func (ReportDiscarded) command() {}

// CanDiscard returns why a component cannot be discarded together with all the given ones, or "" if it can.
func (s *State) CanDiscard(component string, all []string) string {
	held := s.Custody.At(component)
	stays := func(other string) bool { return !slices.Contains(all, other) }
	switch {
	case s.Version < seventhRelease:
		return "its node cannot delete it now, and not all nodes are upgraded yet"
	case s.isInUse(component) || s.AwaitsConversion(component):
		return "the service is deployed, or has not stopped yet"
	case slices.ContainsFunc(s.Carried(component), stays):
		return "the server has databases that are to be kept"
	case held.Carrier == "":
		return ""
	}
	carrierEnds := (IsMirror(held.Carrier) || !stays(held.Carrier)) && !s.isInUse(held.Carrier) && !slices.ContainsFunc(s.Carried(held.Carrier), stays)
	if holder := s.Custody.At(held.Carrier).Node; !carrierEnds || !s.Nodes.At(holder).Fenced {
		_, carrier, _ := SplitCustodyKey(held.Carrier)
		return fmt.Sprintf("it is stored in %s, which has to run for that: deploy it again first", carrier)
	}
	return ""
}

// isInUse reports whether a component's service is deployed, or may still run on its data.
func (s *State) isInUse(component string) bool {
	system, service, _ := SplitCustodyKey(component)
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r Instance) bool { return !r.Obsolete || r.Managed })
}

func (t *tx) discardData(c DiscardData) Result {
	for _, component := range c.Components {
		if why := t.s.CanDiscard(component, c.Components); why != "" {
			return refuse(ErrGate, "%s", why)
		}
	}
	for _, component := range c.Components {
		held := t.s.Custody.At(component)
		for _, node := range slices.Concat(c.Nodes, []string{held.Node, held.From, held.Attempt.From}, t.s.Replication.At(component).Nodes()) {
			markForDeletion(t.s, node, component)
		}
		for _, snap := range t.s.ComponentSnapshots(component) {
			snap.Discarded = true
			t.s.Snapshots = t.s.Snapshots.Set(snap.Key(), snap)
		}
		recordDeleted(t.s, component)
		dropCustody(t.s, component)
		t.s.Drills = t.s.Drills.Delete(component)
		dropServerWideSQLRights(t.s, component)
		if IsMirror(held.Carrier) && len(t.s.Carried(held.Carrier)) == 0 {
			t.dropMirror(held.Carrier)
		}
	}
	for _, component := range c.Components {
		t.revokeLeasesWithoutData(LeaseKeyOf(component))
	}
	return Result{}
}

func markForDeletion(s *State, node, component string) {
	system, _, _ := SplitCustodyKey(component)
	if n, member := s.Nodes.Get(node); member && n.Accepts(system) && !slices.Contains(n.Discards, component) {
		n.Discards = append(slices.Clip(n.Discards), component)
		s.Nodes = s.Nodes.Set(node, n)
	}
}

// revokeLeasesWithoutData ends the leases that fenced nodes hold for a group of undeployed services, unless the group still has data. Whatever such a
// node may still write is discarded, and an unlimited lease would keep the services from ever starting elsewhere.
func (t *tx) revokeLeasesWithoutData(key string) {
	group := t.s.LeaseGroup(key)
	for _, member := range group {
		for range t.s.Custody.Prefix(member + "/") {
			return
		}
	}
	for _, member := range group {
		if holder := t.s.Leases.At(member).Holder; t.s.Nodes.At(holder).Fenced && !t.s.isInUse(member+"/") {
			t.revokeLeases(holder, member)
		}
	}
}

func (t *tx) reportDiscarded(c ReportDiscarded) Result {
	if n, member := t.s.Nodes.Get(c.Node); member {
		n.Discards = slices.DeleteFunc(slices.Clone(n.Discards), func(component string) bool { return component == c.Component })
		if len(n.Discards) == 0 {
			n.Discards = nil
		}
		t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	}
	return Result{}
}
