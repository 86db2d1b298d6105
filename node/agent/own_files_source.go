package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// This file answers the node to which a program moves from here: see own_files.go.

// leftFiles returns the directory that a request names, if it is to move from this node to the caller. r is the instance that gets it.
func (a *Agent) leftFiles(s *state.State, caller string, q rpc.OwnFilesRequest) (dir string, from state.OwnFiles, r state.InstanceSpec, err error) {
	for _, r := range s.ServiceInstances(q.System, q.Service) {
		for _, x := range plan.Arrivals(s, r.InstanceSpec) {
			if r.Node != caller || !x.IsContinued || x.From.Node != a.cfg.Node || x.IsLayer != q.IsLayer || x.To.Index != q.Index {
				continue
			}
			if dir = a.instances.dir.state(r.System, r.Service); x.IsLayer {
				dir = filepath.Join(a.instances.dir.writableLayersDir(), diff.LayerDirNameOf(r.System, r.Service, x.From.Layer))
			}
			return dir, x.From, r.InstanceSpec, nil
		}
	}
	return "", from, r, &api.Error{Code: api.CodeDenied, Message: fmt.Sprintf("the files of %.80s are not being moved from %s to %s", q.Service, a.cfg.Name, s.NodeName(caller))}
}

// SurveyOwnFiles answers rpc.SurveyOwnFiles.
func (a *Agent) SurveyOwnFiles(ctx context.Context, caller string, q rpc.OwnFilesRequest) (found rpc.OwnFilesSurvey, err error) {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return found, err
	}
	dir, _, r, err := a.leftFiles(s, caller, q)
	if err != nil {
		return found, err
	}
	if found.IsWritten = !q.IsLayer && a.instances.hasDataFiles(r); q.IsLayer {
		in := a.instances.of(s, r, 0)
		in.LayerDir = dir
		found.IsWritten = process.HasWrittenToLayer(in)
	}
	if found.IsWritten {
		found.Size = measureFiles(ctx, dir, nil)
	}
	return found, nil
}

// SendOwnFiles answers rpc.OwnFiles.
func (a *Agent) SendOwnFiles(ctx context.Context, caller string, w io.Writer, q rpc.OwnFilesRequest) error {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	dir, from, _, err := a.leftFiles(s, caller, q)
	if err != nil {
		return err
	}
	q.Index = from.Index
	if !wait.Retry(ctx, restartPatience, sourcePoll, func() bool { return !a.instances.usesFiles(s, q) }) { // one that slept, or that State has forgotten
		return &api.Error{Code: api.CodeConflict, Message: q.Service + " still runs on " + a.cfg.Name}
	}
	var marks []process.LayerMark
	if q.IsLayer {
		if !process.HasLayer(dir) {
			return nil
		}
		if marks, err = process.LayerMarks(dir); err != nil {
			return err
		}
	} else if entries, err := os.ReadDir(dir); os.IsNotExist(err) || err == nil && len(entries) == 0 {
		return nil
	}
	data.SendDirectory(ctx, a.cfg.States, s, w, dir, marks)
	return nil
}
