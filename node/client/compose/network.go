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

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

const maxPublishedPorts = 256 // the most ports that one service may publish

// writeNetworks writes a service's networks and aliases, which decide who can reach it and by which names.
func (t *translator) writeNetworks(s *service) {
	t.resolveNetworkMode(s)
	networks := state.SortedKeys(s.Networks)
	if !slices.Equal(networks, []string{"default"}) {
		t.writeAttributeIfNonZero(s.at.withKeys("networks"), "networks", networks)
	}
	t.writeAttributeIfNonZero(s.at.withKeys("networks"), "shared_networks", t.sharedNetworks(s))
	t.writeAttributeIfNonZero(s.at.withKeys("networks"), "internal", t.hasOnlyInternalNetworks(s))
	if !s.isJob {
		t.writeAttributeIfNonZero(s.at, "aliases", t.hostAliases(s))
	}
}

// sharedNetworks returns the service's networks that other projects can join: external ones, and those with an explicit name.
func (t *translator) sharedNetworks(s *service) (names []string) {
	for _, key := range state.SortedKeys(s.Networks) {
		if name := t.sharedName(key); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// sharedName returns the name by which other projects join a network, or "" if the network is the project's own.
func (t *translator) sharedName(key string) string {
	n := t.project.spec.Networks[key]
	if !bool(n.External) && n.Name == t.project.spec.Name+"_"+key || t.project.copy != nil {
		return ""
	}
	return n.Name
}

// findJoinedNetworks finds the shared networks that a project joins because release a471ed3, which kept every network private, translated it last.
func (t *translator) findJoinedNetworks() {
	d := &t.project.deployed
	if d.Translation == nil || !d.Translation.PrivateNetworks {
		return
	}
	for _, s := range t.tree.all("service") {
		for _, name := range s.child("shared_networks").texts() {
			if !d.service(s.label).child("shared_networks").hasText(name) && !slices.Contains(t.JoinedNetworks, name) {
				t.JoinedNetworks = append(t.JoinedNetworks, name)
				t.addWarning(s.child("shared_networks").at, "To keep the network private, remove external and name from it.",
					"the network %s has had only this project's services so far, and now lets other projects reach them", name)
			}
		}
	}
}

// hasOnlyInternalNetworks reports whether all of a service's networks are internal, so that it cannot connect to the outside.
func (t *translator) hasOnlyInternalNetworks(s *service) bool {
	keys := state.SortedKeys(s.Networks)
	leadsOut := func(key string) bool { return !t.project.spec.Networks[key].Internal }
	return len(keys) > 0 && !slices.ContainsFunc(keys, leadsOut)
}

// writeNameSettings writes how a container resolves names, and whether it can use the IPv6 addresses among the answers.
func (t *translator) writeNameSettings(s *service) {
	if s.isReplicatedPostgres() {
		return
	}
	servers := slices.DeleteFunc(slices.Clone(s.DNS), func(server string) bool { return server == "" || server == "127.0.0.11" }) // the container's own resolver is always asked first
	t.writeAttributeIfNonZero(s.at.withKeys("domainname"), "domainname", s.DomainName)
	t.writeAttributeIfNonZero(s.at.withKeys("dns"), "dns", []string(servers))
	t.writeAttributeIfNonZero(s.at.withKeys("dns_search"), "dns_search", slices.DeleteFunc(slices.Clone([]string(s.DNSSearch)), func(domain string) bool { return domain == "" }))
	t.writeAttributeIfNonZero(s.at.withKeys("dns_opt"), "dns_options", s.DNSOpts)
	hasIPv6 := func(key string) bool {
		n := t.project.spec.Networks[key]
		return n.EnableIPv6 != nil && *n.EnableIPv6 && !n.Internal
	}
	t.writeAttributeIfNonZero(s.at.withKeys("networks"), "ipv6", slices.ContainsFunc(state.SortedKeys(s.Networks), hasIPv6))
}

var hostNamePattern = startup.LazyRegexp(`^([a-z0-9]([\w-]{0,61}[a-z0-9])?(\.\b|$))+$`)

func (t *translator) hostAliases(s *service) (aliases []string) {
	add := func(at keyPath, name string) { // at is nil for an implicit alias, such as the hostname or default container name, which gets no warnings
		name = t.withOwnHosts(name)
		lower := strings.ToLower(name)
		_, parent, _ := strings.Cut(lower, ".")
		switch owner := t.nameOwners[lower]; {
		case name == "" || owner == s.Name || lower == s.name:
		case owner == "" && t.byName[parent] == nil && hostNamePattern().MatchString(lower) && lower != "localhost" && !strings.HasSuffix(parent, "."+state.Domain):
			t.nameOwners[lower], aliases = s.Name, append(aliases, name)
		case at == nil:
		case owner != "":
			t.addWarning(at, "A host name resolves to the same service in all networks, so two services cannot share a name or alias.", "the host name %s resolves to the service %s, not to %s", name, owner, s.Name)
		default:
			t.addWarning(at, "To reach the service, use the name "+s.name+".", "%s is reserved or is not a valid host name, so it does not resolve to the service", name)
		}
	}
	add(s.at, s.Name)
	add(s.at.withKeys("container_name"), s.ContainerName)
	for _, network := range state.SortedKeys(s.Networks) {
		for _, alias := range cmp.Or(s.Networks[network], &types.ServiceNetworkConfig{}).Aliases {
			add(s.at.withKeys("networks", network, "aliases", alias), alias)
		}
	}
	for _, other := range t.services {
		for _, link := range other.Links {
			if target, alias, _ := strings.Cut(link, ":"); target == s.Name {
				add(other.at.withKeys("links", link), alias)
			}
		}
	}
	add(nil, s.Hostname)
	if s.ContainerName == "" {
		add(nil, t.project.spec.Name+"-"+s.Name+"-1")
	}
	return aliases
}

type portBlock struct {
	at        keyPath
	number    int // the port number on the node; 0 means any free port
	public    bool
	endpoints []string // the value of the model's publish attribute
}

// writePorts declares the ports that are published or used by an ingress. Other ports are reachable only inside the system, by service name.
func (t *translator) writePorts(s *service) {
	if (s.hostNetwork || s.NetworkMode == "host") && len(portNumbers(s.Expose)) > maxPublishedPorts {
		t.addError(s.at.withKeys("expose"), "List fewer ports.", "with network_mode: host, %s publishes the ports under expose, which are more than %d", s.Name, maxPublishedPorts)
		return
	}
	if s.hostNetwork {
		t.writeHostNetworkPorts(s)
		return
	}
	ports := map[int]portBlock{}
	for _, p := range s.Ports {
		if t.addPublishedPort(s, p, ports); len(ports) > maxPublishedPorts {
			t.addError(s.at.withKeys("ports"), "Publish a smaller range of ports.", "%s publishes more than %d ports", s.Name, maxPublishedPorts)
			return
		}
	}
	if s.NetworkMode == "host" {
		for _, n := range portNumbers(slices.Concat(s.Expose, s.image.Ports)) {
			ports[n] = portBlock{at: s.at.withKeys("network_mode"), number: t.project.copy.port(n), public: true, endpoints: []string{"tcp", "udp"}}
		}
	}
	if exposed := portNumbers(s.Expose); s.isReplicatedPostgres() && len(ports) == 0 && len(exposed) > 0 { // a replicated database is reachable only at a declared port
		ports[exposed[0]] = portBlock{at: s.at.withKeys("expose")}
	}
	for target, at := range t.ingressPorts(s) {
		if _, published := ports[target]; !published {
			ports[target] = portBlock{at: at}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(ports)) {
		p := ports[target]
		t.writeBlock(p.at, "port", label.Port(target), func() {
			t.writeAttributeIfNonZero(p.at, "assign", p.number)
			t.writeAttribute(p.at, "to", target)
			t.writeAttribute(p.at, "expose", map[bool]string{true: config.ExposePublic, false: config.ExposeCluster}[p.public])
			if len(p.endpoints) > 0 {
				t.writeAttribute(p.at, "publish", p.endpoints)
			}
		})
	}
}

func (t *translator) addPublishedPort(s *service, given types.ServicePortConfig, ports map[int]portBlock) {
	target := int(given.Target)
	p := portBlock{at: s.at.withKeys("ports", strconv.Itoa(target))}
	first, _, _ := strings.Cut(cmp.Or(given.Published, "0"), "-") // if one container port is published on a range, use the range's first port
	var err error
	if p.number, err = strconv.Atoi(first); err != nil {
		t.addError(p.at, "Set published to a port number or a range of ports.", "%q cannot be published", given.Published)
	}
	p.number = t.project.copy.port(p.number)
	protocol := strings.ToLower(given.Protocol)
	if protocol != "tcp" && protocol != "udp" {
		t.addError(p.at, "Use the protocol tcp or udp.", "a port cannot have the protocol %q", given.Protocol)
	}
	address := strings.Trim(given.HostIP, "[]")
	host, _ := netip.ParseAddr(address) // the model's parser reports an invalid address
	other, twice := ports[target]
	if twice && other.number != p.number {
		t.addError(p.at, "Publish both entries for this container port on the same port number of the node.", "port %d of %s is published in two ways, with different port numbers on the node", target, s.Name)
	}
	if t.hasOnlyInternalNetworks(s) {
		t.addWarning(p.at, "To publish the port, add the service to a network that is not internal.", "other machines cannot reach port %d, because all networks of %s are internal", target, s.Name)
	} else {
		p.public, p.endpoints = other.public || !host.IsLoopback(), append(other.endpoints, strings.TrimPrefix(address+"/"+protocol, "/"))
	}
	ports[target] = p
}

func declaredPorts(s *types.ServiceConfig) []int {
	targets := slices.Clone(s.Expose)
	for _, p := range s.Ports {
		targets = append(targets, fmt.Sprint(p.Target))
	}
	return portNumbers(targets)
}

// portNumbers returns the distinct port numbers in a list such as "80", "53/udp".
func portNumbers(ports []string) (out []int) {
	seen := map[int]bool{}
	for _, text := range ports {
		digits, _, _ := strings.Cut(text, "/")
		if n, err := strconv.Atoi(digits); err == nil && !seen[n] {
			out, seen[n] = append(out, n), true
		}
	}
	return out
}
