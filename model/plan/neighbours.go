package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Joining is a network that a system enters.
type Joining struct {
	Network string   // as in ClusterNetworks
	Owner   string   // the system whose own network would have that name, deployed or not; "" if none would
	Systems []string // the others that are in it
}

// Joinings returns the networks in which the plan's system has no container so far.
func (p *Plan) Joinings(s *state.State) (all []Joining) {
	var names []string
	for _, r := range p.Added {
		names = append(names, r.ClusterNetworks()...)
	}
	for _, w := range p.Rewires {
		r := s.Instances.At(w.Instance)
		r.Network = w.Network
		names = append(names, r.ClusterNetworks()...)
	}
	if slices.Sort(names); len(names) == 0 {
		return nil
	}
	members := map[string][]string{}
	for _, r := range s.Instances.Refs("") {
		for _, name := range r.ClusterNetworks() {
			members[name] = append(members[name], r.System)
		}
	}
	for _, name := range slices.Compact(names) {
		j := Joining{Network: name, Systems: slices.Compact(slices.Sorted(slices.Values(members[name])))}
		if system, _, found := strings.Cut(name, "_"); found {
			j.Owner = system
		}
		if !slices.Contains(j.Systems, p.System) {
			all = append(all, j)
		}
	}
	return all
}

func (p *Plan) tellNeighbours(s *state.State) (warnings []string) {
	for _, j := range p.Joinings(s) {
		if len(j.Systems) > 0 {
			warnings = append(warnings, fmt.Sprintf("the network %s is shared with %s: all containers in that network can reach all ports of each other", j.Network, strings.Join(j.Systems, ", ")))
		}
	}
	return warnings
}

// tellLostLogins warns if the login service of another system goes, leaves its network, or gets a namesake.
func (p *Plan) tellLostLogins(s *state.State, m Manifest) (warnings []string) {
	before := serving.Guarded(s, p.System)
	if len(before) == 0 {
		return nil
	}
	then := *s
	for r := range s.SystemRefs(p.System) {
		then.Instances = then.Instances.Delete(r.Key)
	}
	for _, r := range m.Instances {
		then.Instances = then.Instances.Set(r.Key, state.Instance{InstanceSpec: r})
	}
	after := serving.Guarded(&then, p.System)
	for _, name := range state.SortedKeys(before) {
		if _, stays := after[name]; !stays {
			warnings = append(warnings, fmt.Sprintf("the ingress %s of system %s will no longer find its login service %s, and will reject all clients", name, s.HostOwner(name), before[name].Service))
		}
	}
	return warnings
}
