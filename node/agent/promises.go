package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/api/rpc"
)

const (
	// promiseEvery is how often a primary asks its replicas while the renewal of its lease is overdue.
	promiseEvery = time.Second
	// settlingTime is how long a new agent keeps a mounted mirror without a lease. After an upgrade it replaces keeper, proxy and
	// relay, which interrupts the mirror's link just when a slow machine is too busy to renew its lease.
	settlingTime = 90 * time.Second
)

// promises are those of replicas not to be promoted: see package reconcile.
type promises struct {
	mu    sync.Mutex
	held  map[promise]time.Duration // their ends, on keeper.Boottime
	given map[string]time.Time      // by component
}

type promise struct{ component, node string }

// promised returns the components whose primaries on this node have all the promises that they need.
func (a *Agent) promised() map[string]bool {
	p, all := &a.promises, map[string]bool{}
	p.mu.Lock()
	defer p.mu.Unlock()

	for component, nodes := range reconcile.Promisers(a.cfg.Replica.State(), a.cfg.Node) {
		all[component] = true
		for _, node := range nodes {
			all[component] = all[component] && a.host.boottime()+reconcile.LeaseTerm < p.held[promise{component, node}]
		}
		if system, _, _ := state.SplitCustodyKey(component); state.IsMirror(component) && a.mirrorNeedsNoLease(system) {
			all[component] = true
		}
	}
	return all
}

// mirrorNeedsNoLease risks no write, because a primary that has lost its replica completes none. The lease only bounds stale reads.
func (a *Agent) mirrorNeedsNoLease(system string) bool {
	return a.Replication.Paired(system) || time.Since(a.lease.began) < settlingTime && a.Replication.Mounted(system)
}

// askPromises works until ctx ends.
func (a *Agent) askPromises(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for ; ctx.Err() == nil; wait.For(ctx, promiseEvery) {
		if until, _ := a.lease.deadlines(); until-a.host.boottime() > reconcile.LeaseTTL-reconcile.LeaseEvery-leasePause {
			continue
		}
		for component, nodes := range reconcile.Promisers(a.cfg.Replica.State(), a.cfg.Node) {
			for _, node := range nodes {
				asking.Go(func() { a.askPromise(ctx, promise{component, node}) })
			}
		}
	}
}

func (a *Agent) askPromise(ctx context.Context, of promise) {
	ctx, cancel := context.WithTimeout(ctx, leaseTry)
	defer cancel()
	until := a.host.boottime() + reconcile.LeaseTTL
	if _, err := rpc.Ask(ctx, rpc.Promise, a.cfg.Peers, of.node, rpc.Text(of.component)); err != nil {
		a.cfg.Log.Debug("cannot get a promise from a replica that it will not become the primary", "component", of.component, "err", err)
		return
	}
	p := &a.promises
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held[of] = max(p.held[of], until)
	a.wake()
}

// Promise tells the node of a primary that this node's replica will not take its place for the time of a lease.
func (a *Agent) Promise(component, primary string) error {
	p := &a.promises
	p.mu.Lock() // before State is read, so that no promise follows awaitPromise
	defer p.mu.Unlock()
	if why := reconcile.CanPromise(a.cfg.Replica.State(), component, primary); why != "" {
		return errors.New(why)
	}
	p.given[component] = time.Now()
	return nil
}

// awaitPromise waits out this node's last promise. The previous agent may have given one until this one began.
func (a *Agent) awaitPromise(ctx context.Context, s *state.State, r state.Instance) error {
	if !reconcile.AwaitsPromise(s, r.InstanceSpec) {
		return nil
	}
	a.promises.mu.Lock()
	last, gave := a.promises.given[r.CustodyKey()]
	a.promises.mu.Unlock()
	if !gave {
		last = a.lease.began
	}
	wait.Until(ctx, last.Add(reconcile.FenceAfter+lapsePatience))
	return ctx.Err()
}
