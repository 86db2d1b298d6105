package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Server is a database server on a node, as the settings of a system's service describe it.
type Server struct {
	System, Type string
	Settings     map[string]string
}

// Name tells the servers of a node apart: the type, and the place unless that is the default one.
func (v Server) Name() string {
	return strings.TrimSuffix(v.Type+" at "+types.ServerPlace(v.Type, v.Settings), " at ")
}

const (
	betweenServers = ", "
	beforeVersion  = ": "
)

// FormatServerVersions returns the value of state.AttrServerVersions for versions by Server.Name.
func FormatServerVersions(versions map[string]string) string {
	var entries []string
	for _, name := range state.SortedKeys(versions) {
		entry := name + beforeVersion + versions[name]
		if versions[name] != "" && !strings.ContainsFunc(entry, func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(",{}", r) }) {
			entries = append(entries, entry)
		}
	}
	return cmp.Or(strings.Join(entries, betweenServers), state.None)
}

// VersionOn returns the product and version that a node announces for the server; "" if none.
func (v Server) VersionOn(n state.Node) string {
	if major := types.PostgreSQLVersion.In(v.Settings); major != "" {
		return types.ProductPostgreSQL + " " + major
	}
	prefix := v.Name() + beforeVersion
	for entry := range strings.SplitSeq(n.Attributes[state.AttrServerVersions], betweenServers) {
		if version, ok := strings.CutPrefix(entry, prefix); ok {
			return version
		}
	}
	return ""
}

// ServerOf returns the server of an instance.
func ServerOf(r state.InstanceSpec) Server { return Server{r.System, r.Spec.Type, r.Spec.Settings} }

func hasServer(typ string) bool { return types.ServerSettings(typ) != nil }

// ServersOn returns the servers that the deployed services use on a node, or would use after a move there, by name.
func ServersOn(s *state.State, node string) map[string]Server {
	used, possible, systems := map[string]Server{}, map[string]Server{}, map[string]bool{}
	for key := range s.Policies.All() {
		for _, r := range s.ServiceInstances(state.SplitLeaseKey(key)) {
			if v := ServerOf(r.InstanceSpec); hasServer(v.Type) && !r.IsSaver() && r.Server() == "" {
				if systems[r.System] = true; r.Node == node {
					used[v.Name()] = v
				}
			}
		}
	}
	for _, system := range state.SortedKeys(systems) {
		in, _ := s.Intent(system, s.Systems.At(system).Intent)
		m, diags := StoredModel(config.ParseKnown, s, in)
		if diags.HasErrors() {
			continue
		}
		c := composeParsed(s, in, m).composer()
		for _, service := range c.services {
			if v, known := c.serverOn(service, node); known && c.declares(s.NodeName(node)) {
				possible[v.Name()] = v
			}
		}
	}
	maps.Copy(possible, used)
	return possible
}

// serverOn returns the server that a service would use on a node. known is false if that depends on where others are placed.
func (c *composer) serverOn(s *config.Service, id string) (_ Server, known bool) {
	if !hasServer(s.Type) || !isManaged(s) || s.Carried {
		return Server{}, false
	}
	settings := plain(c.info[id].Containers[s.Type])
	scope := c.scopeWithoutPlacement(s, id)
	for _, name := range state.SortedKeys(s.Settings) {
		value, diags := config.EvalString(s.Settings[name], scope)
		if diags.HasErrors() && isPlace(name) {
			return Server{}, false
		}
		settings[name] = value
	}
	return Server{c.in.System, s.Type, settings}, true
}

// scopeWithoutPlacement has the values that are known for a service on a node before any service is placed.
func (c *composer) scopeWithoutPlacement(s *config.Service, id string) config.Scope {
	return config.Scope{Node: c.info[id].Name, Service: s.Name, NodeAttrs: c.attributes(id), Secrets: c.secrets, Budget: &config.Budget{}, Edition: c.in.Model.Edition}
}

// ArrivesFrom returns the product and version of the server whose data a node must load to run a component. It is "" if the
// data are there already, or the server is not known.
func ArrivesFrom(s *state.State, component, node string) string {
	return arrivesFrom(s, component, s.Custody.At(component), node)
}

// otherServer stands for the node of data that change their carrier: they are loaded even on their own node.
const otherServer = "-"

func arrivesFrom(s *state.State, component string, c state.Custody, node string) string {
	if c.Wanted == "" && cmp.Or(c.Node, c.From) == node {
		return ""
	}
	if id := cmp.Or(c.Wanted, c.Snapshot); id != "" {
		snap, _ := s.SnapshotByID(component, id)
		return snap.Server
	}
	system, service, _ := state.SplitCustodyKey(component)
	for _, r := range s.ServiceInstances(system, service) {
		if version := ServerOf(r.InstanceSpec).VersionOn(s.Nodes.At(c.Node)); c.IsWith(r.InstanceSpec) && version != "" {
			return version
		}
	}
	snap, _ := s.NewestOwn(component, func(x state.Snapshot) bool { return x.Node == c.Node })
	return snap.Server
}

// cannotLoad returns why the server on a node cannot load a service's data; "" if it may. The snapshot of a Return moves
// no service: CheckLoads refuses it.
func (c *composer) cannotLoad(s *config.Service, id string) string {
	if !hasServer(s.Type) || slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name && r.Snapshot != "" }) {
		return ""
	}
	if v, known := c.serverOn(s, id); known {
		from := ArrivesFrom(c.in.State, state.CustodyKey(c.in.System, s.Name, s.Type), id)
		if err := types.CheckLoad(from, v.VersionOn(c.in.State.Nodes.At(id))); err != nil {
			return err.Error()
		}
	}
	return ""
}

// ableToLoad returns those of the nodes that can load the data of a unit. If none can it returns all, because a service
// without a node would be stopped. CheckLoads then refuses the plan; in a repair the new instance fails to prepare.
func (c *composer) ableToLoad(u unit, ids []string) []string {
	for _, s := range u.services {
		if !hasServer(s.Type) {
			continue
		}
		if able := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return c.cannotLoad(s, id) != "" }); len(able) > 0 {
			ids = able
		}
	}
	return ids
}

// LoadError says that a service's data would go to a server that cannot load them.
type LoadError struct {
	Service, Node string
	From, To      string // the servers
	carrier       string
}

func (e *LoadError) Error() string {
	return fmt.Sprintf("the data for %s was written by %s, and cannot be loaded on %s, which has %s", e.Service, e.From, e.Node, e.To)
}

// Hint says what to do.
func (e *LoadError) Hint() string {
	if e.carrier != "" {
		return fmt.Sprintf("In service %q, set version = %d or later.", describeCarrier(e.carrier), types.MajorVersion(e.From))
	}
	return fmt.Sprintf("Install %s or later on %s, or choose a node that has that version. To see the installed versions, run isonomia infrastructure.", e.From, e.Node)
}

// CheckLoads returns the first of the instances whose server cannot load the data that it would get; nil if there is none.
func CheckLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) *LoadError {
	for _, r := range instances {
		if !r.Managed || !hasServer(r.Spec.Type) {
			continue
		}
		c := s.Custody.At(r.CustodyKey())
		if i := slices.IndexFunc(returns, func(x state.Return) bool { return x.Service == r.Service }); i >= 0 {
			c = state.Returned(c, returns[i])
		}
		node := r.Node
		if c.Carrier != r.Carrier {
			node = otherServer
		} else if r.Carrier != "" {
			node = cmp.Or(c.Node, c.From, node) // the data come with their server
		}
		from, to := arrivesFrom(s, r.CustodyKey(), c, node), ServerOf(r).VersionOn(s.Nodes.At(r.Node))
		if types.CheckLoad(from, to) != nil {
			return &LoadError{Service: r.Service, Node: s.NodeName(r.Node), From: from, To: to, carrier: r.Carrier}
		}
	}
	return nil
}
