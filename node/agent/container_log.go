package agent

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// LogStarts says where the lines of containers begin in one log. It is stored beside that log.
type LogStarts struct {
	// Layers has the position for each container, by the name of its writable layer: restarts do not count, and a change of the service does.
	Layers map[string]logs.Position `json:"layers"`
	// OfIntent is the position of the first start while Intent was the system's newest. It outlasts a container that a rollback removes.
	Intent   uint64        `json:"intent"`
	OfIntent logs.Position `json:"of_intent"`
}

const logStartsSuffix = ".starts"

// ReadLogStarts returns what is recorded for the log at path.
func ReadLogStarts(path string) LogStarts {
	starts := LogStarts{Layers: map[string]logs.Position{}}
	text, _ := os.ReadFile(path + logStartsSuffix) // the file is missing until the first start
	if json.Unmarshal(text, &starts) != nil || starts.Layers == nil {
		return LogStarts{Layers: map[string]logs.Position{}}
	}
	return starts
}

// ContainerLogStart returns the position before which the log at path has only lines of an instance's earlier containers. exists is false if
// the node with the data directory dir certainly has no container of the instance.
func ContainerLogStart(dir, path string, r state.InstanceSpec) (start logs.Position, exists bool) {
	name := diff.LayerDirName(r)
	if name == "" {
		return 0, true
	}
	created, exists := layerCreated(paths(dir), name)
	start, isRecorded := ReadLogStarts(path).Layers[name]
	if !isRecorded && !created.IsZero() { // an earlier release has made the container, or it has just arrived from another node
		start = logs.Since(path, created)
	}
	return start, exists
}

// layerCreated returns the zero time if the layer's age is unknown.
func layerCreated(dir paths, name string) (at time.Time, exists bool) {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, filepath.Join(dir.writableLayersDir(), name), 0, unix.STATX_BTIME|unix.STATX_MTIME, &st)
	if err != nil || st.Mask&unix.STATX_BTIME == 0 {
		return time.Time{}, !errors.Is(err, unix.ENOENT)
	}
	born, changed := time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)), time.Unix(st.Mtime.Sec, int64(st.Mtime.Nsec))
	if changed.Before(born) { // the data directory was copied
		return changed, true
	}
	return born, true
}

// recordLogStart comes before the start that creates a container's layer. A failure stops no start: isonomia logs then shows older lines too.
func (i *instances) recordLogStart(_ context.Context, s *state.State, r state.Instance) error {
	if !types.Runs(r.Spec.Type) || !isOfCompose(s, r.InstanceSpec) {
		return nil
	}
	path, name := logs.Path(LogDir(i.cfg.Dir, r.System), LogName(s, r.InstanceSpec)), diff.LayerDirName(r.InstanceSpec)
	starts, intent := ReadLogStarts(path), s.Systems.At(r.System).Intent
	_, isRecorded := starts.Layers[name]
	start, exists := ContainerLogStart(i.cfg.Dir, path, r.InstanceSpec)
	if exists && (isRecorded || name == "") && starts.Intent == intent {
		return nil
	}
	end := logs.End(path)
	if !exists {
		start = end
	}
	if starts.Intent != intent {
		starts.Intent, starts.OfIntent = intent, end
	}
	maps.DeleteFunc(starts.Layers, func(name string, _ logs.Position) bool {
		_, exists := layerCreated(i.dir, name)
		return !exists
	})
	if name != "" {
		starts.Layers[name] = start
	}
	if err := starts.save(path + logStartsSuffix); err != nil {
		i.cfg.Log.Warn("cannot record where the log of a container begins", "service", r.Service, "err", err)
	}
	return nil
}

// save does not wait for the disk, like the log itself.
func (starts LogStarts) save(file string) error {
	text, err := json.Marshal(starts)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file+"new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(file+"new", file)
}
