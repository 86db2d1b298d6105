package agent

import (
	"context"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/internal/memo"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The writable layers of containers are in DIR/layers/SYSTEM.SERVICE.LAYER. An obsolete layer is renamed at once, so that no new container gets it,
// and is then deleted in the background.

const obsoleteLayerPrefix = ".ended-"

func (p paths) writableLayersDir() string { return filepath.Join(string(p), diff.LayersDir) }

func parseLayerName(name string) (system, service string, ok bool) {
	parts := strings.Split(name, ".")
	if len(parts) != 3 {
		return "", "", false
	}
	return parts[0], parts[1], true
}

// instanceWithWritableLayer is like instances.of, but adds the instance's lasting writable layer. One-off commands, drills and verifications get fresh layers
// instead.
func (i *instances) instanceWithWritableLayer(s *state.State, r state.Instance) activate.Instance {
	in := i.of(s, r.InstanceSpec, r.Claim)
	if name := diff.LayerDirName(r.InstanceSpec); name != "" {
		in.LayerDir = filepath.Join(i.dir.writableLayersDir(), name)
	}
	return in
}

type layerCleanup struct {
	last     memo.Last[layerCleanupInputs, struct{}]
	deleting sync.Map     // the directories that are being deleted
	failures atomic.Int64 // of deletions, since the last success
	retrying atomic.Bool  // the timer for the next try runs
	retries  atomic.Int64
	freeing  locks.ByName // by system: held while layers are deleted on a full disk
	probing  sync.RWMutex // held while spare space is freed to see who takes it; readers must not mistake that space for room
	borrowed locks.ByName // by diff.LayerDirName: see RunInStoppedContainer
}

// layerCleanupInputs are the parts of State that decide whether a writable layer is still needed, and the count of retries.
type layerCleanupInputs struct {
	instances state.Table[state.Instance]
	intents   state.Table[state.Intent]
	down      bool
	retries   int64
}

// updateLayersAndMounts deletes the layers of containers that are gone, and records the host paths in use. It runs before the loop starts steps.
func (i *instances) updateLayersAndMounts(s *state.State) {
	i.layers.last.Get(layerCleanupInputs{s.Instances, s.Intents, s.Nodes.At(i.cfg.Node).Down, i.layers.retries.Load()}, func(layerCleanupInputs) struct{} {
		i.deleteUnusedLayers(s)
		i.recordMountedPaths(s)
		return struct{}{}
	})
}

func (i *instances) deleteUnusedLayers(s *state.State) {
	for _, name := range i.unwantedLayers(s) {
		if dir, isRetired := i.retireLayer(name); isRetired {
			i.deleteInBackground(dir)
		} else {
			i.deleteLayer(dir)
		}
	}
}

// unwantedLayers returns the names of the layers that are to be deleted, or are being deleted.
func (i *instances) unwantedLayers(s *state.State) (names []string) {
	entries, _ := os.ReadDir(i.dir.writableLayersDir()) // a node without containers has no such directory
	if len(entries) == 0 || !s.IsMember(i.cfg.Node) {
		return nil
	}
	used := i.usedLayers(s)
	for _, e := range entries {
		system, service, isLayer := parseLayerName(e.Name())
		if strings.HasPrefix(e.Name(), obsoleteLayerPrefix) ||
			isLayer && !used[e.Name()] && !plan.KeepsUnusedLayer(s, i.cfg.Node, system, service) && !plan.IsLayerLeftByMove(s, system, service, e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// AwaitFreedSpace waits until the layers of containers that are gone have been deleted, if the disk is full.
func (a *Agent) AwaitFreedSpace(ctx context.Context, patience time.Duration) {
	a.instances.awaitFreedSpace(ctx, patience)
}

func (i *instances) awaitFreedSpace(ctx context.Context, patience time.Duration) {
	wait.Retry(ctx, patience, fullDiskPoll, func() bool {
		_, isFull := i.fullDisk()
		return !isFull || len(i.unwantedLayers(i.cfg.Replica.State())) == 0
	})
}

func (i *instances) usedLayers(s *state.State) map[string]bool {
	used := map[string]bool{}
	for _, r := range s.Instances.Refs(i.cfg.Node + "/") {
		used[diff.LayerDirName(r.InstanceSpec)] = true
	}
	for key, f := range s.OwnFiles.All() {
		if from := s.OwnFiles.At(f.From); f.TakesLayer && from.Node == i.cfg.Node { // it has yet to be copied
			system, service, _ := state.SplitCustodyKey(key)
			used[diff.LayerDirNameOf(system, service, from.Layer)] = true
		}
	}
	return used
}

// isLayerLeftByMove reports whether this node has a layer only for people to fetch files from.
func (i *instances) isLayerLeftByMove(s *state.State, name string) bool {
	system, service, isLayer := parseLayerName(name)
	return isLayer && plan.IsLayerLeftByMove(s, system, service, name) && !plan.KeepsUnusedLayer(s, i.cfg.Node, system, service) && !i.usedLayers(s)[name]
}

// layerKind stands for the type of service in what gc reports about a writable layer.
const layerKind = "layer"

// layersLeftByMoves deletes the writable layers of the containers that have moved to other nodes.
func (g *Garbage) layersLeftByMoves(s *state.State, req api.GCRequest) (out []api.CollectedState) {
	entries, _ := os.ReadDir(g.instances.dir.writableLayersDir()) // a node without containers has no such directory
	for _, e := range entries {
		system, service, _ := parseLayerName(e.Name())
		isAsked := system == req.System && !req.Undeployed && (len(req.Services) == 0 || slices.Contains(req.Services, service))
		c := api.CollectedState{Service: service, Container: layerKind, Node: g.cfg.Name, Why: "the container left these files outside its volumes when it moved, and never uses them again"}
		if isAsked && g.instances.isLayerLeftByMove(s, e.Name()) && req.Planned.Allows(c) {
			out = append(out, deleteUnlessDryRun(req, c, func() error { return g.deleteLayerLeftByMove(e.Name()) }))
		}
	}
	return slices.Compact(out) // each replica has a layer
}

func (g *Garbage) deleteLayerLeftByMove(name string) error {
	if !g.instances.isLayerLeftByMove(g.cfg.Replica.State(), name) {
		return errDataInUse
	}
	dir, _ := g.instances.retireLayer(name)
	return os.RemoveAll(dir)
}

// retireLayer renames a layer, so that no container gets it, and returns its directory. The disk may be too full even for that.
func (i *instances) retireLayer(name string) (dir string, isRetired bool) {
	dir, ended := filepath.Join(i.dir.writableLayersDir(), name), filepath.Join(i.dir.writableLayersDir(), obsoleteLayerPrefix+rand.Text())
	if strings.HasPrefix(name, obsoleteLayerPrefix) {
		return dir, true
	}
	if os.Rename(dir, ended) != nil {
		return dir, false
	}
	return ended, true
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

// deleteLayer follows no symbolic link, because os.RemoveAll opens each directory relative to its parent.
func (i *instances) deleteLayer(dir string) {
	err := os.RemoveAll(dir)
	if err == nil {
		i.layers.failures.Store(0)
		return
	}
	i.cfg.Log.Warn("cannot delete the files of a container that is gone; will try again", "dir", dir, "err", err)
	if i.layers.retrying.CompareAndSwap(false, true) { // one timer for all layers, or the tries would multiply
		time.AfterFunc(reconcile.Backoff(int(i.layers.failures.Add(1))), func() {
			i.layers.retrying.Store(false)
			i.layers.retries.Add(1)
			i.wake()
		})
	}
}

// measureFiles returns a directory's disk usage, or as much of it as satisfies isEnough, which may be nil. It follows no symbolic link: if a container
// swaps a directory for one, the walk ends early.
func measureFiles(ctx context.Context, dir string, isEnough func(budget.Amount) bool) (used budget.Amount) {
	const blockSize = 512
	linked := map[uint64]bool{}
	_ = statedir.Walk(dir, func(e *statedir.Entry) error {
		var st unix.Stat_t
		if unix.Fstatat(int(e.At.Fd()), e.Name, &st, unix.AT_SYMLINK_NOFOLLOW) == nil && !linked[st.Ino] {
			used = used.Plus(budget.Amount{Bytes: st.Blocks * blockSize, Inodes: 1})
			if st.Nlink > 1 {
				linked[st.Ino] = true
			}
		}
		if isEnough != nil && isEnough(used) {
			return fs.SkipAll
		}
		return ctx.Err()
	})
	return used
}

func (i *instances) observeChangedContainerFiles(s *state.State, all map[string]Observation) {
	for key, ob := range all {
		r := s.Instances.Ref(key)
		if r == nil || r.Spec.Launch.Container.Layer == "" || len(r.Spec.Launch.WritableFiles()) == 0 {
			continue
		}
		ob.ChangedFiles = strings.Join(process.ChangedFiles(i.instanceWithWritableLayer(s, *r)), "\n")
		all[key] = ob
	}
}
