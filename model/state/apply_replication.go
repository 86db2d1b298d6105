package state

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// SetReplicas is the command that sets which nodes keep replicas of a database server. New replicas start as Async.
type SetReplicas struct {
	Component string   `cbor:"1,keyasint"` // the server's key in State.Custody
	Base      uint64   `cbor:"2,keyasint"` // the command is refused unless Replication.Revision still has this value
	Nodes     []string `cbor:"3,keyasint,omitempty"`
}

// MarkReplica sets the status of a replica. The primary's node may set any status. The replica's own node may set only Async, and must do so after it
// has stopped its standby server and before it rewinds, replaces or deletes the data.
type MarkReplica struct {
	Component string        `cbor:"1,keyasint"`
	Node      string        `cbor:"2,keyasint"` // id of the node that sends the command
	Replica   string        `cbor:"3,keyasint"` // id of the replica's node
	Base      uint64        `cbor:"4,keyasint"` // the command is refused unless Replica.Revision still has this value
	Status    ReplicaStatus `cbor:"5,keyasint"`
}

// ReportReplica is the command with which a node reports the port of its replica, and any problem with the replica.
type ReportReplica struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`
	Port      int    `cbor:"3,keyasint,omitempty"`
	Problem   string `cbor:"4,keyasint,omitempty"`
}

// Promote makes a replica the primary, once the old primary is fenced or deposed. The data keeps its timeline if no commit is lost.
type Promote struct {
	Component string `cbor:"1,keyasint"`
	Node      string `cbor:"2,keyasint"`            // id of the replica's node
	Base      uint64 `cbor:"3,keyasint"`            // the command is refused unless Replica.Revision still has this value
	Forced    bool   `cbor:"4,keyasint,omitempty"`  // the user chose not to wait until the primary's lease expires
	Unproven  bool   `cbor:"10,keyasint,omitempty"` // the user accepts a replica that may lack commits (Replica.Unproven)
}

func (SetReplicas) command()   {}
func (MarkReplica) command()   {}
func (ReportReplica) command() {}
func (Promote) command()       {}

func (t *tx) setReplicas(c SetReplicas) Result {
	was, exists := t.s.Replication.Get(c.Component)
	switch {
	case !exists || was.Revision != c.Base:
		return refuse(ErrStale, "the replicas of %.200q have changed", c.Component)
	case len(c.Nodes) > maxReplicaNodes:
		return refuse(ErrLimit, "a server has replicas on at most %d nodes", maxReplicaNodes)
	}
	now := was
	now.Replicas, now.Revision = nil, t.index
	for i, node := range c.Nodes {
		if !t.s.Nodes.Has(node) || node == was.Primary || slices.Contains(c.Nodes[:i], node) {
			return refuse(ErrInvalid, "%s cannot have a further replica", t.s.NodeName(node))
		}
		kept, _ := was.Replica(node)
		added := t.newReplica(node)
		if t.s.Version >= sixthRelease && IsMirror(c.Component) && len(was.Replicas) > 0 {
			added.Replaces = cmp.Or(was.Replicas[0].Replaces, was.Replicas[0].Node)
		}
		now.Replicas = append(now.Replicas, cmp.Or(kept, added))
	}
	t.s.Replication = t.s.Replication.Set(c.Component, now)
	return Result{}
}

func (t *tx) newReplica(node string) Replica {
	return Replica{Node: node, Status: Async, Revision: t.index}
}

func (t *tx) setReplicaStatus(c MarkReplica) Result {
	all := t.s.Replication.At(c.Component)
	replica, exists := all.Replica(c.Replica)
	advances := replica.Status == Async && c.Status == CatchingUp || replica.Status == CatchingUp && c.Status == Sync
	switch {
	case !exists || replica.Revision != c.Base:
		return refuse(ErrStale, "the replica on %s has changed", t.s.NodeName(c.Replica))
	case !advances && c.Status != Async:
		return refuse(ErrPhase, "the replica on %s is %s", t.s.NodeName(c.Replica), replica.Status)
	case advances && replica.Difference == DifferenceFound:
		return refuse(ErrGate, "the replica on %s has other data, which are not saved yet", t.s.NodeName(c.Replica))
	case c.Node == c.Replica && !advances:
	case c.Node != all.Primary || all.Primary == "":
		return refuse(ErrDenied, "%s is not the primary", t.s.NodeName(c.Node))
	case t.s.Nodes.At(c.Node).Down: // a primary that is marked down must not block the promotion of a replica
		return refuse(ErrEpoch, "node %s was marked down since", t.s.NodeName(c.Node))
	case all.Deposed || all.Behind:
		return refuse(ErrGate, "a replica is to take the place of the primary on %s", t.s.NodeName(c.Node))
	}
	if advances {
		all.CleanStops = nil // both mirror copies run again, so forget their clean stops: a copy that started without a quorum could not retract its own
	}
	if c.Status == Sync {
		replica.Difference = ""
		replica.Replaces = ""
	}
	replica.Whole = replica.Whole && advances
	replica.Status, replica.Unproven, replica.Revision, all.Revision = c.Status, false, t.index, t.index
	putReplica(t.s, c.Component, all, replica)
	return Result{}
}

func (t *tx) applyReplicaReport(c ReportReplica) Result {
	all := t.s.Replication.At(c.Component)
	replica, exists := all.Replica(c.Node)
	switch {
	case !exists:
		return refuse(ErrStale, "%s has no replica of %.200q", t.s.NodeName(c.Node), c.Component)
	case c.Port < 0 || c.Port > math.MaxUint16:
		return refuse(ErrInvalid, "%d is no port", c.Port)
	}
	replica.Port, replica.Problem = c.Port, cut(c.Problem, MaxOutput)
	putReplica(t.s, c.Component, all, replica)
	return Result{}
}

func putReplica(s *State, component string, all Replication, replica Replica) {
	all.Replicas = slices.Clone(all.Replicas)
	all.Replicas[slices.Index(all.Nodes(), replica.Node)] = replica
	s.Replication = s.Replication.Set(component, all)
}

func (t *tx) promoteReplica(c Promote) Result {
	if why := CanPromote(t.s, c); why != "" {
		return refuse(ErrGate, "%s", why)
	}
	was := t.s.Replication.At(c.Component)
	t.revokeLeases(was.Primary, t.s.LeaseGroup(LeaseKeyOf(c.Component))...)
	if c.Node == was.Primary {
		t.startTimelineAfterPromotion(c.Component)
	} else {
		t.makeReplicaDataOwner(c.Component, c.Node)
	}
	if was.Deposed || c.Node == was.Primary {
		t.replanInstancesOfOldPrimary(c.Component, was.Primary, "the data on "+t.s.NodeName(c.Node)+" are promoted")
	}
	return Result{}
}

// startTimelineAfterPromotion begins a new timeline for a copy that is promoted although it may lack commits.
func (t *tx) startTimelineAfterPromotion(component string) {
	held, all := t.s.Custody.At(component), t.s.Replication.At(component)
	held.Timeline, held.Epoch, all.Promoting, all.Forks = fmt.Sprint(t.index, takenOver), t.index, true, true
	putCustody(t.s, component, held)
	t.s.Replication = t.s.Replication.Set(component, all)
}

// makeReplicaDataOwner makes a replica's node the owner of the data. The old primary becomes the last replica until the leader changes the list.
func (t *tx) makeReplicaDataOwner(component, node string) {
	held, all := t.s.Custody.At(component), t.s.Replication.At(component)
	if held.Node == node {
		return
	}
	heir, _ := all.Replica(node)
	if t.s.Version >= fourthRelease {
		all = t.markReplicasWithAllCommits(all)
	} else if t.s.Policies.At(LeaseKeyOf(component)).Replicas > 0 {
		all.Replicas = append(slices.Clip(all.Replicas), t.newReplica(held.Node))
	}
	held.Node, held.Epoch, held.Pinned, all.Promoting = node, t.index, "", true
	putCustody(t.s, component, held)
	t.s.Replication = t.s.Replication.Set(component, all)
	if t.s.Version >= fourthRelease && !heir.HasAll() {
		t.startTimelineAfterPromotion(component)
		for _, store := range t.s.snapshottedComponents(component) {
			t.recordDataLoss(store, all.Primary, Snapshot{}, time.Time{})
		}
	}
}

// markReplicasWithAllCommits records which copies have every commit, and so can still be promoted if the next primary fails before it serves.
func (t *tx) markReplicasWithAllCommits(all Replication) Replication {
	former := t.newReplica(all.Primary)
	former.Whole = !all.Behind && !all.Forks
	all.Replicas, all.Forks = append(slices.Clone(all.Replicas), former), false
	for i, x := range all.Replicas {
		all.Replicas[i].Whole = x.HasAll()
	}
	if all.Deposed && !slices.Contains(all.Suspects, all.Primary) {
		all.Suspects = append(slices.Clone(all.Suspects[max(0, len(all.Suspects)-maxReplicaNodes):]), all.Primary)
	}
	return all
}

// WithPrimary returns a copy of s as it would be after promoting the replica on node. It is used to predict the effect of a promotion.
func (s *State) WithPrimary(component, node string) *State {
	then := *s
	then.answers = nil
	t := &tx{s: &then, index: s.Index}
	t.makeReplicaDataOwner(component, node)
	t.syncReplicationWithDataOwners()
	return &then
}

// recordPrimaryActive updates a server's replication record when its primary r has become active, which completes any promotion.
func recordPrimaryActive(s *State, r Instance) {
	if r.Replicates && s.Version >= thirdRelease {
		all := s.Replication.At(r.CustodyKey())
		all.Promoting, all.Forks, all.Volume = false, false, r.DataVolume()
		if r.IsMirror() {
			all.Since = cmp.Or(all.Since, s.Custody.At(r.CustodyKey()).Epoch)
		}
		s.Replication = s.Replication.Set(r.CustodyKey(), all)
	}
}

// stopWaitingForFallbackReplicas clears Replica.Whole once the new primary serves, so that its commits no longer wait for those replicas.
func stopWaitingForFallbackReplicas(s *State, component string, all Replication) Replication {
	if all.Promoting || all.Behind || all.Deposed || !all.hasIdleReplicaWithAllCommits() {
		return all
	}
	all.Replicas = slices.Clone(all.Replicas)
	for i := range all.Replicas {
		all.Replicas[i].Whole = false
	}
	s.Replication = s.Replication.Set(component, all)
	return all
}

// syncReplicationWithDataOwners updates each server's replicas and databases to match the node that owns its data (custody). It runs after every
// command, so that no change of ownership can leave a replica marked as Sync.
func (t *tx) syncReplicationWithDataOwners() {
	for component, all := range t.s.Replication.All() {
		if isAbandonedMirror(t.s, component) {
			t.dropMirror(component)
		}
		held, exists := t.s.Custody.Get(component)
		if !exists {
			t.s.Replication = t.s.Replication.Delete(component)
			t.deleteHostedDataOwnership(component)
			continue
		}
		all = stopWaitingForFallbackReplicas(t.s, component, all)
		changed := held.Node != all.Primary || held.Timeline != all.Timeline
		gone := func(x Replica) bool { return x.Node == held.Node || !t.s.Nodes.Has(x.Node) }
		if !changed && !slices.ContainsFunc(all.Replicas, gone) {
			continue
		}
		now := Replication{Primary: held.Node, Timeline: held.Timeline, Revision: t.index, Promoting: all.Promoting && held.Node != ""}
		now.Forks, now.Suspects, now.Volume = all.Forks && now.Promoting, all.Suspects, all.Volume
		now.Since = all.Since
		now.Compared = all.Compared
		now.CleanStops = all.CleanStops
		if !changed {
			now.Failure, now.Behind, now.Deposed = all.Failure, all.Behind, all.Deposed
			now.Cause = all.Cause
		}
		sameHistory := now.Promoting && held.Timeline == all.Timeline
		for _, replica := range all.Replicas {
			if whole := replica.Whole && sameHistory; changed {
				replica = t.newReplica(replica.Node)
				replica.Whole = whole
			}
			if !gone(replica) {
				now.Replicas = append(now.Replicas, replica)
			}
		}
		t.s.Replication = t.s.Replication.Set(component, now)
		if held.Node != all.Primary && held.Node != "" {
			t.updateInstancesAfterOwnerChange(component, held.Node)
			t.moveHostedDataOwnership(component, held.Node)
		}
	}
}
