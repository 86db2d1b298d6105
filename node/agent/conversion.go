package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// This file converts a volume's data when a PostgreSQL container gets replicas, and back when it loses them. model/state/conversion.go decides when.

func (i *instances) findVolumeDataToConvert(s *state.State, r state.InstanceSpec) (_ data.Target, converts bool, err error) {
	component := s.ConversionSource(r)
	if component == "" || s.Custody.At(component).Node != i.cfg.Node {
		return data.Target{}, false, nil
	}
	from := state.InstanceSpec{Node: r.Node, Managed: true, Spec: state.Spec{UID: r.Spec.UID}}
	from.System, from.Service, from.Container = state.SplitCustodyKey(component)
	from.Spec.Type = from.Container
	from.Carrier = s.Custody.At(component).Carrier
	t, err := i.target(from, i.of(s, from, 0))
	return t, err == nil, err
}

func (a *Agent) checkVolumeDataConversion(ctx context.Context, s *state.State, r state.Instance) error {
	from, converts, err := a.instances.findVolumeDataToConvert(s, r.InstanceSpec)
	if !converts {
		return err
	}
	to, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, 0))
	if err == nil {
		err = data.CheckConversion(ctx, from, to)
	}
	if err != nil {
		return stays{fmt.Errorf("the service cannot take over the data of %s: %w", from.Spec.Service, err)}
	}
	if shouldSnapshotBeforeConversion(s, r, from) {
		_, _ = a.cfg.States.Dump(ctx, s, from, data.Running) // this advance copy of the live data only makes the final snapshot of the volume faster
	}
	if server, runs := reconcile.ActiveOn(s, r.Node, r.System, from.Spec.Service, from.Spec.Container); runs && server.Replicates {
		a.archiveWALBeforeSwitchover(ctx, server) // the server's WAL archive ends with this conversion
	}
	return ctx.Err()
}

// shouldSnapshotBeforeConversion reports whether the source of a conversion gets a last snapshot. A database server needs none: it has its WAL archive.
func shouldSnapshotBeforeConversion(s *state.State, r state.Instance, from data.Target) bool {
	return from.Spec.Container == types.Volume && !s.Policy(r.System, r.Service).NotAtUpgrade
}

// snapshotVolumeBeingConverted takes the last snapshot of a converted volume. A failure stops nothing, since the volume's files stay.
func (a *Agent) snapshotVolumeBeingConverted(ctx context.Context, s *state.State, from data.Target) {
	d, err := a.cfg.States.Dump(ctx, s, from, data.Ended)
	if err == nil {
		d.Snapshot.Why = "before it got replicas"
		_, _, err = a.Catalogue.Add(ctx, d.Snapshot, false)
	}
	if err != nil {
		a.cfg.emit("state-failed", from.Spec, "no last snapshot: %v", err)
	}
}

// convertVolumeData gives r a converted copy of the data of its conversion source, if it has one.
func (a *Agent) convertVolumeData(ctx context.Context, s *state.State, r state.Instance) error {
	i := a.instances
	if s.ConversionSource(r.InstanceSpec) == "" {
		return nil
	}
	s, err := i.cfg.Replica.Read(ctx) // acting on an outdated State could overwrite data that has been used since
	if err != nil || s.ConversionSource(r.InstanceSpec) == "" {
		return err
	}
	from, converts, err := i.findVolumeDataToConvert(s, r.InstanceSpec)
	if !converts {
		return cmp.Or(err, errors.New("the service's data has moved to another node"))
	}
	to, err := i.targetOf(s, r)
	if err != nil {
		return err
	}
	i.cfg.emit("converting", r.InstanceSpec, "copying the data of %s", from.Spec.Service)
	if err := cmp.Or(i.stopStandby(ctx, r.InstanceSpec), i.stop(ctx, to.Instance)); err != nil { // an earlier attempt may have started a server on the copy
		return err
	}
	if err := a.saveOldCopyBeforeRestore(ctx, s, r, state.Snapshot{}); err != nil {
		return err
	}
	if err := i.runOnPrimaryData(r.InstanceSpec, func() error { return i.cfg.States.Convert(ctx, from, to) }); err != nil {
		return fmt.Errorf("the service cannot take over the data of %s: %w", from.Spec.Service, err)
	}
	if shouldSnapshotBeforeConversion(s, r, from) {
		a.snapshotVolumeBeingConverted(ctx, s, from)
	}
	return nil
}

// AsVolume recovers a snapshot of a replicated PostgreSQL server, and adds the resulting files to the catalogue as a snapshot of a volume.
func (a *Agent) AsVolume(ctx context.Context, s *state.State, volume state.Instance, from state.Snapshot) (state.Snapshot, error) {
	var d data.Dumped
	err := context.Canceled
	a.instances.scratch.Use(ctx, func() { d, err = a.instances.recoverIntoVolume(ctx, s, volume, from) })
	if err != nil {
		return from, fmt.Errorf("cannot convert a snapshot of the replicated PostgreSQL server (%s) into files for volume %s: %w", from.Why, volume.Service, err)
	}
	d.Snapshot.Why, d.Snapshot.Stray, d.Snapshot.Archive.Target = from.Why, true, from.Archive.Target // a stray snapshot never counts as the newest data, and its target time lets it expire
	snap, _, err := a.Catalogue.Add(ctx, d.Snapshot, true)
	return snap, err
}

func (i *instances) recoverIntoVolume(ctx context.Context, s *state.State, volume state.Instance, from state.Snapshot) (none data.Dumped, _ error) {
	r, err := i.replicatedServerForVolume(ctx, s, volume)
	if err != nil {
		return none, err
	}
	if err := i.cfg.FetchProcessImage(ctx, r.Spec.Package); err != nil {
		return none, err
	}
	server, err := i.scratchTarget(ctx, s, r)
	if err != nil {
		return none, err
	}
	server.Instance.StateDir += serverDirSeparator + r.Container
	files, err := i.scratchTarget(ctx, s, volume)
	if err != nil {
		return none, err
	}
	return i.cfg.States.AsVolume(ctx, s, server, files, from)
}

// replicatedServerForVolume returns the PostgreSQL container that writes to a volume, changed to what it would be with replicas.
func (i *instances) replicatedServerForVolume(ctx context.Context, s *state.State, volume state.Instance) (state.Instance, error) {
	for _, key := range s.UsersOf(volume.InstanceSpec) {
		if err := i.fetchPackages(ctx, s, s.Instances.At(key)); err != nil {
			return state.Instance{}, err
		}
	}
	for _, db := range i.databasesUsingDataOf(s, volume.InstanceSpec) {
		if db.Engine == state.EnginePostgreSQL {
			r := state.Instance{InstanceSpec: db.spec}
			r.Container, r.Spec.Type, r.Spec.User, r.Managed = types.PostgreSQLServer, types.PostgreSQLServer, "", true
			r.Spec.Launch.Container, r.Spec.Launch.Database = state.Container{}, state.EnginePostgreSQL
			return r, nil
		}
	}
	return state.Instance{}, errors.New("no PostgreSQL container keeps its data in that volume: deploy one first")
}
