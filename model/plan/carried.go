package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file composes servers of type postgresql and the databases that they carry.

// serverGrace is the time that a server has for its last checkpoint.
const serverGrace = 2 * time.Minute

func (in Compose) component(s *config.Service) string {
	return state.CustodyKey(in.System, s.Name, s.Type)
}

// carrier returns InstanceSpec.Carrier for a service.
func (in Compose) carrier(s *config.Service) string {
	if s.OnMirror() {
		return state.MirrorKey(in.System)
	}
	if !s.Carried {
		return ""
	}
	return state.CustodyKey(in.System, s.Container, types.PostgreSQLServer)
}

// ownCustody returns the custody that bears on where a service goes. Data that are in their carrier have none.
func (in Compose) ownCustody(s *config.Service) state.Custody {
	if !isManaged(s) {
		return state.Custody{}
	}
	held := in.State.Custody.At(cmp.Or(in.conversionSource(s), in.component(s)))
	if held.Carrier != "" && held.Carrier == in.carrier(s) {
		return state.Custody{}
	}
	return held
}

// checkCarriers refuses servers that the cluster cannot run yet, and explains what a database's policy does not do in one.
func (c *composer) checkCarriers() {
	if c.in.Adapt {
		return
	}
	for _, s := range c.services {
		if s.Replicates() && c.in.State.Version < state.ReplicationVersion {
			c.fail(s.Range, fmt.Sprintf("service %q has type %q, which not all nodes support yet", s.Name, s.Type), upgradeHint)
		}
		if s.IsMirror() && c.in.State.Version < state.MirrorVersion {
			c.fail(s.Range, "the setting mirror cannot be used, because not all nodes support mirror yet", upgradeHint)
		}
		if s.IsMirror() && s.State.MirrorFree > 0 && c.in.State.Version < state.ComparisonVersion {
			c.fail(s.Range, "the setting mirror_free cannot be used, because not all nodes support mirror_free yet", upgradeHint)
		}
		if s.IsMirror() {
			c.warnOfStrictMove(s)
			c.checkMirrorFree(s)
		}
		if !s.Carried {
			continue
		}
		server := *c.in.Model.Service(s.Container).State
		switch own := *s.State; {
		case own.TakeOver != 0:
			c.warn("the setting take_over of %s has no effect, because its data is stored in the database server %s: set take_over in the state block of that server", s.Name, s.Container)
		case own.Every > 0 && own.Copies > 1 && server.Replicas == 0 && server.TakeOver == 0 && server.Every == 0:
			c.warn("%s will not fail over to its snapshots on other nodes, because its data is stored in the database server %s: set replicas or take_over for that server", s.Name, s.Container)
		}
	}
}

// strandsData refuses a change of carrier for which no instance can dump the data. It returns a summary ("" if none) and a hint.
func (in Compose) strandsData(s *config.Service) (summary, hint string) {
	held := in.State.Custody.At(in.component(s))
	dumps := func(r state.Instance) bool { return r.Managed && held.IsWith(r.InstanceSpec) && r.Halted == "" }
	if held.Node == "" || held.Carrier == in.carrier(s) || slices.ContainsFunc(in.State.ServiceInstances(in.System, s.Name), dumps) {
		return "", ""
	}
	if s.OnMirror() || state.IsMirror(held.Carrier) {
		return fmt.Sprintf("service %q is not running, so its data cannot be moved onto or off a mirrored disk", s.Name), "First deploy or start the service with its previous mirror setting. Then change mirror in a second deployment."
	}
	return fmt.Sprintf("the data of service %q is in %s, and cannot be moved because the service is not running there", s.Name, describeCarrier(held.Carrier)),
		"First deploy or start the service where its data is. Then move the service in a second deployment."
}

// CannotLeave returns the services whose data are to leave a carrier, although nothing can dump them any more.
func CannotLeave(s *state.State, carrier string) (services []string) {
	system, server, _ := state.SplitCustodyKey(carrier)
	runs := slices.ContainsFunc(s.ServiceInstances(system, server), func(r state.Instance) bool { return r.RunsServer(carrier) })
	for _, component := range s.Carried(carrier) {
		_, service, _ := state.SplitCustodyKey(component)
		held := s.Custody.At(component)
		all := s.ServiceInstances(system, service)
		leaves := func(r state.Instance) bool { return !r.Obsolete && r.CustodyKey() == component && r.Carrier != carrier }
		canDump := runs && slices.ContainsFunc(all, func(r state.Instance) bool { return held.IsWith(r.InstanceSpec) })
		if held.Node != "" && slices.ContainsFunc(all, leaves) && !canDump {
			services = append(services, service)
		}
	}
	return services
}

func describeCarrier(carrier string) string {
	_, server, _ := state.SplitCustodyKey(carrier)
	return cmp.Or(server, "another server")
}

// serverSettings returns the evaluated settings of a server as its module gets them.
func (c *composer) serverSettings(s *config.Service, node string, given map[string]string) map[string]string {
	out := map[string]string{}
	for _, name := range state.SortedKeys(given) {
		if why, hint := types.RefusedValue(name, given[name]); why != "" {
			at := s.Range
			if e := s.Settings[name]; e != nil {
				at = e.Range()
			}
			if !c.in.Adapt { // a failover goes on without it
				c.fail(at, fmt.Sprintf("setting %.80q of service %q on %s is refused: %s", name, s.Name, c.in.State.NodeName(node), why), hint)
			}
			continue
		}
		out[types.PostgreSQLParameter(name)] = given[name]
	}
	if v := c.versions[s.Name].wanted; v != 0 {
		out[types.PostgreSQLVersion.String()] = strconv.Itoa(v)
	}
	return out
}

// leadToCarrier replaces the settings with which a database would reach the node's own server.
func (c *composer) leadToCarrier(s *config.Service, node string, settings map[string]string) {
	server := c.named[s.Container]
	for _, name := range types.CarrierSettings() {
		delete(settings, name.String())
		if value := c.settings(server, node)[name.String()]; value != "" {
			settings[name.String()] = value
		}
	}
	ports, _ := c.portNumbers(server, node)
	settings[types.PostgreSQLPort.String()] = strconv.Itoa(ports[server.Ports[0].Name])
}

// followCarriers lets r follow the servers of the databases that it follows. So it restarts when a server gets other data.
func (c *composer) followCarriers(r *state.InstanceSpec, deps []state.InstanceSpec) []state.InstanceSpec {
	all := slices.Clone(deps)
	for _, d := range deps {
		isServer := func(o state.InstanceSpec) bool { return o.Service == d.Guest }
		if d.Server() != "" && slices.Contains(r.Follows, d.Service) && !slices.ContainsFunc(all, isServer) {
			all, r.Follows = append(all, c.instance(d.Guest, d.Node)), append(r.Follows, d.Guest)
		}
	}
	slices.Sort(r.Follows)
	return all
}

// ownSpec returns the spec of an instance without the settings that its carrier decides.
func ownSpec(r state.InstanceSpec) state.Spec {
	if r.Server() != "" {
		r.Spec.Settings = maps.Clone(r.Spec.Settings)
		for _, name := range types.CarrierSettings() {
			delete(r.Spec.Settings, name.String())
		}
	}
	return r.Spec
}

// carries reports whether the databases in a server are services, which are saved and restored one by one.
func carries(r state.InstanceSpec) bool {
	return types.Of(r.Spec.Type).Carries != "" && !r.IsImageServer()
}

// Endangers reports whether the data of used, which is r or a dependency, need a snapshot ahead of r's start. A client endangers
// its database, not the whole server. A database that only restarts with its server endangers nothing.
func Endangers(s *state.State, r, used state.InstanceSpec) bool {
	if used.IsMirror() {
		return false
	}
	if used.Key != r.Key {
		return !carries(used)
	}
	return r.Server() == "" || !slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(old state.Instance) bool {
		return old.Obsolete && program(ownSpec(old.InstanceSpec)) == program(ownSpec(r))
	})
}
