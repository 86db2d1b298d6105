package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file plans servers of type postgresql, and the databases that they host. The code calls such a server the carrier of its databases.

// postgresShutdownTimeout is the time that a PostgreSQL server gets for its last checkpoint.
const postgresShutdownTimeout = 2 * time.Minute

func (in Compose) custodyKeyOf(s *config.Service) string {
	return state.CustodyKey(in.System, s.Name, s.Type)
}

// dataHostKeyOf returns the custody (data ownership) key of the database server or mirror that stores a service's data, or "" if the service stores
// its own.
func (in Compose) dataHostKeyOf(s *config.Service) string {
	if s.OnMirror() {
		return state.MirrorKey(in.System)
	}
	if !s.Carried {
		return ""
	}
	return state.CustodyKey(in.System, s.Container, types.PostgreSQLServer)
}

// dataOwnershipForPlacement returns the data ownership (custody) that affects a service's placement. It is zero for data stored in a server or mirror.
func (in Compose) dataOwnershipForPlacement(s *config.Service) state.Custody {
	if !query.IsManaged(s) {
		return state.Custody{}
	}
	held := in.State.Custody.At(cmp.Or(in.replicaConversionSource(s), in.custodyKeyOf(s)))
	if held.Carrier != "" && held.Carrier == in.dataHostKeyOf(s) {
		return state.Custody{}
	}
	return held
}

// checkServersAndMirrors rejects servers and mirrors that some nodes do not support yet, and warns of database settings that have no effect in a
// server.
func (c *composer) checkServersAndMirrors() {
	if c.in.Adapt {
		return
	}
	for _, s := range c.services {
		if s.IsMirror() {
			c.warnOfStrictMirrorPause(s)
			c.checkMirrorFreeSpaceSetting(s)
		}
		if !s.Carried {
			continue
		}
		server := *c.in.Model.Service(s.Container).State
		switch own := *s.State; {
		case own.TakeOver != 0:
			c.warn("the setting take_over of %s has no effect, because its data is stored in the database server %s: set take_over for that server", s.Name, s.Container)
		case own.Every > 0 && own.Copies > 1 && server.Replicas == 0 && server.TakeOver == 0 && server.Every == 0:
			c.warn("%s will not fail over to its snapshots on other nodes, because its data is stored in the database server %s: set replicas or take_over for that server", s.Name, s.Container)
		}
	}
}

// checkMoveBetweenDataHosts rejects moving data to another server or mirror if no running instance can dump it. summary is "" if the move is possible.
func (in Compose) checkMoveBetweenDataHosts(s *config.Service) (summary, hint string) {
	held := in.State.Custody.At(in.custodyKeyOf(s))
	dumps := func(r state.Instance) bool { return r.Managed && held.IsWith(r.InstanceSpec) && r.Halted == "" }
	if held.Node == "" || held.Carrier == in.dataHostKeyOf(s) || slices.ContainsFunc(in.State.ServiceInstances(in.System, s.Name), dumps) {
		return "", ""
	}
	if s.OnMirror() || state.IsMirror(held.Carrier) {
		return fmt.Sprintf("service %q is not running, so its data cannot be moved onto or off a mirrored disk", s.Name), "First deploy or start the service with its previous mirror setting. Then change mirror in a second deployment."
	}
	return fmt.Sprintf("the data of service %q is in %s, and cannot be moved because the service is not running there", s.Name, query.CarrierName(held.Carrier)),
		"First deploy or start the service where its data is. Then move the service in a second deployment."
}

// postgresServerSettings checks the evaluated settings of a PostgreSQL server, and returns them in the form that its module expects.
func (c *composer) postgresServerSettings(s *config.Service, node string, given map[string]string) map[string]string {
	out := map[string]string{}
	for _, name := range state.SortedKeys(given) {
		if why, hint := types.RefusedValue(name, given[name]); why != "" {
			at := s.Range
			if e := s.Settings[name]; e != nil {
				at = e.Range()
			}
			if !c.in.Adapt { // An automatic failover must not fail, so it omits the invalid setting instead.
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

// connectDatabaseToOwnServer changes a database's settings, so that it connects to the server of its own system instead of the node's server.
func (c *composer) connectDatabaseToOwnServer(s *config.Service, node string, settings map[string]string) {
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

// addServerDependencies makes r also depend on the servers that host its databases, so that r restarts when such a server's data is replaced.
func (c *composer) addServerDependencies(r *state.InstanceSpec, deps []state.InstanceSpec) []state.InstanceSpec {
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
