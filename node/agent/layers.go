package agent

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The writable layers of containers are DIR/layers/SYSTEM.SERVICE.LAYER. A layer that has ended is renamed at once, so that no new
// container gets it, and is deleted in the background.

const endedLayer = ".ended-"

func (p paths) layers() string { return filepath.Join(string(p), "layers") }

// layerName returns the name of an instance's directory in paths.layers; "" if it has none.
func layerName(r state.InstanceSpec) string {
	if layer := r.LastingLayer(); layer != "" {
		return r.System + "." + r.Service + "." + filepath.Base(layer)
	}
	return ""
}

func parseLayerName(name string) (system, service string, ok bool) {
	parts := strings.Split(name, ".")
	if len(parts) != 3 {
		return "", "", false
	}
	return parts[0], parts[1], true
}

// withLayer is instances.of for the instance itself. One-off commands, drills and verifications get fresh layers.
func (i *instances) withLayer(s *state.State, r state.Instance) activate.Instance {
	in := i.of(s, r.InstanceSpec, r.Claim)
	if name := layerName(r.InstanceSpec); name != "" {
		in.LayerDir = filepath.Join(i.dir.layers(), name)
	}
	return in
}

// layerSweep is the state of sweepLayers.
type layerSweep struct {
	last     memo.Last[layerInputs, struct{}]
	deleting sync.Map // the directories that are being deleted
}

// layerInputs are the parts of State on which the end of a layer depends.
type layerInputs struct {
	instances state.Table[state.Instance]
	intents   state.Table[state.Intent]
	down      bool
}

// followInstances ends the layers of containers that are gone, and records the host paths in use. It runs before the steps of a turn.
func (i *instances) followInstances(s *state.State) {
	i.layers.last.Get(layerInputs{s.Instances, s.Intents, s.Nodes.At(i.cfg.Node).Down}, func(layerInputs) struct{} {
		i.sweepLayers(s)
		i.noteMountedPaths(s)
		return struct{}{}
	})
}

func (i *instances) sweepLayers(s *state.State) {
	entries, _ := os.ReadDir(i.dir.layers()) // a node without containers has none
	if len(entries) == 0 || !s.IsMember(i.cfg.Node) {
		return
	}
	used := map[string]bool{}
	for _, r := range s.Instances.Refs(i.cfg.Node + "/") {
		used[layerName(r.InstanceSpec)] = true
	}
	for _, e := range entries {
		dir := filepath.Join(i.dir.layers(), e.Name())
		system, service, isLayer := parseLayerName(e.Name())
		switch {
		case strings.HasPrefix(e.Name(), endedLayer):
			i.deleteInBackground(dir)
		case isLayer && !used[e.Name()] && !plan.KeepsUnusedLayer(s, i.cfg.Node, system, service):
			i.endLayer(dir)
		}
	}
}

func (i *instances) endLayer(dir string) {
	ended := filepath.Join(i.dir.layers(), endedLayer+rand.Text())
	if os.Rename(dir, ended) == nil {
		i.deleteInBackground(ended)
		return
	}
	i.deleteLayer(dir) // a full disk may have no room for the new name
}

func (i *instances) deleteInBackground(dir string) {
	if _, begun := i.layers.deleting.LoadOrStore(dir, true); begun {
		return
	}
	go func() {
		defer i.layers.deleting.Delete(dir)
		i.deleteLayer(dir)
	}()
}

// deleteLayer follows no link: os.RemoveAll opens each directory by its name in the directory above.
func (i *instances) deleteLayer(dir string) {
	if err := os.RemoveAll(dir); err != nil {
		i.cfg.Log.Warn("cannot delete the files of a container that is gone; will try again", "dir", dir, "err", err)
	}
}

// LayerDisks returns the disk space of each container's writable layer.
func (a *Agent) LayerDisks(ctx context.Context) (all []api.ServiceDisk) {
	entries, _ := os.ReadDir(a.instances.dir.layers()) // a node without containers has none
	for _, e := range entries {
		if system, service, ok := parseLayerName(e.Name()); ok {
			bytes := measureLayer(ctx, filepath.Join(a.instances.dir.layers(), e.Name()))
			all = append(all, api.ServiceDisk{System: system, Service: service, Bytes: bytes, Layer: bytes})
		}
	}
	return all
}

// measureLayer follows no link, even if the container replaces a directory by one meanwhile. The walk then ends early.
func measureLayer(ctx context.Context, dir string) (bytes int64) {
	const blockSize = 512
	linked := map[uint64]bool{}
	_ = statedir.Walk(dir, func(e *statedir.Entry) error {
		var st unix.Stat_t
		if unix.Fstatat(int(e.At.Fd()), e.Name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && !linked[st.Ino] {
			bytes += st.Blocks * blockSize
			if st.Nlink > 1 {
				linked[st.Ino] = true
			}
		}
		return ctx.Err()
	})
	return bytes
}

// tellChangedFiles adds to the observations which writable mounts of files the containers have changed.
func (i *instances) tellChangedFiles(s *state.State, all map[string]Observation) {
	for key, ob := range all {
		r := s.Instances.Ref(key)
		if r == nil || r.Spec.Launch.Container.Layer == "" || len(r.Spec.Launch.WritableFiles()) == 0 {
			continue
		}
		ob.ChangedFiles = strings.Join(process.ChangedFiles(i.withLayer(s, *r)), "\n")
		all[key] = ob
	}
}
