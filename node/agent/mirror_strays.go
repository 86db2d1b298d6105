package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/olddata"
	"github.com/isonomia-mesh/isonomia/node/internal/data/replication"
)

// keepMirrorStrays saves the states in a directory of a mirror's former copy. One that fails keeps the copy, but not the others unsaved.
func (a *Agent) keepMirrorStrays(ctx context.Context, system, states string, worth replication.Worth) error {
	s, err := a.cfg.Replica.Read(ctx)
	if err != nil {
		return err
	}
	found, err := a.instances.statesIn(s, system, states)
	for _, r := range found {
		if failed := a.keepMirrorStray(ctx, s, r, states, worth); failed != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", r.Service, failed))
		}
	}
	return err
}

func (a *Agent) keepMirrorStray(ctx context.Context, s *state.State, r state.InstanceSpec, states string, worth replication.Worth) error {
	stage := data.Stage(filepath.Join(states, mirroredStages, r.Service))
	if stage.Receipt().Covers(s, r) {
		return nil
	}
	if err := stage.ForgetScans(); err != nil { // they tell what the primary has read, and this copy may have other bytes in the same files
		return err
	}
	in := a.instances.of(s, r, 0)
	in.StateDir = filepath.Join(states, r.Service)
	t, err := a.instances.target(r, in)
	if err != nil {
		return err
	}
	t.Stage = stage
	d, err := a.cfg.oldData().Save(ctx, s, t, olddata.Detached)
	if err != nil {
		return err
	}
	if worth == replication.LostCommits {
		d.Snapshot.Worth = state.WorthLostCommits
	}
	return a.Garbage.addStray(ctx, s, t, d, "the copy of the mirror that was left on "+a.cfg.Name)
}

// damagedMirrors deletes the disks of a system's mirror that were set aside because they did not mount.
func (g *Garbage) damagedMirrors(req api.GCRequest) (out []api.CollectedState) {
	if len(req.Services) > 0 && !slices.Contains(req.Services, state.MirrorService) {
		return nil
	}
	images, _ := filepath.Glob(filepath.Join(g.instances.dir.damagedMirrors(req.System), "*.img")) // names of systems have no pattern in them
	for _, image := range images {
		out = append(out, g.removePath(req, image, state.MirrorService, image+" is an old copy of the mirrored disk that cannot be mounted"))
	}
	return out
}
