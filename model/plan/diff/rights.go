package diff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func (p *Plan) specialRightsNotes(s *state.State) []string {
	on, asked := map[string][]string{}, map[string]rights.Asked{}
	for _, r := range p.Added {
		if a := rights.Of(r.Spec); r.Spec.HostPath == "" && (a.Root || a.Gains() != "") {
			on[r.Service], asked[r.Service] = append(on[r.Service], s.NodeName(r.Node)), a
		}
	}
	var out []string
	for _, service := range state.SortedKeys(on) {
		slices.Sort(on[service])
		if nodes := strings.Join(on[service], ", "); asked[service].Root {
			out = append(out, fmt.Sprintf("%s runs as root on %s, so the service has full control there", service, nodes))
		} else {
			out = append(out, fmt.Sprintf("%s %s on %s", service, asked[service].Gains(), nodes))
		}
	}
	return append(out, p.containerAccessNotes(s)...)
}

// taskLimitName is the name of the limit on processes and threads in the node attribute state.AttrLimits.
const taskLimitName = "tasks"

func (p *Plan) unenforcedLimitWarnings(s *state.State) []string {
	free := map[string]map[string]bool{} // the resources whose limits each node cannot enforce, by node name
	for _, r := range p.Added {
		held, says := s.Nodes.At(r.Node).Attributes[state.AttrLimits]
		launch := r.Spec.Launch
		ownLimits := map[string]bool{state.AttrCores: launch.Container.CoresLimit > 0, state.AttrMemory: launch.Container.MemoryLimit > 0, taskLimitName: launch.Tasks > 0}
		for name, hasOwnLimit := range ownLimits {
			if says && (hasOwnLimit || r.Needs[name] > 0) && !slices.Contains(strings.Split(held, ","), name) {
				node := s.NodeName(r.Node)
				if free[node] == nil {
					free[node] = map[string]bool{}
				}
				free[node][name] = true
			}
		}
	}
	var out []string
	for _, node := range state.SortedKeys(free) {
		const why = "the node's agent has no cgroup that can enforce the limit; run isonomia doctor on that node to see what to do"
		out = append(out, fmt.Sprintf("%s cannot limit the %s of services: %s", node, strings.Join(slices.Sorted(maps.Keys(free[node])), " and "), why))
	}
	return out
}

func (p *Plan) databaseAdoptionNotes(s *state.State) (out []string) {
	for _, r := range p.Added {
		if types.Adopt.In(r.Spec.Settings) == "true" && !s.Custody.Has(r.CustodyKey()) {
			out = append(out, fmt.Sprintf("%s takes over an existing database and its data if %s already has a database of the same name; Isonomia takes a snapshot of that database first", r.Service, s.NodeName(r.Node)))
		}
	}
	return out
}

func (p *Plan) containerAccessNotes(s *state.State) (out []string) {
	nodes, containers := map[string][]string{}, map[string]state.Container{}
	for _, r := range p.Added {
		nodes[r.Service] = append(nodes[r.Service], s.NodeName(r.Node))
		containers[r.Service] = r.Spec.Launch.Container
	}
	for _, service := range state.SortedKeys(nodes) {
		on := strings.Join(slices.Compact(slices.Sorted(slices.Values(nodes[service]))), ", ")
		for _, text := range describeContainerAccess(containers[service], on) {
			out = append(out, service+" "+text)
		}
	}
	return out
}

func describeContainerAccess(c state.Container, nodes string) (out []string) {
	for _, d := range rights.Devices(c) {
		if rights.IsDiskOrMemory(d.From) {
			out = append(out, fmt.Sprintf("may use the device %s on %s, which gives access to a disk or to memory, and so may give full control there", d.From, nodes))
		} else if d.From != rights.NullDevice {
			out = append(out, fmt.Sprintf("may use the device %s on %s", d.From, nodes))
		}
	}
	if c.Privileged {
		out = append(out, fmt.Sprintf("is privileged on %s: it has all capabilities inside its user namespace, no seccomp filter, and all devices that the node allows", nodes))
	} else if c.NoSeccomp {
		out = append(out, "runs without a seccomp filter on "+nodes)
	}
	if c.HostNetwork {
		out = append(out, fmt.Sprintf("uses the host network of %s: it reaches the machine's loopback addresses and a cloud's metadata service, "+
			"but gets no ports below 1024 and no raw sockets", nodes))
	}
	if c.NetworkOf != "" {
		out = append(out, fmt.Sprintf("shares the network and the user ids of %[1]s on %[2]s, and restarts whenever %[1]s does", c.NetworkOf, nodes))
	}
	return out
}

// describeAndCopyAccessChanges describes changes of a container's devices, privileges and network. It also copies these fields from now to old.
func describeAndCopyAccessChanges(old *state.Container, now state.Container) (reasons []string) {
	if old.Devices != now.Devices {
		reasons = append(reasons, "its devices changed")
	}
	if old.Privileged != now.Privileged || old.NoSeccomp != now.NoSeccomp {
		reasons = append(reasons, "its privileges changed")
	}
	if old.HostNetwork != now.HostNetwork || old.NetworkOf != now.NetworkOf || old.HasNeighbours != now.HasNeighbours {
		reasons = append(reasons, "the sharing of its network changed")
	}
	if old.Subnets != now.Subnets {
		reasons = append(reasons, "its IP addresses changed")
	}
	old.Subnets = now.Subnets
	old.Devices, old.Privileged, old.NoSeccomp = now.Devices, now.Privileged, now.NoSeccomp
	old.HostNetwork, old.NetworkOf, old.HasNeighbours = now.HostNetwork, now.NetworkOf, now.HasNeighbours
	return reasons
}

// sqlRightsWarnings warns of each service whose SQL files have rights on the whole database server, although its model does not ask for that.
func sqlRightsWarnings(s *state.State, wanted instanceSpecsByKey) (out []string) {
	if len(s.Cluster.ServerSQL) == 0 {
		return nil
	}
	for _, r := range wanted {
		if r.Spec.Package != "" && types.Of(r.Spec.Type).HasLogin() && types.SQLRights.In(r.Spec.Settings) == "" && s.KeepsServerSQL(r.CustodyKey()) {
			out = append(out, fmt.Sprintf("the SQL files of %s still have rights on every database of the server: set %s = %q in the service's settings to limit them to the service's own database, or %q to keep these rights",
				r.Service, types.SQLRights, types.SQLDatabase, types.SQLServer))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
