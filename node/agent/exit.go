package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file tells State how programs have ended: see model/state/exit.go.

func exitOf(e *activate.Exit) *state.Exit {
	if e == nil {
		return nil
	}
	return &state.Exit{Code: e.Status(), At: e.At.UTC(), Reason: e.String()}
}

// withEnd returns a report with the exit of an instance's program, if the container has finished with that exit. exit may be nil.
func (a *Agent) withEnd(s *state.State, r state.Instance, exit *activate.Exit, rep state.Report) state.Report {
	if p := a.own.processAfter(r.Key, exit); reconcile.Finishes(s, r, p) {
		rep.Exit, rep.KilledBy = exitOf(exit), p.KilledBy
	}
	return rep
}

// exitIn returns the exit that an error tells of, or nil.
func exitIn(err error) *activate.Exit {
	if exited, ok := errors.AsType[*activate.ExitedError](err); ok {
		return &exited.Exit
	}
	return nil
}

// acceptFailedStart returns nil instead of the error of a start if the program has run, and may end as it did. What a one-shot service has written to
// new volumes then stays.
func (a *Agent) acceptFailedStart(s *state.State, r state.Instance, err error) error {
	p := a.own.processAfter(r.Key, exitIn(err))
	if isOver(r, err) || p.KilledBy != "" && reconcile.Finishes(s, r, p) {
		return nil
	}
	if _, isDatabase := a.instances.databaseOf(s, r.InstanceSpec); !p.Exited || isDatabase || !reconcile.MayFail(s, r) || reconcile.MayStartEarly(s, r) {
		return err
	}
	return process.KeepNewVolumes(a.instances.instanceWithWritableLayer(s, r))
}

// endProgram stops the program of a halted container before its module does, because the module forgets how it ended. It returns nil if that is not known.
func (a *Agent) endProgram(ctx context.Context, s *state.State, r state.Instance, grace time.Duration) *state.Exit {
	if r.Halted == "" || !types.Runs(r.Spec.Type) || !reconcile.RecordsExit(s, r.InstanceSpec) {
		return nil
	}
	start, _ := a.own.startOf(r.Key)
	if start == "" {
		return exitOf(a.own.lastExit(r.Key))
	}
	if a.cfg.Keeper.Stop(ctx, start, grace) != nil { // the module's stop meets the same error, and is retried
		return nil
	}
	if last, err := a.cfg.Keeper.Await(ctx, start); err == nil && last.Exit != nil {
		return exitOf(&activate.Exit{Code: last.Exit.Code, Signal: int(last.Exit.Signal), At: last.Exit.At, After: last.Exit.After})
	}
	return nil
}

// Signal sends a signal to the main process of a local instance in the name of a person. It reports whether there was such a process. As under Docker,
// a container is not restarted if it exits after SIGKILL or after its own stop signal.
func (a *Agent) Signal(ctx context.Context, r state.Instance, signal syscall.Signal, by string) (bool, error) {
	start, _ := a.own.startOf(r.Key)
	pid := a.own.pid(r.Key)
	if start == "" || pid == 0 {
		return false, nil
	}
	main, err := os.FindProcess(pid) // it holds the process, so the number cannot pass to another one after the check
	if err != nil {
		return false, err
	}
	defer func() { _ = main.Release() }()
	if owner, err := a.cfg.Keeper.Owner(ctx, pid); err != nil || owner != start {
		return false, err
	}
	if signal == syscall.SIGKILL || signal == a.instances.stopSignalOf(r.InstanceSpec) {
		a.own.noteKill(r.Key, start, by)
	}
	if err := main.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return false, fmt.Errorf("send a signal to %s: %w", r.Service, err)
	}
	return true, nil
}

func (i *instances) stopSignalOf(r state.InstanceSpec) syscall.Signal {
	image, _ := process.ImageConfig(filepath.Join(i.cfg.Packages, r.Spec.Package)) // a program without an image has no default but TERM
	return syscall.Signal(types.SignalNumber(cmp.Or(r.Spec.Launch.StopSignal, image.StopSignal, image.RawStopSignal, "TERM")))
}

// kill is a person's signal to one start of an instance.
type kill struct{ start, by string }

func (o *own) noteKill(inst, start, by string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kills[inst] = kill{start, by}
}

// killedBy returns the person who has killed a start, or "". o.mu is held.
func (o *own) killedBy(p activate.Running) string {
	if k := o.kills[p.ID]; k.start == p.Start {
		return k.by
	}
	return ""
}

// lastExit returns how the newest start of an instance has ended; nil if it has not.
func (o *own) lastExit(inst string) *activate.Exit {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.starts[inst].Exit
}

// processAfter returns the newest start of an instance with an exit that the loop may not have seen yet.
func (o *own) processAfter(inst string, exit *activate.Exit) reconcile.Process {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.starts[inst]
	p.Exit = exit
	return o.processOf(p)
}

// ObserveFinished describes a container whose end State knows. The keeper may not know that end, as after a reboot or a move.
func ObserveFinished(r *state.Instance) (_ Observation, hasFinished bool) {
	switch {
	case !r.HasFinished() || r.Phase != state.Active:
		return Observation{}, false
	case r.Exit.Code == 0:
		return Observation{Since: r.Exit.At, Done: true}, true
	}
	return Observation{Since: r.Exit.At, StaysDown: true, ExitCode: r.Exit.Code, Trouble: staysDownReason(r.Exit.Reason, r.Service)}, true
}

func staysDownReason(exit, service string) string {
	return exit + "; its restart policy leaves it stopped until you run isonomia restart " + service
}
