package server

import (
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file joins the logs of several services or replicas on one node.

const (
	newLogScanInterval = time.Second
	// clockStepAtLeast is how far in the future a line must be to prove that the clock was set back since.
	clockStepAtLeast = 5 * time.Second
)

func (q logQuery) isOfOneService() bool { return q.service != "" && !strings.Contains(q.service, ",") }

func (q logQuery) forService(service string) logQuery {
	q.service = service
	return q
}

func (n *streams) checkServicesExist(q logQuery) error {
	if q.service == "" {
		if n.cluster.State().Systems.Has(q.system) || n.cluster.Raft.Leader() == "" {
			return nil
		}
		return &api.Error{Code: api.CodeNotFound, Message: "nothing is deployed as system " + q.system, Hint: "Specify another system with --system; isonomia status lists the systems."}
	}
	for service := range strings.SplitSeq(q.service, ",") {
		if err := n.knowsService(q.forService(service)); err != nil {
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
	asked, isListed := strings.Split(q.service, ","), map[string]bool{q.service: true}
	for _, f := range files {
		name, isLog := logs.NameOfFile(f.Name()) // the newest file is missing during a rotation
		one := q
		one.service, one.index = activate.SplitReplicaLogName(name)
		isAsked := slices.Contains(asked, one.service) || q.service == ""
		if isLog && !f.IsDir() && !logs.IsTemporary(name) && isAsked && !isListed[name] {
			all, isListed[name] = append(all, one), true
		}
	}
	return all
}

// localLogLines returns the lines of this node. Its marks end with one without a service.
func (n *streams) localLogLines(ctx context.Context, q logQuery) logLines {
	return func(yield func(api.LogLine) bool) {
		var all []logLines
		for _, one := range n.localLogs(q) {
			all = append(all, n.serviceLines(ctx, one))
		}
		for l := range q.tailOf(n.cluster.State(), mergeLogs(all, time.Now().Add(clockStepAtLeast))) {
			if !yield(l) {
				return
			}
		}
		if q.marks && ctx.Err() == nil {
			yield(api.LogLine{Node: n.cluster.Name})
		}
	}
}

// followLocalLogs sends the marks of this node's logs, and the lines after them. Several goroutines may call send.
func (n *streams) followLocalLogs(ctx context.Context, q logQuery, began time.Time, send func(api.LogLine) error) {
	var followers sync.WaitGroup
	defer followers.Wait()
	for followed, isFirst := map[string]bool{}, true; ctx.Err() == nil; wait.For(ctx, newLogScanInterval) {
		for _, one := range n.localLogs(q) {
			if followed[one.logName()] {
				continue
			}
			followed[one.logName()] = true
			var after logs.Position // a log that appears later is new
			if _, isKnown := q.cursor.PositionIn(n.markOf(one, 0)); isFirst || isKnown {
				after = n.startOfFollowing(one, began)
				_ = send(n.markOf(one, after)) // it fails only when the request has ended
			}
			followers.Go(func() { n.followService(ctx, one, after, send) })
		}
		if isFirst {
			isFirst, _ = false, send(api.LogLine{Node: n.cluster.Name})
		}
	}
}
