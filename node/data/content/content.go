// Package content keeps packages and snapshots on the nodes that need them. It fetches them from other nodes, asks
// other nodes to keep copies, and removes unreferenced ones.
//
// Both are content-addressed trees of files, kept as objects in a node's store. A node that runs a package also unpacks
// it ("lays it out"):
//
//	DIR/ID        a package, read-only; it appears and vanishes by rename
//	DIR/.gc-ID    one that is being removed
//	DIR/.layers   the layers of images: see activate/image/rootfs
package content

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Replica is this node's copy of State, and what it knows of the raft servers.
type Replica interface {
	State() *state.State
	Read(context.Context) (*state.State, error) // State as new as the leader's
	Leader() string                             // id of a node, "" without a leader
	Servers() []raftfsm.Server
}

// Config is what a Store needs.
type Config struct {
	Node    string // this node's id
	Dir     string // where packages are laid out
	Objects *snapshotstore.Store
	Replica Replica
	Peers   *rpc.Client
	Probe   func(ctx context.Context, node string) error // returns nil if the node answers
	Asker   func(ctx context.Context) string             // id of the node that a request came from
	// Move renames the directory of a package, unless it is needed, and reports whether the package is gone from here. Nothing
	// begins to use the package meanwhile.
	Move func(pkg, to string, needed func() bool) (gone bool, err error)
	Log  *slog.Logger

	// Evict makes a remote the holder of a snapshot in place of this node, and returns its name; "" if there is none. Without
	// Evict and Emit, nothing gives way on a disk that fills.
	Evict func(context.Context, state.Snapshot) (remote string, err error)
	Emit  func(api.Event)
	// AnnounceRoom has this node tell the others now how much of its disk is free. Optional.
	AnnounceRoom func()
	// Stages is the directory of dumps and scratch instances. History does not give way to what will soon be gone.
	Stages string
}

// Store manages this node's packages and snapshots.
type Store struct {
	cfg       Config
	treeLocks locks.ByName // held while a tree is fetched
	dirLocks  locks.ByName // held while the directory of a package is made or removed
	unpacked  *rootfs.Store
	permits   *permits
	uploads   *uploadTracker
	wanted    chan diskSpaceRequest
	fetching  sync.Map // api.Transfer by the snapshotstore.ID of its tree
	receivers sync.Map // the keys are *string: the node of each AskToHold under way

	relieving sync.Mutex // guards relieved
	relieved  time.Time
}

// Open returns a Store, and removes the unfinished work of a killed agent. No package may be in use yet.
func Open(cfg Config) (*Store, error) {
	if err := sweep(cfg.Dir); err != nil {
		return nil, fmt.Errorf("sweep packages: %w", err)
	}
	c := &Store{cfg: cfg, permits: newPermits(), uploads: newUploadTracker(), wanted: make(chan diskSpaceRequest)}
	c.unpacked = &rootfs.Store{Dir: cfg.Dir, Objects: cfg.Objects, Room: c.checkRoomToUnpack, Size: c.packageSpace}
	return c, nil
}

// Run collects unreferenced data and, on a voter, fetches all deployed packages, until ctx ends.
func (c *Store) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() { c.collect(ctx) })
	loops.Go(func() { c.holdDeployed(ctx) })
	if c.cfg.Evict != nil {
		loops.Go(func() { c.runEviction(ctx) })
	}
	loops.Wait()
	return nil
}

// Fetch copies a tree into this node's store from any nodes that have it. It is cheap if the tree is already here.
func (c *Store) Fetch(ctx context.Context, tree string) error {
	return c.fetch(ctx, api.TransferPackage, tree, "", snapshotstore.FetchOptions{})
}

// FetchSnapshot is Fetch for a tree of a snapshot, which may resemble others.
func (c *Store) FetchSnapshot(ctx context.Context, tree string, opts snapshotstore.FetchOptions) error {
	return c.fetch(ctx, api.TransferSnapshot, tree, "", opts)
}

// fetch gets a tree from one node, or from any if from is "".
func (c *Store) fetch(ctx context.Context, kind api.TransferKind, tree, from string, opts snapshotstore.FetchOptions) error {
	id, err := snapshotstore.ParseID(tree)
	if err != nil {
		return fmt.Errorf("%s %q: %w", kind, tree, err)
	}
	if whole, err := c.cfg.Objects.HasTree(ctx, id); err == nil && whole {
		return nil
	}
	defer c.treeLocks.Lock(tree)()
	if err := c.fetchTreeWithResume(ctx, kind, id, from, opts); err != nil {
		return fmt.Errorf("fetch %s %.12s: %w", kind, tree, err)
	}
	return nil
}

// Unpack brings a package here and lays it out, whole or not at all.
func (c *Store) Unpack(ctx context.Context, pkg string) error { return c.unpack(ctx, pkg) }

// UnpackForProcess is Unpack that also lays an image out for a program which is no container.
func (c *Store) UnpackForProcess(ctx context.Context, pkg string) error {
	return c.unpack(ctx, pkg, rootfs.OneOwner)
}

func (c *Store) unpack(ctx context.Context, pkg string, more ...rootfs.Owners) error {
	if err := c.Fetch(ctx, pkg); err != nil {
		return err
	}
	id, err := snapshotstore.ParseID(pkg)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(c.path(pkg)); err != nil {
		c.MakeRoom(ctx, c.packageSize(id))
	}
	defer c.dirLocks.Lock(pkg)() // it may be on its way out
	for _, owners := range append(ownershipVariantsOn(c.cfg.Replica.State(), c.cfg.Node, pkg), more...) {
		if err := c.unpacked.Unpack(ctx, id, owners); err != nil {
			return err
		}
	}
	return nil
}

// Unpacked returns the store of this node's unpacked packages.
func (c *Store) Unpacked() *rootfs.Store { return c.unpacked }

// path returns where a package is laid out.
func (c *Store) path(pkg string) string { return filepath.Join(c.cfg.Dir, pkg) }

// votes reports whether this node is a voter, as far as it knows.
func (c *Store) votes() bool {
	return slices.ContainsFunc(c.cfg.Replica.Servers(), func(s raftfsm.Server) bool { return s.ID == c.cfg.Node && s.Voter })
}
