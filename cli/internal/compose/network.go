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

	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const maxPorts = 256 // published by one service

// networks writes who reaches a service, and by which names.
func (t *translator) networks(s *service) {
	t.networkMode(s)
	networks := state.SortedKeys(s.Networks)
	if !slices.Equal(networks, []string{"default"}) {
		t.optional(s.at.in("networks"), "networks", networks)
	}
	t.optional(s.at.in("networks"), "shared_networks", t.sharedNetworks(s))
	t.optional(s.at.in("networks"), "internal", t.isInternal(s))
	if !s.isJob {
		t.optional(s.at, "aliases", t.aliases(s))
	}
}

// sharedNetworks returns the networks of a service whose names are not made of the project's, so that others can name them.
func (t *translator) sharedNetworks(s *service) (names []string) {
	for _, key := range state.SortedKeys(s.Networks) {
		n := t.project.spec.Networks[key]
		isOwn := !bool(n.External) && n.Name == t.project.spec.Name+"_"+key
		if n.Name != "" && !isOwn && t.takesEffect(place{"networks", key}, "the network %s has only this project's services", key) {
			names = append(names, n.Name)
		}
	}
	return names
}

// isInternal reports whether none of a service's networks leads outside.
func (t *translator) isInternal(s *service) bool {
	keys := state.SortedKeys(s.Networks)
	leadsOut := func(key string) bool { return !t.project.spec.Networks[key].Internal }
	return len(keys) > 0 && !slices.ContainsFunc(keys, leadsOut) && t.takesEffect(place{"networks", keys[0], "internal"}, "internal has no effect")
}

var hostName = pattern(`^([a-z0-9]([\w-]{0,61}[a-z0-9])?(\.\b|$))+$`)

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
			t.warn(at, "A host name resolves to the same service in all networks, so two services cannot share a name or alias.", "the host name %s resolves to the service %s, not to %s", name, owner, s.Name)
		default:
			t.warn(at, "To reach the service, use the name "+s.name+".", "%s is reserved or is not a valid host name, so it does not resolve to the service", name)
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

// port is a port block.
type port struct {
	at         place
	number     int // on the node; 0: any
	public     bool
	endpoints  []string // as in publish
	hasAddress bool     // they have addresses that the first translation refused
}

func portName(target int) string { return label.Port(target) }

// ports declares the ports that are published or have an ingress. All others work by name, and are closed.
func (t *translator) ports(s *service) {
	if s.hostNetwork {
		t.hostPorts(s)
		return
	}
	ports := map[int]port{}
	for _, p := range s.Ports {
		if t.publish(s, p, ports); len(ports) > maxPorts {
			t.fail(s.at.in("ports"), "Publish a smaller range of ports.", "%s publishes more than %d ports", s.Name, maxPorts)
			return
		}
	}
	if s.NetworkMode == "host" {
		for _, n := range numbers(slices.Concat(s.Expose, s.image.Ports)) {
			ports[n] = port{at: s.at.in("network_mode"), number: n, public: true, endpoints: []string{"tcp", "udp"}}
		}
	}
	if exposed := numbers(s.Expose); s.isServer() && len(ports) == 0 && len(exposed) > 0 { // it has only a declared port
		ports[exposed[0]] = port{at: s.at.in("expose")}
	}
	for target, at := range t.ingressPorts(s) {
		if _, published := ports[target]; !published {
			ports[target] = port{at: at}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(ports)) {
		p := ports[target]
		t.block(p.at, "port", portName(target), func() {
			t.optional(p.at, "assign", p.number)
			t.set(p.at, "to", target)
			t.set(p.at, "expose", map[bool]string{true: config.ExposePublic, false: config.ExposeCluster}[p.public])
			if len(p.endpoints) > 0 && (p.hasAddress || t.takesEffect(place{"services"}, "published ports are open for TCP at all addresses, and for UDP at the node's host")) {
				t.set(p.at, "publish", p.endpoints)
			}
		})
	}
}

func (t *translator) publish(s *service, given types.ServicePortConfig, ports map[int]port) {
	target := int(given.Target)
	p := port{at: s.at.in("ports", strconv.Itoa(target))}
	first, _, _ := strings.Cut(cmp.Or(given.Published, "0"), "-") // of a range for one port, any number will do
	var err error
	if p.number, err = strconv.Atoi(first); err != nil {
		t.fail(p.at, "Set published to a port number or a range of ports.", "%q cannot be published", given.Published)
	}
	protocol := strings.ToLower(given.Protocol)
	if protocol != "tcp" && protocol != "udp" {
		t.fail(p.at, "Use the protocol tcp or udp.", "a port cannot have the protocol %q", given.Protocol)
	}
	address := strings.Trim(given.HostIP, "[]")
	host, _ := netip.ParseAddr(address) // the model's parser checks it
	other, twice := ports[target]
	if twice && other.number != p.number {
		t.fail(p.at, "Publish both entries for this container port on the same port number of the node.", "port %d of %s is published in two ways, with different port numbers on the node", target, s.Name)
	}
	if t.isInternal(s) {
		t.warn(p.at, "To publish the port, add the service to a network that is not internal.", "other machines cannot reach port %d, because all networks of %s are internal", target, s.Name)
	} else {
		p.public, p.endpoints = other.public || !host.IsLoopback(), append(other.endpoints, strings.TrimPrefix(address+"/"+protocol, "/"))
		p.hasAddress = other.hasAddress || address != "" && !host.IsLoopback() && !host.IsUnspecified() || twice && other.public == host.IsLoopback()
	}
	ports[target] = p
}

// declaredPorts returns the ports inside a container that ports and expose name.
func declaredPorts(s *types.ServiceConfig) []int {
	targets := slices.Clone(s.Expose)
	for _, p := range s.Ports {
		targets = append(targets, fmt.Sprint(p.Target))
	}
	return numbers(targets)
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
