package health

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// SnapshotGroup has the snapshots of a service that one gc command deletes. The caller measures their space.
type SnapshotGroup struct {
	ServiceFiles
	Trees []string
}

// DeletableSnapshots returns the snapshots on a node that gc can delete, and the trees of all others, which may share data with them.
func DeletableSnapshots(s *state.State, node string) (groups []SnapshotGroup, kept []string) {
	kinds := kindsOfDeletableSnapshots(s)
	for key, snap := range s.Snapshots.Refs("") {
		if kinds[key] == "" {
			kept = append(kept, snap.ID)
		} else if slices.Contains(snap.Holders, node) {
			files := ServiceFiles{System: snap.System, Service: snap.Service, Kind: kinds[key]}
			n := slices.IndexFunc(groups, func(g SnapshotGroup) bool { return g.ServiceFiles == files })
			if n < 0 {
				n, groups = len(groups), append(groups, SnapshotGroup{ServiceFiles: files})
			}
			groups[n].Trees = append(groups[n].Trees, snap.ID)
		}
	}
	return groups, kept
}

// kindsOfDeletableSnapshots asks gc's own rules, so that status suggests no command that deletes nothing. The result is by snapshot key.
func kindsOfDeletableSnapshots(s *state.State) map[string]FilesKind {
	kinds := map[string]FilesKind{}
	for system := range s.Systems.All() {
		for kind, gc := range map[FilesKind]snapshots.Collection{FilesOfOldSnapshots: {System: system, Keep: new(1)}, FilesOfStraySnapshots: {System: system, Strays: true}} {
			for _, snap := range gc.Snapshots(s, s) {
				if snap.Kind().IsStray() == (kind == FilesOfStraySnapshots) {
					kinds[snap.Key()] = kind
				}
			}
		}
	}
	for key, snap := range s.Snapshots.Refs("") {
		if len(s.ServiceInstances(snap.System, snap.Service)) == 0 && !s.AwaitsConversion(snap.CustodyKey()) {
			kinds[key] = FilesOfUndeployedSnapshots
		}
	}
	return kinds
}
