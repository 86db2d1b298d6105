package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// hostingServerKey returns the State.Custody key of the database server that hosts an instance's database, or "" if there is none.
func hostingServerKey(in activate.Instance) string {
	if !in.Carried {
		return ""
	}
	service, typ := splitDataDirName(filepath.Base(filepath.Dir(in.CarrierSockets)))
	return state.CustodyKey(in.System, service, typ)
}

func (i *instances) hostingServerSocketDir(carrier string) string {
	_, _, typ := state.SplitCustodyKey(carrier)
	if module, ok := modulesWith[activate.Carrier](i.modules)[typ]; ok {
		return module.Sockets(i.dir.replicatedServerDir(carrier))
	}
	return i.dir.replicatedServerDir(carrier) // nothing listens at this path, whereas "" would select the machine's own database server
}

// ownerEpochForRestoreMarker returns the epoch of the data's ownership record, as the marker file of an unfinished restore has it. A database in a
// replicated server can return to a node without the load that clears an old marker; finishing that old restore would undo all writes since the
// failover. Other data needs no epoch: on a mirror, the marker moves with the disk.
func ownerEpochForRestoreMarker(s *state.State, r state.Instance) uint64 {
	if r.Server() == "" {
		return 0
	}
	return s.Custody.At(r.CustodyKey()).Epoch
}

// stopForDumpOrRestore stops an instance before a dump or restore. Unlike stop, it also closes a database that lives in a shared server.
func (i *instances) stopForDumpOrRestore(ctx context.Context, s *state.State, r state.Instance) error {
	in := i.of(s, r.InstanceSpec, r.Claim)
	in.KeepsOpen = false
	if err := i.stop(ctx, in); err != nil {
		return err
	}
	return i.stopStandby(ctx, r.InstanceSpec)
}

func (i *instances) withUpgradeEvents(ctx context.Context, r state.InstanceSpec) context.Context {
	return engine.WithSteps(ctx, func(step string) { i.cfg.emit("converting", r, "%s", step) })
}

// withActualHostedDatabases replaces the server-hosted (carried) databases in marked with the databases that this node's primary servers really contain.
// The modules' records stay on a node when a server moves, so they may be outdated.
func (g *Garbage) withActualHostedDatabases(ctx context.Context, s *state.State, system string, marked []activate.Instance) ([]activate.Instance, error) {
	marked = slices.DeleteFunc(marked, func(in activate.Instance) bool { return in.Carried })
	listers := modulesWith[activate.CarriedLister](g.instances.modules)
	for r := range g.instances.active(s) {
		module, carries := listers[types.Of(r.Spec.Type).Carries]
		if !carries || r.System != system {
			continue
		}
		found, err := module.CarriedBy(ctx, g.instances.of(s, r.InstanceSpec, r.Claim), g.instances.hostingServerSocketDir(r.CustodyKey()))
		if err != nil {
			return nil, fmt.Errorf("list the databases in %s: %w", r.Service, err)
		}
		for _, in := range found {
			// A database's ownership marker is only a setting, which an import may have brought along. So trust it only if State knows the database.
			if s.Custody.Has(state.CustodyKey(system, in.Service, in.Container)) {
				in.StateDir = g.instances.dir.state(system, in.Service)
				marked = append(marked, in)
			}
		}
	}
	return marked, nil
}

// forgetVanishedDatabases gives up the ownership (custody) of undeployed databases that this node's primary servers no longer contain, as after a
// restore of the server to an earlier time. Otherwise deploying such a database again would always fail for lack of its data. found comes from
// withActualHostedDatabases.
func (g *Garbage) forgetVanishedDatabases(ctx context.Context, s *state.State, req api.GCRequest, found []activate.Instance) (out []api.CollectedState) {
	for server := range g.instances.active(s) {
		if types.Of(server.Spec.Type).Carries == "" || server.System != req.System {
			continue
		}
		for _, component := range s.Carried(server.CustodyKey()) {
			system, service, container := state.SplitCustodyKey(component)
			there := slices.ContainsFunc(found, func(in activate.Instance) bool {
				return in.Service == service && hostingServerKey(in) == server.CustodyKey()
			})
			if there || s.Custody.At(component).Node != g.cfg.Node || len(s.ServiceInstances(system, service)) > 0 ||
				len(req.Services) > 0 && !slices.Contains(req.Services, service) {
				continue
			}
			c := api.CollectedState{Service: service, Container: container, Node: g.cfg.Name, Why: "the database is not deployed, and " + server.Service + " no longer has it"}
			out = append(out, deleteUnlessDryRun(req, c, func() error {
				return g.endCustody(ctx, s, state.InstanceSpec{System: system, Service: service, Container: container}, "")
			}))
		}
	}
	return out
}

// Extract dumps one database from a snapshot of the server that hosts it, and adds that dump to the catalogue.
func (a *Agent) Extract(ctx context.Context, s *state.State, server, database state.Instance, from state.Snapshot) (state.Snapshot, error) {
	var d data.Dumped
	err := context.Canceled
	a.instances.scratch.Use(ctx, func() {
		outer, noServer := a.instances.scratchTarget(ctx, s, server)
		inner, noDatabase := a.instances.scratchTarget(ctx, s, database)
		if err = cmp.Or(noServer, noDatabase); err == nil {
			d, err = a.cfg.States.Extract(ctx, s, outer, inner, from)
		}
	})
	if errors.As(err, new(*activate.LostError)) {
		return from, &api.Error{Code: api.CodeNotFound, Where: database.Service, Message: fmt.Sprintf("the database of service %s is not in the snapshot of database server %s (%s)", database.Service, server.Service, from.Why)}
	}
	if err != nil {
		return from, fmt.Errorf("cannot extract the database of service %s from the snapshot of database server %s (%s): %w", database.Service, server.Service, from.Why, err)
	}
	// A stray snapshot never counts as the newest data, and a worker node may add one. Setting the target time lets it expire.
	d.Snapshot.Why, d.Snapshot.Stray, d.Snapshot.Archive.Target = from.Why, true, cmp.Or(from.Archive.Target, from.At)
	snap, _, err := a.Catalogue.Add(ctx, d.Snapshot, true)
	return snap, err
}
