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

// leaseRecordStore stores this node's records of its service leases (reconcile.Permits) in a directory. Each is an empty file named
// TERM.MARK.SYSTEM.SERVICE, so one sync covers any number of them, and data can still move away when the disk is full.
type leaseRecordStore struct {
	dir     string
	current atomic.Pointer[reconcile.Permits] // atomic, so that readers do not wait for the disk

	mu       sync.Mutex        // guards the directory and the fields below
	marks    map[string]uint64 // log indexes by lease key, including leases whose record has not been written to disk yet
	unsynced bool
}

func leaseRecordFileName(key string, p reconcile.Permit) string {
	return fmt.Sprintf("%d.%d.%s", p.Term, p.Mark, strings.Replace(key, "/", ".", 1))
}

func parseLeaseRecordFileName(name string) (key string, p reconcile.Permit, ok bool) {
	_, err := fmt.Sscanf(name, "%d.%d.%s", &p.Term, &p.Mark, &key)
	key = strings.Replace(key, ".", "/", 1)
	return key, p, err == nil && p.Term > 0 && leaseRecordFileName(key, p) == name
}

// loadRecords reads the lease records from disk. If a service has two, as after restoring the machine from a backup, the later one is kept.
func (p *leaseRecordStore) loadRecords() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	entries, err := os.ReadDir(p.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	all := reconcile.Permits{}
	for _, e := range entries {
		key, permit, ok := parseLeaseRecordFileName(e.Name())
		if !ok {
			continue
		}
		if old, twice := all[key]; twice {
			if old.Mark > permit.Mark || old.Mark == permit.Mark && old.Term < permit.Term {
				old, permit = permit, old
			}
			err = errors.Join(err, os.Remove(filepath.Join(p.dir, leaseRecordFileName(key, old))))
		}
		all[key] = permit
	}
	p.current.Store(&all)
	p.unsynced = true // the previous agent may have died before it synced the directory to disk
	return err
}

// currentRecords returns this node's lease records. The caller must not change them.
func (p *leaseRecordStore) currentRecords() reconcile.Permits {
	if all := p.current.Load(); all != nil {
		return *all
	}
	return nil
}

// recordClaimLogIndex stores a step's log index in the services' lease records, so that after a reboot no older State can start those services.
func (p *leaseRecordStore) recordClaimLogIndex(keys []string, claim uint64) error {
	return p.editAndSyncRecords(func(all reconcile.Permits) {
		if p.marks == nil {
			p.marks = map[string]uint64{}
		}
		for _, key := range keys {
			p.marks[key] = max(p.marks[key], claim)
			all[key] = reconcile.Permit{Term: all[key].Term, Mark: max(all[key].Mark, claim)}
		}
	})
}

// shortenOrDeleteLeases reduces the stored lease durations to those in items, where those are shorter, and deletes the lease records in drop.
func (p *leaseRecordStore) shortenOrDeleteLeases(items []state.HeldLease, drop []string) error {
	return p.editAndSyncRecords(func(all reconcile.Permits) {
		for _, item := range items {
			all[item.Key] = reconcile.Permit{Term: min(all[item.Key].Term, item.Term), Mark: all[item.Key].Mark}
		}
		for _, key := range drop {
			delete(all, key)
		}
	})
}

// storeGrantedLeases stores the lease durations that the Raft log accepted at index. A new lease record also gets that index as its Mark.
func (p *leaseRecordStore) storeGrantedLeases(items []state.HeldLease, index uint64) error {
	return p.editAndSyncRecords(func(all reconcile.Permits) {
		for _, item := range items {
			all[item.Key] = reconcile.Permit{Term: item.Term, Mark: max(p.marks[item.Key], cmp.Or(all[item.Key].Mark, index))}
		}
	})
}

// editAndSyncRecords edits a copy of the lease records, and makes the result durable. A record without a lease duration is deleted.
func (p *leaseRecordStore) editAndSyncRecords(edit func(reconcile.Permits)) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	written, wanted := reconcile.Permits{}, reconcile.Permits{}
	maps.Copy(written, p.currentRecords())
	maps.Copy(wanted, written)
	edit(wanted)
	for key := range written {
		if _, stays := wanted[key]; !stays {
			wanted[key] = reconcile.Permit{}
		}
	}
	for key, permit := range wanted {
		err = errors.Join(err, p.writeRecordFile(written, key, permit))
	}
	p.current.Store(&written)
	if p.unsynced {
		failed := durable.SyncDir(p.dir)
		p.unsynced, err = failed != nil, errors.Join(err, failed)
	}
	return err
}

// writeRecordFile updates the file of one lease record, and notes the result in written.
func (p *leaseRecordStore) writeRecordFile(written reconcile.Permits, key string, permit reconcile.Permit) (err error) {
	old, exists := written[key]
	if permit == old || !exists && permit.Term == 0 {
		return nil
	}
	from, to := filepath.Join(p.dir, leaseRecordFileName(key, old)), filepath.Join(p.dir, leaseRecordFileName(key, permit))
	switch {
	case !exists:
		err = p.createRecordFile(to)
	case permit.Term == 0 || os.Rename(from, to) != nil: // a missing file is always safe, and the lease record stays valid in memory until the agent ends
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

func (p *leaseRecordStore) createRecordFile(path string) error {
	if os.Mkdir(p.dir, 0o700) == nil {
		if err := durable.SyncDir(filepath.Dir(p.dir)); err != nil {
			return err
		}
	}
	return os.WriteFile(path, nil, 0o600)
}
