package agent

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// While a service here has a limited lease, the node renews its own lease with the leader every two seconds, and passes the deadline to its
// keeper. The keeper stops processes when their term after that deadline is over, with or without an agent. The agent stops instances that
// have no process, such as a database in a server. Limitation: if the agent is dead, those stay reachable on a partitioned node.

const (
	// leaseTry is the timeout of one lease request. A change of the leader ends the request at once.
	leaseTry = 3 * time.Second
	// leasePause is the time between a failed request and the next one.
	leasePause = 250 * time.Millisecond
	// lapsePatience is how long a primary with replicas outlasts its lease, so that a machine that was paused can ask first.
	lapsePatience = leaseTry
)

// lease is this node's lease.
type lease struct {
	flushed atomic.Bool   // see flushLog
	began   time.Time     // when the agent started
	needs   chan struct{} // capacity 1: whether it is needed may have changed

	mu    sync.Mutex
	why   string        // why the last renewal failed; "" if it succeeded
	until time.Duration // on keeper.Boottime: what the keeper was told; 0: nothing
	// latest is like until, but outlives the keeper.
	latest time.Duration
}

func (l *lease) set(until time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until, l.latest, l.why = until, max(until, l.latest), ""
}

func (l *lease) review() {
	wait.Wake(l.needs)
}

func (l *lease) deadlines() (until, latest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until, l.latest
}

// failed remembers why the lease could not be renewed, and reports whether that is news.
func (l *lease) failed(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	news := l.why != err.Error()
	l.why = err.Error()
	return news
}

// lacking returns why an instance that needs the lease may not be started.
func (l *lease) lacking() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return "its node has no lease: " + cmp.Or(l.why, "no leader has granted one yet")
}

// leasedUntil returns the part of reconcile.Own that describes the leases, if the node's own lease ends at until.
func (a *Agent) leasedUntil(until time.Duration) reconcile.Own {
	own := reconcile.Own{Permits: a.terms.permits.currentRecords(), Promised: a.primariesSafeFromFailover()}
	if until > 0 {
		own.Lapsed = max(a.host.boottime()+reconcile.LeaseTerm-until, 0)
		own.Leased = own.Lapsed == 0
	}
	return own
}

// leased is leasedUntil for the lease that the keeper has.
func (a *Agent) leased() reconcile.Own {
	until, _ := a.lease.deadlines()
	return a.leasedUntil(until)
}

// mayRun reports whether the leases allow starting an instance now.
func (a *Agent) mayRun(r state.Instance) bool {
	return reconcile.MayRun(a.cfg.Replica.State(), r.InstanceSpec, a.leased())
}

// renewLease requests the node's lease once. The lease counts from before the request.
func (a *Agent) renewLease(ctx context.Context) error {
	if err := a.flushLog(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaseTry)
	defer cancel()
	until, self := a.host.boottime()+reconcile.LeaseTTL, a.cfg.Replica.State().Nodes.At(a.cfg.Node)
	if self.Down { // the leader may have it up again, but this State does not tell yet what was taken over
		return errors.New("the cluster has marked the node as down")
	}
	if err := a.cfg.AskLease(ctx, self.Epoch); err != nil {
		return err
	}
	if err := a.RenewKeeper(ctx, LeaseUntil(until)); err != nil {
		return err
	}
	a.gainLease(until)
	return nil
}

// gainLease notes a lease, from the leader or from the keeper, and wakes the instances that wait for one.
func (a *Agent) gainLease(until time.Duration) {
	held := a.leased().Leased
	if a.lease.set(until); !held {
		a.wake()
	}
}

// flushLog commits an empty entry before the first lease since the machine's boot. A SwitchOff from before may still
// wait for a slow disk. It ends all limited leases at once, so it must not follow a new one.
func (a *Agent) flushLog(ctx context.Context) error {
	s := a.cfg.Replica.State()
	if _, latest := a.lease.deadlines(); latest > 0 || a.lease.flushed.Load() || a.isSoleVoter() {
		return nil
	}
	_, err := a.cfg.Replica.Propose(ctx, state.HoldLeases{Node: a.cfg.Node, Epoch: s.Nodes.At(a.cfg.Node).Epoch})
	a.lease.flushed.Store(err == nil)
	return err
}

func (a *Agent) isSoleVoter() bool { return a.cfg.SoleVoter != nil && a.cfg.SoleVoter() }

func (a *Agent) needsLease() bool {
	if a.terms.changing.Load() { // the keeper may have a shorter term than the permits, for as long as the disk takes
		return true
	}
	s, permits := a.cfg.Replica.State(), a.terms.permits.currentRecords()
	return (len(permits) > 0 || a.instances.traits(s).exclusive) && permits.NeedLease(s, a.cfg.Node)
}

// holdLease renews the node's lease whenever it is needed.
func (a *Agent) holdLease(ctx context.Context) {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	a.resumeLeaseFromKeeper(ctx) // else flushLog may take a new agent for a new boot
	for ctx.Err() == nil {
		if began := time.Now(); a.needsLease() {
			a.renewWhileNeeded(ctx)
		} else {
			wait.Rest(ctx, began)
			wait.Until(ctx, time.Time{}, changed, a.lease.needs)
		}
	}
}

func (a *Agent) renewWhileNeeded(ctx context.Context) {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch.Go(func() { a.watchLapses(ctx) })
	watch.Go(func() { a.requestNoPromotionPromises(ctx) })
	for ctx.Err() == nil && a.needsLease() {
		next := time.Now().Add(reconcile.LeaseEvery) // the lease, too, counts from the request
		if err := a.renewLease(ctx); err != nil {
			if next = time.Now().Add(leasePause); a.lease.failed(err) {
				a.cfg.Log.Info("cannot renew this node's lease; will try again", "err", err)
			}
		}
		wait.Until(ctx, next)
	}
}

// watchLapses tells of each running instance whose lease is over, and stops those that the keeper cannot. State stays
// as it is: when there is a lease again, Next has them started in place.
func (a *Agent) watchLapses(ctx context.Context) {
	var stops sync.WaitGroup
	defer stops.Wait()
	wait.Until(ctx, a.lease.began.Add(reconcile.LeaseTTL-reconcile.LeaseTerm)) // time for the first request
	for told := map[string]time.Time{}; ctx.Err() == nil; {
		_, latest := a.lease.deadlines()
		s, own, over := a.cfg.Replica.State(), a.leasedUntil(latest), map[string]time.Time{}
		for key, r := range s.Specs.Refs(a.cfg.Node + "/") {
			phase := s.Instances.At(key).Phase
			if reconcile.MayRun(s, *r, own) || !a.own.process(key).Running && phase != state.Active {
				continue
			}
			meantToRun := phase == state.Active || phase == state.Starting || phase == state.Lost // one that was stopped has given up its lease
			if over[key] = cmp.Or(told[key], time.Now()); told[key].IsZero() && meantToRun {
				a.cfg.emit("lease", *r, "the service's lease has expired: the service cannot run on this node until the cluster's leader grants a new lease")
			}
			due := a.instances.othersWrite(*r) && r.Carrier == ""
			if reconcile.FailsOver(s, *r) {
				due = time.Since(over[key]) >= lapsePatience
			}
			if due && a.own.runs(key) && a.own.reserve(key, reconcile.StepKill) {
				stops.Go(func() { a.stopUnleased(ctx, s, *r) })
			}
		}
		told = over
		wait.For(ctx, max(min(latest-reconcile.LeaseTerm-a.host.boottime(), reconcile.LeaseEvery), leasePause))
	}
}

func (a *Agent) stopUnleased(ctx context.Context, s *state.State, r state.InstanceSpec) {
	defer a.wake()
	defer a.release(r.Key)
	if r.IsMirror() {
		if err := a.Replication.Abandon(ctx, r.System, "the node's lease has expired"); err != nil {
			a.cfg.Log.Warn("cannot close a mirrored disk whose lease has expired", "system", r.System, "err", err)
			wait.For(ctx, stopRetry)
			return
		}
	}
	if err := a.instances.stop(ctx, unwanted(a.instances.of(s, r, s.Instances.At(r.Key).Claim))); err != nil {
		a.cfg.Log.Warn("cannot stop a service whose lease has expired", "service", r.Service, "err", err)
		wait.For(ctx, stopRetry)
		return
	}
	a.own.ended(r.Key)
}
