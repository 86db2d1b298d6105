package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

var errDataNotFound = errors.New("cannot find the data of an undeployed service on its disk")

// StoreUnused takes a last snapshot of an undeployed service's data, and makes that snapshot the data's owner (custody), so that this node can leave
// the cluster. It deletes nothing, and does nothing unless state.CanStoreUnused holds.
func (g *Garbage) StoreUnused(ctx context.Context, component string) error {
	defer g.deleting.Lock(component)() // hold the lock, so that no instance starts on the files after the snapshot
	s, err := g.cfg.Replica.Read(ctx)
	if err != nil || s.Custody.At(component).Node != g.cfg.Node || !s.CanStoreUnused(component) {
		return err
	}
	t, err := g.findStoppedData(ctx, component, "")
	if err != nil {
		return err
	}
	if err := t.Module.Stop(ctx, t.Instance); err != nil { // after a power cut the module may still count the instance as running, so it must be stopped first
		return err
	}
	id, err := g.lastSnapshot(ctx, s, t, "before its node left")
	if err != nil {
		return err
	}
	if err := g.endCustody(ctx, s, t.Spec, id); err != nil {
		return err
	}
	g.cfg.emit("state-saved", t.Spec, "the service is not deployed, so its data is moved off %s as a snapshot", g.cfg.Name)
	return nil
}

// findStoppedData returns the stopped data that a module keeps for a State.Custody key in a carrier (a server or mirror), or outside any.
func (g *Garbage) findStoppedData(ctx context.Context, component, carrier string) (data.Target, error) {
	var failures error
	for _, m := range g.instances.modules {
		mod, ok := m.Module.(activate.Stateful)
		if !ok {
			continue
		}
		marked, err := mod.Garbage(ctx)
		failures = errors.Join(failures, err)
		for _, in := range marked {
			if r, ok := g.ownerOf(in); ok && r.CustodyKey() == component && r.Carrier == carrier {
				return g.instances.targetIn(mod, r, in), nil
			}
		}
	}
	return data.Target{}, errors.Join(fmt.Errorf("node %s %w", g.cfg.Name, errDataNotFound), failures)
}
