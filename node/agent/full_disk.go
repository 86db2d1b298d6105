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
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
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
	if reconcile.Deployed(i.cfg.Replica.State(), r) || r.Obsolete && kind == reconcile.StepSave {
		purpose = disk.ForCommand
	}
	disk.ReleaseSpare(i.cfg.Dir, purpose)
}

// checkRoomToReplace refuses to end a running service if neither its successor nor the service itself could start afterwards: the disk has no
// room, and something that stays takes all that is freed.
func (i *instances) checkRoomToReplace(ctx context.Context, s *state.State, r state.Instance) error {
	system, _ := i.fullDisk()
	if !system.IsExhausted() || !reconcile.ReplacesRunningProgram(s, r) || i.replacesWhatFillsDisk(ctx, s, r.System, system) {
		return nil
	}
	defer i.layers.freeing.Lock("")()
	disk.ReleaseSpare(i.cfg.Dir, disk.ForRepair)
	if wait.Retry(ctx, refillTime, fullDiskPoll, func() bool {
		system, _ = i.fullDisk()
		return system.Lack(system.SparePart()) != budget.Amount{}
	}) {
		return stays{fmt.Errorf("the disk of %s is full, so the service keeps running as it is: it could not start again. isonomia status shows how to free space", i.cfg.Name)}
	}
	return ctx.Err()
}

// replacesWhatFillsDisk reports whether a deployment ends a program that can write to files that fill the disk.
func (i *instances) replacesWhatFillsDisk(ctx context.Context, s *state.State, ofSystem string, system budget.FileSystem) bool {
	for _, old := range s.SystemInstances(ofSystem) {
		if old.Node != i.cfg.Node || !old.Obsolete {
			continue
		}
		dirs := []string{i.dir.serviceDataDir(old.InstanceSpec), i.instanceWithWritableLayer(s, old).LayerDir}
		for _, on := range old.DependsOn {
			if d, ok := s.Dependency(on); ok && d.Node == old.Node && !types.Runs(d.Spec.Type) {
				dirs = append(dirs, cmp.Or(d.Spec.HostPath, i.dir.serviceDataDir(d.InstanceSpec)))
			}
		}
		if slices.ContainsFunc(dirs, func(dir string) bool {
			return disk.Same(dir, i.cfg.Dir) && system.IsFilledBy(measureFiles(ctx, dir, system.IsFilledBy))
		}) {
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
