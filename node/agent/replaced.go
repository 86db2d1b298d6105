package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/olddata"
)

// A restore keeps the data that it replaces, even if that data is damaged. Damaged files become a stray snapshot. A damaged database stays on its
// server, under another name.

func (c Config) oldDataSaver() olddata.Saver {
	return olddata.Saver{Store: c.States, Node: c.Name, Emit: c.emit}
}

// snapshotStoppedData snapshots the possibly damaged data of a stopped instance, with olddata.Saver.Save.
func (i *instances) snapshotStoppedData(ctx context.Context, s *state.State, r state.Instance) (data.Dumped, error) {
	t, err := i.targetOf(s, r)
	if err != nil {
		return data.Dumped{}, err
	}
	defer i.oneOffs.stopAndBlockDataWriters(r.System, r.Service)()
	return i.cfg.oldDataSaver().Save(ctx, s, t, olddata.Awaited)
}

// salvagingModuleOf returns r's module if that can set damaged data aside, and r in the form that the module takes.
func (i *instances) salvagingModuleOf(s *state.State, r state.Instance) (activate.Salvager, activate.Instance, bool) {
	t, err := i.targetOf(s, r)
	m, ok := t.Module.(activate.Salvager)
	return m, t.Instance, ok && err == nil
}

// dumpDataBeingReplaced snapshots stopped data before the snapshot "by" replaces it. For a damaged database it returns only Damage, and no snapshot.
// noReturn says that no snapshot can bring the present data back if that load fails.
func (i *instances) dumpDataBeingReplaced(ctx context.Context, s *state.State, r state.Instance, by state.Snapshot, requested bool) (d data.Dumped, noReturn bool, err error) {
	d, err = i.snapshotStoppedData(ctx, s, r)
	m, in, ok := i.salvagingModuleOf(s, r)
	if !ok {
		return d, false, err
	}
	if olddata.IsDamage(err) { // the server may only have been down, and Distrust waits for it
		if down := m.Distrust(ctx, in, false); down != nil {
			return d, false, errors.Join(err, down)
		}
		d, err = i.snapshotStoppedData(ctx, s, r)
	}
	if olddata.IsDamage(err) {
		if down := m.Distrust(ctx, in, true); down != nil {
			return d, false, errors.Join(err, down)
		}
		i.cfg.emit(api.EventSetAside, r.InstanceSpec, "the current data cannot be dumped, so it stays on the database server until you run isonomia gc --strays: %v", err)
		return data.Dumped{Damage: err.Error()}, true, nil
	}
	// Equal facts (fingerprints) do not prove equal data: they show neither a damaged index nor the body of a function.
	if err == nil && (requested || d.Snapshot.ID != by.ID) && i.cfg.States.SameFacts(ctx, i.stage(r.InstanceSpec), d.Snapshot, by) {
		return d, true, m.Distrust(ctx, in, false)
	}
	return d, false, err
}

// dumpBeforeRevert is dumpDataBeingReplaced for a deployment that returns to an earlier snapshot. If a rollback could not bring the present data back, the
// snapshot is loaded at once, so that a failure leaves the data and its ownership (custody) unchanged.
func (a *Agent) dumpBeforeRevert(ctx context.Context, s *state.State, r state.Instance, wanted string) (data.Dumped, error) {
	by, _ := s.SnapshotByID(r.CustodyKey(), wanted)
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	d, noReturn, err := a.instances.dumpDataBeingReplaced(ctx, s, r, by, g.Kind != state.KindAuto)
	if err != nil || !noReturn || state.MustMove(s, r.InstanceSpec) {
		return d, err
	}
	if d.Snapshot.ID != "" && d.Snapshot.ID != by.ID { // the present data must be in the catalogue before it is replaced
		return d, nil
	}
	if err = a.cfg.States.Reach(ctx, s, by); err == nil {
		_, err = a.instances.load(ctx, s, r, by)
	}
	if err != nil {
		return d, fmt.Errorf("cannot replace the data with snapshot %d: %w", by.Generation, err)
	}
	if names := a.SetAside(ctx, r); d.Damage != "" && names != "" {
		a.cfg.emit(api.EventSetAside, r.InstanceSpec, "the service's damaged data is kept as %s", names)
	}
	return d, nil
}

// SetAside returns the names under which restores have kept a service's damaged data on this node.
func (a *Agent) SetAside(ctx context.Context, r state.Instance) string {
	m, in, ok := a.instances.salvagingModuleOf(a.cfg.Replica.State(), r)
	if !ok {
		return ""
	}
	names, err := m.Damaged(ctx, in)
	if err != nil {
		a.cfg.Log.Warn("cannot check for damaged data that was set aside", "service", r.Service, "err", err)
	}
	return strings.Join(names, ", ")
}
