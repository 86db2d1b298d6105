package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/postgresql"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/pgserver"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// stateOf returns the state directory of an instance.
func (p paths) stateOf(r state.InstanceSpec) string {
	if r.Spec.Type == pgserver.Type {
		return p.state(r.System, r.Service+pgserver.DirSuffix)
	}
	return p.state(r.System, r.Service)
}

// server returns the state directory of a PostgreSQL server, by the key of its custody.
func (p paths) server(component string) pgserver.Layout {
	system, service, _ := state.SplitCustodyKey(component)
	return pgserver.Layout(p.state(system, service+pgserver.DirSuffix))
}

// ownedIn returns the parts of a state directory that a service's user may own, named like the directory. That of a server is the agent's.
func (p paths) ownedIn(system, name string) (parts []string) {
	if !strings.HasSuffix(name, pgserver.DirSuffix) {
		return []string{name}
	}
	entries, _ := os.ReadDir(p.state(system, name)) // it may have been deleted since
	for _, e := range entries {
		parts = append(parts, filepath.Join(name, e.Name()))
	}
	return parts
}

// carrierOf returns the key of the custody of an instance's carrier; "" if it has none.
func carrierOf(in activate.Instance) string {
	if !in.Carried {
		return ""
	}
	return state.CustodyKey(in.System, strings.TrimSuffix(filepath.Base(filepath.Dir(in.CarrierSockets)), pgserver.DirSuffix), pgserver.Type)
}

// restoreEpoch returns the epoch for the marker of a restore in place. A carried database returns to a node without the load that
// ends an old marker, and finishing that restore would undo all writes since the failover.
func restoreEpoch(s *state.State, r state.Instance) uint64 {
	if r.Carrier == "" {
		return 0
	}
	return s.Custody.At(r.CustodyKey()).Epoch
}

// stopForData is stop before a dump or a restore. It closes a carried database, too.
func (i *instances) stopForData(ctx context.Context, s *state.State, r state.Instance) error {
	in := i.of(s, r.InstanceSpec, r.Claim)
	in.KeepsOpen = false
	if err := i.stop(ctx, in); err != nil {
		return err
	}
	return i.stopStandby(ctx, r.InstanceSpec)
}

// tellingUpgrade returns a context in which the steps of a server's major upgrade become events.
func (i *instances) tellingUpgrade(ctx context.Context, r state.InstanceSpec) context.Context {
	return engine.WithSteps(ctx, func(step string) { i.cfg.emit("converting", r, "%s", step) })
}

// withCarried replaces the carried databases among marked with those in this node's primaries. Marks do not follow a server.
func (g *Garbage) withCarried(ctx context.Context, s *state.State, system string, marked []activate.Instance) ([]activate.Instance, error) {
	marked = slices.DeleteFunc(marked, func(in activate.Instance) bool { return in.Carried })
	for r := range g.instances.active(s) {
		if !r.Replicates || r.System != system {
			continue
		}
		found, err := postgresql.CarriedBy(ctx, g.instances.of(s, r.InstanceSpec, r.Claim), g.instances.dir.server(r.CustodyKey()).Sockets())
		if err != nil {
			return nil, fmt.Errorf("list the databases in %s: %w", r.Service, err)
		}
		for _, in := range found {
			// A mark is only a setting. Without a custody, the database may be one that an import has brought.
			if s.Custody.Has(state.CustodyKey(system, in.Service, in.Container)) {
				in.StateDir = g.instances.dir.state(system, in.Service)
				marked = append(marked, in)
			}
		}
	}
	return marked, nil
}

// forgetVanished ends the custody of undeployed databases that this node's primaries do not have, as after a restore of the server
// to an earlier time. Otherwise each later deployment of one would fail for lack of its data. found is from withCarried.
func (g *Garbage) forgetVanished(ctx context.Context, s *state.State, req api.GCRequest, found []activate.Instance) (out []api.CollectedState) {
	for server := range g.instances.active(s) {
		if !server.Replicates || server.System != req.System {
			continue
		}
		for _, component := range s.Carried(server.CustodyKey()) {
			system, service, container := state.SplitCustodyKey(component)
			there := slices.ContainsFunc(found, func(in activate.Instance) bool { return in.Service == service && carrierOf(in) == server.CustodyKey() })
			if there || s.Custody.At(component).Node != g.cfg.Node || len(s.ServiceInstances(system, service)) > 0 ||
				len(req.Services) > 0 && !slices.Contains(req.Services, service) {
				continue
			}
			c := api.CollectedState{Service: service, Container: container, Node: g.cfg.Name, Why: "it is not deployed, and " + server.Service + " no longer has it"}
			if !req.DryRun {
				if err := g.endCustody(ctx, s, state.InstanceSpec{System: system, Service: service, Container: container}); err != nil {
					c.Error = err.Error()
				}
				c.Deleted = c.Error == ""
			}
			out = append(out, c)
		}
	}
	return out
}
