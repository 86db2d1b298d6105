package view

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Reach returns who can connect to a reserved port, and by which names. It returns nil if no instance uses the reservation as a network port.
func Reach(s *state.State, res state.Reservation) *api.Reach {
	if res.Resource != "ports" {
		return nil
	}
	for _, r := range s.ServiceInstances(res.System, res.Service) {
		if r.Obsolete || r.Spec.Ports[res.Name] == 0 || r.Spec.Sockets[res.Name] != "" || res.Node != "" && res.Node != r.Node {
			continue
		}
		full := state.FullName(r.System, r.Service)
		reach := &api.Reach{Expose: config.ExposePublic, Systems: r.Admitted(res.Name), OpenOn: diff.OpenOn(s, r.InstanceSpec, res.Name),
			Name: r.Service, Aliases: r.Aliases(), FullName: full, Hosts: publishedHosts(s, res),
			VirtualAddress: state.VirtualAddress(full).String(), VirtualPort: r.Spec.VirtualPorts()[res.Name]}
		if r.Closes(res.Name) {
			reach.Expose = config.ExposeCluster
		}
		if types.Of(r.Spec.Type).ReadPort {
			reach.ReadPort = types.ReadPort(reach.VirtualPort)
		}
		return reach
	}
	return nil
}

func publishedHosts(s *state.State, port state.Reservation) (hosts []string) {
	for _, in := range s.Systems.At(port.System).Ingresses() {
		if slices.ContainsFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Service == port.Service && b.Port == port.Name }) {
			hosts = append(hosts, in.Hosts...)
		}
	}
	return hosts
}

func virtualPortsOfClosedPorts(r state.InstanceSpec) map[string]int {
	if r.Network == nil {
		return nil
	}
	ports := r.Spec.VirtualPorts()
	maps.DeleteFunc(ports, func(name string, _ int) bool { return !r.Closes(name) })
	return ports
}

// LeftBehind returns the old ports of a moved service that still forward to a port, on the nodes that are up, sorted by node name.
func LeftBehind(s *state.State, port state.Reservation) (all []diff.FormerPort) {
	if port.Scope != state.PortFixed {
		return nil
	}
	for _, known := range s.KnownPorts.Prefix(state.NumberKey("ports", port.Number, "")) {
		former, ok := diff.FormerPortAt(s, known.Node, known.Number)
		isOwn := ok && former.System == port.System && former.Service == port.Service
		if isOwn && !s.Nodes.At(known.Node).Down && !s.Reservations.Has(former.Key()) {
			all = append(all, former)
		}
	}
	slices.SortFunc(all, func(a, b diff.FormerPort) int { return cmp.Compare(s.NodeName(a.Node), s.NodeName(b.Node)) })
	return all
}

func formerPortNodes(s *state.State, r state.Instance) (nodes map[string][]string) {
	if r.Obsolete || r.Halted != "" {
		return nil
	}
	for name, number := range r.Spec.Ports {
		for _, former := range LeftBehind(s, state.Reservation{System: r.System, Service: r.Service, Scope: r.Spec.Scopes[name], Number: number}) {
			if nodes == nil {
				nodes = map[string][]string{}
			}
			nodes[name] = append(nodes[name], s.NodeName(former.Node))
		}
	}
	return nodes
}

// publishedPorts returns the HOST:PORTs at which an instance is published. It prefers a public address that an admin has added to a private one.
func publishedPorts(s *state.State, r state.InstanceSpec) (places []string) {
	for _, name := range state.SortedKeys(r.Spec.Ports) {
		number := r.Spec.Ports[name]
		if r.PublishedAt(number) != name || r.Closes(name) {
			continue
		}
		host := s.Nodes.At(r.Node).Host
		for ip, a := range s.Addresses.Refs("") {
			if a.Floating == nil && a.Node == r.Node && serving.IsPrivate(host) {
				host = ip
			}
		}
		if ip, err := netip.ParseAddr(host); err == nil && r.Publication(name).Has(state.Endpoint{Address: ip}) {
			places = append(places, net.JoinHostPort(host, strconv.Itoa(number)))
		}
	}
	return places
}

func publishedEndpoints(r state.InstanceSpec) (endpoints map[string][]string) {
	for name := range r.Spec.Ports {
		if publication := r.Publication(name); publication != "" {
			if endpoints == nil {
				endpoints = map[string][]string{}
			}
			endpoints[name] = strings.Fields(string(publication))
		}
	}
	return endpoints
}

// containerAddresses returns a container's cluster-wide address, and its addresses in subnets by network.
func containerAddresses(r state.Instance) (cluster string, byNetwork map[string]string) {
	own := r.Addresses.Parse()
	if len(own.Subnets) > 0 {
		byNetwork = map[string]string{}
	}
	for _, a := range own.Subnets {
		byNetwork[a.Network] = a.Prefix.Addr().String()
	}
	return string(own.Cluster.AppendTo(nil)), byNetwork
}
