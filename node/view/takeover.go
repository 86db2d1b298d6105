package view

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxNewAddresses is how many addresses Destination names.
const maxNewAddresses = 5

// Destination says where the services of a system run that the leader has lately moved off nodes that are down, and at which addresses clients
// outside the cluster find them. It returns "" if none has been placed.
func Destination(s *state.State, system string) string {
	moved, since := movedOffDownNodes(s, system)
	nodes := map[string]bool{}
	var addresses []string
	for _, r := range s.SystemInstances(system) {
		if n := s.Nodes.At(r.Node); moved[r.Service] && r.First >= since && !r.Obsolete && !n.Down && !r.Job && !r.IsJob() { // clients do not look for jobs
			nodes[n.Name+" ("+n.Host+")"] = true
			addresses = append(addresses, outsideAddresses(s, r)...)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	text := fmt.Sprintf("The services of %s continue on %s.", system, strings.Join(state.SortedKeys(nodes), " and "))
	slices.Sort(addresses)
	if addresses = slices.Compact(addresses); len(addresses) > maxNewAddresses {
		addresses = append(addresses[:maxNewAddresses], fmt.Sprintf("and %d more", len(addresses)-maxNewAddresses))
	}
	if len(addresses) > 0 {
		text += " Clients now find " + strings.Join(addresses, ", ") + "."
	}
	return text
}

// movedOffDownNodes returns the services that the newest run of automatic generations has taken off nodes that are down, and the first such
// generation. A take-over of several volumes can make several generations.
func movedOffDownNodes(s *state.State, system string) (services map[string]bool, since uint64) {
	services = map[string]bool{}
	for number := s.Systems.At(system).Generation; ; number-- {
		g, kept := s.Generation(system, number)
		if !kept || g.Kind != state.KindAdapt {
			return services, since
		}
		for _, key := range g.Gone {
			if old := s.Specs.At(key); s.Nodes.At(old.Node).Down {
				services[old.Service], since = true, number
			}
		}
	}
}

func outsideAddresses(s *state.State, r state.Instance) (addresses []string) {
	for _, name := range slices.Sorted(maps.Keys(r.Spec.Ports)) {
		if !r.Closes(name) && r.Spec.Sockets[name] == "" {
			addresses = append(addresses, Labels(s, r.System).Of(r.Service)+" at "+net.JoinHostPort(s.AnnouncedHost(r.InstanceSpec), strconv.Itoa(r.Spec.Ports[name])))
		}
	}
	return addresses
}
