package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const maxPorts = 256 // published by one service

// networks writes who reaches a service, and by which names.
func (t *translator) networks(s *service) {
	at, networks := s.at.in("network_mode"), state.SortedKeys(s.Networks)
	switch s.NetworkMode {
	case "", "bridge", "default":
	case "host":
		t.warn(at, "List other ports under ports. Call other services by name: localhost is the container, and broadcasts do not arrive.",
			"%s keeps a network of its own; the ports that it or its image expose are published", s.Name)
	default:
		t.fail(at, "Remove it: each container has a network of its own, and reaches the others by name.", "network_mode cannot be %q", s.NetworkMode)
	}
	if !slices.Equal(networks, []string{"default"}) {
		t.optional(s.at.in("networks"), "networks", networks)
	}
	if !s.isJob {
		t.optional(s.at, "aliases", t.aliases(s))
	}
}

var hostName = pattern(`^([a-z0-9]([\w-]{0,61}[a-z0-9])?(\.|$))+$`)

func (t *translator) aliases(s *service) (aliases []string) {
	add := func(at place, name string) { // without a place, nobody asked for it
		lower := strings.ToLower(name)
		_, parent, _ := strings.Cut(lower, ".")
		switch owner := t.hosts[lower]; {
		case name == "" || owner == s.Name || lower == s.name:
		case owner == "" && t.byName[parent] == nil && hostName().MatchString(lower) && lower != "localhost" && !strings.HasSuffix(parent, "."+state.Domain):
			t.hosts[lower], aliases = s.Name, append(aliases, name)
		case at == nil:
		case owner != "":
			t.warn(at, "A name leads to one service, in all networks.", "the name %s leads to %s, not to %s", name, owner, s.Name)
		default:
			t.warn(at, "Call the service "+s.name+".", "%s is reserved or no host name, and does not lead to the service", name)
		}
	}
	add(s.at, s.Name)
	add(s.at.in("container_name"), s.ContainerName)
	for _, network := range state.SortedKeys(s.Networks) {
		for _, alias := range cmp.Or(s.Networks[network], &types.ServiceNetworkConfig{}).Aliases {
			add(s.at.in("networks", network, "aliases", alias), alias)
		}
	}
	for _, other := range t.services {
		for _, link := range other.Links {
			if target, alias, _ := strings.Cut(link, ":"); target == s.Name {
				add(other.at.in("links", link), alias)
			}
		}
	}
	add(nil, s.Hostname)
	if s.ContainerName == "" {
		add(nil, t.project.spec.Name+"-"+s.Name+"-1")
	}
	return aliases
}

// port is a port block. It carries TCP and UDP.
type port struct {
	at     place
	number int // on the node; 0: any
	public bool
}

func portName(target int) string { return fmt.Sprintf("p%d", target) }

// ports declares the ports that are published or have an ingress. All others work by name, and are closed.
func (t *translator) ports(s *service) {
	ports := map[int]port{}
	for _, p := range s.Ports {
		if t.publish(s, p, ports); len(ports) > maxPorts {
			t.fail(s.at.in("ports"), "Publish a smaller range.", "%s publishes more than %d ports", s.Name, maxPorts)
			return
		}
	}
	if s.NetworkMode == "host" {
		for _, n := range numbers(slices.Concat(s.Expose, s.image.Ports)) {
			ports[n] = port{s.at.in("network_mode"), n, true}
		}
	}
	t.readEntries(s)
	for _, e := range s.entries {
		if _, published := ports[e.port]; !published && e.port != 0 {
			ports[e.port] = port{at: e.at}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(ports)) {
		p := ports[target]
		t.block(p.at, "port", portName(target), func() {
			t.optional(p.at, "assign", p.number)
			t.set(p.at, "to", target)
			t.set(p.at, "expose", map[bool]string{true: config.ExposePublic, false: config.ExposeCluster}[p.public])
		})
	}
}

func (t *translator) publish(s *service, given types.ServicePortConfig, ports map[int]port) {
	target := int(given.Target)
	p := port{at: s.at.in("ports", strconv.Itoa(target))}
	first, _, _ := strings.Cut(cmp.Or(given.Published, "0"), "-") // of a range for one port, any number will do
	var err error
	if p.number, err = strconv.Atoi(first); err != nil {
		t.fail(p.at, "Write a number or a range.", "%q cannot be published", given.Published)
	}
	if protocol := strings.ToLower(given.Protocol); protocol != "tcp" && protocol != "udp" {
		t.fail(p.at, "Use tcp or udp.", "a port cannot have the protocol %q", given.Protocol)
	}
	host, _ := netip.ParseAddr(strings.Trim(cmp.Or(given.HostIP, "::"), "[]"))
	if p.public = host.IsUnspecified(); !p.public && !host.IsLoopback() {
		t.fail(p.at, "Remove the address to open the port to everybody, or write 127.0.0.1 for its node alone.", "a service moves between nodes, and cannot be published on %s only", given.HostIP)
	}
	if other, twice := ports[target]; twice && (other.number != p.number || other.public != p.public) {
		t.fail(p.at, "Keep one of the two: it carries TCP and UDP.", "port %d of %s is published in two ways", target, s.Name)
	}
	ports[target] = p
}

// numbers returns the distinct ports of a list such as "80", "53/udp".
func numbers(ports []string) (out []int) {
	for _, text := range ports {
		digits, _, _ := strings.Cut(text, "/")
		if n, err := strconv.Atoi(digits); err == nil && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}
