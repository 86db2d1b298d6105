package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// logFile is the newest file of a log, or a rotated one.
type logFile struct {
	reconcile.ServiceLog
	path string
}

// abandonedLogs are the files of one service's logs to which nothing on this node writes any more.
type abandonedLogs struct {
	health.ServiceFiles
	files []logFile
}

func (g *Garbage) findAbandonedLogs(ctx context.Context, s *state.State, system string) (all []abandonedLogs) {
	dir := LogDir(g.cfg.Dir, system)
	entries, _ := os.ReadDir(dir) // the directory is missing if nothing of this system has run on this node
	for _, e := range entries {
		name, isLog := logs.NameOfFile(e.Name())
		name, _, _ = strings.Cut(name, "@") // see activate.Instance.LogName
		f := logFile{path: filepath.Join(dir, e.Name()), System: system}
		if f.Service, f.Index = activate.SplitReplicaLogName(name); !isLog || e.IsDir() || logs.IsTemporary(name) || !f.IsAbandoned(s, g.cfg.Node) {
			continue
		}
		n := slices.IndexFunc(all, func(l abandonedLogs) bool { return l.Service == f.Service })
		if n < 0 {
			n, all = len(all), append(all, abandonedLogs{System: system, Service: f.Service, Kind: health.FilesOfOldLog})
		}
		all[n].Amount, all[n].files = all[n].Plus(disk.Measure(ctx, f.path)), append(all[n].files, f)
	}
	return all
}

// AbandonedLogs measures the logs that DeleteLogs would delete, if they are on the file system of the data directory.
func (g *Garbage) AbandonedLogs(ctx context.Context) (all []health.ServiceFiles) {
	root := LogDir(g.cfg.Dir, "")
	if !disk.Same(root, g.cfg.Dir) {
		return nil
	}
	systems, _ := os.ReadDir(root) // an unreadable directory has nothing that gc could delete
	for _, system := range systems {
		for _, l := range g.findAbandonedLogs(ctx, g.cfg.Replica.State(), system.Name()) {
			all = append(all, l.ServiceFiles)
		}
	}
	return all
}

// DeleteLogs deletes the requested services' logs to which nothing on this node writes any more. An undeploy leaves them, so that a person can
// still read why the service was removed.
func (g *Garbage) DeleteLogs(ctx context.Context, req api.GCRequest) (out []api.CollectedLog, err error) {
	if req.Undeployed {
		return nil, nil
	}
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil || !s.Systems.Has(req.System) { // the name becomes part of a path
		return nil, err
	}
	for _, l := range g.findAbandonedLogs(ctx, s, req.System) {
		c := api.CollectedLog{Service: l.Service, Node: g.cfg.Name, Size: l.Bytes}
		if len(req.Services) > 0 && !slices.Contains(req.Services, l.Service) || !req.Planned.AllowsLog(c) {
			continue
		}
		if !req.DryRun {
			if err := g.deleteLogFiles(l.files); err != nil {
				c.Error = err.Error()
			}
			c.Deleted = c.Error == ""
		}
		out = append(out, c)
	}
	return out, nil
}

func (g *Garbage) deleteLogFiles(files []logFile) error {
	for _, f := range files {
		if !f.IsAbandoned(g.cfg.Replica.State(), g.cfg.Node) {
			return errors.New("the service has been deployed again")
		}
		if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
