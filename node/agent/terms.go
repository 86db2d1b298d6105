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

// leaseTermSync keeps the lease durations of this node's services equal in the Raft log, on disk and in the keeper (process supervisor).
type leaseTermSync struct {
	permits  leaseRecordStore
	changing atomic.Bool // true while changeLeaseTerms runs
	failures int         // consecutive failures of changeLeaseTerms

	mu           sync.Mutex // held while lease durations are sent to the keeper (process supervisor), so that older ones never replace newer ones
	keeperBoot   string     // boot id of the keeper (process supervisor) that last got the lease durations
	sentToKeeper keeper.Extensions
	// ahead is a newer State that a peer supplied when this agent started. It is nil once this node has caught up.
	ahead *state.State
}

// leaseExtensions tells the keeper (process supervisor) how long each service may outlive the node's lease. Only the agent stops a primary with
// replicas: it cannot acknowledge a commit once it is replaced, so it may safely outlive the agent.
func leaseExtensions(s *state.State, self string, all reconcile.Permits) keeper.Extensions {
	out := make(keeper.Extensions, len(all))
	for key, p := range all {
		term, revoked := all.Term(s, self, key)
		e := keeper.Extension{Revoked: revoked, Unlimited: cmp.Or(term, p.Term) == state.Unlimited || reconcile.OutlivesAgent(s, key)}
		if !e.Unlimited {
			e.Stop, e.Kill = reconcile.Extension(cmp.Or(term, p.Term), longestGrace(s, key))
		}
		out[key] = e
	}
	return out
}

func longestGrace(s *state.State, key string) (grace time.Duration) {
	for _, r := range s.ServiceInstances(state.SplitLeaseKey(key)) {
		grace = max(grace, cmp.Or(r.Spec.Grace, types.Grace))
	}
	return cmp.Or(grace, types.Grace)
}

func (a *Agent) sendLeaseTermsToKeeper(ctx context.Context) error {
	t := &a.terms
	t.mu.Lock()
	defer t.mu.Unlock()
	s := a.cfg.Replica.State()
	if t.ahead != nil && t.ahead.Newer(s) {
		s = t.ahead
	} else {
		t.ahead = nil
	}
	all, boot := leaseExtensions(s, a.cfg.Node, t.permits.currentRecords()), a.host.keeper.Boot()
	if t.sentToKeeper != nil && t.keeperBoot == boot && maps.Equal(all, t.sentToKeeper) {
		return nil
	}
	t.sentToKeeper = nil
	until, err := a.host.keeper.Extend(ctx, all)
	if err == nil {
		err = a.syncLeaseWithKeeper(ctx, until)
	}
	if err != nil {
		return err
	}
	t.sentToKeeper, t.keeperBoot = all, boot
	return nil
}

// resumeLeaseFromKeeper asks the keeper (process supervisor) for the lease that the previous agent held, if there was one.
func (a *Agent) resumeLeaseFromKeeper(ctx context.Context) {
	if len(a.terms.permits.currentRecords()) > 0 {
		_ = a.sendLeaseTermsToKeeper(ctx) // each pass of the agent loop tries again
	}
}

// syncLeaseWithKeeper passes the last granted node lease from the keeper (process supervisor) to a new agent, or from the agent to a new keeper. The
// services' lease durations count from that lease.
func (a *Agent) syncLeaseWithKeeper(ctx context.Context, keepers time.Duration) error {
	_, latest := a.lease.deadlines()
	if keepers == 0 && latest > 0 {
		if err := a.host.keeper.Renew(ctx, LeaseUntil(latest)); err != nil {
			return err
		}
	}
	a.gainLease(max(latest, min(keepers, a.host.boottime()+reconcile.LeaseTTL))) // cap the lease at LeaseTTL: a longer one, granted for a planned absence of the agent, is about to be shortened
	return nil
}

// RenewKeeper gives the keeper (process supervisor) a lease that the cluster has granted. That resumes frozen services, so the keeper first learns
// which of them other nodes have taken over.
func (a *Agent) RenewKeeper(ctx context.Context, l keeper.Lease) error {
	if err := a.sendLeaseTermsToKeeper(ctx); err != nil {
		return err
	}
	return a.host.keeper.Renew(ctx, l)
}

// startLeaseTermChanges starts the changes of lease terms that State asks for. own must have been read while no such change was running.
func (a *Agent) startLeaseTermChanges(ctx context.Context, s *state.State, own reconcile.Own) {
	cmd, drop := reconcile.LeaseChanges(s, a.cfg.Node, own, a.isSoleVoter())
	if len(cmd.Items)+len(drop) == 0 {
		return
	}
	a.terms.changing.Store(true)
	a.lease.review()
	a.steps.Go(func() {
		defer a.wake()
		defer a.terms.changing.Store(false)
		if err := a.changeLeaseTerms(ctx, cmd, drop); err == nil {
			a.terms.failures = 0
		} else if ctx.Err() == nil {
			a.cfg.Log.Info("cannot change the lease durations of services yet", "err", err)
			a.terms.failures++
			wait.For(ctx, reconcile.Backoff(a.terms.failures)/10)
		}
	})
}

// changeLeaseTerms applies shorter lease durations before it writes them to the Raft log, and longer ones afterwards.
func (a *Agent) changeLeaseTerms(ctx context.Context, cmd state.HoldLeases, drop []string) error {
	before := a.terms.permits.currentRecords()
	if slices.ContainsFunc(cmd.Items, func(item state.HeldLease) bool { return item.Term < before[item.Key].Term }) {
		if err := a.renewLease(ctx); err != nil { // a shorter term counts from the node's lease, which may have expired long ago
			return err
		}
	}
	if err := a.terms.permits.shortenOrDeleteLeases(cmd.Items, drop); err != nil {
		return err
	}
	if err := a.sendLeaseTermsToKeeper(ctx); err != nil || len(cmd.Items) == 0 {
		return err
	}
	proposing, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	res, err := a.cfg.Replica.Propose(proposing, cmd)
	if err != nil {
		return err
	}
	defer awaitIndex(ctx, a.cfg.Replica, res[0].Index)
	if err := res[0].Err(); err != nil {
		return err
	}
	return errors.Join(a.terms.permits.storeGrantedLeases(cmd.Items, res[0].Index), a.sendLeaseTermsToKeeper(ctx))
}

// commitTimeout is long enough for disks on which each sync takes ten seconds.
const commitTimeout = 2 * time.Minute

// markPermits stores a step's Raft log index in this node's on-disk lease records, and reports whether the step may continue.
func (a *Agent) markPermits(ctx context.Context, s *state.State, st reconcile.Step, r state.Instance) bool {
	keys := reconcile.Marks(s, st)
	if len(keys) == 0 {
		return true
	}
	err := a.terms.permits.recordClaimLogIndex(keys, max(r.Claim, s.Index))
	if err == nil || st.Kind == reconcile.StepStop { // a stop hands no data to another node, and must work on a read-only disk
		return true
	}
	a.stateFailed(ctx, r, reconcile.Failure{Claim: r.Claim}, "recording the ownership of its data on this node's disk", err)
	return false
}
