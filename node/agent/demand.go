package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The agent looks for users of an instance that may sleep after each quarter of its idle time, within these bounds.
const (
	fastestLook = 25 * time.Millisecond
	slowestLook = 5 * time.Second
)

// callersRetry is the wait before a keeper is asked again for callers. A keeper that does not answer is gone, or of an earlier
// release.
const callersRetry = 500 * time.Millisecond

// watchCallers tracks the ports at which clients wait for an instance, until ctx ends.
func (a *Agent) watchCallers(ctx context.Context) {
	for ctx.Err() == nil {
		err := a.host.keeper.Callers(ctx, func(ports []int) {
			a.own.setCallers(ports)
			a.wake()
		})
		if ctx.Err() == nil {
			a.cfg.Log.Debug("cannot wait for the clients of sleeping services", "err", err)
			wait.For(ctx, callersRetry)
		}
	}
}

// use describes the clients of an instance that may sleep.
type use struct {
	claim uint64
	began time.Time // when it was first seen awake
	quiet time.Time // since then nobody has used it
	look  time.Time // when to check again
	idle  bool      // it may sleep
	worn  string    // why its process should be replaced although it is in use
}

// watchUse finds idle instances, until ctx ends. The result is only a hint: sleep checks again.
func (a *Agent) watchUse(ctx context.Context) {
	changed, stop := a.cfg.Replica.Watch()
	defer stop()
	uses := map[string]use{}
	for ctx.Err() == nil {
		began := time.Now()
		next := a.lookAtUses(ctx, uses)
		wait.Rest(ctx, began)
		wait.Until(ctx, next, changed)
	}
}

// lookAtUses brings uses up to date, and returns when to do that again.
func (a *Agent) lookAtUses(ctx context.Context, uses map[string]use) (next time.Time) {
	s, may := a.cfg.Replica.State(), map[string]bool{}
	if len(uses) == 0 && !a.instances.traits(s).onDemand {
		return next
	}
	var looks sync.WaitGroup // together, as the keeper answers many such questions at the cost of one
	var mu sync.Mutex        // guards uses and next
	for r := range a.instances.active(s) {
		if r.OnDemand == nil || r.IsJob() || r.Obsolete || r.Trial {
			continue
		}
		may[r.Key] = true
		mu.Lock()
		u, now := uses[r.Key], time.Now()
		mu.Unlock()
		if u.claim != r.Claim {
			u = use{claim: r.Claim, began: now, quiet: now, look: now.Add(lookEvery(r))}
		}
		note := func(u use) {
			mu.Lock()
			defer mu.Unlock()
			uses[r.Key] = u
			if next.IsZero() || u.look.Before(next) {
				next = u.look
			}
		}
		if now.Before(u.look) {
			note(u)
			continue
		}
		looks.Go(func() { note(a.lookAtUse(ctx, s, r, u)) })
	}
	looks.Wait()
	maps.DeleteFunc(uses, func(key string, _ use) bool { return !may[key] })
	if a.own.setUses(uses) {
		a.wake()
	}
	return next
}

func lookEvery(r state.Instance) time.Duration {
	return min(max(r.OnDemand.Idle/4, fastestLook), slowestLook)
}

func (a *Agent) lookAtUse(ctx context.Context, s *state.State, r state.Instance, u use) use {
	now := time.Now()
	quiet, used := a.usedBy(ctx, s, r)
	if u.quiet = latest(u.quiet, quiet); used {
		u.quiet = now
	}
	worn := a.wornBy(ctx, r)
	rests := latest(u.quiet.Add(r.OnDemand.Idle), u.began.Add(r.OnDemand.MinUptime))
	u.idle, u.worn = !now.Before(rests) || worn != "" && !used, ""
	if !u.idle {
		u.worn = worn
	}
	u.look = now.Add(lookEvery(r))
	if ages := r.OnDemand.MaxAge + time.Duration(r.OnDemand.MaxMemory); !used && ages == 0 {
		u.look = latest(u.look, rests) // an earlier check could change nothing
	}
	return u
}

// wornBy returns why an instance's process should be replaced, or "" if it is within its limits of age and memory.
func (a *Agent) wornBy(ctx context.Context, r state.Instance) string {
	start, age := a.own.ageOf(r.Key)
	if most := r.OnDemand.MaxAge; most > 0 && age > most {
		return fmt.Sprintf("the instance has run for %v, longer than its limit of %v", age.Round(time.Second), most)
	}
	if most := r.OnDemand.MaxMemory; most > 0 && start != "" {
		if has, err := a.cfg.Keeper.Memory(ctx, start); err == nil && has > most {
			return fmt.Sprintf("the instance uses %d MiB of memory, more than its limit of %d MiB", has>>20, most>>20)
		}
	}
	return ""
}

// usedBy reports whether an instance has clients or an awake dependent. If not, it also returns since when it has been idle.
func (a *Agent) usedBy(ctx context.Context, s *state.State, r state.Instance) (quiet time.Time, used bool) {
	if state.NeededBy(s, r.InstanceSpec) != "" {
		return time.Time{}, true
	}
	for _, port := range r.Spec.Ports {
		u, err := a.cfg.Keeper.Usage(ctx, r.Spec.Host, port)
		if errors.Is(err, keeper.ErrUnknownID) {
			continue // it has no such address, so nobody can call
		}
		if err != nil || u.Open > 0 {
			return time.Time{}, true
		}
		quiet = latest(quiet, time.Now().Add(-u.Quiet))
	}
	return quiet, false
}

// sleep stops an idle instance. It first holds back new connections: an earlier client is still served, and a later one wakes the instance.
func (a *Agent) sleep(ctx context.Context, s *state.State, r state.Instance, generation uint64) {
	a.addresses.divertConnections(ctx, a.cfg.Replica.State(), r)
	defer a.addresses.resumeRoutingToInstance(r.Key)
	if _, used := a.usedBy(ctx, a.cfg.Replica.State(), r); used {
		a.own.isUsed(r.Key)
		return
	}
	claims := state.Claims{Node: a.cfg.Node, Epoch: s.Nodes.At(a.cfg.Node).Epoch, At: time.Now().UTC(),
		Items: []state.Claim{{Instance: r.Key, Phase: state.Stopping, Generation: generation}}}
	verdicts, index := a.proposeClaims(ctx, claims)
	if len(verdicts) == 0 || verdicts[0].Code != state.OK {
		return
	}
	r.Claim = index
	a.stop(ctx, s, r)
	awaitClaim(ctx, a.cfg.Replica, index)
}

// arm tells the keeper to start an instance at the first connection. If that fails, the agent does the waking.
func (a *Agent) arm(ctx context.Context, s *state.State, r state.Instance) {
	m, err := a.modules.get(r.Spec.Type)
	armer, ok := m.Module.(activate.Armer)
	if err == nil {
		err = a.instances.checkRights(ctx, s, r)
	}
	if err == nil && ok {
		err = a.bringOwnFiles(ctx, s, r)
	}
	if err == nil && ok {
		err = a.instances.createHostPaths(ctx, s, r)
	}
	if err == nil && ok {
		err = armer.Arm(ctx, a.instances.instanceWithWritableLayer(s, r))
	}
	if err != nil && ctx.Err() == nil {
		a.cfg.Log.Info("a sleeping instance can be started on demand only while the agent is running", "service", r.Service, "reason", err)
		a.own.cannotArm(r.Key)
	}
}

// freeStored deletes the files of sleeping services whose state is a snapshot, once another node has that snapshot too. It records this in
// State first, so that nothing starts here without a restore.
func (a *Agent) freeStored(ctx context.Context, s *state.State) {
	for _, r := range s.Instances.Prefix(a.cfg.Node + "/") {
		snap, here, ok := state.InStore(s, r)
		if !ok || !state.HeldByOther(s, snap, a.cfg.Node) {
			continue
		}
		if _, err := os.Stat(a.instances.dir.state(r.System, r.Service)); !here && err != nil {
			continue // that is done
		}
		if !here && !a.instances.stage(r.InstanceSpec).Receipt().Covers(s, r.InstanceSpec) {
			continue // an old copy, which the next wake saves
		}
		if a.own.reserve(r.Key, reconcile.StepSave) { // nobody starts or restores it meanwhile
			if err := a.free(ctx, r, here); err != nil && ctx.Err() == nil {
				a.cfg.Log.Warn("cannot delete the files of a sleeping service", "service", r.Service, "err", err)
			}
			a.release(r.Key)
			a.wake()
		}
	}
}

func (a *Agent) free(ctx context.Context, r state.Instance, here bool) error {
	if here {
		index, verdict, err := a.batch.Send(ctx, state.Report{Instance: r.Key, Phase: state.Freed, Claim: r.Claim}, false)
		if err != nil || verdict.Code != state.OK { // somebody calls it
			return err
		}
		awaitIndex(ctx, a.cfg.Replica, index)
	}
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	now := s.Instances.At(r.Key)
	snap, here, ok := state.InStore(s, now)
	m, err := a.modules.stateful(r.Spec.Type)
	if !ok || here || err != nil {
		return err
	}
	if err := m.Delete(ctx, a.instances.of(s, now.InstanceSpec, now.Claim)); err != nil {
		return err
	}
	a.cfg.emit("stored", r.InstanceSpec, "the service is sleeping and its data is saved in snapshot %d, so its files on this node are deleted", snap.Generation)
	return nil
}

// tellCall records in State that a client waits for a sleeping instance, or that none waits any more.
func (a *Agent) tellCall(ctx context.Context, r state.Instance) {
	phase := state.Called
	if r.Called {
		phase = state.Sleeping
	}
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: phase, Claim: r.Claim})
}

// cannotArm marks an instance as impossible to arm, until the agent restarts.
func (o *own) cannotArm(inst string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.armless[inst] = true
}

func (o *own) setCallers(ports []int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.callers = map[int]bool{}
	for _, port := range ports {
		o.callers[port] = true
	}
}

// setUses replaces the sets of idle and worn instances. It reports whether either set has a new member.
func (o *own) setUses(uses map[string]use) (more bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	idle, worn := map[string]bool{}, map[string]string{}
	for inst, u := range uses {
		if u.idle {
			idle[inst] = true
		} else if u.worn != "" {
			worn[inst] = u.worn
		}
		more = more || u.idle && !o.idle[inst] || u.worn != "" && o.worn[inst] == ""
	}
	o.idle, o.worn = idle, worn
	return more
}

// isUsed notes that somebody uses an instance after all.
func (o *own) isUsed(inst string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.idle, inst)
}

// wornOut returns the instances that are worn and may be replaced by now. o.mu is held.
func (o *own) wornOut(s *state.State) map[string]string {
	out := map[string]string{}
	for inst, why := range o.worn {
		if time.Now().After(o.revived[revivalKey(s.Instances.At(inst).InstanceSpec)].notBefore) {
			out[inst] = why
		}
	}
	return out
}

// ageOf returns the keeper's id of an instance's running process, and its age.
func (o *own) ageOf(inst string) (start string, age time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	p, ok := o.starts[inst]
	if !ok || p.Exit != nil {
		return "", 0
	}
	return p.Start, time.Since(p.StartedAt)
}

// servedFor is how long an on-demand program must have run for a clean exit to count as sleep, not as a failure.
const servedFor = time.Second
