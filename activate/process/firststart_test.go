package process

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/image"
)

func TestOnlyUnfinishedVolumesAreSetAside(t *testing.T) {
	t.Parallel()
	testkit.NeedOverlays(t)
	r, ctx := newRig(t), t.Context()
	must := func(err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	fill := func(dir string) {
		must(cmp.Or(os.MkdirAll(dir+"/data", 0o755), os.WriteFile(dir+"/data/rows", nil, 0o644)))
	}
	// launch starts the program, but nobody sees it become ready.
	launch := func(in activate.Instance) {
		in, err := r.onItsPorts(ctx, in)
		must(err)
		spec, err := r.spec(in)
		must(err)
		_, err = r.launch(ctx, in, spec, false)
		must(err)
		fill(in.StateDir)
	}
	// exits leaves the files of a program that has ended before it was ready.
	exits := func(layer string, isCompose bool, how keeper.Exit) func(activate.Instance) {
		return func(in activate.Instance) {
			in.Spec.OfCompose, in.Spec.Launch.Container.Layer = isCompose, layer
			must(r.beginVolumeInitialization(ctx, in, "gone"))
			fill(in.StateDir)
			must(noteOwnExit(in, "gone", how))
		}
	}
	failure := keeper.Exit{Code: 6}
	for name, c := range map[string]struct {
		before func(activate.Instance)
		stays  bool
		aside  int
	}{
		"cut-off":      {func(in activate.Instance) { launch(in); must(r.Stop(ctx, in)) }, false, 1},
		"of-a-release": {func(in activate.Instance) { fill(in.StateDir); launch(in); must(r.Stop(ctx, in)) }, true, 0},
		"served":       {func(in activate.Instance) { launch(in); must(r.Start(ctx, in)); must(r.Stop(ctx, in)) }, true, 0},
		"sibling-runs": {func(in activate.Instance) { in.ID, in.RunDir = in.ID+"2", in.RunDir+"2"; launch(in) }, true, 0},
		"never-ready":  {func(in activate.Instance) { launch(in); must(KeepNewVolumes(in)); must(r.Stop(ctx, in)) }, true, 0},
		"exited":       {exits("", true, failure), true, 0},
		"corrected":    {exits("earlier", true, failure), false, 1},
		"database": {func(in activate.Instance) {
			in.Spec.Launch.Database = "postgresql"
			exits("", true, failure)(in)
		}, false, 1},
		"of-hcl":       {exits("", false, failure), false, 1},
		"told-to-end":  {exits("", true, keeper.Exit{Code: 1, Stopped: true}), false, 1},
		"child-killed": {exits("", true, keeper.Exit{Code: 137}), false, 1},
		"exited-then-cut-off": {func(in activate.Instance) {
			exits("", true, failure)(in)
			launch(in)
			must(r.Stop(ctx, in))
		}, false, 1},
		"restored": {func(in activate.Instance) {
			launch(in)
			must(r.Stop(ctx, in))
			fill(r.dir + "/payload")
			must(r.Load(ctx, in, activate.Payload{Dir: r.dir + "/payload"}))
		}, true, 1},
	} {
		in := r.inImage(name)
		c.before(in)
		must(r.Start(ctx, in))
		if _, err := os.Stat(in.StateDir + "/data/rows"); (err == nil) != c.stays || len(CutOff(in)) != c.aside {
			t.Errorf("%s: %v; set aside: %q", name, err, CutOff(in))
		}
		for _, dir := range CutOff(in) {
			_, err := os.Stat(filepath.Join(dir, "data/rows"))
			must(err)
		}
	}
}

func TestOnlyAnInterruptedFirstStartEmptiesTheLayer(t *testing.T) {
	t.Parallel()
	testkit.NeedOverlays(t)
	r := newRig(t)
	for name, c := range map[string]struct {
		steps []func(activate.Instance) error
		stays bool
	}{
		"never-started": {nil, true},
		"interrupted":   {[]func(activate.Instance) error{markLayerInitializing}, false},
		"succeeded":     {[]func(activate.Instance) error{markLayerInitializing, KeepNewVolumes}, true},
	} {
		in := r.inImage(name)
		in.LayerDir, in.Spec.Launch.Container.Layer = filepath.Join(t.TempDir(), "layer"), "first"
		file := filepath.Join(in.LayerDir, "note")
		testkit.Check(t, makePersistentLayer(in))
		testkit.Check(t, os.WriteFile(file, nil, 0o600))
		for _, step := range append(c.steps, makePersistentLayer) {
			testkit.Check(t, step(in))
		}
		if _, err := os.Stat(file); (err == nil) != c.stays {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAbandonedVolumeIsNoUseOfTheStateDirectory(t *testing.T) {
	t.Parallel()
	for env, isUsed := range map[string]bool{"STATE_DIRECTORY=/state": true, "PATH=/bin": false} {
		in := activate.Instance{StateDir: t.TempDir(), Managed: true, Spec: activate.Spec{OfCompose: true}}
		markOnlyVolumes(in, []string{env})
		testkit.Check(t, os.WriteFile(filepath.Join(in.StateDir, "rows"), nil, 0o600))
		if hasFilesOutsideVolumes(in, image.Config{}) != isUsed {
			t.Errorf("after a start with %s, the files count as the container's: %t", env, !isUsed)
		}
	}
}
