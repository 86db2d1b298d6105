package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/data/replication"
)

// mirrorUserKillTimeout gives the process supervisor time to send its signals. A process blocked on a mirror only ends once writes resume.
const mirrorUserKillTimeout = time.Second

// mirrorModule only records which mirror instances are active. Package replication manages the disk, which stays mounted after a stop.
type mirrorModule struct{ *registry.Registry }

func (mirrorModule) Prepare(context.Context, activate.Instance) error { return nil }

func (m mirrorModule) Start(_ context.Context, in activate.Instance) error { return m.Activate(in) }

func (m mirrorModule) Stop(_ context.Context, in activate.Instance) error {
	if own, err := m.Owns(in); err != nil || !own {
		return err
	}
	return m.Forget(in)
}

func (m mirrorModule) Observe(context.Context) ([]activate.Running, error) {
	return m.Running(func(e registry.Entry) (bool, error) {
		states, err := os.Stat(filepath.Join(filepath.Dir(e.StateDir), types.MirroredStates))
		return err == nil && states.IsDir(), nil
	})
}

func (a *Agent) mirrorConfig() replication.MirrorConfig {
	return replication.MirrorConfig{
		DataDir: a.cfg.Dir, Addresses: a.cfg.MeshAddresses, Kill: a.killProcessesUsingMirror, Prefetch: a.instances.prefetchMirrorPackages, KeepStrays: a.saveOldMirrorCopy,
		Mounting: a.instances.deleteMirrorDataRecords, DamagedDir: a.instances.dir.damagedMirrorsDir,
		Changed: func() {
			for _, m := range a.modules {
				m.changed()
			}
			a.wake()
		},
	}
}

// killProcessesUsingMirror kills the processes that use a system's mirror. It also kills processes that State no longer knows: they may use the mirror, and
// must end anyway.
func (a *Agent) killProcessesUsingMirror(ctx context.Context, system string) {
	s := a.cfg.Replica.State()
	var starts []string
	for _, m := range a.modules {
		if !m.underKeeper {
			continue
		}
		running, _ := m.Observe(ctx) // if no keeper (process supervisor) is running, no service process runs either
		for _, p := range running {
			r, known := s.Specs.Get(p.ID)
			if isForgotten := !known && claimOf(p.Attempt) <= s.Index; p.Exit == nil && (isForgotten || r.Mirrored && r.System == system) {
				starts = append(starts, p.Start)
			}
		}
	}
	stores := slices.DeleteFunc(s.SystemInstances(system), func(r state.Instance) bool { return !r.Mirrored })
	starts = append(starts, a.writerProcessIDs(stores, nil)...)
	for _, start := range starts {
		if err := a.cfg.Keeper.Stop(ctx, start, 0); err != nil {
			a.cfg.Log.Info("cannot kill a process that uses a mirrored disk", "start", start, "err", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, mirrorUserKillTimeout)
	defer cancel()
	for _, start := range starts {
		_, _ = a.cfg.Keeper.Await(ctx, start)
	}
}

func (i *instances) prefetchMirrorPackages(ctx context.Context, s *state.State, system string) (err error) {
	for r := range s.SystemRefs(system) {
		if r.Mirrored && !r.Obsolete {
			err = errors.Join(err, i.fetchPackages(ctx, s, *r))
		}
	}
	return err
}

// awaitMirror waits until an instance's mirror is usable. A repair, as after a boot, needs this because it skips the checks of the start order.
func (i *instances) awaitMirror(ctx context.Context, _ *state.State, r state.Instance) error {
	if !r.Mirrored || r.IsMirror() {
		return nil
	}
	return i.replication.AwaitMirror(ctx, r.System)
}

// handOverMirror performs the save step for a mirror: it hands the disk to the other node, instead of taking a snapshot.
func (a *Agent) handOverMirror(ctx context.Context, s *state.State, r state.Instance) {
	to, err := a.Replication.HandOverMirror(ctx, r)
	if err == nil {
		err = a.instances.stop(ctx, a.instances.of(s, r.InstanceSpec, r.Claim))
	}
	if err != nil {
		a.stateFailed(ctx, r, reconcile.Failure{Claim: r.Claim}, "handing it over", err)
		return
	}
	a.own.forgetFailure(r.Key)
	a.report(ctx, r, state.Report{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Switchover: to})
}

// Shell always fails, because a mirrored disk has no user as whom a command could run.
func (mirrorModule) Shell(in activate.Instance) (runner.Command, error) {
	return runner.Command{}, fmt.Errorf("%s is a mirrored disk, and cannot run commands: run the command in a service that keeps its data on that disk", in.Service)
}
