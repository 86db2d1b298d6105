package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxNamed is how many nodes a warning names.
const maxNamed = 5

// tellSteering warns of floating addresses and DNS records that will not do what the model says.
func (p *Plan) tellSteering(s *state.State) (warnings []string) {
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
			warnings = append(warnings, tellRecords(s, p.System, in)...)
		}
	}
	for _, k := range serving.KeptHosts(s) {
		if k.System == p.System && len(p.IngressChanges) > 0 && !kept[k.Host] {
			warnings = append(warnings, fmt.Sprintf("the DNS records of %s stay as they are, and are no longer updated when nodes fail or change", k.Host))
		}
	}
	return warnings
}

func tellRecords(s *state.State, system string, in state.Ingress) (warnings []string) {
	if by := in.DNS.Provider; by.Kind == state.DNSByHook {
		if _, err := DNSHookFor(s, system, by.Hook, by.Env); err != nil {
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
		warnings = append(warnings, fmt.Sprintf("the DNS records of %s will contain the private addresses of %s. To set public addresses for clients on the internet: %s", in.Name(), someNames(private), remedy))
	}
	if len(absent) > 0 {
		warnings = append(warnings, fmt.Sprintf("the DNS records of %s leave out %s until an admin sets an address at which clients can reach each of these nodes: %s", in.Name(), someNames(absent), remedy))
	}
	return warnings
}

func someNames(names []string) string {
	if slices.Sort(names); len(names) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
