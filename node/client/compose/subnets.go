package compose

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// writeSubnets writes the subnets of a service's networks, and its fixed addresses there.
func (t *translator) writeSubnets(s *service) {
	var entries []string
	at := s.at.withKeys("networks")
	for _, key := range state.SortedKeys(s.Networks) {
		n, fixed := t.project.spec.Networks[key], cmp.Or(s.Networks[key], &types.ServiceNetworkConfig{}).Ipv4Address
		const useName = "Wherever this address is used, write the service's name instead."
		switch {
		case s.isReplicatedPostgres():
			if fixed != "" {
				t.addError(at.withKeys(key, "ipv4_address"), useName+" Then remove ipv4_address.", "%s cannot have a fixed address, because a database with replicas runs in the network of its node", s.Name)
			}
			continue
		case !slices.Contains([]string{"", "bridge", "overlay"}, n.Driver): // the subnet of a macvlan network is that of real machines, which must stay reachable
			if fixed != "" {
				t.addWarning(at.withKeys(key, "ipv4_address"), useName, "ipv4_address has no effect, because the network has the driver %s", n.Driver)
			}
			continue
		}
		pool := ipv4Pool(n, fixed)
		if fixed != "" && pool.Subnet == "" && !bool(n.External) {
			t.addError(at.withKeys(key, "ipv4_address"), "Give the network a subnet, as in ipam: {config: [{subnet: 172.20.0.0/16}]}.", "%s has a fixed address in the network %s, which has no subnet", s.Name, key)
		}
		options := slices.DeleteFunc([]string{"subnet=" + pool.Subnet, "ip_range=" + pool.IPRange, "gateway=" + pool.Gateway, "address=" + fixed},
			func(option string) bool { return strings.HasSuffix(option, "=") })
		if len(options) > 0 {
			entries = append(entries, cmp.Or(t.sharedName(key), key)+":"+strings.Join(options, ","))
		}
	}
	t.writeAttributeIfNonZero(at, "subnets", entries)
}

// ipv4Pool returns the network's subnet that contains a fixed address, or else its first one for IPv4. It is empty if there is none.
func ipv4Pool(n types.NetworkConfig, fixed string) (found types.IPAMPool) {
	address, _ := netip.ParseAddr(fixed) // the model's parser reports invalid addresses and subnets
	for _, pool := range n.Ipam.Config {
		if pool == nil || strings.Contains(pool.Subnet, ":") {
			continue
		}
		if subnet, _ := netip.ParsePrefix(pool.Subnet); found.Subnet == "" || subnet.Contains(address) {
			found = *pool
		}
	}
	return found
}
