package routing

import (
	"context"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Connection is a TCP connection or a flow of datagrams, as its receiver sees it.
type Connection struct {
	From      netip.AddrPort `json:"from"`
	To        netip.AddrPort `json:"to"`
	Datagrams bool           `json:"datagrams,omitempty"`
}

// Sender says who has made a Connection. It is the name of a system if a service of that system has. Nodes exchange these texts.
type Sender string

// The senders that are no system.
const (
	SenderMachine Sender = "(machine)" // no service: the source address says all there is to know
	SenderUnknown Sender = "(unknown)" // it may be any service
	SenderAbsent  Sender = "(absent)"  // the node that was asked has no such socket
)

// Senders finds out who has made a connection.
type Senders interface {
	// Sender never returns SenderAbsent.
	Sender(ctx context.Context, c Connection) Sender
}

// SeenBy returns the client address that the sites of a system go by. A service has its node's address only for its own system.
// For all others it has the address of its system, which is virtual, and so in no list of nodes or private networks.
func (s Sender) SeenBy(system string, source netip.Addr) netip.Addr {
	if s == SenderMachine || s == Sender(system) {
		return source
	}
	return state.VirtualAddress(string(s) + "." + state.Domain)
}
