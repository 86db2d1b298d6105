package observe

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const usageReportTimeout = 20 * time.Second // long, because a node may read a whole week of samples

// Usage asks all nodes what they and their instances use now.
func (n *Observer) Usage(ctx context.Context, s *state.State, shown func(system string) bool) api.Usage {
	readings, missing := rpc.OnEach(ctx, callUsage, n.Cluster.Present, cluster.MemberIDs(s), struct{}{}, n.localUsage).Split()
	out := usage.Join(s, readings, missing, shown)
	out.At = time.Now().UTC()
	for i, in := range out.Instances {
		out.Instances[i].Label = view.Labels(s, in.System).Services[in.Service]
	}
	return out
}

func (n *Observer) localUsage(ctx context.Context, _ struct{}) (usage.Reading, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.ObservePatience/2) // the timeout is short, because a slightly old reading is better than a late answer
	defer cancel()
	return n.Meter.Read(ctx), nil
}

// UsageHistory asks nodes for the recent samples of a service, or of their machines.
func (n *Observer) UsageHistory(ctx context.Context, s *state.State, of usage.Service, nodes []string) api.UsageHistory {
	out := api.UsageHistory{Times: usage.Times(time.Now()), Series: []api.UsageSeries{}, Missing: map[string]string{}}
	query := usage.Query{Of: of, Ago: time.Since(time.Unix(out.Times[usage.Points-1], 0))}
	answers, missing := rpc.OnEach(ctx, callUsageHistory, n.Cluster.Present, nodes, query, n.localUsageHistory).Split()
	for id, series := range answers {
		if series.Node = s.NodeName(id); usage.Fits(series) {
			out.Series = append(out.Series, series)
		}
	}
	slices.SortFunc(out.Series, func(a, b api.UsageSeries) int { return cmp.Compare(a.Node, b.Node) })
	instances := s.ServiceInstances(of.System, of.Name)
	for id, why := range missing {
		if len(nodes) == 1 || slices.ContainsFunc(instances, func(r state.Instance) bool { return r.Node == id }) {
			out.Missing[s.NodeName(id)] = why
		}
	}
	return out
}

func (n *Observer) localUsageHistory(_ context.Context, q usage.Query) (api.UsageSeries, error) {
	return n.Meter.History(q), nil
}

// UsageReport joins the reports of nodes.
func (n *Observer) UsageReport(ctx context.Context, s *state.State, q usage.ReportQuery, nodes []string) api.UsageReport {
	reports, missing := rpc.OnEach(ctx, callUsageReport, n.Cluster.Present, nodes, q, n.localUsageReport).Split()
	return usage.JoinReports(s, q, reports, missing)
}

func (n *Observer) localUsageReport(ctx context.Context, q usage.ReportQuery) (usage.Report, error) {
	_, _ = n.localUsage(ctx, struct{}{}) // takes a fresh measurement, so that the report extends to now
	return n.Meter.Report(ctx, q)
}

// MemoryUseByService returns the memory in bytes that the largest instance of each service uses. Nodes that do not answer are left out.
func (n *Observer) MemoryUseByService(ctx context.Context, system string) map[string]int64 {
	s := n.Cluster.State()
	readings, _ := rpc.OnEach(ctx, callUsage, n.Cluster.Present, cluster.MemberIDs(s), struct{}{}, n.localUsage).Split()
	used := map[string]int64{}
	for r := range s.SystemRefs(system) {
		if bytes := readings[r.Node].Instances[r.Key].Used.Memory; bytes != nil {
			used[r.Service] = max(used[r.Service], int64(*bytes))
		}
	}
	return used
}

// diskUsageTimeout is long enough for a node to scan all its files.
const diskUsageTimeout = 5 * time.Minute

// Disks asks nodes what fills their disks.
func (n *Observer) Disks(ctx context.Context, s *state.State, nodes []string) []api.NodeDisk {
	disks, missing := rpc.OnEach(ctx, callDisk, n.Cluster.Present, nodes, struct{}{}, n.localDiskUsage).Split()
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
	return all
}

func (n *Observer) localDiskUsage(ctx context.Context, _ struct{}) (api.NodeDisk, error) {
	space, err := disk.SpaceAt(n.Dir)
	if err != nil {
		return api.NodeDisk{}, err
	}
	used := func(names ...string) (bytes int64) {
		for _, name := range names {
			if dir := filepath.Join(n.Dir, name); disk.Same(dir, n.Dir) {
				bytes += disk.Used(ctx, dir)
			}
		}
		return bytes
	}
	system := space.FileSystem()
	d := api.NodeDisk{Dir: n.Dir, Size: space.Size, Free: space.Free, Reserve: space.Free - space.Budget(), Inodes: system.Size.Inodes, InodesFree: system.Free.Inodes,
		Store: used("store"), Unpacked: used("packages"), Logs: used("logs", "events", "raft", "samples", disk.SpareDir), Temporary: used("stage", "build", "run") + n.Agent.UnwantedLayerBytes(ctx)}
	for _, files := range n.Agent.ServiceFiles(ctx) {
		if files.Bytes > 0 && files.Kind != health.FilesOfHostPath { // host paths may be shared, and count as other files of the machine
			addServiceFiles(&d, files)
		}
	}
	slices.SortStableFunc(d.Services, func(a, b api.ServiceDisk) int { return cmp.Compare(b.Bytes, a.Bytes) })
	d.Mirrors = n.Agent.MirrorDisks(ctx)
	d.Other = max(d.Size-d.Free-d.Data-d.Store-d.Unpacked-d.Logs-d.Temporary, 0)
	return d, ctx.Err()
}

// addServiceFiles adds files to the row of their service. The writable layer of a container counts as data.
func addServiceFiles(d *api.NodeDisk, files health.ServiceFiles) {
	d.Data += files.Bytes
	i := slices.IndexFunc(d.Services, func(s api.ServiceDisk) bool { return s.System == files.System && s.Service == files.Service })
	if i < 0 {
		i, d.Services = len(d.Services), append(d.Services, api.ServiceDisk{System: files.System, Service: files.Service})
	}
	row := &d.Services[i]
	row.Bytes, row.Inodes = row.Bytes+files.Bytes, row.Inodes+files.Inodes
	if files.Kind != health.FilesOfData {
		row.Layer += files.Bytes
	}
	if files.Kind == health.FilesLeftByMove {
		row.LeftByMove += files.Bytes
	}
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
