package routing

import (
	"net/netip"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Caller is what a container's gateway tells the proxy, the name server or an address about its client. It is encoded in the loopback address from
// which the gateway connects.
type Caller struct {
	// Container is the client's address in state.ContainerRange, if it has one.
	Container netip.Addr
	// Waits means that the client wants to wait, and not be refused, if the destination is a container that runs but does not listen.
	Waits bool
}

// CallerSources has the addresses that encode a Caller with a Container.
var CallerSources = netip.PrefixFrom(netip.AddrFrom4([4]byte{127, 255, 0, 0}), 16)

// The addresses that encode a Caller without a Container.
var (
	firstSource  = netip.AddrFrom4([4]byte{127, 0, 255, 1})
	repeatSource = netip.AddrFrom4([4]byte{127, 0, 255, 2})
)

// waitsBit is set in the third byte of every address of state.ContainerRange, so that bit is free for Caller.Waits.
const waitsBit = 0x80

// Source returns the loopback address that encodes c.
func (c Caller) Source() netip.Addr {
	switch {
	case state.ContainerRange.Contains(c.Container):
		b, source := c.Container.As4(), CallerSources.Addr().As4()
		if source[2], source[3] = b[2], b[3]; !c.Waits {
			source[2] &^= waitsBit
		}
		return netip.AddrFrom4(source)
	case c.Waits:
		return repeatSource
	}
	return firstSource
}

// CallerAt is the inverse of Caller.Source. ok is false if the address is not a gateway's.
func CallerAt(source netip.Addr) (c Caller, ok bool) {
	if source = source.Unmap(); !CallerSources.Contains(source) {
		return Caller{Waits: source == repeatSource}, source == firstSource || source == repeatSource
	}
	b, container := source.As4(), state.ContainerRange.Addr().As4()
	container[2], container[3] = b[2]|waitsBit, b[3]
	return Caller{Container: netip.AddrFrom4(container), Waits: b[2]&waitsBit != 0}, true
}
