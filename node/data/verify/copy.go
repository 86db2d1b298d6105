package verify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/node/data/drill/inside"
	"github.com/isonomia-mesh/isonomia/node/data/drill/sandbox"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Workbench is the directory in which the copy of a system is made. Its sandboxes run one after the other, and pass on only what their orders name.
type Workbench struct {
	cfg    Config
	images *rootfs.Store // the node's, whose layers the sandboxes share
	tell   func(drill.Message)
}

// WithWorkbench waits until no other copy is being made on this node, calls use, and deletes all files. need is the disk space that they take.
func (v *Verifier) WithWorkbench(ctx context.Context, need int64, images *rootfs.Store, tell func(drill.Message), use func(context.Context, Workbench) error) error {
	w := Workbench{cfg: v.cfg, images: images, tell: tell}
	w.cfg.Scratch = v.copying
	err := context.Canceled
	v.copying.Use(ctx, func() {
		if err = v.copying.Reset(); err != nil {
			return
		}
		dir, stage := v.copying.drillDataDir(), data.Stage(v.copying.dir)
		if err = errors.Join(os.MkdirAll(filepath.Join(dir, inside.HandoverDir), 0o700), os.Chmod(dir, 0o755)); err != nil { //nolint:gosec // the services' users pass through it
			return
		}
		v.cfg.States.MakeRoomForTest(ctx, stage, need)
		defer images.HoldLayers()()
		err = stage.Try(ctx, need, func(ctx context.Context) error { return use(ctx, w) })
	})
	return err
}

// Files returns the directory with the files of the member that has yielded them under this name.
func (w Workbench) Files(name string) string {
	return inside.FilesOf(w.cfg.Scratch.drillDataDir(), name)
}

// Run carries out an order in a new sandbox. The snapshots and packages must be in this node's store.
func (w Workbench) Run(ctx context.Context, o drill.Order) (err error) {
	o.Whole, o.HandsOver = true, true
	ctx, cancel := context.WithTimeoutCause(ctx, o.Timeout, fmt.Errorf("the work did not finish within %v", o.Timeout))
	defer cancel()
	d := &drillRun{cfg: w.cfg, send: w.tell, input: inside.Input{Order: o, Allowed: w.cfg.Allowed.Now(), Dir: w.cfg.Dir}}
	if err := errors.Join(sandbox.Available(), d.checkCanRunServices(ctx)); err != nil {
		return err
	}
	subject := o.Subject().Spec
	lack := w.cfg.Chores.Run(ctx, health.Consumer{Work: health.DrillWork, System: subject.System, Service: subject.Service}, func(ctx context.Context) bool {
		if err = d.borrowImages(ctx, w.images); err == nil {
			err = d.fetchSnapshotsAndPackages(ctx, func(string) snapshotstore.Source { return localStoreSource{w.cfg.Objects} })
		}
		if err == nil {
			err = d.runSandbox(ctx)
		}
		return err == nil
	})
	if lack != nil {
		return lack
	}
	if err == nil {
		return w.Clear()
	}
	_, reason := inside.Judge(err)
	for _, m := range o.Members {
		reason = w.cfg.Redact(reason, m.Secrets)
	}
	return errors.New(reason)
}

// borrowImages lets the sandbox use the node's unpacked layers. A restore drill does not, because it has to prove the images of the backup.
func (d *drillRun) borrowImages(ctx context.Context, images *rootfs.Store) error {
	packages := inside.PackagesIn(d.cfg.Scratch.drillDataDir())
	if err := os.MkdirAll(packages, inside.PackagesMode); err != nil {
		return err
	}
	for _, m := range d.input.Members {
		for _, pkg := range m.Spec.Spec.Packages() {
			id, err := snapshotstore.ParseID(pkg)
			if err != nil {
				return err
			}
			hasLayers, err := images.UnpackImageFor(ctx, packages, id, rootfs.OwnersFor(m.Spec.Spec.User, m.Spec.Spec.Launch))
			if err != nil {
				return fmt.Errorf("%s: %w", m.Spec.Service, err)
			}
			if hasLayers {
				d.borrowed, d.layers = append(d.borrowed, pkg), rootfs.LayersIn(images.Dir)
			}
		}
	}
	return nil
}

// Clear deletes what a sandbox has left, except for what it hands over, and the images, which the next one may need too. A Run that succeeds calls it.
func (w Workbench) Clear() error {
	dir := w.cfg.Scratch.drillDataDir()
	keeper.RemoveGroups(dir)
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !slices.Contains([]string{inside.HandoverDir, "packages", "store"}, e.Name()) {
			err = errors.Join(err, statedir.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(err, os.RemoveAll(w.cfg.Scratch.rootDir()))
}
