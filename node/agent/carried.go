package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// carrierOf returns the key of the custody of an instance's carrier; "" if it has none.
func carrierOf(in activate.Instance) string {
	if !in.Carried {
		return ""
	}
	service, typ := splitStateName(filepath.Base(filepath.Dir(in.CarrierSockets)))
	return state.CustodyKey(in.System, service, typ)
}

// carrierSockets returns Instance.CarrierSockets for the key of a carrier's custody.
func (i *instances) carrierSockets(carrier string) string {
	_, _, typ := state.SplitCustodyKey(carrier)
	if module, ok := modulesWith[activate.Carrier](i.modules)[typ]; ok {
		return module.Sockets(i.dir.server(carrier))
	}
	return i.dir.server(carrier) // nothing listens there, whereas "" would lead to the machine's server
}

// restoreEpoch returns the epoch for the marker of a restore in place. A carried database returns to a node without the load that
// ends an old marker, and finishing that restore would undo all writes since the failover. A mirror has the marker itself.
func restoreEpoch(s *state.State, r state.Instance) uint64 {
	if r.Server() == "" {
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
	listers := modulesWith[activate.CarriedLister](g.instances.modules)
	for r := range g.instances.active(s) {
		module, carries := listers[types.Of(r.Spec.Type).Carries]
		if !carries || r.System != system {
			continue
		}
		found, err := module.CarriedBy(ctx, g.instances.of(s, r.InstanceSpec, r.Claim), g.instances.carrierSockets(r.CustodyKey()))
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
		if types.Of(server.Spec.Type).Carries == "" || server.System != req.System {
			continue
		}
		for _, component := range s.Carried(server.CustodyKey()) {
			system, service, container := state.SplitCustodyKey(component)
			there := slices.ContainsFunc(found, func(in activate.Instance) bool { return in.Service == service && carrierOf(in) == server.CustodyKey() })
			if there || s.Custody.At(component).Node != g.cfg.Node || len(s.ServiceInstances(system, service)) > 0 ||
				len(req.Services) > 0 && !slices.Contains(req.Services, service) {
				continue
			}
			c := api.CollectedState{Service: service, Container: container, Node: g.cfg.Name, Why: "the database is not deployed, and " + server.Service + " no longer has it"}
			if !req.DryRun {
				if err := g.endCustody(ctx, s, state.InstanceSpec{System: system, Service: service, Container: container}, ""); err != nil {
					c.Error = err.Error()
				}
				c.Deleted = c.Error == ""
			}
			out = append(out, c)
		}
	}
	return out
}
