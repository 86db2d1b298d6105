package agent

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// A replaced container normally runs until its successor serves, and keeps its writable layer for a rollback. If that layer has filled the disk, the
// successor could never start. So the container is then replaced as Docker does it: it is stopped and deleted first.

const (
	// stopsPatience limits how long a start on a full disk waits for replaced containers to stop.
	stopsPatience = 2 * time.Minute
	fullDiskPoll  = 50 * time.Millisecond
	// refillTime is how long freed space is watched for a program that takes it.
	refillTime = 500 * time.Millisecond
)

// fullDisk returns the file system of the data directory, if it is full.
func (i *instances) fullDisk() (system budget.FileSystem, isFull bool) {
	space, err := disk.SpaceAt(i.cfg.Dir)
	return space.FileSystem(), err == nil && space.FileSystem().IsFull()
}

// makeRoomForStep frees what a step needs to write on a full disk. A stop needs nothing.
func (i *instances) makeRoomForStep(ctx context.Context, kind reconcile.StepKind, r state.Instance) {
	if !slices.Contains([]reconcile.StepKind{reconcile.StepStart, reconcile.StepRepair, reconcile.StepReload, reconcile.StepSave, reconcile.StepRestore}, kind) {
		return
	}
	if _, isFull := i.fullDisk(); !isFull {
		return
	}
	if kind == reconcile.StepStart {
		wait.Retry(ctx, stopsPatience, fullDiskPoll, func() bool { return !reconcile.HasStopsDue(i.cfg.Replica.State(), i.cfg.Node, r.System) }) // they would take what is freed
		i.deleteReplacedLayersThatFillDisk(ctx, r.System)
	}
	purpose := disk.ForRepair
	if reconcile.IsCommanded(i.cfg.Replica.State(), r, kind) {
		purpose = disk.ForCommand
	}
	disk.ReleaseSpare(i.cfg.Dir, purpose)
}

// checkRoomToReplace refuses to end a running service if neither its successor nor the service itself could start afterwards: the disk has no
// room, and another program takes all that is freed. To tell the service from other programs, it is paused while freed space is watched.
func (a *Agent) checkRoomToReplace(ctx context.Context, s *state.State, r state.Instance) error {
	i := a.instances
	if _, isFull := i.fullDisk(); !isFull {
		return nil
	}
	replaced := reconcile.ReplacedPrograms(s, r)
	if len(replaced) == 0 || i.keepsRoomForStart(ctx) || a.replacesLargestLayer(ctx, s, r.System) {
		return ctx.Err()
	}
	isTaken, err := a.isFreedSpaceTaken(ctx, replaced)
	if err == nil && isTaken {
		return stays{fmt.Errorf("the disk of %s is full, so the service keeps running as it is: it could not start again. isonomia status shows how to free space", i.cfg.Name)}
	}
	return cmp.Or(err, ctx.Err())
}

// IsDiskKeptFull reports whether the disk has no room, and a program takes all that is freed. No data can be saved then.
func (a *Agent) IsDiskKeptFull(ctx context.Context, _ struct{}) (bool, error) {
	if _, isFull := a.instances.fullDisk(); !isFull || a.instances.keepsRoomForStart(ctx) {
		return false, nil
	}
	return a.isFreedSpaceTaken(ctx, nil)
}

// isFreedSpaceTaken frees some spare space, and watches it while the instances with these sorted keys are paused.
func (a *Agent) isFreedSpaceTaken(ctx context.Context, paused []string) (isTaken bool, err error) {
	a.instances.layers.probing.Lock()
	defer a.instances.layers.probing.Unlock()
	_, err = a.whileFrozen(ctx, nil, paused, func(time.Time) {
		disk.ReleaseSpare(a.cfg.Dir, disk.ForRepair)
		isTaken = a.instances.runsShortOf(ctx, 1)
	})
	return isTaken, err
}

func (i *instances) keepsRoomForStart(ctx context.Context) bool {
	i.layers.probing.RLock()
	defer i.layers.probing.RUnlock()
	return !i.runsShortOf(ctx, budget.PartsOfStart)
}

// runsShortOf watches the disk for a while, and reports whether it ever has less free than so many parts of the spare space.
func (i *instances) runsShortOf(ctx context.Context, parts int64) bool {
	return wait.Retry(ctx, refillTime, fullDiskPoll, func() bool {
		system, _ := i.fullDisk()
		return system.Lack(system.Spare(parts)) != budget.Amount{}
	})
}

// replacesLargestLayer reports whether a deployment deletes a writable layer that status names as the cause of the full disk. It measures all
// files only if it must, since that can take minutes.
func (a *Agent) replacesLargestLayer(ctx context.Context, s *state.State, ofSystem string) bool {
	system, _ := a.instances.fullDisk()
	d := health.FullDisk{FileSystem: system}
	for _, name := range plan.LayersToReplace(s, a.cfg.Node, ofSystem) {
		dir := filepath.Join(a.instances.dir.writableLayersDir(), name)
		size := measureFiles(ctx, dir, d.IsLargePart)
		if d.IsLargePart(size) {
			return true
		}
		if d.IsFilledBy(size) && d.Files == nil {
			d.Files = a.ServiceFiles(ctx)
		}
		if slices.ContainsFunc(d.Largest(), func(f health.ServiceFiles) bool { return f.Path == dir }) {
			return true
		}
	}
	return false
}

// replacesLayerThatFillsDisk reports whether the container that r replaces must go before r can start.
func (i *instances) replacesLayerThatFillsDisk(ctx context.Context, s *state.State, r state.Instance) bool {
	return slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(old state.Instance) bool {
		name := diff.LayerDirName(old.InstanceSpec)
		return old.Obsolete && old.Node == r.Node && name != "" && i.layerFillsDisk(ctx, name)
	})
}

func (i *instances) layerFillsDisk(ctx context.Context, name string) bool {
	system, isFull := i.fullDisk()
	return isFull && system.IsFilledBy(measureFiles(ctx, filepath.Join(i.dir.writableLayersDir(), name), system.IsFilledBy))
}

func (i *instances) deleteReplacedLayersThatFillDisk(ctx context.Context, ofSystem string) {
	defer i.layers.freeing.Lock(ofSystem)() // the other starts of the deployment wait for the space too

	entries, _ := os.ReadDir(i.dir.writableLayersDir()) // a node without containers has no such directory
	for _, e := range entries {
		system, service, _ := parseLayerName(e.Name())
		isReplaced := func() bool { return plan.IsLayerReplaced(i.cfg.Replica.State(), i.cfg.Node, system, service, e.Name()) }
		if system == ofSystem && isReplaced() && i.layerFillsDisk(ctx, e.Name()) && isReplaced() { // a rollback may have begun during the measurement
			i.cfg.emit("state-deleted", state.InstanceSpec{System: system, Service: service}, "the disk is full, so the files that the old container has written outside its volumes are deleted before the new container starts")
			dir, _ := i.retireLayer(e.Name())
			i.deleteLayer(dir)
		}
	}
}
