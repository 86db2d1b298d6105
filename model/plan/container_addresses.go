package plan

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// networkAddress is an IP address in a network with a subnet.
type networkAddress struct {
	network string
	address netip.Addr
}

// containerOf returns the parts of a service's instances that decide their addresses.
func (c *composer) containerOf(s *config.Service) state.InstanceSpec {
	r := state.InstanceSpec{System: c.in.System, Service: s.Name, Network: s.Network}
	if s.IsContainer() {
		r.Spec.Launch.Container = s.Run.Launch.Container
	}
	return r
}

// checkSubnets refuses a fixed address that another container has, and a subnet that is too small. Apply reserves the addresses.
func (c *composer) checkSubnets() {
	if c.in.Adapt || !slices.ContainsFunc(c.services, func(s *config.Service) bool { return s.IsContainer() && s.Run.Launch.Container.Subnets != "" }) {
		return
	}
	holders := c.addressesThatStay()
	var containers []state.InstanceSpec
	for _, s := range c.services {
		r, count := c.containerOf(s), 0
		for _, node := range c.where[s.Name] {
			count += c.instancesPerNode(s, node)
		}
		containers = append(containers, slices.Repeat([]state.InstanceSpec{r}, count)...)
		for _, n := range r.DeclaredSubnets() {
			at := networkAddress{n.Network, n.Fixed}
			switch holder := holders[at]; {
			case !n.Fixed.IsValid():
			case count > 1:
				c.fail(s.Range, fmt.Sprintf("%s has the fixed address %s, so it cannot have %d containers", s.Name, n.Fixed, count), "Remove the address, or run one container.")
			case holder != "" && holder != s.Name:
				c.fail(s.Range, fmt.Sprintf("%s cannot have the address %s in the network %s, because %s has it", s.Name, n.Fixed, n.Network, holder), "Give one of the two services another fixed address.")
			default:
				holders[at] = s.Name
			}
		}
	}
	book := state.NewAddressBook(containers...)
	for _, r := range containers {
		got := book.Reserve(r, state.ContainerAddresses{})
		for _, n := range r.DeclaredSubnets() {
			if !got.In(n.Network).IsValid() {
				c.fail(c.named[r.Service].Range, fmt.Sprintf("the network %s has no address left for %s in %s", n.Network, r.Service, n.WithDefaults().Pool), "Give the network a larger subnet or ip_range.")
				return
			}
		}
	}
}

// addressesThatStay returns the services whose containers keep their addresses in subnets, whatever addresses this model gives to others.
func (c *composer) addressesThatStay() map[networkAddress]string {
	holders := map[networkAddress]string{}
	for _, r := range c.in.State.Instances.Refs("") {
		holder := r.Service
		if s := c.named[r.Service]; r.System != c.in.System {
			holder = fmt.Sprintf("%s of the system %s", r.Service, r.System)
		} else if !slices.Contains(c.services, s) || c.containerOf(s).Spec.Launch.Container.Subnets != r.Spec.Launch.Container.Subnets {
			continue // the container is removed or replaced
		}
		for _, own := range r.Addresses.Parse().Subnets {
			if !r.Obsolete {
				holders[networkAddress{own.Network, own.Prefix.Addr()}] = holder
			}
		}
	}
	return holders
}
