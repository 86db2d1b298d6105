package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// permits stores this node's reconcile.Permits (the durations of its services' leases) in a directory. Each is an empty file named
// TERM.MARK.SYSTEM.SERVICE, so one sync covers any number of them, and data can still move away when the disk is full.
type permits struct {
	dir     string
	current atomic.Pointer[reconcile.Permits] // atomic, so that readers do not wait for the disk

	mu       sync.Mutex        // guards the directory and the fields below
	marks    map[string]uint64 // by lease key, including leases whose permit has not been written yet
	unsynced bool
}

func permitName(key string, p reconcile.Permit) string {
	return fmt.Sprintf("%d.%d.%s", p.Term, p.Mark, strings.Replace(key, "/", ".", 1))
}

func parsePermit(name string) (key string, p reconcile.Permit, ok bool) {
	_, err := fmt.Sscanf(name, "%d.%d.%s", &p.Term, &p.Mark, &key)
	key = strings.Replace(key, ".", "/", 1)
	return key, p, err == nil && p.Term > 0 && permitName(key, p) == name
}

// load reads the permits from their directory. If a service has two, as after restoring the machine from a backup, the later permit is kept.
func (p *permits) load() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	entries, err := os.ReadDir(p.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	all := reconcile.Permits{}
	for _, e := range entries {
		key, permit, ok := parsePermit(e.Name())
		if !ok {
			continue
		}
		if old, twice := all[key]; twice {
			if old.Mark > permit.Mark || old.Mark == permit.Mark && old.Term < permit.Term {
				old, permit = permit, old
			}
			err = errors.Join(err, os.Remove(filepath.Join(p.dir, permitName(key, old))))
		}
		all[key] = permit
	}
	p.current.Store(&all)
	p.unsynced = true // the previous agent may have died before its sync
	return err
}

// all returns the permits. The caller must not change them.
func (p *permits) all() reconcile.Permits {
	if all := p.current.Load(); all != nil {
		return *all
	}
	return nil
}

// mark records a claim's log index in the services' permits, so that after a reboot no older State can start those services.
func (p *permits) mark(keys []string, claim uint64) error {
	return p.change(func(all reconcile.Permits) {
		if p.marks == nil {
			p.marks = map[string]uint64{}
		}
		for _, key := range keys {
			p.marks[key] = max(p.marks[key], claim)
			all[key] = reconcile.Permit{Term: all[key].Term, Mark: max(all[key].Mark, claim)}
		}
	})
}

// shorten reduces the permits to the lease terms in items, where those are shorter, and deletes the permits in drop.
func (p *permits) shorten(items []state.HeldLease, drop []string) error {
	return p.change(func(all reconcile.Permits) {
		for _, item := range items {
			all[item.Key] = reconcile.Permit{Term: min(all[item.Key].Term, item.Term), Mark: all[item.Key].Mark}
		}
		for _, key := range drop {
			delete(all, key)
		}
	})
}

// grant gives the permits the lease terms that the log accepted at index. A new permit is marked with that index.
func (p *permits) grant(items []state.HeldLease, index uint64) error {
	return p.change(func(all reconcile.Permits) {
		for _, item := range items {
			all[item.Key] = reconcile.Permit{Term: item.Term, Mark: max(p.marks[item.Key], cmp.Or(all[item.Key].Mark, index))}
		}
	})
}

// change edits a copy of the permits, and makes the result durable. A permit without a term is deleted.
func (p *permits) change(edit func(reconcile.Permits)) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	written, wanted := reconcile.Permits{}, reconcile.Permits{}
	maps.Copy(written, p.all())
	maps.Copy(wanted, written)
	edit(wanted)
	for key := range written {
		if _, stays := wanted[key]; !stays {
			wanted[key] = reconcile.Permit{}
		}
	}
	for key, permit := range wanted {
		err = errors.Join(err, p.write(written, key, permit))
	}
	p.current.Store(&written)
	if p.unsynced {
		failed := durable.SyncDir(p.dir)
		p.unsynced, err = failed != nil, errors.Join(err, failed)
	}
	return err
}

// write changes the file of one permit, and records the result in written.
func (p *permits) write(written reconcile.Permits, key string, permit reconcile.Permit) (err error) {
	old, exists := written[key]
	if permit == old || !exists && permit.Term == 0 {
		return nil
	}
	from, to := filepath.Join(p.dir, permitName(key, old)), filepath.Join(p.dir, permitName(key, permit))
	switch {
	case !exists:
		err = p.create(to)
	case permit.Term == 0 || os.Rename(from, to) != nil: // a missing file is always safe, and the permit stays valid in memory until the agent ends
		err = os.RemoveAll(from)
	}
	if err != nil {
		return err
	}
	if written[key], p.unsynced = permit, true; permit.Term == 0 {
		delete(written, key)
	}
	return nil
}

func (p *permits) create(path string) error {
	if os.Mkdir(p.dir, 0o700) == nil {
		if err := durable.SyncDir(filepath.Dir(p.dir)); err != nil {
			return err
		}
	}
	return os.WriteFile(path, nil, 0o600)
}
