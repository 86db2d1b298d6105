package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/net/proxy"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

const (
	accessLogTimeout          = 10 * time.Second     // long, because a search may read a node's whole log
	maxAccessLogResponseBytes = 32 << 20             // size limit in bytes for the access log entries in one response
	maxAccessLogPageBytes     = rpc.MaxBody - 64<<10 // size limit in bytes for the access log entries from one node
	cursorStartTimeKey        = "_"                  // key of the first request's time in a cursor; no node can have this name
)

type accessLogQuery struct {
	accesslog.Query
	// Cursors has each node's position by its name, and under cursorStartTimeKey the time of the first request.
	Cursors url.Values
}

type accessLogPage struct {
	Entries   []accesslog.Entry
	End       accesslog.Cursor
	Truncated bool
}

func parseAccessLogQuery(r *http.Request, s *state.State) (q accessLogQuery, err error) {
	v := r.URL.Query()
	if q.System, q.Service = cluster.SystemOf(v.Get("system")), v.Get("service"); v.Get("all") != "" {
		if q.System = ""; !access.MaySeeAll(r.Context(), s) {
			return q, &api.Error{Code: api.CodeDenied, Message: "refused: you have access to only some systems, so you cannot read the access log of all systems", Hint: "Specify a system with --system."}
		}
	} else if !s.Systems.Has(q.System) {
		return q, noIngressError(q.System, "")
	}
	if text := v.Get("host"); text != "" {
		if q.Host, err = config.CanonicalHost(text); err != nil {
			return q, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.100q is not a valid host name: %v", text, err)}
		}
	}
	if q.Cursors, err = url.ParseQuery(v.Get("after")); err != nil || len(q.Cursors) > 0 && !q.Cursors.Has(cursorStartTimeKey) {
		return q, &api.Error{Code: api.CodeUsage, Message: "the parameter after must be the cursor of an earlier response"}
	}
	if q.SlowerThan, err = durationParam(r, "slower_than"); err != nil {
		return q, err
	}
	var badTail, badStatus error
	q.Limit, badTail = intParam(r, "tail", 100)
	q.MinStatus, badStatus = intParam(r, "status", 0)
	q.Since, err = timeParam(r, "since")
	q.Limit = min(q.Limit, accesslog.MaxRead)
	return q, cmp.Or(badTail, badStatus, err)
}

// getAccessLog collects the ingress's access log from all nodes, because any of them may have served the system once.
func (n *streams) getAccessLog(r *http.Request) (any, error) {
	s, began := n.cluster.State(), time.Now()
	q, err := parseAccessLogQuery(r, s)
	nodes := cluster.MemberIDs(s)
	if err == nil && r.URL.Query().Get("node") != "" {
		nodes = make([]string, 1)
		nodes[0], err = nodeParam(r, n.cluster)
	}
	if err != nil {
		return nil, err
	}
	pages, missing := rpc.OnEach(r.Context(), callAccessLog, n.cluster.Present, nodes, q, n.localAccessLog).Split()
	if !q.Cursors.Has(cursorStartTimeKey) {
		q.Cursors.Set(cursorStartTimeKey, strconv.FormatInt(began.UnixMilli(), 10))
	}
	out := mergeAccessLogs(s, q, pages)
	for id, why := range missing {
		if !s.Nodes.At(n.cluster.Self).Server {
			why = "only a manager node may read its access log"
		}
		out.Missing[s.NodeName(id)] = why
	}
	return out, nil
}

func mergeAccessLogs(s *state.State, q accessLogQuery, pages map[string]accessLogPage) api.AccessLog {
	out, all := api.AccessLog{Missing: map[string]string{}}, []api.AccessEntry{}
	for _, id := range state.SortedKeys(pages) {
		q.Cursors.Set(s.NodeName(id), strconv.FormatInt(int64(pages[id].End), 10))
		out.Truncated = out.Truncated || pages[id].Truncated
		for _, e := range pages[id].Entries {
			all = append(all, toAPIAccessLogEntry(s, id, e))
		}
	}
	ended := func(e api.AccessEntry) time.Time { return e.At.Add(time.Duration(e.Seconds * float64(time.Second))) }
	slices.SortStableFunc(all, func(a, b api.AccessEntry) int { return ended(a).Compare(ended(b)) })
	out.Entries, out.Cursor = newestEntriesThatFit(all[max(0, len(all)-q.Limit):], maxAccessLogResponseBytes), q.Cursors.Encode()
	out.Truncated = out.Truncated || len(out.Entries) < len(all)
	return out
}

func toAPIAccessLogEntry(s *state.State, node string, e accesslog.Entry) api.AccessEntry {
	return api.AccessEntry{At: e.Time, Seconds: e.Duration.Seconds(), Node: s.NodeName(node), ID: e.ID, Client: e.Client.String(), User: e.User,
		Protocol: e.Protocol, TLS: e.TLS, Method: e.Method, Host: e.Host, Path: e.Path, Status: e.Status, RequestBytes: e.RequestBytes,
		ResponseBytes: e.ResponseBytes, UserAgent: e.UserAgent, System: e.System, Site: e.Site, Service: e.Service, Upstream: s.NodeName(e.Upstream),
		Retries: e.Retries, Failure: string(e.Failure), WaitSeconds: e.Wait.Seconds()}
}

func (n *streams) localAccessLog(_ context.Context, q accessLogQuery) (accessLogPage, error) {
	if position, err := strconv.ParseUint(q.Cursors.Get(n.cluster.Name), 10, 63); err == nil {
		q.After = accesslog.Cursor(position)
	} else if began, err := strconv.ParseInt(q.Cursors.Get(cursorStartTimeKey), 10, 64); err == nil { // the node has no cursor yet, because it has not answered before
		q.Since = time.UnixMilli(began)
	}
	q.Limit = max(q.Limit, 1) // a limit of 0 would mean all entries
	entries, end, err := accesslog.Read(proxy.Home(n.dir).AccessLog(), q.Query)
	fitting := newestEntriesThatFit(entries, maxAccessLogPageBytes)
	return accessLogPage{fitting, end, len(entries) == q.Limit || len(fitting) < len(entries)}, err
}

// newestEntriesThatFit returns the newest entries whose JSON fits into limit bytes, so that requests with long paths cannot make a response too large.
func newestEntriesThatFit[T any](entries []T, limit int) []T {
	size := 0
	for i, e := range slices.Backward(entries) {
		encoded, _ := json.Marshal(e) // cannot fail, because the entry was decoded from JSON
		if size += len(encoded); size > limit {
			return entries[i+1:]
		}
	}
	return entries
}
