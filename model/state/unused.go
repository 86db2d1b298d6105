package state

import "slices"

// The data of an undeployed service stays on its node, for a later deployment or a rollback. Before that node leaves the cluster, a final snapshot
// becomes the authoritative copy (gets custody), as in a move. A later deployment restores that snapshot on any node.

// IsDataUnused reports whether no instance uses a component's data, or would move it to another node.
func (s *State) IsDataUnused(component string) bool {
	system, service, container := SplitCustodyKey(component)
	holder := s.Custody.At(component).Node
	uses := func(r Instance) bool { return r.Container == container && (r.Managed || r.Node == holder) }
	return !slices.ContainsFunc(s.ServiceInstances(system, service), uses) && !s.AwaitsConversion(component)
}

// UnusedOn returns the undeployed components whose data a drain would leave behind on node. A server stands for the databases inside it.
func (s *State) UnusedOn(node string) (components []string) {
	isUsed := func(component string) bool { return !s.IsDataUnused(component) }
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

// CanStoreUnused reports whether a snapshot may replace the files of an undeployed component. It may not for a server with databases or replicas, or
// during an unfinished restore, because a single snapshot cannot represent those cases.
func (s *State) CanStoreUnused(component string) bool {
	held := s.Custody.At(component)
	standsAlone := held.Carrier == "" && !IsMirror(component) && len(s.Carried(component)) == 0 && !s.Replication.Has(component)
	return s.Version >= sixthRelease && held.Node != "" && held.Pinned == "" && !held.LeavesTimeline() && standsAlone && s.IsDataUnused(component)
}

// IsOnlyStored reports whether an undeployed component's data exists only as a snapshot, with no files on any node of the cluster.
func (s *State) IsOnlyStored(component string) bool {
	held := s.Custody.At(component)
	inCluster := func(id string) bool { return s.Nodes.Has(id) && !s.Nodes.At(id).Left }
	hasFiles := held.Node != "" || inCluster(held.From) || inCluster(held.Attempt.From)
	return s.Version >= sixthRelease && held.Snapshot != "" && !hasFiles && len(s.Carried(component)) == 0 && s.IsDataUnused(component)
}

// replaceUndeployedDataBySnapshot makes the snapshot just taken of an undeployed service its authoritative copy. The node's files become an old copy.
func (t *tx) replaceUndeployedDataBySnapshot(component string, c GiveUpState) Result {
	held := t.s.Custody.At(component)
	if held.Node != c.Node || !t.s.CanStoreUnused(component) {
		return refuse(ErrStale, "%s is deployed, or its data have moved", c.Service)
	}
	if newest, _ := t.s.NewestSnapshot(component, nil); newest.ID != c.ToSnapshot {
		return refuse(ErrStale, "the last snapshot of %s is not its newest one", c.Service)
	}
	stored := Custody{Snapshot: c.ToSnapshot, Epoch: t.index, Timeline: held.Timeline}
	if t.s.Policies.At(LeaseKeyOf(component)).HostPath != "" { // its files may change at any time, so a deployment on this node must not restore the snapshot
		stored.From = c.Node
	}
	putCustody(t.s, component, stored)
	return Result{}
}
