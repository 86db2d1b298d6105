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

// users says which backups have a root, for each scope.
type users map[Scope]map[tree.ID][]*BackupRef

func (all users) add(user *BackupRef, items []Item) {
	for _, at := range rootsOf(items) {
		if all[at.scope] == nil {
			all[at.scope] = map[tree.ID][]*BackupRef{}
		}
		all[at.scope][at.root] = append(all[at.scope][at.root], user)
	}
}

// readUsers reads records, and returns the errors of those that are unreadable apart.
func (r *Repository) readUsers(ctx context.Context, refs []BackupRef) (all users, unreadable map[BackupRef]error, err error) {
	all, unreadable = users{}, map[BackupRef]error{}
	var mu sync.Mutex
	err = inParallel(ctx, parallelRequests, refs, func(ctx context.Context, _ int, ref BackupRef) error {
		b, err := r.Backup(ctx, ref)
		mu.Lock()
		defer mu.Unlock()
		if isUnreadable(err) {
			unreadable[ref] = err
			return nil
		}
		all.add(&ref, b.Items)
		return err
	})
	return all, unreadable, err
}

// usage is what some backups need of a scope.
type usage struct {
	live   objectSet
	lost   map[key]error // live, but without a readable copy
	broken set[BackupRef]
	// blind is the time of the newest backup that has lost a node. What else that backup needs is unknown.
	blind time.Time
}

// findUsage reads the nodes of trees level by level, and those chunks whose packs are in doubt.
func (r *Repository) findUsage(ctx context.Context, v *view, scope Scope, roots map[tree.ID][]*BackupRef) (*usage, error) {
	u := &usage{live: newObjectSet(), lost: map[key]error{}, broken: set[BackupRef]{}}
	parents := map[key][]key{} // of all that is read
	var next []key
	for root := range roots {
		k := key{nodeKind, root}
		u.live.add(k)
		next = append(next, k)
		parents[k] = nil
	}
	visit := func(o object) error {
		for _, ref := range o.refs {
			if u.live.add(ref.key) {
				if _, condition := v.best(scope, ref.key); ref.kind == nodeKind || condition >= damaged {
					next, parents[ref.key] = append(next, ref.key), nil
				}
			}
			if others, read := parents[ref.key]; read {
				parents[ref.key] = append(others, o.key)
			}
		}
		return nil
	}
	for len(next) > 0 {
		level := next
		next = nil
		lost, err := r.read(ctx, v, scope, level, visit)
		if err != nil {
			return nil, err
		}
		maps.Copy(u.lost, lost)
	}
	u.blame(chunkKind, parents, roots)
	u.blind = u.blame(nodeKind, parents, roots)
	return u, u.err(v)
}

// err reports that the disk has lost a part of what the usage rests on.
func (u *usage) err(v *view) error { return cmp.Or(u.live.Err(), v.lostTables()) }

// blame notes the backups that have lost objects of a kind, and returns the time of the newest.
func (u *usage) blame(kind objectKind, parents map[key][]key, roots map[tree.ID][]*BackupRef) (newest time.Time) {
	queue := slices.DeleteFunc(slices.Collect(maps.Keys(u.lost)), func(k key) bool { return k.kind != kind })
	for seen := (set[key]{}); len(queue) > 0; queue = queue[1:] {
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
