package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// lacksWhatItNeeds returns why a node cannot run a new instance of a service; "" if it can. The check is skipped if the
// service's settings say where its programs or its server are.
func lacksWhatItNeeds(c *composer, s *config.Service, id string) string {
	if !needsModule(s) || saysWhere(s) || lacking(c, s.Type)[id] == "" || c.in.isThere(s, id) {
		return ""
	}
	return lacking(c, s.Type)[id]
}

// lacking returns the nodes that cannot run a type, with the reason. Either its programs are missing, or no server answers at the default
// address while another node has one. Nodes whose container settings give these locations are not listed. The result is cached by type.
func lacking(c *composer, typ string) map[string]string {
	if known, ok := c.lacking[typ]; ok {
		return known
	}
	served := slices.ContainsFunc(c.nodes, func(id string) bool { return query.NodeAnnounces(c.in.State.Nodes.At(id), state.AttrServers, typ) })
	out := map[string]string{}
	for _, id := range c.nodes {
		n := c.in.State.Nodes.At(id)
		switch {
		case slices.ContainsFunc(slices.Collect(maps.Keys(c.info[id].Containers[typ])), isPlace):
		case n.Attributes[state.AttrModules] != "" && !query.NodeAnnounces(n, state.AttrModules, typ):
			out[id] = fmt.Sprintf("the node does not have the programs that type %q needs", typ)
		case served && !query.NodeAnnounces(n, state.AttrServers, typ):
			out[id] = fmt.Sprintf("the node has no server for type %q", typ)
		}
	}
	c.lacking[typ] = out
	return out
}

// needsModule reports whether nodes differ in whether they can run a service of the type. A service in a container goes where the provider is.
// For a server of type postgresql, see whyNodeCannotRunPrimary.
func needsModule(s *config.Service) bool {
	return !types.Runs(s.Type) && s.Type != types.SystemdUnit && s.Container == "" && !s.Replicates()
}

// saysWhere reports whether a service's own settings say where its programs or its server are.
func saysWhere(s *config.Service) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s.Settings)), isPlace)
}

func isPlace(setting string) bool {
	places := []string{types.PostgreSQLRuntimeDir.String(), types.PostgreSQLPort.String(), types.MySQLSocket.String()}
	return slices.Contains(places, setting) || strings.HasSuffix(setting, "Programs")
}
