package state

import "slices"

// The data of an undeployed service stay on their node, for a later deployment or a rollback. If that node is to leave the cluster,
// a last snapshot gets custody of them, as in a move. A later deployment restores that snapshot on any node.

// isUnused reports whether no instance has a component's data, or would take them to another node.
func (s *State) isUnused(component string) bool {
	system, service, container := SplitCustodyKey(component)
	holder := s.Custody.At(component).Node
	uses := func(r Instance) bool { return r.Container == container && (r.Managed || r.Node == holder) }
	return !slices.ContainsFunc(s.ServiceInstances(system, service), uses) && !s.AwaitsConversion(component)
}

// UnusedOn returns the components whose data no drain takes away from a node. Data in a carrier follow it, so only the carrier is returned.
func (s *State) UnusedOn(node string) (components []string) {
	isUsed := func(component string) bool { return !s.isUnused(component) }
	for component, held := range s.Custody.Refs("") {
		if held.Node != node || held.Carrier != "" || isUsed(component) {
			continue
		}
		carried := s.Carried(component)
		endsByItself := IsMirror(component) && len(carried) == 0
		if !endsByItself && !slices.ContainsFunc(carried, isUsed) {
			components = append(components, component)
		}
	}
	return components
}

// CanStoreUnused reports whether a snapshot may get custody of a component's unused data. That is not so for a server with
// databases or replicas, nor for data whose restore is unfinished, because one snapshot does not say how these go on.
func (s *State) CanStoreUnused(component string) bool {
	held := s.Custody.At(component)
	standsAlone := held.Carrier == "" && !IsMirror(component) && len(s.Carried(component)) == 0 && !s.Replication.Has(component)
	return s.Version >= ProjectFilesVersion && held.Node != "" && held.Pinned == "" && !held.leaves() && standsAlone && s.isUnused(component)
}

// IsOnlyStored reports whether a snapshot has custody of unused data, and no node in the cluster has their files.
func (s *State) IsOnlyStored(component string) bool {
	held := s.Custody.At(component)
	inCluster := func(id string) bool { return s.Nodes.Has(id) && !s.Nodes.At(id).Left }
	hasFiles := held.Node != "" || inCluster(held.From) || inCluster(held.Attempt.From)
	return s.Version >= ProjectFilesVersion && held.Snapshot != "" && !hasFiles && len(s.Carried(component)) == 0 && s.isUnused(component)
}

// storeUnused passes a custody to the snapshot that its node has just taken. The node's files are an old copy from then on.
func (t *tx) storeUnused(component string, c GiveUpState) Result {
	held := t.s.Custody.At(component)
	if held.Node != c.Node || !t.s.CanStoreUnused(component) {
		return refuse(ErrStale, "%s is deployed, or its data have moved", c.Service)
	}
	if newest, _ := t.s.NewestSnapshot(component, nil); newest.ID != c.ToSnapshot {
		return refuse(ErrStale, "the last snapshot of %s is not its newest one", c.Service)
	}
	putCustody(t.s, component, Custody{Snapshot: c.ToSnapshot, Epoch: t.index, Timeline: held.Timeline})
	return Result{}
}
