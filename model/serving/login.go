package serving

import (
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Login is a port of a container that a forward authentication names by its URL.
type Login struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Port    string `json:"port,omitempty"` // "" if the container does not declare Number
	Number  uint16 `json:"number"`
}

// NetworksOf returns the networks of a system's containers, by their names in the cluster.
func NetworksOf(s *state.State, system string) (networks []string) {
	for r := range s.SystemRefs(system) {
		networks = append(networks, r.ClusterNetworks()...)
	}
	return networks
}

// Outward says how a node reaches the servers that a path names by URL. Its agent may allow them, and a login service may be in one
// of the system's networks. forbidden is the address of one for which neither holds.
func Outward(s *state.State, n state.Node, networks []string, p state.IngressPath) (login *Login, forbidden string) {
	for _, address := range p.Upstreams() {
		if rights.Announced(n.Attributes).AllowsUpstream(address) {
			continue
		}
		if address != p.Upstream {
			login = findLogin(s, networks, address)
		}
		if login == nil {
			return nil, address
		}
	}
	return login, ""
}

// findLogin returns nil for a name with two meanings. As between containers, a short name has no dot.
func findLogin(s *state.State, networks []string, address string) (found *Login) {
	host, digits, _ := strings.Cut(address, ":")
	number, _ := strconv.ParseUint(digits, 10, 16) // the parser has written it
	isShared := func(network string) bool { return slices.Contains(networks, network) }
	for _, r := range s.Instances.Refs("") {
		hasShortName := !strings.Contains(host, ".") && (r.Service == host || slices.Contains(r.Aliases(), host))
		isNamed := hasShortName || host == state.FullName(r.System, r.Service)
		isOver := r.Obsolete && !r.Phase.Alive()
		switch {
		case !isNamed || isOver || !slices.ContainsFunc(r.ClusterNetworks(), isShared):
			continue
		case found == nil:
			found = &Login{System: r.System, Service: r.Service, Number: uint16(number)}
		case found.System != r.System || found.Service != r.Service:
			return nil
		}
		ports := r.Spec.VirtualPorts()
		for _, name := range state.SortedKeys(ports) {
			if ports[name] == int(number) {
				found.Port = name
			}
		}
	}
	return found
}

// MayNameLogin reports whether an address that Outward has forbidden looks like that of a login service in the cluster.
func MayNameLogin(p state.IngressPath, address string) bool {
	host, _, _ := strings.Cut(address, ":")
	isServiceName := !strings.ContainsAny(host, ".[") && host != "localhost" || strings.HasSuffix(host, "."+state.Domain)
	return address != "" && address != p.Upstream && isServiceName
}

// WhyForbidden says which server of an ingress a node cannot ask; "" if it can ask all.
func WhyForbidden(s *state.State, n state.Node, system string, in state.Ingress) string {
	for _, p := range in.Paths {
		if len(p.Upstreams()) == 0 {
			continue
		}
		switch _, address := Outward(s, n, NetworksOf(s, system), p); {
		case MayNameLogin(p, address):
			return "the system's networks have either no login service or several with the name " + address + "; for a server outside the cluster, the node's agent needs --allow-upstream " + address
		case address != "":
			return "the node's agent needs --allow-upstream " + address
		}
	}
	return ""
}

// Guarded returns the ingresses of other systems that have a login service in the cluster, by name.
func Guarded(s *state.State, except string) map[string]Login {
	logins := map[string]Login{}
	for system, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			for _, p := range in.Paths {
				if system == except || p.Auth == nil || p.Auth.Upstream == "" {
					continue
				}
				if login := findLogin(s, NetworksOf(s, system), p.Auth.Upstream); login != nil {
					logins[in.Name()] = *login
				}
			}
		}
	}
	return logins
}
