package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// terms keeps the leases of this node's services the same in the log, on the disk and in the keeper.
type terms struct {
	permits  permits
	changing atomic.Bool // changeTerms is at work
	failures int         // of changeTerms, in a row

	mu   sync.Mutex // held while the keeper is told, so that an older table never replaces a newer one
	boot string     // of the keeper that was told
	told keeper.Extensions
	// ahead is the State of a peer that knew more at the start; nil once this node has caught up.
	ahead *state.State
}

// extensions returns what the keeper must know of the permits. A primary with replicas is for the agent to stop: it cannot
// acknowledge a commit once it is replaced, so it may outlive the agent.
func extensions(s *state.State, self string, all reconcile.Permits) keeper.Extensions {
	out := make(keeper.Extensions, len(all))
	for key, p := range all {
		term, revoked := all.Term(s, self, key)
		e := keeper.Extension{Revoked: revoked, Unlimited: cmp.Or(term, p.Term) == state.Unlimited || reconcile.OutlivesAgent(s, key)}
		if !e.Unlimited {
			e.Stop, e.Kill = reconcile.Extension(cmp.Or(term, p.Term), graceOf(s, key))
		}
		out[key] = e
	}
	return out
}

// graceOf returns the longest grace time of a service's instances.
func graceOf(s *state.State, key string) (grace time.Duration) {
	for _, r := range s.ServiceInstances(state.SplitLeaseKey(key)) {
		grace = max(grace, cmp.Or(r.Spec.Grace, types.Grace))
	}
	return cmp.Or(grace, types.Grace)
}

// extend tells the keeper the present terms, unless it has them.
func (a *Agent) extend(ctx context.Context) error {
	t := &a.terms
	t.mu.Lock()
	defer t.mu.Unlock()
	s := a.cfg.Replica.State()
	if t.ahead != nil && t.ahead.Newer(s) {
		s = t.ahead
	} else {
		t.ahead = nil
	}
	all, boot := extensions(s, a.cfg.Node, t.permits.all()), a.host.keeper.Boot()
	if t.told != nil && t.boot == boot && maps.Equal(all, t.told) {
		return nil
	}
	t.told = nil
	until, err := a.host.keeper.Extend(ctx, all)
	if err == nil {
		err = a.shareLease(ctx, until)
	}
	if err != nil {
		return err
	}
	t.told, t.boot = all, boot
	return nil
}

// resumeLease learns the lease of the agent before, if there was one, from the keeper.
func (a *Agent) resumeLease(ctx context.Context) {
	if len(a.terms.permits.all()) > 0 {
		_ = a.extend(ctx) // each turn of the loop tries again
	}
}

// shareLease lets a new agent learn the last granted lease from its keeper, and a new keeper from its agent. The terms count from it.
func (a *Agent) shareLease(ctx context.Context, keepers time.Duration) error {
	_, latest := a.lease.deadlines()
	if keepers == 0 && latest > 0 {
		if err := a.host.keeper.Renew(ctx, LeaseUntil(latest)); err != nil {
			return err
		}
	}
	a.gainLease(max(latest, min(keepers, a.host.boottime()+reconcile.LeaseTTL))) // the lease of an absence is about to be cut
	return nil
}

// RenewKeeper gives the keeper a lease that the cluster has granted. That thaws frozen services, so the keeper first
// learns which of them were taken over.
func (a *Agent) RenewKeeper(ctx context.Context, l keeper.Lease) error {
	if err := a.extend(ctx); err != nil && !errors.Is(err, keeper.ErrUnknownOp) {
		return err
	}
	return a.host.keeper.Renew(ctx, l)
}

// settleTerms begins the changes of leases that State asks for. own must be from a time when none was under way.
func (a *Agent) settleTerms(ctx context.Context, s *state.State, own reconcile.Own) {
	cmd, drop := reconcile.LeaseChanges(s, a.cfg.Node, own, a.isSoleVoter())
	if len(cmd.Items)+len(drop) == 0 {
		return
	}
	a.terms.changing.Store(true)
	a.lease.review()
	a.steps.Go(func() {
		defer a.wake()
		defer a.terms.changing.Store(false)
		if err := a.changeTerms(ctx, cmd, drop); err == nil {
			a.terms.failures = 0
		} else if ctx.Err() == nil {
			a.cfg.Log.Info("cannot change the lease durations of services yet", "err", err)
			a.terms.failures++
			wait.For(ctx, reconcile.Backoff(a.terms.failures)/10)
		}
	})
}

// changeTerms obeys shorter terms before it logs them, and longer ones after. With a keeper of an earlier release it
// logs nothing, so that the old rules hold.
func (a *Agent) changeTerms(ctx context.Context, cmd state.HoldLeases, drop []string) error {
	before := a.terms.permits.all()
	if slices.ContainsFunc(cmd.Items, func(item state.HeldLease) bool { return item.Term < before[item.Key].Term }) {
		if err := a.renewLease(ctx); err != nil { // a shorter term counts from the node's lease, which may be long over
			return err
		}
	}
	if err := a.terms.permits.lower(cmd.Items, drop); err != nil {
		return err
	}
	if err := a.extend(ctx); err != nil || len(cmd.Items) == 0 {
		return err
	}
	proposing, cancel := context.WithTimeout(ctx, commitPatience)
	defer cancel()
	res, err := a.cfg.Replica.Propose(proposing, cmd)
	if err != nil {
		return err
	}
	defer awaitIndex(ctx, a.cfg.Replica, res[0].Index)
	if err := res[0].Err(); err != nil {
		return err
	}
	return errors.Join(a.terms.permits.raise(cmd.Items, res[0].Index), a.extend(ctx))
}

// commitPatience allows for disks on which each sync takes ten seconds.
const commitPatience = 2 * time.Minute

// mark writes the marks that a step needs, and reports whether it may go on.
func (a *Agent) mark(ctx context.Context, s *state.State, st reconcile.Step, r state.Instance) bool {
	keys := reconcile.Marks(s, st)
	if len(keys) == 0 {
		return true
	}
	err := a.terms.permits.mark(keys, max(r.Claim, s.Index))
	if err == nil || st.Kind == reconcile.StepStop { // a stop gives nothing away, and must work on a read-only disk
		return true
	}
	a.stateFailed(ctx, r, reconcile.Failure{Claim: r.Claim}, "recording the ownership of its data on this node's disk", err)
	return false
}
