package diff

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// withDefaultHairpin sets the default hairpin mode of ingresses. An ingress already deployed without a mode keeps none: its services may rely on DNS.
func withDefaultHairpin(s *state.State, system string, ingresses []state.Ingress) []state.Ingress {
	ingresses = slices.Clone(ingresses)
	for i, in := range ingresses {
		predates := slices.ContainsFunc(s.Systems.At(system).WantedIngresses(), func(old state.Ingress) bool { return old.Name() == in.Name() && old.Hairpin == "" })
		if in.Hairpin == "" && !predates {
			ingresses[i].Hairpin = state.HairpinAuto
		}
	}
	return ingresses
}

// missingStaticFilesWarnings warns of ingress nodes that lack the static files to serve, because a constraint or pin excludes the node.
func (p *Plan) missingStaticFilesWarnings(s *state.State, m Manifest) (warnings []string) {
	for _, in := range m.Ingresses {
		for _, b := range slices.DeleteFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Port != "" }) {
			for id, n := range s.Nodes.All() {
				serves := s.IsMember(id) && n.Serves(p.System, in) && !n.Down && !n.Draining
				if serves && !slices.ContainsFunc(m.Instances, func(r state.InstanceSpec) bool { return r.Service == b.Service && r.Node == id }) {
					warnings = append(warnings, fmt.Sprintf("node %s serves the ingress %s, but does not get the files of %s, because a pin or constraint excludes that node: list only nodes that have the files in the ingress", n.Name, in.Name(), b.Service))
				}
			}
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// ingressWarnings warns of changed ingresses that will not receive or handle requests as the user probably expects.
func (p *Plan) ingressWarnings(s *state.State) (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	for _, in := range p.Ingresses {
		for _, host := range in.Hosts {
			_, domain, _ := strings.Cut(host, ".")
			if owner := s.HostOwner("*." + domain); owner != "" && owner != p.System && s.HostOwner(host) == "" {
				warn("requests for %s will go to this system, and no longer to *.%s of system %s", host, domain, owner)
			}
			if c := s.Certificates.At(host); c.System != p.System && c.IsApprovedFor(c.System) {
				warn("requests for %s will go to this system, and no longer to system %s, which has approved that host", host, c.System)
			}
		}
		for _, path := range in.Paths {
			host, _, _ := strings.Cut(strings.TrimPrefix(path.Redirect, "https://"), "/")
			certificate, isOrdered := s.Certificates.Get(host)
			if owner := s.HostOwner(host); owner != "" && owner != p.System && isOrdered && certificate.Issued.Chain == "" {
				warn("%s redirects to %s of system %s, which has no certificate yet: clients get an error until the certificate is issued", in.Name(), host, owner)
			}
		}
		if len(in.Nodes) > 0 && !slices.ContainsFunc(in.Nodes, func(name string) bool { _, member := s.NodeByName(name); return member }) {
			warn("no node serves the ingress %s, because its setting nodes lists no member of the cluster", in.Name())
		}
		if in.TLS.Mode == state.TLSOff && len(in.TrustedProxies) == 0 && in.HasPasswords() {
			warn("the ingress %s asks for passwords without TLS, so the passwords can be read on the network", in.Name())
		}
		for _, name := range in.Secrets() {
			if !s.Secrets.Has(state.SecretKey(p.System, name)) && p.Base > 0 { // No warning in a recovery (Base is 0), because it restores its secrets later.
				warn("the ingress %s needs a secret that was removed. To set the secret again: isonomia secret set %s", in.Name(), name)
			}
		}
	}
	return slices.Concat(warnings, p.dnsAndFloatingAddressWarnings(s), certs.IssuerWarnings(s, p.System, p.Ingresses))
}

// dnsAndFloatingAddressWarnings warns of floating addresses and DNS records that will not work as the model asks.
func (p *Plan) dnsAndFloatingAddressWarnings(s *state.State) (warnings []string) {
	kept := map[string]bool{}
	for _, in := range p.Ingresses {
		for _, ip := range in.Floating {
			if !s.Addresses.At(ip).FloatsFor(p.System) {
				warnings = append(warnings, fmt.Sprintf("the ingress %s gets its floating address only after an admin allows that address: isonomia addresses add %s --floating", in.Name(), ip))
			}
		}
		for _, host := range in.Hosts {
			kept[host] = in.KeepsRecords()
		}
		if in.KeepsRecords() {
			warnings = append(warnings, dnsRecordWarnings(s, p.System, in)...)
		}
	}
	for _, k := range serving.KeptHosts(s) {
		if k.System == p.System && len(p.IngressChanges) > 0 && !kept[k.Host] {
			warnings = append(warnings, fmt.Sprintf("the DNS records of %s stay as they are, and are no longer updated when nodes fail or change", k.Host))
		}
	}
	return warnings
}

func dnsRecordWarnings(s *state.State, system string, in state.Ingress) (warnings []string) {
	if by := in.DNS.Provider; by.Kind == state.DNSByHook {
		if _, err := certs.DNSHookFor(s, system, by.Hook, by.Env); err != nil {
			warnings = append(warnings, fmt.Sprintf("%s gets no DNS records, because %v", in.Name(), err))
		}
	}
	if len(in.Floating) > 0 {
		return warnings
	}
	const remedy = "isonomia addresses add ADDRESS --on NODE"
	addresses := serving.AddressesOf(s, system, in)
	published := slices.Collect(maps.Values(addresses))
	var private, absent []string
	for id, n := range s.Nodes.Refs("") {
		if addresses[n.Host] == id && serving.IsPrivate(n.Host) && !s.Addresses.Has(n.Host) {
			private = append(private, n.Name)
		} else if n.Serves(system, in) && !n.Left && !slices.Contains(published, id) {
			absent = append(absent, n.Name)
		}
	}
	if len(private) > 0 {
		warnings = append(warnings, fmt.Sprintf("the DNS records of %s will contain the private addresses of %s. To set public addresses for clients on the internet: %s", in.Name(), abbreviateNodeNames(private), remedy))
	}
	if len(absent) > 0 {
		warnings = append(warnings, fmt.Sprintf("the DNS records of %s leave out %s until an admin sets an address at which clients can reach each of these nodes: %s", in.Name(), abbreviateNodeNames(absent), remedy))
	}
	return warnings
}

func abbreviateNodeNames(names []string) string {
	slices.Sort(names)
	return query.ShortList(names)
}
