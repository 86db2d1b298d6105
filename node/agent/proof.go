package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// A snapshot with correct checksums may still be unusable. The proof is a test restore into a temporary directory.

// Prove test-restores the newest snapshot of each service for which this node is the first holder. It returns one line per snapshot.
func (a *Agent) Prove(ctx context.Context) (done, failed []string) {
	s := a.cfg.Replica.State()
	for key := range s.Custody.All() {
		snap, ok := s.NewestSnapshot(key, nil)
		if !ok || firstHolder(s, snap) != a.cfg.Node {
			continue
		}
		name := fmt.Sprintf("snapshot %d of %s", snap.Generation, snap.Service)
		began := time.Now()
		switch err := a.instances.prove(ctx, s, snap); {
		case errors.Is(err, errNoProof):
			done = append(done, fmt.Sprintf("%s was only read: %v", name, err))
		case err != nil:
			failed = append(failed, fmt.Sprintf("%s cannot be restored: %v", name, err))
		default:
			done = append(done, fmt.Sprintf("%s can be restored: it took %v", name, time.Since(began).Round(time.Millisecond)))
		}
	}
	return done, failed
}

// firstHolder returns the node that restores a snapshot for a proof: one of those that have it and are up.
func firstHolder(s *state.State, snap state.Snapshot) string {
	for _, id := range snap.Holders {
		if !s.Nodes.At(id).Down {
			return id
		}
	}
	return ""
}

var errNoProof = errors.New("a test restore needs a deployed service whose state is files")

func (i *instances) prove(ctx context.Context, s *state.State, snap state.Snapshot) (err error) {
	of := slices.IndexFunc(s.ServiceInstances(snap.System, snap.Service), func(r state.Instance) bool { return !r.Obsolete && r.Container == snap.Container })
	m := i.modules.of(snap.Type)
	if of < 0 || m == nil {
		return errNoProof
	}
	if _, files := m.Module.(activate.FileState); !files && snap.Type != types.Process {
		return errNoProof
	}
	r := s.ServiceInstances(snap.System, snap.Service)[of].InstanceSpec
	stage := data.Stage(i.dir.stage(snap.System, snap.Service+".proof"))
	in := i.of(s, r, 0)
	in.ID, in.StateDir = in.ID+".proof", filepath.Join(string(stage), "restored")
	t, err := i.target(r, in)
	if err = cmp.Or(err, checkID(i.cfg.Allowed, r.Spec.UID)); err != nil {
		return err
	}
	t.Stage = stage
	if err := i.cfg.States.Fetch(ctx, s, snap); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Module.Delete(context.WithoutCancel(ctx), in), stage.Sweep()) }()
	_, err = i.cfg.States.Load(ctx, t, snap)
	return err
}
