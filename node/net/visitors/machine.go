package visitors

import (
	"net"
	"net/netip"
)

// maxMachineAddresses limits the result of MachineAddresses, because a machine with many containers has many IP addresses.
const maxMachineAddresses = 64

// MachineAddresses returns the IP addresses at which outside clients could reach this machine. They often differ from its cluster address.
func MachineAddresses() (found []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() && len(found) < maxMachineAddresses {
			found = append(found, p.Addr())
		}
	}
	return found, err
}
