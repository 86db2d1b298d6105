package config

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	minSubnetBits, maxSubnetBits = 8, 30
	firstReservedByte            = 240 // the virtual addresses of services begin there
	subnetHint                   = `Write a network of the container with its settings: "default:subnet=172.20.0.0/16,address=172.20.0.5". There are also gateway and ip_range.`
)

// readSubnet reads an entry of subnets, such as "back:subnet=172.20.0.0/16,address=172.20.0.5".
func (r *reader) readSubnet(x located) string {
	name, options, _ := strings.Cut(x.text, ":")
	n := state.Subnet{Network: name}
	for option := range strings.SplitSeq(options, ",") {
		key, value, _ := strings.Cut(option, "=")
		prefix, _ := netip.ParsePrefix(value) // an invalid value is not IPv4, and is reported below
		address, _ := netip.ParseAddr(value)
		switch {
		case key == "subnet" && prefix.Addr().Is4():
			n.Range = prefix.Masked()
		case key == "ip_range" && prefix.Addr().Is4():
			n.Pool = prefix.Masked()
		case key == "gateway" && address.Is4():
			n.Gateway = address
		case key == "address" && address.Is4():
			n.Fixed = address
		default:
			r.rep.fail(x.at, subnetHint, "%.80q is not a valid IPv4 setting of the network %.80s", option, name)
			return ""
		}
	}
	isUsable := func(a netip.Addr) bool { return a.IsGlobalUnicast() && a.As4()[0] < firstReservedByte }
	switch all := n.WithDefaults(); {
	case isDottedName(name) && n == state.Subnet{Network: name, Fixed: n.Fixed} && isUsable(n.Fixed): // another system may declare the subnet
	case !isDottedName(name) || !all.Range.IsValid():
		r.rep.fail(x.at, subnetHint, "%.80q needs the name of a network, and a subnet or a usable address", x.text)
	case all.Range.Bits() < minSubnetBits || all.Range.Bits() > maxSubnetBits || !isUsable(all.Range.Addr()):
		r.rep.fail(x.at, "Use a private range from /8 to /30, such as 172.20.0.0/16.", "%s cannot be the subnet of the network %s", all.Range, name)
	case all.Pool.Bits() < all.Range.Bits() || !all.Range.Contains(all.Pool.Addr()) || !all.Range.Contains(all.Gateway):
		r.rep.fail(x.at, "Change or remove the gateway and ip_range.", "the gateway and the ip_range of the network %s must lie in its subnet %s", name, all.Range)
	case n.Fixed.IsValid() && !all.IsForContainers(n.Fixed):
		r.rep.fail(x.at, "Choose an address of the subnet other than its first, its last and the gateway's.",
			"a container cannot have the address %s in the network %s, which has the subnet %s and the gateway %s", n.Fixed, name, all.Range, all.Gateway)
	}
	return n.String()
}

// checkSubnets checks that a container's subnets belong to networks that it has joined, and do not overlap.
func (p *parser) checkSubnets(d *serviceDecl) {
	if !d.IsContainer() || d.Run.Launch.Container.Subnets == "" {
		return
	}
	r := state.InstanceSpec{Network: d.Network, Spec: state.Spec{Launch: d.Run.Launch}}
	if !r.Spec.Launch.Container.HasGateway() || d.networkOf.text != "" {
		p.rep.fail(d.Run.Range, "Remove subnets.", "service %q has no network of its own, so it cannot have subnets", d.Name)
	}
	all := r.DeclaredSubnets()
	for i, n := range all {
		overlaps := func(other state.Subnet) bool {
			return other.Network == n.Network || other.Range.Overlaps(n.Range)
		}
		if name := strings.TrimPrefix(n.Network, "_"); !slices.Contains(r.ClusterNetworks(), n.Network) {
			p.rep.fail(d.Run.Range, "Add the network to networks or shared_networks.", "service %q has a subnet for the network %s, which it has not joined", d.Name, name)
		} else if slices.ContainsFunc(all[:i], overlaps) {
			p.rep.fail(d.Run.Range, "Give each network one subnet of its own.", "the subnet of the network %s overlaps another subnet of service %q", name, d.Name)
		}
	}
}
