package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/access"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/internal/net/proxy"
	"github.com/isonomia-mesh/isonomia/node/view"
)

const (
	usageReportTimeout        = 20 * time.Second // long, because a node may read a whole week of samples
	defaultUsageReportPeriods = 60
)

func (n *Server) newUsageMeter() *usage.Meter {
	return usage.New(usage.Config{Node: n.cluster.Self, State: n.cluster.State, Measure: n.cfg.Agent.Measure, Dir: filepath.Join(n.cfg.Dir, "samples"), Log: n.cfg.Log,
		Disk: func() (size, free int64) {
			space := n.cluster.Replica.Disk.Space()
			return space.Size, space.Free
		},
		Ingress: func(ctx context.Context) accesslog.Stats {
			stats, _ := proxy.Home(n.cfg.Dir).Stats(ctx) // on an error, the proxy's next answer includes these requests
			return stats.Ingress
		}})
}

// nodeParam returns the id of the node that a request names, or of this one.
func (n *Server) nodeParam(r *http.Request) (string, error) {
	name := cmp.Or(r.URL.Query().Get("node"), n.cluster.Name)
	if name == n.cluster.Name {
		return n.cluster.Self, nil
	}
	node, ok := n.cluster.State().NodeByName(name)
	if !ok || node.Left {
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %.80q", name), Hint: "See isonomia members."}
	}
	return node.ID, nil
}

func visibleSystemFilter(r *http.Request, s *state.State) func(system string) bool {
	only := r.URL.Query().Get("system")
	return func(system string) bool {
		return cmp.Or(only, system) == system && access.MaySee(r.Context(), s, system)
	}
}

func (n *Server) getUsage(r *http.Request) (any, error) {
	s := n.cluster.State()
	readings, missing := rpc.OnEach(r.Context(), callUsage, n.cluster.Present, cluster.MemberIDs(s), struct{}{}, n.localUsage).Split()
	out := usage.Join(s, readings, missing, visibleSystemFilter(r, s))
	out.At = time.Now().UTC()
	for i, in := range out.Instances {
		out.Instances[i].Label = view.Labels(s, in.System).Services[in.Service]
	}
	return out, nil
}

func (n *Server) localUsage(ctx context.Context, _ struct{}) (usage.Reading, error) {
	ctx, cancel := context.WithTimeout(ctx, cluster.ObservePatience/2) // the timeout is short, because a slightly old reading is better than a late answer
	defer cancel()
	return n.meter.Read(ctx), nil
}

// getUsageHistory asks all nodes about a service, because it may have run on any of them.
func (n *Server) getUsageHistory(r *http.Request) (any, error) {
	s := n.cluster.State()
	of, nodes, err := n.usageHistorySubject(r, s)
	if err != nil {
		return nil, err
	}
	if of.Name == "" && r.URL.Query().Get("node") == "" {
		return nil, &api.Error{Code: api.CodeUsage, Message: "the request specifies neither a service nor a node", Hint: "Add ?service=NAME or ?node=NAME."}
	}
	out := api.UsageHistory{Times: usage.Times(time.Now()), Series: []api.UsageSeries{}, Missing: map[string]string{}}
	query := usage.Query{Of: of, Ago: time.Since(time.Unix(out.Times[usage.Points-1], 0))}
	answers, missing := rpc.OnEach(r.Context(), callUsageHistory, n.cluster.Present, nodes, query, n.localUsageHistory).Split()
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
	return out, nil
}

// usageHistorySubject returns the service (or none, for a machine) whose usage a request asks for, and the nodes that may have its samples.
func (n *Server) usageHistorySubject(r *http.Request, s *state.State) (of usage.Service, nodes []string, err error) {
	q := r.URL.Query()
	if q.Get("service") != "" {
		of = usage.Service{System: cluster.SystemOf(q.Get("system")), Name: q.Get("service")}
	}
	switch {
	case !access.MaySee(r.Context(), s, of.System):
		return of, nil, &api.Error{Code: api.CodeDenied, Message: "refused: you may not see system " + of.System}
	case q.Get("node") != "":
		id, err := n.nodeParam(r)
		return of, []string{id}, err
	}
	return of, cluster.MemberIDs(s), nil
}

func (n *Server) localUsageHistory(_ context.Context, q usage.Query) (api.UsageSeries, error) {
	return n.meter.History(q), nil
}

func (n *Server) getUsageReport(r *http.Request) (any, error) {
	s := n.cluster.State()
	of, nodes, err := n.usageHistorySubject(r, s)
	if err != nil {
		return nil, err
	}
	q, err := parseUsageReportRange(r, time.Now())
	if err != nil {
		return nil, err
	}
	only := r.URL.Query().Get("system") // this system is added to q.Systems below, because it may have been undeployed and so be missing from State
	shown := visibleSystemFilter(r, s)
	q.Of = of
	q.All = only == "" && access.MaySeeAll(r.Context(), s)
	for system := range s.Systems.All() {
		q.Systems = append(q.Systems, system)
	}
	q.Systems = slices.DeleteFunc(append(q.Systems, only), func(system string) bool { return system == "" || !shown(system) })
	reports, missing := rpc.OnEach(r.Context(), callUsageReport, n.cluster.Present, nodes, q, n.localUsageReport).Split()
	return usage.JoinReports(s, q, reports, missing), nil
}

func (n *Server) localUsageReport(ctx context.Context, q usage.ReportQuery) (usage.Report, error) {
	_, _ = n.localUsage(ctx, struct{}{}) // takes a fresh measurement, so that the report extends to now
	return n.meter.Report(ctx, q)
}

// parseUsageReportRange parses a usage report's time range, and limits it to the period for which nodes keep samples.
func parseUsageReportRange(r *http.Request, now time.Time) (usage.ReportQuery, error) {
	since, badSince := timeParam(r, "since")
	until, badUntil := timeParam(r, "until")
	periods, badPeriods := intParam(r, "periods", 0)
	last, badLast := durationParam(r, "last")
	if err := cmp.Or(badSince, badUntil, badLast, badPeriods); err != nil {
		return usage.ReportQuery{}, err
	}
	if until.IsZero() || until.After(now) {
		until = now
	}
	if since.IsZero() {
		since = until.Add(-cmp.Or(last, time.Hour))
	}
	oldest := now.Add(-usage.Retention)
	switch {
	case !until.After(oldest):
		return usage.ReportQuery{}, &api.Error{Code: api.CodeUsage, Message: "the end time (until) is more than a week ago", Hint: "Nodes keep usage samples for one week."}
	case !since.Before(until):
		return usage.ReportQuery{}, &api.Error{Code: api.CodeUsage, Message: "the start time (since) must be in the past, and before the end time (until)",
			Hint: "The node's clock says " + now.UTC().Format(time.RFC3339) + "."}
	case since.Before(oldest):
		since = oldest
	}
	return usage.NewReportQuery(since, until, cmp.Or(periods, defaultUsageReportPeriods)), nil
}
