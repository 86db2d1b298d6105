package observe

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// fullDiskScanPause is how many times its own duration a scan is reused, since the leader asks every few seconds while a disk is full.
const fullDiskScanPause = 20

// fullDiskScan measures the services' files in the background, because a disk with millions of files takes longer than status may wait.
type fullDiskScan struct {
	mu      sync.Mutex    // guards the fields
	running chan struct{} // closed when the scan ends; nil if none is under way
	files   []health.ServiceFiles
	expires time.Time
}

// latest returns the result of a recent scan, or of a new one. If ctx ends first, it returns the result of the last scan.
func (c *fullDiskScan) latest(ctx context.Context, scan func(context.Context) []health.ServiceFiles) []health.ServiceFiles {
	c.mu.Lock()
	if c.running == nil && !time.Now().Before(c.expires) {
		c.running = make(chan struct{})
		go c.run(context.WithoutCancel(ctx), scan)
	}
	running := c.running
	c.mu.Unlock()
	if running != nil {
		wait.Until(ctx, time.Time{}, running)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.files
}

func (c *fullDiskScan) run(ctx context.Context, scan func(context.Context) []health.ServiceFiles) {
	ctx, cancel := context.WithTimeout(ctx, diskUsageTimeout)
	defer cancel()
	began := time.Now()
	files := scan(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.running)
	c.running, c.files, c.expires = nil, files, time.Now().Add(fullDiskScanPause*time.Since(began))
}

// askFullDisks asks the nodes whose disks are full what fills them. Nodes that do not answer are left out.
func (n *Observer) askFullDisks(ctx context.Context, s *state.State, nodes map[string]health.Node) map[string]health.FullDisk {
	full := slices.DeleteFunc(cluster.MemberIDs(s), func(id string) bool { return !state.IsDiskFull(nodes[id].Sick) })
	if len(full) == 0 {
		return nil
	}
	disks, _ := rpc.OnEach(ctx, callFullDisk, n.Cluster.Present, full, struct{}{}, n.localFullDisk).Split()
	return disks
}

func (n *Observer) localFullDisk(ctx context.Context, _ struct{}) (health.FullDisk, error) {
	space, err := disk.SpaceAt(n.Dir)
	system := space.FileSystem().AfterBeingFull() // only such nodes are asked
	if err != nil || !system.IsFull() {
		return health.FullDisk{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ObservePatience/2)
	defer cancel()
	d := health.FullDisk{FileSystem: system, Files: n.fullDisk.latest(ctx, n.measureFiles)}
	d.Files = d.Classified(n.Cluster.State(), n.Cluster.Self).Largest()
	return d, nil
}

// measureFiles measures everything on this node's disk that a user can delete.
func (n *Observer) measureFiles(ctx context.Context) []health.ServiceFiles {
	return slices.Concat(n.Agent.ServiceFiles(ctx), n.Agent.Garbage.AbandonedLogs(ctx), n.measureSnapshots(ctx))
}

// measureSnapshots asks the store, because snapshots are compressed and share data, so their recorded sizes do not tell what a deletion frees.
func (n *Observer) measureSnapshots(ctx context.Context) (all []health.ServiceFiles) {
	groups, kept := health.DeletableSnapshots(n.Cluster.State(), n.Cluster.Self)
	if len(groups) == 0 || !disk.Same(filepath.Join(n.Dir, "store"), n.Dir) {
		return nil
	}
	var roots [][]snapshotstore.ID
	for _, g := range groups {
		roots = append(roots, snapshotstore.ValidIDs(g.Trees))
	}
	sizes, err := n.Store.BytesBeyond(ctx, snapshotstore.ValidIDs(kept), roots)
	if err != nil {
		n.Log.Debug("cannot measure the snapshots on the full disk", "err", err)
		return nil
	}
	for i, g := range groups {
		g.Bytes = sizes[i]
		all = append(all, g.ServiceFiles)
	}
	return all
}
