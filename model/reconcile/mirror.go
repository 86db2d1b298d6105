package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides what a node does with its copy of a mirrored disk. The general rules for replicas decide which nodes have a copy, and which
// replica the writes wait for.

// Causes of a primary's failure that are tied to its node, and so would not recur on another node.
const (
	MirrorDiskFails state.PrimaryCause = "disk"
	MirrorYields    state.PrimaryCause = "yields" // the primary cannot trust its disk, and hands over to a replica: see YieldsToReplica
)

// DiskState says how far a node can rely on its copy of a mirrored disk, judging only by that copy's own status.
type DiskState int

// The values of DiskState, from worst to best.
const (
	NoDisk      DiskState = iota
	DiskDown              // the disk exists but is not attached in the kernel, as after a boot
	DiskFailed            // a read or a write has failed
	DiskPartial           // a resynchronisation has begun but not finished
	DiskWhole             // a consistent file system, which may lack the primary's latest writes
	DiskCurrent           // attached and free of faults ever since it was in sync
)

// LinkState is the state of the connection between a mirror's two copies. Each value implies the ones before it.
type LinkState int

// The values of LinkState.
const (
	Unlinked   LinkState = iota
	LinkSeeks            // not connected, but trying to connect
	LinkUp               // connected to the other node's disk, which gets every write
	LinkInSync           // both copies have the same data
)

// MirrorNotes is the metadata that a node stores beside its copy of a mirrored disk.
type MirrorNotes struct {
	Lineage string `json:"lineage,omitempty"` // identifies the disk's history, as in state.Replication; empty until the disk has first been started
	// Partner is the id of the node with which the copy was last connected. It is "" if DRBD's record of the blocks changed since then cannot be
	// trusted, in which case the next connection compares all blocks.
	Partner string `json:"partner,omitempty"`
	// Rule is the newest commit rule that the node has applied. It is stored because the node's State may be older after a boot.
	Rule state.CommitRule `json:"rule"`
	// Ahead is true if this replica has stored writes for a primary whose own disk had failed.
	Ahead bool `json:"ahead,omitempty"`
	// Differs is true if a comparison found that this copy differs from the primary's, and its data has not been saved as snapshots yet.
	Differs bool `json:"differs,omitempty"`
}

// MustBeSaved reports whether the copy may have data that the primary lacks, although it is of the same lineage.
func (n MirrorNotes) MustBeSaved() bool { return n.Ahead || n.Differs }

// MirrorCopy is what a node observes of its side of a mirror.
type MirrorCopy struct {
	MirrorNotes
	Disk    DiskState
	Link    LinkState
	Primary bool // this copy of the mirror is the primary, even if its writes are currently blocked
	Mounted bool
}

// IsSource reports whether the copy is a healthy, mounted primary, from which a replica may be overwritten.
func (c MirrorCopy) IsSource() bool { return c.Primary && c.Mounted && c.Disk == DiskCurrent }

// MirrorStep is the next action that a node takes on its copy of a mirrored disk.
type MirrorStep string

// The values of MirrorStep.
const (
	MirrorRest     MirrorStep = "rest"
	MirrorLead     MirrorStep = "lead"     // act as primary: decide whether writes wait for the replica (WritesAlone), then propose its status (MirrorMarks)
	MirrorUnlink   MirrorStep = "unlink"   // disconnect from a node that is no longer a replica
	MirrorAbandon  MirrorStep = "abandon"  // stop being primary: kill the programs, fail blocked writes, and detach the disk
	MirrorPromote  MirrorStep = "promote"  // disconnect from the old primary, and then propose to become primary (see Promotion)
	MirrorDecline  MirrorStep = "decline"  // report that only a user may promote this copy
	MirrorWithdraw MirrorStep = "withdraw" // report to the cluster that this replica is out of sync (state.Async)
	MirrorFollow   MirrorStep = "follow"   // fetch the primary's connection offer, report this replica as out of sync (state.Async), and then connect
	MirrorSave     MirrorStep = "save"     // save the copy's data as stray snapshots, forget the other node (Partner), and then propose ReportCopySaved
	MirrorDown     MirrorStep = "down"
	MirrorSalvage  MirrorStep = "salvage" // save the copy's data as stray snapshots, and then delete the copy
	MirrorDelete   MirrorStep = "delete"
)

// Unconfirmed is the Problem that a replica reports in MirrorDecline. The text is stored in State and compared like a code, so it must never change.
const Unconfirmed = "its copy has been down since the primary last confirmed it, so only a person may promote it"

// NextForMirror returns the action that a node should now take on its copy of a mirrored disk.
func NextForMirror(s *state.State, component, self string, own MirrorCopy) MirrorStep {
	all, exists := s.Replication.Get(component)
	_, named := all.Replica(self)
	server, _ := ReplicatedServer(s, component)
	isBeingMade := !exists && own.Lineage == "" && server.Node == self
	isForeign := own.Disk != NoDisk && (!exists || own.Lineage != all.Lineage())
	switch {
	case state.CommitRuleOf(s, component, self).OlderThan(own.Rule), isBeingMade:
		return MirrorRest
	case all.Primary == self && own.Link != Unlinked && !slices.Contains(all.Nodes(), own.Partner):
		return MirrorUnlink
	case all.Primary == self:
		return MirrorLead
	case own.Primary:
		return MirrorAbandon
	case own.Disk > DiskDown && (isForeign || !named):
		return MirrorDown
	case isForeign:
		return MirrorSalvage
	case named:
		return nextMirrorStepAsReplica(s, component, self, own)
	case own.Disk == NoDisk || !canDeleteFormerReplica(s, component):
		return MirrorRest
	case own.MustBeSaved():
		return MirrorSalvage
	}
	return MirrorDelete
}

func nextMirrorStepAsReplica(s *state.State, component, self string, own MirrorCopy) MirrorStep {
	all := s.Replication.At(component)
	me, _ := all.Replica(self)
	_, _, due := Promotion(s, component, self)
	isRuined := own.Disk == NoDisk || own.Disk == DiskFailed
	mayLackWrites := own.Disk != DiskCurrent && !own.Ahead // the disk may have failed before it was detached, or lost its write cache
	primaryServes := !s.Nodes.At(all.Primary).Down && !all.Promoting && all.Failure == ""
	switch {
	case isRuined && (me.Status != state.Async || me.Whole), mayLackWrites && me.Status == state.Sync:
		return MirrorWithdraw
	case own.Disk == DiskFailed:
		return MirrorDown
	case me.Difference == state.DifferenceFound && primaryServes: // without a working primary, a user may need this copy unchanged
		return MirrorSave
	case due && (own.Disk == DiskCurrent || all.Behind):
		return MirrorPromote
	case due: // this replica's disk may have failed before it was detached, in which case DRBD let the primary write alone
		return MirrorDecline
	case own.Link < LinkUp && primaryServes:
		return MirrorFollow
	}
	return MirrorRest
}

// canDeleteFormerReplica reports whether a former replica's copy would be useless even if the primary failed now.
func canDeleteFormerReplica(s *state.State, component string) bool {
	heir := state.Heir(s, component)
	return len(s.Carried(component)) == 0 || heir.Status == state.Sync && !s.Nodes.At(heir.Node).Down
}

// WritesAlone reports whether a node may acknowledge writes to a mirror that no other node has stored. That is always allowed during a promotion
// without replicas, because no program runs yet and the file system must be able to recover.
func WritesAlone(s *state.State, component, self string) bool {
	rule := state.CommitRuleOf(s, component, self)
	all := s.Replication.At(component)
	return len(rule.Nodes) == 0 && (!rule.Blocked || all.Promoting && all.Primary == self)
}

// MirrorMarks returns the replica status changes that a mirror's primary should propose. own must have been observed after the commit rule of s was
// stored and took effect. In stream, only Stalled is set: how long the copies have been out of sync, or at least ReplicaTimeout if the replica's disk
// hangs.
func MirrorMarks(s *state.State, component, self string, own MirrorCopy, stream Stream, soleVoter bool) []state.MarkReplica {
	if !own.IsSource() { // a faulty primary must not drop the replica that could replace it
		return nil
	}
	streams := map[string]Stream{}
	for _, replica := range s.Replication.At(component).Replicas {
		switch {
		case replica.Difference == state.DifferenceFound:
		case replica.Node == own.Partner && own.Link == LinkInSync && stream.Stalled < ReplicaTimeout:
			streams[replica.Node] = Stream{Near: true, CaughtUp: replica.Revision}
		case replica.Node == own.Partner && own.Link == LinkSeeks:
			streams[replica.Node] = stream
		default: // drop this replica at once, because waiting would not help
			streams[replica.Node] = Stream{Stalled: ReplicaTimeout}
		}
	}
	return ReplicaMarks(s, component, self, streams, soleVoter)
}

// MountsUnclaimed reports whether the primary's node must mount the mirrored disk although no instance there will. The data on the disk must stay
// readable, and a replica that is to become primary must be able to catch up.
func MountsUnclaimed(s *state.State, component, self string) bool {
	server, _ := ReplicatedServer(s, component)
	isHandedOver := func(r state.Instance) bool { return r.IsMirror() }
	system, _, _ := state.SplitCustodyKey(component)
	hasEnded := server.Obsolete && !server.Phase.Alive()
	return (server.Node != self || hasEnded) && !s.HasInstanceIn(system, state.Saving, isHandedOver)
}

// IsMirrorSpent reports whether a mirror is no longer deployed, and a finished deployment has moved all data off it.
func IsMirrorSpent(s *state.State, component string) bool {
	system, service, _ := state.SplitCustodyKey(component)
	return len(s.ServiceInstances(system, service))+len(s.Carried(component)) == 0 && !isDeploying(s, system)
}

// OutlivesAgent reports whether a service may keep running when its lease expires, because it could not acknowledge any write after a failover.
func OutlivesAgent(s *state.State, leaseKey string) bool {
	system, service := state.SplitLeaseKey(leaseKey)
	isUnmirrored := func(r state.Instance) bool { return !r.Mirrored }
	if all := s.ServiceInstances(system, service); len(all) > 0 && !slices.ContainsFunc(all, isUnmirrored) {
		service = state.MirrorService
	}
	return s.Policy(system, service).FailsOver()
}

// The functions below decide when a mirror's two copies are compared, and which copy wins if a node cannot trust its own.

// CompareEvery is the time from the end of one comparison of a mirror's copies to the beginning of the next.
const CompareEvery = 7 * 24 * time.Hour

// DueComparison returns the replica with which the node of a mirror's primary should compare its disk now.
func DueComparison(s *state.State, component, self string, now time.Time) (replica state.Replica, due bool) {
	all := s.Replication.At(component)
	i := slices.IndexFunc(all.Replicas, func(x state.Replica) bool { return x.Status == state.Sync })
	if all.Primary != self || all.Failure != "" || i < 0 {
		return replica, false
	}
	return all.Replicas[i], now.Sub(all.Compared).Abs() >= CompareEvery // Abs, because a former primary's clock may have been far ahead
}

// YieldsToReplica reports whether a primary that cannot trust its disk hands the mirror over to a replica. The disk may have been restored from a
// hosting provider's snapshot, whereas an in-sync replica whose machine has stayed up has every write.
func YieldsToReplica(s *state.State, component string, own MirrorCopy, copies Copies) bool {
	if own.Partner != "" {
		return false
	}
	all := s.Replication.At(component)
	all.Cause = MirrorYields
	then := *s
	then.Replication = s.Replication.Set(component, all)
	isCurrent := func(node string) bool { return copies[node].Current }
	return MayDepose(&then, component) && slices.ContainsFunc(Successors(&then, component), isCurrent)
}
