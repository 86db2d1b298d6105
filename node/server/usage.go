package server

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

const defaultUsageReportPeriods = 60

// nodeParam returns the id of the node that a request names, or of this one.
func nodeParam(r *http.Request, c *cluster.Client) (string, error) {
	name := cmp.Or(r.URL.Query().Get("node"), c.Name)
	if name == c.Name {
		return c.Self, nil
	}
	node, ok := c.State().NodeByName(name)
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
	return n.cfg.Observer.Usage(r.Context(), s, visibleSystemFilter(r, s)), nil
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
	return n.cfg.Observer.UsageHistory(r.Context(), s, of, nodes), nil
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
		id, err := nodeParam(r, n.cluster)
		return of, []string{id}, err
	}
	return of, cluster.MemberIDs(s), nil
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
	return n.cfg.Observer.UsageReport(r.Context(), s, q, nodes), nil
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

func (n *Server) getDisks(r *http.Request) (any, error) {
	s := n.cluster.State()
	nodes := cluster.MemberIDs(s)
	if r.URL.Query().Get("node") != "" {
		id, err := nodeParam(r, n.cluster)
		if err != nil {
			return nil, err
		}
		nodes = []string{id}
	}
	return n.cfg.Observer.Disks(r.Context(), s, nodes), nil
}
