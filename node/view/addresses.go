package view

import (
	"cmp"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Addresses returns the public IP addresses that an admin has added for ingress clients.
func Addresses(s *state.State) []api.Address {
	all := []api.Address{}
	for _, a := range s.Addresses.All() {
		all = append(all, describePublicAddress(s, a))
	}
	return all
}

// FloatingAddresses returns the floating IP addresses that an ingress requests. An address that its system may not use has no node.
func FloatingAddresses(s *state.State, system string, in state.Ingress) (all []api.Address) {
	for _, ip := range in.Floating {
		out := api.Address{Address: ip, Floating: true}
		if a := s.Addresses.At(ip); a.FloatsFor(system) {
			out = describePublicAddress(s, a)
		}
		all = append(all, out)
	}
	return all
}

func describePublicAddress(s *state.State, a state.Address) api.Address {
	out := api.Address{Address: a.IP, Floating: a.Floating != nil}
	if node := a.LeadsTo(); node != "" {
		out.Node = s.NodeName(node)
	}
	if a.Floating == nil {
		return out
	}
	if out.Systems, out.Hook, out.User = a.Floating.Systems, a.Floating.Hook, a.Floating.User; a.Fault.Reason != "" {
		out.Faults = append(out.Faults, a.Fault.Reason)
	}
	if o, taken := serving.AddressObstacle(s, a.Node, a.IP, state.ObstacleAddressTaken); taken {
		out.Faults = append(out.Faults, "another machine answers for this address: "+o.Detail)
	}
	for id, n := range s.Nodes.Refs("") {
		if o, unable := serving.AddressObstacle(s, id, a.IP, state.ObstacleAddress); unable && !n.Left && !n.Removed {
			out.Faults = append(out.Faults, n.Name+" cannot have it: "+o.Detail)
		}
	}
	slices.Sort(out.Faults)
	return out
}

// Records returns the DNS records that the cluster keeps for the hosts of an ingress.
func Records(s *state.State, system string, in state.Ingress) (all []api.HostRecords) {
	if !in.KeepsRecords() {
		return nil
	}
	for _, host := range in.Hosts {
		live := s.DNSRecords.At(host).Live
		own, _ := serving.Kept{Host: host, System: system, Ingress: in}.Divide(s, live)
		out := api.HostRecords{Host: host, Provider: string(in.DNS.Provider.Kind), TTL: int(in.DNS.TTL / time.Second), Records: []api.DNSRecord{}}
		for _, value := range live {
			node, isOwn := own[value]
			out.Records = append(out.Records, api.DNSRecord{Value: value, Node: s.Nodes.At(cmp.Or(node, s.Addresses.At(value).LeadsTo())).Name, Foreign: !isOwn})
		}
		all = append(all, out)
	}
	return all
}
