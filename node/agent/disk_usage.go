package agent

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// ServiceFiles measures the files that services have on the file system of the data directory: their data, host paths and writable layers.
func (a *Agent) ServiceFiles(ctx context.Context) []health.ServiceFiles {
	s := a.cfg.Replica.State()
	all := slices.Concat(a.instances.allDataDirs(s), a.instances.hostPathsOf(s))
	all = slices.DeleteFunc(all, func(f health.ServiceFiles) bool { return !disk.Same(f.Path, a.cfg.Dir) })
	for n, f := range all {
		all[n].Amount = disk.Measure(ctx, f.Path)
	}
	return append(all, a.instances.measureLayers(ctx, s)...)
}

// allDataDirs lists the services' data directories. It omits the empty directory that an undeployed container has left.
func (i *instances) allDataDirs(s *state.State) (all []health.ServiceFiles) {
	dirs, _ := fs.Glob(os.DirFS(i.cfg.Dir), "state/*/*") // Glob fails only for an invalid pattern
	for _, dir := range dirs {
		f := health.ServiceFiles{System: filepath.Base(filepath.Dir(dir)), Service: ServiceOfState(filepath.Base(dir)), Kind: health.FilesOfData, Path: filepath.Join(i.cfg.Dir, dir)}
		if !isEmptyDir(f.Path) || len(s.ServiceInstances(f.System, f.Service)) > 0 {
			all = append(all, f)
		}
	}
	return all
}

func isEmptyDir(dir string) bool {
	return statedir.Walk(dir, func(*statedir.Entry) error { return fs.ErrExist }) == nil
}

// hostPathsOf also lists the paths of undeployed services, because down leaves their files.
func (i *instances) hostPathsOf(s *state.State) (all []health.ServiceFiles) {
	paths := map[string]string{} // by component
	for component, held := range s.Custody.All() {
		if held.Node == i.cfg.Node {
			paths[component] = s.PolicyOf(component).HostPath
		}
	}
	for _, r := range s.Instances.Refs(i.cfg.Node + "/") {
		if !r.Obsolete {
			paths[r.CustodyKey()] = r.Spec.HostPath
		}
	}
	for _, component := range state.SortedKeys(paths) {
		if system, service, _ := state.SplitCustodyKey(component); paths[component] != "" {
			all = append(all, health.ServiceFiles{System: system, Service: service, Kind: health.FilesOfHostPath, Path: hostpath.Resolve(paths[component])})
		}
	}
	return all
}

// measureLayers omits the layers that are being deleted, since their containers are gone.
func (i *instances) measureLayers(ctx context.Context, s *state.State) (all []health.ServiceFiles) {
	entries, _ := os.ReadDir(i.dir.writableLayersDir()) // a node without containers has no such directory
	unwanted := i.unwantedLayers(s)
	for _, e := range entries {
		system, service, isLayer := parseLayerName(e.Name())
		if !isLayer || slices.Contains(unwanted, e.Name()) {
			continue
		}
		f := health.ServiceFiles{System: system, Service: service, Kind: health.FilesOfContainer, Path: filepath.Join(i.dir.writableLayersDir(), e.Name())}
		if f.Amount = measureFiles(ctx, f.Path, nil); i.isLayerLeftByMove(s, e.Name()) {
			f.Kind = health.FilesLeftByMove
		}
		all = append(all, f)
	}
	return all
}

// UnwantedLayerBytes returns the disk space of the writable layers that have yet to be deleted.
func (a *Agent) UnwantedLayerBytes(ctx context.Context) (bytes int64) {
	for _, name := range a.instances.unwantedLayers(a.cfg.Replica.State()) {
		bytes += measureFiles(ctx, filepath.Join(a.instances.dir.writableLayersDir(), name), nil).Bytes
	}
	return bytes
}
