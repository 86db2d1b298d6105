package backup

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

// A scope is a namespace for the objects of a backup. These names are part of the stored format.
const (
	StateScope      repository.Scope = "state"
	PackagesScope   repository.Scope = "packages"
	componentPrefix                  = "data/"
)

// ScopeOf returns the scope that holds the snapshots of a service's data.
func ScopeOf(component string) repository.Scope { return repository.Scope(componentPrefix + component) }

// Backup is the table of contents of one backup. The backup's State may list snapshots and packages that the backup lacks, and may lack WAL snapshots
// that the backup has.
type Backup struct {
	repository.BackupRef
	Cluster   string           // id of the cluster that wrote the backup
	Snapshots []state.Snapshot // grouped by service, newest first
	Packages  []string

	writer     string // result of snapshots.WriterOf
	checkpoint snapshotstore.ID
	setup      string // result of plan.SetupDigest; empty in backups of earlier releases
}

// SnapshotsOf returns a service's snapshots in the backup, newest first. If the newest is marked bad, an older one is the best to restore.
func (b Backup) SnapshotsOf(component string) []state.Snapshot {
	return slices.DeleteFunc(slices.Clone(b.Snapshots), func(snap state.Snapshot) bool { return snap.CustodyKey() != component })
}

func parseTreeIDs(trees ...string) (roots []snapshotstore.ID, err error) {
	for _, tree := range trees {
		if tree == "" {
			continue
		}
		id, err := snapshotstore.ParseID(tree)
		if err != nil {
			return nil, err
		}
		roots = append(roots, id)
	}
	return roots, nil
}

func (b Backup) repositoryItems() ([]repository.Item, error) {
	packages, err := parseTreeIDs(b.Packages...)
	if err != nil {
		return nil, err
	}
	items := []repository.Item{{Scope: StateScope, Roots: []snapshotstore.ID{b.checkpoint}, Meta: []byte(strconv.Quote(b.setup))}, {Scope: PackagesScope, Roots: packages}}
	for _, snap := range b.Snapshots {
		item := repository.Item{Scope: ScopeOf(snap.CustodyKey())}
		if item.Roots, err = parseTreeIDs(snap.ID, snap.Facts); err != nil {
			return nil, err
		}
		if item.Meta, err = json.Marshal(snap); err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

func parseBackup(record repository.Backup) (Backup, error) {
	b := Backup{BackupRef: record.BackupRef, Cluster: snapshots.ClusterOf(record.Writer), writer: record.Writer}
	for _, item := range record.Items {
		switch {
		case item.Scope == StateScope && len(item.Roots) == 1:
			b.checkpoint, b.setup = item.Roots[0], strings.Trim(string(item.Meta), `"`)
		case item.Scope == PackagesScope:
			for _, root := range item.Roots {
				b.Packages = append(b.Packages, root.String())
			}
		case strings.HasPrefix(string(item.Scope), componentPrefix):
			var snap state.Snapshot
			if err := json.Unmarshal(item.Meta, &snap); err != nil {
				return b, fmt.Errorf("backup %s, %s: %w", b.ID, item.Scope, err)
			}
			snap.Remote = "" // the cluster that reads the backup may not know this remote's name
			b.Snapshots = append(b.Snapshots, snap)
		}
	}
	return b, nil
}
