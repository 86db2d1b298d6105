package snapshots

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A backup has all the data that the cluster keeps, or it fails. This file finds the data whose latest writes are in no snapshot.

// A scheduled snapshot counts as missed once it is late by its own interval plus minSnapshotGrace, and at the latest after maxSnapshotGrace.
const (
	minSnapshotGrace = firstInterruptingSnapshotDelay
	maxSnapshotGrace = 3 * time.Hour
)

// BackupGap is data of which a backup lacks the latest writes.
type BackupGap struct {
	Component string
	Reason    string
}

func (g BackupGap) String() string {
	return fmt.Sprintf("the latest data of %s: %s", state.LeaseKeyOf(g.Component), g.Reason)
}

// CompleteSnapshot returns a snapshot that is known to have every write to a component, because nothing can have written since.
func CompleteSnapshot(s *state.State, component string) (state.Snapshot, bool) {
	held := s.Custody.At(component)
	if held.Node == "" {
		return s.SnapshotByID(component, held.Snapshot)
	}
	newest, ok := s.NewestOwn(component, AnySnapshot)
	hasStoppedBefore := func(r state.Instance) bool { return r.Rests() && newest.At.After(r.At) && !state.ServerIsUp(s, r) }
	system, service, _ := state.SplitCustodyKey(component)
	isLast := held.Final == newest.ID || s.Nodes.At(held.Node).Saved[component] == newest.Key() ||
		slices.ContainsFunc(s.ServiceInstances(system, service), hasStoppedBefore)
	return newest, ok && isLast && (len(newest.Holders) > 0 || newest.Remote != "")
}

// ownedByNodes returns the components that belong in a backup on a remote, need snapshots of their own, and have their files on a node.
func ownedByNodes(s *state.State, remote string) (components []string) {
	for component, held := range s.Custody.Refs("") {
		if held.Node != "" && !state.IsMirror(component) && isBackedUpToRemote(s, remote, component) && BackedUpIn(s, component) == component {
			components = append(components, component)
		}
	}
	return components
}

// UndeployedInBackup returns the components that belong in a backup on a remote, although no instance of the newest generation has their files.
func UndeployedInBackup(s *state.State, remote string) []string {
	return slices.DeleteFunc(ownedByNodes(s, remote), func(component string) bool {
		system, service, container := state.SplitCustodyKey(component)
		node := s.Custody.At(component).Node
		return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool {
			return !r.Obsolete && r.Container == container && (r.Managed || r.Node == node)
		})
	})
}

// AwaitFinalSnapshot returns the undeployed components that need a snapshot before the next backup on a remote. It omits those on a node that is
// down, which BackupGaps reports.
func AwaitFinalSnapshot(s *state.State, remote string) []string {
	return slices.DeleteFunc(ownedByNodes(s, remote), func(component string) bool {
		if !s.IsDataUnused(component) || s.Nodes.At(s.Custody.At(component).Node).Down {
			return true
		}
		_, isSaved := CompleteSnapshot(s, component)
		return isSaved
	})
}

// BackupGaps returns the data of which a backup made now would lack more than its schedule allows: its node is down, its snapshot is overdue,
// it has none yet, or it is a host path without snapshots.
func BackupGaps(s *state.State, remote string, now time.Time) (gaps []BackupGap) {
	for _, component := range ownedByNodes(s, remote) {
		node := s.Nodes.At(s.Custody.At(component).Node)
		gaps = append(gaps, withheldFilesGap(s, component)...)
		_, isNew := firstSnapshotDue(s, component)
		switch _, isSaved := CompleteSnapshot(s, component); {
		case isSaved:
		case node.Down:
			gaps = append(gaps, BackupGap{component, "node " + node.Name + " is down"})
		case hasMissedSnapshot(s, component, now):
			gaps = append(gaps, BackupGap{component, "its scheduled snapshot is overdue; isonomia backup run shows why"})
		case isNew:
			gaps = append(gaps, BackupGap{component, "it has no snapshot yet; isonomia backup run takes one now"})
		}
	}
	return append(gaps, hostPathGaps(s)...)
}

// firstSnapshotDue returns when the first snapshot of a component is scheduled. isAwaited is false if it has one, or has never run.
func firstSnapshotDue(s *state.State, component string) (due time.Time, isAwaited bool) {
	if _, has := s.NewestOwn(component, AnySnapshot); has {
		return due, false
	}
	system, service, _ := state.SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if r.CustodyKey() != component {
			continue
		}
		if r.Managed && !r.Obsolete && IsArchiving(r) { // it starts its first base backup at once
			return r.At, true
		}
		if due, isAwaited = NextSnapshot(s, r); isAwaited {
			return due, true
		}
	}
	return due, false
}

func hasMissedSnapshot(s *state.State, component string, now time.Time) bool {
	system, service, _ := state.SplitCustodyKey(component)
	since, _ := BackedUpSince(s, system, service)
	every := AskedInterval(s, system, service)
	last, _ := s.NewestOwn(component, AnySnapshot)
	return slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool {
		isScheduled := r.Managed && !r.Obsolete && r.CustodyKey() == component && !IsArchiving(r) && every > 0
		mayHaveWritten := r.Phase == state.Active || last.At.Before(r.At)
		due := slices.MaxFunc([]time.Time{last.At.Add(every), r.At, since}, time.Time.Compare)
		return isScheduled && mayHaveWritten && now.Sub(due) > min(every+minSnapshotGrace, maxSnapshotGrace)
	})
}

// WithoutBackupChoice returns the undeployed components for which State does not say whether they may go to a remote. Before
// State version 25, a service lost its whole policy when it was undeployed.
func WithoutBackupChoice(s *state.State, remote string) (components []string) {
	for component := range s.Custody.Refs("") {
		p := s.PolicyOf(component)
		isDecided := p.Managed || p.Former || isBackedUpToRemote(s, remote, component)
		hasOwnData := !state.IsMirror(component) && !s.IsLost(component) && BackedUpIn(s, component) == component
		if !isDecided && hasOwnData && s.IsDataUnused(component) {
			components = append(components, component)
		}
	}
	return components
}
