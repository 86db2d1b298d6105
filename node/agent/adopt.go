package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// adoption saves existing data before a service takes them over.
type adoption struct {
	*instances
	catalogue Catalogue
}

// save takes a snapshot of the data that an instance is about to adopt. If that fails, the data stay untouched and are not adopted.
func (a adoption) save(ctx context.Context, s *state.State, r state.Instance) error {
	if types.Adopt.In(r.Spec.Settings) != "true" {
		return nil
	}
	m, err := a.modules.get(r.Spec.Type)
	if err != nil {
		return err
	}
	from, ok := m.Module.(activate.Adopter)
	if !ok {
		return nil
	}
	what, err := from.Adopts(ctx, a.of(s, r.InstanceSpec, r.Claim))
	if err != nil || what == "" {
		return err
	}
	d, err := a.dump(ctx, s, r, data.Running)
	if err == nil && d.Live {
		err = errors.New("the data changed while it was being copied")
	}
	var snap state.Snapshot
	if err == nil {
		d.Snapshot.Why = "before the service took it over"
		snap, _, err = a.catalogue.Add(ctx, d.Snapshot, true)
	}
	if err != nil {
		return fmt.Errorf("%s already existed, and is left unchanged, because no snapshot of it could be taken: %w", what, err)
	}
	a.cfg.emit("adopted", r.InstanceSpec, "%s already existed, and now belongs to the service; its earlier content is kept as snapshot %d", what, snap.Generation)
	return nil
}
