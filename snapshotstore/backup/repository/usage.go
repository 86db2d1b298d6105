package repository

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

type backupsByRoot map[Scope]map[tree.ID][]*BackupRef

func (all backupsByRoot) add(user *BackupRef, items []Item) {
	for _, at := range treeRootsOfItems(items) {
		if all[at.scope] == nil {
			all[at.scope] = map[tree.ID][]*BackupRef{}
		}
		all[at.scope][at.root] = append(all[at.scope][at.root], user)
	}
}

// readBackupRoots reads backup records and collects their tree roots. The errors of unreadable records are returned separately.
func (r *Repository) readBackupRoots(ctx context.Context, refs []BackupRef) (all backupsByRoot, unreadable map[BackupRef]error, err error) {
	all, unreadable = backupsByRoot{}, map[BackupRef]error{}
	var mu sync.Mutex
	err = inParallel(ctx, parallelRequests, refs, func(ctx context.Context, _ int, ref BackupRef) error {
		b, err := r.Backup(ctx, ref)
		mu.Lock()
		defer mu.Unlock()
		if isPermanentObjectError(err) {
			unreadable[ref] = err
			return nil
		}
		all.add(&ref, b.Items)
		return err
	})
	return all, unreadable, err
}

// scopeLiveObjects describes which objects of a scope a set of backups needs, and which of those are lost.
type scopeLiveObjects struct {
	live   objectSet
	lost   map[objectKey]error // needed objects without a readable copy
	broken set[BackupRef]
	// blind is the time of the newest backup that has lost a tree node, so that the objects below that node are unknown.
	blind time.Time
}

// findLiveObjects walks the trees level by level to find all needed objects. It reads a chunk only if its pack is damaged or missing.
func (r *Repository) findLiveObjects(ctx context.Context, v *remoteView, scope Scope, roots map[tree.ID][]*BackupRef) (*scopeLiveObjects, error) {
	u := &scopeLiveObjects{live: newObjectSet(), lost: map[objectKey]error{}, broken: set[BackupRef]{}}
	parents := map[objectKey][]objectKey{} // for each object that is read, the tree nodes that refer to it
	var next []objectKey
	for root := range roots {
		k := objectKey{nodeKind, root}
		u.live.add(k)
		next = append(next, k)
		parents[k] = nil
	}
	visit := func(o object) error {
		for _, ref := range o.refs {
			if u.live.add(ref.objectKey) {
				if _, condition := v.packWithBestCopy(scope, ref.objectKey); ref.kind == nodeKind || condition >= packDamaged {
					next, parents[ref.objectKey] = append(next, ref.objectKey), nil
				}
			}
			if others, read := parents[ref.objectKey]; read {
				parents[ref.objectKey] = append(others, o.objectKey)
			}
		}
		return nil
	}
	for len(next) > 0 {
		level := next
		next = nil
		lost, err := r.readObjects(ctx, v, scope, level, visit)
		if err != nil {
			return nil, err
		}
		maps.Copy(u.lost, lost)
	}
	u.markBrokenBackups(chunkKind, parents, roots)
	u.blind = u.markBrokenBackups(nodeKind, parents, roots)
	return u, u.err(v)
}

// err returns an error if the temporary files that hold the set of live objects or the pack tables have lost data.
func (u *scopeLiveObjects) err(v *remoteView) error { return cmp.Or(u.live.Err(), v.tableStoreErr()) }

// markBrokenBackups marks the backups that need a lost object of the given kind as broken, and returns the time of the newest.
func (u *scopeLiveObjects) markBrokenBackups(kind objectKind, parents map[objectKey][]objectKey, roots map[tree.ID][]*BackupRef) (newest time.Time) {
	queue := slices.DeleteFunc(slices.Collect(maps.Keys(u.lost)), func(k objectKey) bool { return k.kind != kind })
	for seen := (set[objectKey]{}); len(queue) > 0; queue = queue[1:] {
		k := queue[0]
		if !seen.add(k) {
			continue
		}
		if queue = append(queue, parents[k]...); k.kind == chunkKind {
			continue
		}
		for _, ref := range roots[k.id] {
			if u.broken[*ref] = true; ref.Time.After(newest) {
				newest = ref.Time
			}
		}
	}
	return newest
}
