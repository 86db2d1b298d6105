package serving

import (
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Login is the container port of an authentication service that forward_auth refers to by URL.
type Login struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Port    string `json:"port,omitempty"` // the port's name; empty if the container declares no port with that number
	Number  uint16 `json:"number"`
}

// NetworksOf returns the cluster-wide names of the networks that a system's containers join.
func NetworksOf(s *state.State, system string) (networks []string) {
	for r := range s.SystemRefs(system) {
		networks = append(networks, r.ClusterNetworks()...)
	}
	return networks
}

// Outward checks that node n may reach the servers that an ingress path names by URL. Each must be allowed by the node's agent, or be an
// authentication service (login) on one of the system's networks. forbidden is the address of a server that is neither. A copy may reach none.
func Outward(s *state.State, n state.Node, system string, networks []string, p state.IngressPath) (login *Login, forbidden string) {
	for _, address := range p.Upstreams() {
		if s.IsCopy(system) {
			return nil, address
		}
		if rights.Announced(n.Attributes).AllowsUpstream(address) {
			continue
		}
		if address != p.Upstream {
			login = findAuthService(s, networks, address)
		}
		if login == nil {
			return nil, address
		}
	}
	return login, ""
}

// findAuthService returns the authentication service at address, by its full or short (dotless) name, or nil if none or several match.
func findAuthService(s *state.State, networks []string, address string) (found *Login) {
	host, digits, _ := strings.Cut(address, ":")
	number, _ := strconv.ParseUint(digits, 10, 16) // cannot fail, because the model's parser formatted the address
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

// MayNameLogin reports whether an address that Outward has forbidden looks like that of an authentication service in the cluster.
func MayNameLogin(p state.IngressPath, address string) bool {
	host, _, _ := strings.Cut(address, ":")
	isServiceName := !strings.ContainsAny(host, ".[") && host != "localhost" || strings.HasSuffix(host, "."+state.Domain)
	return address != "" && address != p.Upstream && isServiceName
}

// WhyForbidden returns why a node may not connect to an external or authentication server of an ingress, or "" if it may connect to all.
func WhyForbidden(s *state.State, n state.Node, system string, in state.Ingress) string {
	for _, p := range in.Paths {
		if len(p.Upstreams()) == 0 {
			continue
		}
		_, address := Outward(s, n, system, NetworksOf(s, system), p)
		switch allow := rights.Command(n.Name, rights.Permission{Kind: rights.KindUpstream, Value: address}); {
		case s.IsCopy(system):
			return "a copy may not use a server outside of itself"
		case MayNameLogin(p, address):
			return "the system's networks have either no login service or several with the name " + address + "; for a server outside the cluster, run " + allow
		case address != "":
			return "the node does not allow that server; run " + allow
		}
	}
	return ""
}

// Guarded returns, by ingress name, the in-cluster authentication service of each ingress. It skips the ingresses of the system named except.
func Guarded(s *state.State, except string) map[string]Login {
	logins := map[string]Login{}
	for system, sys := range s.Systems.Refs("") {
		for _, in := range sys.Ingresses() {
			for _, p := range in.Paths {
				if system == except || p.Auth == nil || p.Auth.Upstream == "" {
					continue
				}
				if login := findAuthService(s, NetworksOf(s, system), p.Auth.Upstream); login != nil {
					logins[in.Name()] = *login
				}
			}
		}
	}
	return logins
}
