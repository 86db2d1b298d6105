package server

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file joins the logs of several services or replicas on one node.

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

func (q logQuery) logName() string { return activate.ReplicaLogName(q.service, q.index) }

// localLogs returns q for each log on this node that it asks for. The first log of a single service is among them even before it exists.
func (n *streams) localLogs(q logQuery) (all []logQuery) {
	if q.isOfOneService() {
		all = append(all, q)
	}
	files, _ := os.ReadDir(agent.LogDir(n.dir, q.system)) // the directory is missing if nothing of this system has run on this node
	asked := strings.Split(q.service, ",")
	for _, f := range files {
		name, isLog := strings.CutSuffix(f.Name(), ".log")
		one := q
		one.service, one.index = activate.SplitReplicaLogName(name)
		isAsked := slices.Contains(asked, one.service) || q.service == ""
		if isLog && !f.IsDir() && isAsked && name != q.service {
			all = append(all, one)
		}
	}
	return all
}

func (n *streams) localLogLines(ctx context.Context, q logQuery) logLines {
	asked := n.localLogs(q)
	if len(asked) == 1 {
		return n.serviceLines(ctx, asked[0])
	}
	until := cmp.Or(q.until, time.Now()) // all logs are cut off at the same time, from which a following client continues
	var all []logLines
	for _, one := range asked {
		one.until = until
		all = append(all, n.serviceLines(ctx, one))
	}
	if q.tail >= tailAllLines || q.containers {
		return mergeLogs(all)
	}
	return func(yield func(api.LogLine) bool) { slices.Values(lastLines(mergeLogs(all), q.tail))(yield) }
}

// followLocalLogs sends this node's log lines from start on. Several goroutines may call send.
func (n *streams) followLocalLogs(ctx context.Context, q logQuery, start logStart, send func(api.LogLine) error) {
	var followers sync.WaitGroup
	defer followers.Wait()
	for followed := map[string]bool{}; ctx.Err() == nil; wait.For(ctx, newLogScanInterval) {
		for _, one := range n.localLogs(q) {
			if !followed[one.logName()] {
				followed[one.logName()] = true
				followers.Go(func() { n.followService(ctx, one, start.of(one.logName()), send) })
			}
		}
	}
}
