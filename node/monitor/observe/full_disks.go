package observe

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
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
	if err != nil || !space.FileSystem().IsFull() {
		return health.FullDisk{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ObservePatience/2)
	defer cancel()
	d := health.FullDisk{FileSystem: space.FileSystem(), Files: n.fullDisk.latest(ctx, n.Agent.ServiceFiles)}
	d.Files = d.Largest()
	return d, nil
}
