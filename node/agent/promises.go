package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	// noPromotionRequestInterval is how often a primary whose lease renewal is overdue asks its replicas to promise not to be promoted.
	noPromotionRequestInterval = time.Second
	// mirrorStartupGrace is how long a new agent keeps a mirror mounted without a lease. After an upgrade the agent replaces its helper processes,
	// which interrupts the mirror's link just when a slow machine is too busy to renew its lease.
	mirrorStartupGrace = 90 * time.Second
)

// noPromotionPromises tracks replicas' time-limited promises not to be promoted, which let a primary run without a lease; see package reconcile.
type noPromotionPromises struct {
	mu    sync.Mutex
	held  map[noPromotionPromiseKey]time.Duration // when each replica's promise not to be promoted expires, on the keeper.Boottime clock
	given map[string]time.Time                    // when this node last promised not to be promoted, by the server's key in State.Custody
}

type noPromotionPromiseKey struct{ component, node string }

// primariesSafeFromFailover reports, by State.Custody key, whether each primary on this node has its replicas' promises not to be promoted.
func (a *Agent) primariesSafeFromFailover() map[string]bool {
	p, all := &a.promises, map[string]bool{}
	p.mu.Lock()
	defer p.mu.Unlock()

	for component, nodes := range reconcile.Promisers(a.cfg.Replica.State(), a.cfg.Node) {
		all[component] = true
		for _, node := range nodes {
			all[component] = all[component] && a.host.boottime()+reconcile.LeaseTerm < p.held[noPromotionPromiseKey{component, node}]
		}
		if system, _, _ := state.SplitCustodyKey(component); state.IsMirror(component) && a.mirrorNeedsNoLease(system) {
			all[component] = true
		}
	}
	return all
}

// mirrorNeedsNoLease reports whether a mirror may serve without a lease. That risks no write, because a primary that has lost its replica completes
// none. The lease only limits stale reads.
func (a *Agent) mirrorNeedsNoLease(system string) bool {
	return a.Replication.Paired(system) || time.Since(a.lease.began) < mirrorStartupGrace && a.Replication.Mounted(system)
}

// requestNoPromotionPromises keeps asking replicas to promise not to be promoted whenever this node's lease is overdue, until ctx ends.
func (a *Agent) requestNoPromotionPromises(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for ; ctx.Err() == nil; wait.For(ctx, noPromotionRequestInterval) {
		if until, _ := a.lease.deadlines(); until-a.host.boottime() > reconcile.LeaseTTL-reconcile.LeaseEvery-leasePause {
			continue
		}
		for component, nodes := range reconcile.Promisers(a.cfg.Replica.State(), a.cfg.Node) {
			for _, node := range nodes {
				asking.Go(func() { a.requestNoPromotionPromise(ctx, noPromotionPromiseKey{component, node}) })
			}
		}
	}
}

func (a *Agent) requestNoPromotionPromise(ctx context.Context, of noPromotionPromiseKey) {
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

// Promise assures a primary's node that this node's replica will not be promoted for the duration of one lease.
func (a *Agent) Promise(component, primary string) error {
	p := &a.promises
	p.mu.Lock() // lock before reading State, so that no promise is given after awaitNoPromotionPromiseExpiry has looked
	defer p.mu.Unlock()
	if why := reconcile.CanPromise(a.cfg.Replica.State(), component, primary); why != "" {
		return errors.New(why)
	}
	p.given[component] = time.Now()
	return nil
}

// awaitNoPromotionPromiseExpiry waits until this node's last promise not to be promoted has expired. The previous agent may have given one just before it ended.
func (a *Agent) awaitNoPromotionPromiseExpiry(ctx context.Context, s *state.State, r state.Instance) error {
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
