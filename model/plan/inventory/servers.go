package inventory

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Server is a database server on a node, as the settings of a system's service describe it.
type Server struct {
	System, Type string
	Settings     map[string]string
}

// Name identifies a database server on a node: its type, followed by its location unless that is the default.
func (v Server) Name() string {
	return strings.TrimSuffix(v.Type+" at "+types.ServerPlace(v.Type, v.Settings), " at ")
}

const (
	serverListSeparator = ", "
	versionSeparator    = ": "
)

// FormatServerVersions encodes the versions of a node's database servers, given by Server.Name, for the attribute state.AttrServerVersions.
func FormatServerVersions(versions map[string]string) string {
	var entries []string
	for _, name := range state.SortedKeys(versions) {
		entry := name + versionSeparator + versions[name]
		if versions[name] != "" && !strings.ContainsFunc(entry, func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(",{}", r) }) {
			entries = append(entries, entry)
		}
	}
	return cmp.Or(strings.Join(entries, serverListSeparator), state.None)
}

// VersionOn returns the product and version that a node reports for the database server, or "" if it reports none.
func (v Server) VersionOn(n state.Node) string {
	if major := types.PostgreSQLVersion.In(v.Settings); major != "" {
		return types.ProductPostgreSQL + " " + major
	}
	prefix := v.Name() + versionSeparator
	for entry := range strings.SplitSeq(n.Attributes[state.AttrServerVersions], serverListSeparator) {
		if version, ok := strings.CutPrefix(entry, prefix); ok {
			return version
		}
	}
	return ""
}

// ServerOf returns the database server that an instance's settings refer to.
func ServerOf(r state.InstanceSpec) Server { return Server{r.System, r.Spec.Type, r.Spec.Settings} }

// NeedsServer reports whether services of a type are databases that live in a database server.
func NeedsServer(typ string) bool { return types.ServerSettings(typ) != nil }

// ArrivesFrom returns the product and version of the database server that wrote the data which a node must load for a component. It returns "" if the
// data is already on that node, or if the server is unknown.
func ArrivesFrom(s *state.State, component, node string) string {
	return sourceServerVersion(s, component, s.Custody.At(component), node)
}

// noNodeID matches no node. It is used for a database that moves to another server, which must load the data even on the same node.
const noNodeID = "-"

func sourceServerVersion(s *state.State, component string, c state.Custody, node string) string {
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

// LoadError reports that a service's data would move to a database server whose version cannot load it.
type LoadError struct {
	Service, Node string
	From, To      string // product and version of the old and the new database server
	carrier       string
}

func (e *LoadError) Error() string {
	return fmt.Sprintf("the data for %s was written by %s, and cannot be loaded on %s, which has %s", e.Service, e.From, e.Node, e.To)
}

// Hint tells the user how to get a database server version that can load the data.
func (e *LoadError) Hint() string {
	if e.carrier != "" {
		return fmt.Sprintf("Run service %q with version %d or later.", query.CarrierName(e.carrier), types.MajorVersion(e.From))
	}
	return fmt.Sprintf("Install %s or later on %s, or choose a node that has that version. To see the installed versions, run isonomia infrastructure.", e.From, e.Node)
}

// CheckLoads returns an error for the first instance whose database server cannot load the data that it would get, or nil.
func CheckLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) *LoadError {
	for _, r := range instances {
		if !r.Managed || !NeedsServer(r.Spec.Type) {
			continue
		}
		c := s.Custody.At(r.CustodyKey())
		if i := slices.IndexFunc(returns, func(x state.Return) bool { return x.Service == r.Service }); i >= 0 {
			c = state.Returned(c, returns[i])
		}
		node := r.Node
		if c.Carrier != r.Carrier {
			node = noNodeID
		} else if r.Carrier != "" {
			node = cmp.Or(c.Node, c.From, node) // the data moves together with the server that hosts it
		}
		from, to := sourceServerVersion(s, r.CustodyKey(), c, node), ServerOf(r).VersionOn(s.Nodes.At(r.Node))
		if types.CheckLoad(from, to) != nil {
			return &LoadError{Service: r.Service, Node: s.NodeName(r.Node), From: from, To: to, carrier: r.Carrier}
		}
	}
	return nil
}
