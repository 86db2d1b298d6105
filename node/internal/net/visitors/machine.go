package visitors

import (
	"net"
	"net/netip"
)

// maxMachineAddresses bounds an answer: a machine with many containers has many.
const maxMachineAddresses = 64

// MachineAddresses returns the addresses at which visitors could reach this machine. The mesh often uses another than DNS.
func MachineAddresses() (found []netip.Addr, err error) {
	all, err := net.InterfaceAddrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() && len(found) < maxMachineAddresses {
			found = append(found, p.Addr())
		}
	}
	return found, err
}
