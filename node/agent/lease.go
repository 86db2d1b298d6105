package agent

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A node with exclusive instances has one lease. It renews the lease with the leader every two seconds, and passes the deadline to its
// keeper. The keeper stops processes at the deadline, with or without an agent. The agent stops exclusive instances that have no process,
// such as a database in a server. Limitation: if the agent is dead, those stay reachable on a partitioned node.

const (
	// leaseTry is the timeout of one lease request. The answer waits for up to two commits, so a short timeout would fail on slow disks.
	// A change of the leader ends the request at once.
	leaseTry = 2 * time.Second
	// leasePause is the time between a failed request and the next one.
	leasePause = 250 * time.Millisecond
)

// lease is this node's lease.
type lease struct {
	mu    sync.Mutex
	why   string        // why the last renewal failed; "" if it succeeded
	until time.Duration // on keeper.Boottime: what the keeper was told; 0: nothing
}

func (l *lease) set(until time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.until, l.why = until, ""
}

// failed remembers why the lease could not be renewed, and reports whether that is news.
func (l *lease) failed(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	news := l.why != err.Error()
	l.why = err.Error()
	return news
}

// lacking returns why exclusive instances may not be started; "" when they may.
func (l *lease) lacking() string {
	if l.held() {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return "its node has no lease: " + cmp.Or(l.why, "no leader has granted one yet")
}

// left returns how long exclusive instances may still be started; not positive: they may not.
func (l *lease) left() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until - reconcile.LeaseTerm - keeper.Boottime()
}

// held reports whether exclusive instances may be started.
func (l *lease) held() bool { return l.left() > 0 }

// atMost returns d, or the time left on the lease if that is shorter, so that its expiry is handled on time.
func (l *lease) atMost(d time.Duration) time.Duration {
	if left := l.left(); left > 0 {
		return min(d, left)
	}
	return d
}

// lapsed reports whether the lease has expired. It returns true once per expiry.
func (l *lease) lapsed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	over := l.until > 0 && l.until-reconcile.LeaseTerm <= keeper.Boottime()
	if over {
		l.until = 0
	}
	return over
}

// renew requests the lease once. The lease counts from before the request.
func (l *lease) renew(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithTimeout(ctx, l.atMost(leaseTry))
	defer cancel()
	until := keeper.Boottime() + reconcile.LeaseTTL
	if err := cfg.AskLease(ctx, cfg.Replica.State().Nodes.At(cfg.Node).Epoch); err != nil {
		return err
	}
	err := cfg.Keeper.Renew(ctx, LeaseUntil(until))
	if err != nil {
		return err
	}
	l.set(until)
	return nil
}

// holdLease renews the lease while this node has exclusive instances. If the lease expires, it stops those that the keeper cannot.
func (a *Agent) holdLease(ctx context.Context) {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	for ctx.Err() == nil {
		if s, began := a.cfg.Replica.State(), time.Now(); !a.instances.traits(s).exclusive || !reconcile.NeedsLease(s, a.cfg.Node) {
			a.lease.set(0)
			wait.Rest(ctx, began)
			wait.Until(ctx, time.Time{}, changed)
			continue
		}
		held, asked := a.lease.held(), time.Now()
		if err := a.lease.renew(ctx, a.cfg); err == nil {
			if !held {
				a.wake()
			}
			wait.Until(ctx, asked.Add(reconcile.LeaseEvery)) // the lease, too, counts from the request
			continue
		} else if a.lease.failed(err) {
			a.cfg.Log.Info("renewing the lease", "err", err)
		}
		if a.lease.lapsed() {
			a.stopUnleased(ctx)
		}
		wait.For(ctx, a.lease.atMost(leasePause))
	}
}

// stopUnleased stops the exclusive instances that have no process, and says what happened. The instances stay as they are: when
// there is a lease again, Next has them started in place.
func (a *Agent) stopUnleased(ctx context.Context) {
	s := a.cfg.Replica.State()
	a.cfg.Log.Warn("the lease is not renewed: exclusive services end here")
	a.cfg.Emit(api.Event{Kind: "lease", Message: "no leader has renewed this node's lease: its exclusive services are stopped until one does"})
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		m := a.modules.of(r.Spec.Type)
		if !r.Exclusive || r.Phase != state.Active || m == nil || m.underKeeper || !a.own.reserve(r.Key, reconcile.StepStop) {
			continue
		}
		a.steps.Go(func() {
			defer a.wake()
			defer a.release(r.Key)
			ctx, cancel := context.WithTimeout(ctx, reconcile.LeaseTTL)
			defer cancel()
			if err := a.instances.stop(ctx, a.instances.of(s, r.InstanceSpec, r.Claim)); err != nil {
				a.cfg.Log.Warn("stopping for lack of a lease", "service", r.Service, "err", err)
			}
		})
	}
}
