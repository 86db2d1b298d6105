package server

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file joins the logs of several services on one node.

const newLogScanInterval = time.Second

func (q logQuery) isOfOneService() bool { return q.service != "" && !strings.Contains(q.service, ",") }

func (q logQuery) forService(service string) logQuery {
	q.service = service
	return q
}

func (n *streams) checkServicesExist(ctx context.Context, q logQuery) error {
	if q.service == "" {
		if n.cluster.State().Systems.Has(q.system) || n.cluster.Raft.Leader() == "" {
			return nil
		}
		return &api.Error{Code: api.CodeNotFound, Message: "nothing is deployed as system " + q.system, Hint: "Specify another system with --system; isonomia status lists the systems."}
	}
	for service := range strings.SplitSeq(q.service, ",") {
		if err := n.knowsService(ctx, q.forService(service)); err != nil {
			return err
		}
	}
	return nil
}

func (n *streams) loggedServices(q logQuery) (services []string) {
	files, _ := os.ReadDir(agent.LogDir(n.dir, q.system)) // the directory is missing if nothing of this system has run on this node
	asked := strings.Split(q.service, ",")
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), ".log"); ok && !f.IsDir() && (q.service == "" || slices.Contains(asked, name)) {
			services = append(services, name)
		}
	}
	return services
}

func (n *streams) localLogLines(ctx context.Context, q logQuery) logLines {
	if q.isOfOneService() {
		return n.serviceLines(ctx, q)
	}
	q.until = cmp.Or(q.until, time.Now()) // all logs are cut off at the same time, from which a following client continues
	var all []logLines
	for _, service := range n.loggedServices(q) {
		all = append(all, n.serviceLines(ctx, q.forService(service)))
	}
	if q.tail >= tailAllLines {
		return mergeLogs(all)
	}
	return func(yield func(api.LogLine) bool) { slices.Values(lastLines(mergeLogs(all), q.tail))(yield) }
}

// followLocalLogs sends this node's log lines after the cursor's time, or from now on if it is zero. Several goroutines may call send.
func (n *streams) followLocalLogs(ctx context.Context, q logQuery, cursor time.Time, send func(api.LogLine) error) {
	after := streamResumeTime(cursor, time.Now())
	if q.isOfOneService() {
		n.followService(ctx, q, after, send)
		return
	}
	var followers sync.WaitGroup
	defer followers.Wait()
	for followed := map[string]bool{}; ctx.Err() == nil; wait.For(ctx, newLogScanInterval) {
		for _, service := range n.loggedServices(q) {
			if !followed[service] {
				followed[service] = true
				followers.Go(func() { n.followService(ctx, q.forService(service), after, send) })
			}
		}
	}
}
