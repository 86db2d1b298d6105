package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// perform does one step. Every step may be cut off at any instant, by a crash or by ctx, and done again. claim is the log index of
// the claim just accepted, or 0.
func (a *Agent) perform(ctx context.Context, s *state.State, st reconcile.Step, claim uint64) {
	r := s.Instances.At(st.Instance)
	r.Claim = cmp.Or(claim, r.Claim)
	a.instances.makeRoomForStep(ctx, st.Kind, r)
	a.awaitRoutes(ctx, s, st, claim)
	if !a.markPermits(ctx, s, st, r) {
		return
	}
	switch st.Kind {
	case reconcile.StepFetch:
		a.fetchPackage(ctx, st.Package)
	case reconcile.StepPrepare:
		a.prepare(ctx, s, r)
	case reconcile.StepStart:
		if !st.Run.IsZero() {
			a.cfg.emit("run", r.InstanceSpec, "%s", st.Reason)
		}
		a.startClaimed(ctx, s, r)
	case reconcile.StepTake: // custody comes with the first report; after the second a job sleeps, and it has no reason to show
		a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Active, Claim: r.Claim})
		a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Failed, Claim: r.Claim})
	case reconcile.StepRepair:
		a.repair(ctx, s, r)
	case reconcile.StepReload:
		a.reloadInstanceSettings(ctx, s, r)
	case reconcile.StepProve:
		a.finishObservationPeriod(ctx, s, r)
	case reconcile.StepFinish:
		a.report(ctx, r, a.withEnd(s, r, a.own.lastExit(r.Key), state.Report{Instance: r.Key, Phase: state.Finished, Claim: r.Claim}))
	case reconcile.StepRestart:
		if a.isOffline() {
			a.endUnwell(ctx, s, r, st.Reason)
		} else {
			a.revive(ctx, r, st.Reason)
		}
	case reconcile.StepStop:
		a.stop(ctx, s, r)
	case reconcile.StepSleep:
		a.sleep(ctx, s, r, st.Generation)
	case reconcile.StepCall:
		a.tellCall(ctx, r)
	case reconcile.StepArm:
		a.arm(ctx, s, r)
	case reconcile.StepGiveUp:
		a.giveUp(ctx, s, r, st.Reason)
	case reconcile.StepKill:
		a.kill(ctx, s, st)
	case reconcile.StepSave:
		a.save(ctx, s, r)
	case reconcile.StepRestore:
		a.restore(ctx, s, r)
	}
}

// fetchPackage brings a package here and lays it out.
func (a *Agent) fetchPackage(ctx context.Context, tree string) {
	err := a.cfg.FetchPackage(ctx, tree)
	if err == nil {
		err = a.instances.guard(tree)
	}
	if err != nil && ctx.Err() != nil {
		return
	}
	full := disk.IsFull(err) // a node with the package may come back, but a full disk stays full
	if attempt := a.own.fetched(tree, err, full || errors.Is(err, rootfs.ErrUnusable)); err != nil {
		a.cfg.Log.Warn("cannot fetch a package (a service's image or files)", "package", tree, "attempt", attempt, "err", err)
	}
}

// prepare does what an instance needs before anything is stopped for it.
func (a *Agent) prepare(ctx context.Context, s *state.State, r state.Instance) {
	err, awaitsFiles := a.runHooks(ctx, a.prepareHooks(), s, r), false
	if err == nil {
		awaitsFiles, err = a.prepareOwnFiles(ctx, s, r)
	}
	if err == nil {
		alone := a.instances.sharesFiles(s, r.InstanceSpec) || a.mustStartAlone(ctx, s, r) || a.instances.replacesLayerThatFillsDisk(ctx, s, r)
		a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Prepared, Alone: alone, AwaitsOwnFiles: awaitsFiles})
	} else if ctx.Err() == nil {
		a.cfg.Log.Warn("cannot prepare a service for its start", "service", r.Service, "reason", a.instances.withoutSecrets(s, r.InstanceSpec, err.Error()))
		a.Strangers.meet(err)
		f := reconcile.Failure{Claim: r.Claim, Reason: err.Error()}
		if errors.As(err, &stays{}) {
			f.Attempts = reconcile.StartAttempts
		}
		a.own.fail(r, f)
	}
}

// startClaimed starts what was claimed and reports it active. A failure is counted; Next decides whether to try again.
func (a *Agent) startClaimed(ctx context.Context, s *state.State, r state.Instance) {
	ended := a.runHooks(ctx, append(a.startHooks(), hook{"await ports", a.awaitPortsBeforeTraffic}, hook{"await serving", a.awaitServingLikeOldVersion}), s, r)
	if err := a.acceptFailedStart(s, r, ended); err != nil {
		a.startFailed(ctx, r, wrapIfDependencyUnready(s, r, err))
		return
	}
	f := a.own.failure(r.Key)
	if !f.Of(r) {
		f.Attempts = 0
	}
	active := state.Report{Instance: r.Key, Phase: state.Active, Claim: r.Claim, Attempts: f.Attempts + 1}
	a.report(ctx, r, a.withEnd(s, r, exitIn(ended), active)) // together, so that no command sees the deployment settled and the container not finished
}

// isOver reports whether err only says that a program which may end did so successfully, before it counted as ready.
func isOver(r state.Instance, err error) bool {
	var exited *activate.ExitedError
	succeeded := errors.As(err, &exited) && exited.Exit.Code == 0 && exited.Exit.Signal == 0
	return succeeded && (r.IsJob() || reconcile.MayComplete(r.InstanceSpec) && !exited.Exit.Stopped)
}

// repair restarts a dead instance in place. It writes nothing to the log, where the instance stays active.
func (a *Agent) repair(ctx context.Context, s *state.State, r state.Instance) {
	if r.RefusesReload() { // the rollback may be stuck
		r.Spec.Settings = r.Reloading.Accepted
	}
	if err := a.runHooks(ctx, a.startHooks(), s, r); err != nil && !isOver(r, err) {
		a.startFailed(ctx, r, wrapIfDependencyUnready(s, r, err))
		return
	}
	a.cfg.emit("repaired", r.InstanceSpec, "the service was started again")
}

func (a *Agent) startFailed(ctx context.Context, r state.Instance, err error) {
	if ctx.Err() != nil || !a.mayRun(r) {
		return // the agent stops, or the instance became obsolete, or the lease ended: no fault of the service
	}
	reason, output := describe(err)
	reason, output = a.instances.withoutSecrets(a.cfg.Replica.State(), r.InstanceSpec, reason), a.instances.withoutSecrets(a.cfg.Replica.State(), r.InstanceSpec, output)
	a.cfg.Log.Warn("cannot start a service", "service", r.Service, "reason", reason)
	a.cfg.emit("start-failed", r.InstanceSpec, "%s", reason)
	f := reconcile.Failure{Claim: r.Claim, Reason: reason, Output: output}
	if exited := new(activate.ExitedError); errors.As(err, &exited) {
		if f.ExitCode = exited.Exit.Status(); exited.Cause == "" && f.ExitCode != 126 && f.ExitCode != 127 { // what a shell could not run
			f.Since = time.Now()
		}
	}
	if h := a.instances.healthCheckOf(&r.InstanceSpec); h != nil && h.Retries > 0 && r.Phase == state.Starting && errors.As(err, new(*activate.NotReadyError)) {
		f.Attempts = reconcile.StartAttempts // the check has had its retries
	}
	if errors.As(err, &regressionError{}) || r.RunsOnce() && showsLaunch(err) {
		f.Attempts = reconcile.StartAttempts
	}
	if f.Early = errors.As(err, &earlyStartError{}); f.Early {
		f.Attempts, f.Since = 0, time.Time{} // its own time for retries begins once its dependencies are ready
	}
	a.own.fail(r, f)
}

// describe splits a module's error into the reason and the last output.
func describe(err error) (reason, output string) {
	var exited *activate.ExitedError
	var late *activate.NotReadyError
	switch {
	case errors.As(err, &exited):
		return exited.Reason(), strings.Join(exited.Output, "\n")
	case errors.As(err, &late):
		return fmt.Sprintf("not ready within %v: %s", late.Within, late.Last), strings.Join(late.Output, "\n")
	}
	return err.Error(), ""
}

// stopRetry is the pause after a stop that failed. The step itself waits, because its end wakes the loop.
const stopRetry = time.Second

func (a *Agent) stop(ctx context.Context, s *state.State, r state.Instance) {
	defer a.drainConnections(ctx, r)()
	in := a.instances.of(s, r.InstanceSpec, r.Claim)
	if timeout, given := s.StopTimeout(r); given {
		in.Spec.Grace = timeout
	}
	exit := a.endProgram(ctx, s, r, in.Spec.StopGrace())
	if err := a.instances.stopInPlace(ctx, in); err != nil {
		a.cfg.Log.Warn("cannot stop a service; will try again", "service", r.Service, "err", err)
		wait.For(ctx, stopRetry)
		return
	}
	a.own.forgetFailure(r.Key)
	a.own.ended(r.Key)
	a.reportChangesOf(ctx, s, r)
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Stopped, Claim: r.Claim, Exit: exit})
}

// giveUp stops the remains of an instance that failed too often, and reports it as failed.
func (a *Agent) giveUp(ctx context.Context, s *state.State, r state.Instance, reason string) {
	f, in := a.own.failure(r.Key), a.instances.of(s, r.InstanceSpec, r.Claim)
	if r.Trial || r.IsJob() {
		f.Output = cmp.Or(f.Output, a.instances.lastWords(ctx, in))
	}
	if r.Trial {
		defer a.drainConnections(ctx, r)()
	}
	f.Output, reason = a.instances.withoutSecrets(s, r.InstanceSpec, f.Output), a.instances.withoutSecrets(s, r.InstanceSpec, reason)
	exit := exitOf(a.own.lastExit(r.Key))
	in.Stays = r.Phase == state.Saving // that was waited for
	if err := a.instances.stopInPlace(ctx, in); err != nil {
		a.cfg.Log.Warn("cannot stop a failed instance of a service; will try again", "service", r.Service, "err", err)
		wait.For(ctx, stopRetry)
		return
	}
	a.cfg.emit("failed", r.InstanceSpec, "%s", reason)
	failed := state.Report{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Reason: reason, Attempts: f.Attempts, Output: f.Output}
	failed.Unloadable = f.Of(r) && f.Unloadable
	failed.RemoteFailed = f.Of(r) && f.RemoteFailed
	if r.Job && reconcile.RecordsExit(s, r.InstanceSpec) {
		failed.Exit = exit
	}
	if r.Run.Open() && f.Of(r) {
		failed.ExitCode = f.ExitCode
	}
	a.report(ctx, r, failed)
	for _, id := range r.Spec.Packages() {
		a.own.forgetFailure(reconcile.PackageStep(id)) // a later try may find a holder
	}
}

func (a *Agent) kill(ctx context.Context, s *state.State, st reconcile.Step) {
	inst := a.instances.forgotten(st.Instance)
	if spec, ok := s.Specs.Get(st.Instance); ok {
		inst = a.instances.of(s, spec, 0)
	}
	a.cfg.Emit(api.Event{Kind: "kill", System: inst.System, Service: inst.Service, Message: "stopping a process that should not be running: " + st.Reason})
	if err := a.instances.stop(ctx, unwanted(inst)); err != nil {
		a.cfg.Log.Warn("cannot stop a process that should not be running; will try again", "instance", st.Instance, "err", err)
		wait.For(ctx, stopRetry)
	}
}

// unwanted returns an instance as it is stopped when it has no right to run.
func unwanted(in activate.Instance) activate.Instance {
	if types.Of(in.Type).Replicates {
		in.Spec.Grace = reconcile.FormerPrimaryGrace
	}
	return in
}

// report proposes a report in the next batch, and waits until the local State shows it. Until then the instance counts as busy, so that
// nothing is done twice.
func (a *Agent) report(ctx context.Context, r state.Instance, rep state.Report) {
	keptCustody := rep.Phase == state.Prepared && a.cfg.Replica.State().Custody.At(r.CustodyKey()).IsWith(r.InstanceSpec)
	if mayTakeWrites := rep.Phase == state.Active || keptCustody; mayTakeWrites && r.Managed {
		if err := a.instances.stage(r.InstanceSpec).DiscardReceipt(); err != nil {
			a.startFailed(ctx, r, err)
			return
		}
	}
	rep.HasOwnFiles = a.instances.hasOwnFiles(a.cfg.Replica.State(), r.InstanceSpec)
	a.own.reports(r.Key)
	calm := rep.Phase == state.Active && r.OnDemand == nil && a.own.crowded() && len(a.cfg.Replica.State().UsersOf(r.InstanceSpec)) == 0
	index, verdict, err := a.batch.Send(ctx, rep, calm)
	if err != nil {
		if ctx.Err() == nil {
			a.cfg.Log.Warn("cannot report an instance's phase to the cluster; will try again", "service", r.Service, "phase", rep.Phase, "err", err)
			a.retrySoon()
		}
		return
	}
	if verdict.Code != state.OK {
		a.cfg.Log.Info("the cluster rejected this node's report of an instance's phase", "service", r.Service, "phase", rep.Phase, "reason", verdict.Reason)
	}
	awaitIndex(ctx, a.cfg.Replica, index)
}
