// Package data copies the states of services between their modules and this node's store.
//
// A module dumps a state as files, and loads it from files. In between, the files are in a Stage. The caller chooses
// the Stage, so that two operations on one service can run concurrently:
//
//	STAGE/dump             what a module dumps
//	STAGE/facts            what the module saw while dumping, one file
//	STAGE/state            what is restored, until the module takes it; a warm copy lies beside it
//	STAGE/restoring.json   the snapshot that is replacing the state
//	STAGE/in-place         marks that the state's own files have become the warm copy, or that a host path is half restored
//
// When a state moves, the new node makes warm copies while the old instance still runs. So only the last changes are
// copied during the pause.
package data

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Config is what a Store needs.
type Config struct {
	Node    string               // this node's id
	Objects *snapshotstore.Store // where the states are kept
	// Fetch brings a tree into Objects, from whichever node has it.
	Fetch func(ctx context.Context, tree string, like snapshotstore.FetchOptions) error
	// Send brings a stream of objects of a component to Take of another node.
	Send func(ctx context.Context, node, component string, frames io.Reader) error
	Keys Keys // nil: snapshots are not encrypted
	Log  *slog.Logger
	// MakeRoom has history give way until so many bytes fit, as far as it can. Optional.
	MakeRoom func(ctx context.Context, bytes int64)
	// Stages is the directory of all stages, whose room is soon free again. Optional.
	Stages string
}

// Keys provides the keys that encrypt snapshots.
type Keys interface {
	// Key returns the key for new snapshots of a component, or nil if they are not encrypted. Afterwards Objects can
	// read all snapshots of the component.
	Key(ctx context.Context, component string) (*[32]byte, error)
	// All returns the keys of a component that this node can read.
	All(component string) [][32]byte
	// Use gives Objects the keys of all snapshots that this node may read.
	Use(s *state.State) error
}

// Store keeps the states of services on this node.
type Store struct {
	cfg    Config
	keyed  atomic.Bool  // Objects has the cluster's key
	stages locks.ByName // one piece of work at a time in each
	taken  sync.Map     // components: see Taken

	remotes     Remotes  // nil: all snapshots stay in the cluster
	warm        sync.Map // warmCopy by component
	surveys     sync.Map // by component, the *statedir.Survey of the scan that wrote its scan cache
	unsent      sync.Map // the keys are IDs of snapshots whose last changes have yet to reach their remote
	refused     sync.Map // refusal by component
	readThrough sync.Map // by Stage, the ID of the snapshot that PrepareLoad has just found whole
}

// New returns a Store.
func New(cfg Config) *Store { return &Store{cfg: cfg} }

// Target is the state of a service on this node, and what it takes to work on it.
type Target struct {
	Spec     state.InstanceSpec
	Instance activate.Instance // Spec as Module knows it
	Module   activate.Stateful
	Stage    Stage
	Mirror   *Mirror  // nil unless the state and Stage lie on one
	HostPath HostPath // zero unless Instance has one
	// Omit and Salvage are those of activate.Payload.
	Omit    func(what string)
	Salvage bool
	// At, unless it is zero, is the time to which Load recovers a chain.
	At time.Time
}

// UseKey gives the store the cluster's key and the snapshot keys, once State has them.
func (d *Store) UseKey(s *state.State) {
	if key := s.Cluster.StoreKey; len(key) == 32 && !d.keyed.Swap(true) {
		d.cfg.Objects.UseKeys([32]byte(key))
	}
	if d.cfg.Keys != nil {
		if err := d.cfg.Keys.Use(s); err != nil {
			d.cfg.Log.Warn("cannot read the encryption keys of snapshots", "err", err)
		}
	}
}

// Key returns the key that encrypts new snapshots of a component; nil: they are not encrypted.
func (d *Store) Key(ctx context.Context, component string) (*[32]byte, error) {
	if d.cfg.Keys == nil {
		return nil, nil
	}
	return d.cfg.Keys.Key(ctx, component)
}

// Fetch brings a snapshot here from whichever nodes have it, or from its remote.
func (d *Store) Fetch(ctx context.Context, s *state.State, snap state.Snapshot) error {
	return d.fetch(ctx, s, snap, false)
}

// Reach is Fetch for a snapshot that is only to be loaded or read. What a remote holds stays there, and is streamed then.
func (d *Store) Reach(ctx context.Context, s *state.State, snap state.Snapshot) error {
	return d.fetch(ctx, s, snap, d.isOnRemote(snap))
}

func (d *Store) fetch(ctx context.Context, s *state.State, snap state.Snapshot, outline bool) error {
	d.UseKey(s)
	key := snap.CustodyKey()
	if snap.Encrypted {
		if _, err := d.Key(ctx, key); err != nil {
			return err
		}
	}
	if snap.ID != "" {
		older, _ := knownRoots(s, key)
		if err := d.fetchTree(ctx, snap, snap.ID, snapshotstore.FetchOptions{Name: key, Older: older, Outline: outline}); err != nil {
			return err
		}
	}
	if err := d.fetchFacts(ctx, snap); err != nil || d.cfg.Keys == nil || s.Nodes.At(snap.Node).Server {
		return err
	}
	if outline { // a stream checks the keys itself
		snap.ID = ""
	}
	for _, root := range []string{snap.ID, snap.Facts} { // a worker may have named any
		if id, err := snapshotstore.ParseID(root); err == nil {
			if err := d.cfg.Objects.CheckKeys(ctx, id, d.cfg.Keys.All(key)...); err != nil {
				return fmt.Errorf("fetch snapshot %d of %s, taken on %s: %w", snap.Generation, snap.Service, s.NodeName(snap.Node), err)
			}
		}
	}
	return nil
}

func (d *Store) fetchFacts(ctx context.Context, snap state.Snapshot) error {
	if snap.Facts == "" {
		return nil
	}
	return d.fetchTree(ctx, snap, snap.Facts, snapshotstore.FetchOptions{})
}

// Has reports whether all of a snapshot is in this node's store.
func (d *Store) Has(ctx context.Context, snap state.Snapshot) (bool, error) {
	id, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return false, err
	}
	return d.cfg.Objects.HasTree(ctx, id)
}

// knownRoots returns the roots of a state's newest snapshots, newest first. An unchanged state matches one of them.
func knownRoots(s *state.State, custodyKey string) (states, facts []snapshotstore.ID) {
	snaps := s.ComponentSnapshots(custodyKey)
	for _, snap := range slices.Backward(snaps[max(len(snaps)-20, 0):]) {
		if id, err := snapshotstore.ParseID(snap.ID); err == nil {
			states = append(states, id)
		}
		if id, err := snapshotstore.ParseID(snap.Facts); err == nil {
			facts = append(facts, id)
		}
	}
	return states, facts
}
