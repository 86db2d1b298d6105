package server

import (
	"cmp"
	"context"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/disk"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

// diskUsageTimeout is long enough for a node to scan all its files.
const diskUsageTimeout = 5 * time.Minute

func (n *Server) getDisks(r *http.Request) (any, error) {
	s := n.cluster.State()
	nodes := cluster.MemberIDs(s)
	if r.URL.Query().Get("node") != "" {
		id, err := n.nodeParam(r)
		if err != nil {
			return nil, err
		}
		nodes = []string{id}
	}
	disks, missing := rpc.OnEach(r.Context(), callDisk, n.cluster.Present, nodes, struct{}{}, n.localDiskUsage).Split()
	copyMirrorUsageToReplicas(disks)
	all := []api.NodeDisk{}
	for _, id := range nodes {
		d := disks[id]
		d.Node, d.Error, d.Services = s.NodeName(id), missing[id], append([]api.ServiceDisk{}, d.Services...)
		view.LabelDisks(s, d.Services)
		for _, mirror := range d.Mirrors {
			view.LabelDisks(s, mirror.Services)
		}
		all = append(all, d)
	}
	slices.SortFunc(all, func(a, b api.NodeDisk) int { return cmp.Compare(a.Node, b.Node) })
	return all, nil
}

func (n *Server) localDiskUsage(ctx context.Context, _ struct{}) (api.NodeDisk, error) {
	space, err := disk.SpaceAt(n.cfg.Dir)
	if err != nil {
		return api.NodeDisk{}, err
	}
	used := func(names ...string) (bytes int64) {
		for _, name := range names {
			if dir := filepath.Join(n.cfg.Dir, name); disk.Same(dir, n.cfg.Dir) {
				bytes += disk.Used(ctx, dir)
			}
		}
		return bytes
	}
	d := api.NodeDisk{Dir: n.cfg.Dir, Size: space.Size, Free: space.Free, Reserve: space.Free - space.Budget(),
		Store: used("store"), Unpacked: used("packages"), Logs: used("logs", "events", "raft", "samples"), Temporary: used("stage", "build", "run")}
	states, _ := fs.Glob(os.DirFS(n.cfg.Dir), "state/*/*") // Glob fails only for an invalid pattern
	for _, dir := range states {
		of := api.ServiceDisk{System: filepath.Base(filepath.Dir(dir)), Service: agent.ServiceOfState(filepath.Base(dir)), Bytes: used(dir)} // the size excludes other file systems that are mounted in the directory
		if of.Bytes > 0 {
			d.Data, d.Services = d.Data+of.Bytes, append(d.Services, of)
		}
	}
	for _, layer := range n.cfg.Agent.LayerDisks(ctx) {
		addContainerLayerUsage(&d, layer)
	}
	slices.SortStableFunc(d.Services, func(a, b api.ServiceDisk) int { return cmp.Compare(b.Bytes, a.Bytes) })
	d.Mirrors = n.cfg.Agent.MirrorDisks(ctx)
	d.Other = max(d.Size-d.Free-d.Data-d.Store-d.Unpacked-d.Logs-d.Temporary, 0)
	return d, ctx.Err()
}

// addContainerLayerUsage counts the writable layer of a container as data of its service.
func addContainerLayerUsage(d *api.NodeDisk, layer api.ServiceDisk) {
	d.Data += layer.Bytes
	i := slices.IndexFunc(d.Services, func(s api.ServiceDisk) bool { return s.System == layer.System && s.Service == layer.Service })
	if i < 0 {
		d.Services = append(d.Services, layer)
		return
	}
	d.Services[i].Bytes += layer.Bytes
	d.Services[i].Layer += layer.Layer
}

// copyMirrorUsageToReplicas sets the used bytes of each mirror replica to its primary's, because only the primary has the file system mounted.
func copyMirrorUsageToReplicas(disks map[string]api.NodeDisk) {
	used := map[string]int64{}
	for _, d := range disks {
		for _, m := range d.Mirrors {
			used[m.System] = max(used[m.System], m.Used)
		}
	}
	for _, d := range disks {
		for i, m := range d.Mirrors {
			d.Mirrors[i].Used = used[m.System]
		}
	}
}
