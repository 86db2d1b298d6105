package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file has what a plan does for containers with devices, privileges, or a network that they share.

// networkOwnerOf returns the service in whose network a container runs; "" if there is none.
func networkOwnerOf(s *config.Service) string {
	if s.Run == nil {
		return ""
	}
	return s.Run.Launch.Container.NetworkOf
}

// dependencyEntry returns the entry of DependsOn for a dependency of s. The owner of its network is named by key, because the
// owner's successor has other namespaces. So s is replaced together with the owner, stops before it, and starts after it.
func dependencyEntry(s *config.Service, d state.InstanceSpec) string {
	if d.Service == networkOwnerOf(s) {
		return d.Key
	}
	return placeOf(d)
}

// holdsDevice reports whether a container has a device that a second instance might find busy.
func holdsDevice(spec state.Spec) bool {
	return len(rights.Of(spec).Devices) > 0 || spec.Launch.Container.Privileged
}

// tellContainerAccess returns a warning for each device, privilege and foreign network that new containers get.
func (p *Plan) tellContainerAccess(s *state.State) (out []string) {
	nodes, containers := map[string][]string{}, map[string]state.Container{}
	for _, r := range p.Added {
		nodes[r.Service] = append(nodes[r.Service], s.NodeName(r.Node))
		containers[r.Service] = r.Spec.Launch.Container
	}
	for _, service := range state.SortedKeys(nodes) {
		on := strings.Join(slices.Compact(slices.Sorted(slices.Values(nodes[service]))), ", ")
		for _, text := range describeAccess(containers[service], on) {
			out = append(out, service+" "+text)
		}
	}
	return out
}

func describeAccess(c state.Container, nodes string) (out []string) {
	for _, d := range rights.Devices(c) {
		if rights.IsDiskOrMemory(d.From) {
			out = append(out, fmt.Sprintf("may use the device %s on %s, which gives access to a disk or to memory, and so may give full control there", d.From, nodes))
		} else if d.From != "/dev/null" {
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

// accessChanges names what differs between two versions of a container. It then makes those fields of old equal to the new ones.
func accessChanges(old *state.Container, now state.Container) (reasons []string) {
	if old.Devices != now.Devices {
		reasons = append(reasons, "its devices changed")
	}
	if old.Privileged != now.Privileged || old.NoSeccomp != now.NoSeccomp {
		reasons = append(reasons, "its privileges changed")
	}
	if old.HostNetwork != now.HostNetwork || old.NetworkOf != now.NetworkOf || old.HasNeighbours != now.HasNeighbours {
		reasons = append(reasons, "the sharing of its network changed")
	}
	old.Devices, old.Privileged, old.NoSeccomp = now.Devices, now.Privileged, now.NoSeccomp
	old.HostNetwork, old.NetworkOf, old.HasNeighbours = now.HostNetwork, now.NetworkOf, now.HasNeighbours
	return reasons
}
