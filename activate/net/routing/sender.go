package routing

import (
	"context"
	"net/netip"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Connection identifies a TCP connection or UDP flow by the addresses that its receiver sees.
type Connection struct {
	From      netip.AddrPort `json:"from"`
	To        netip.AddrPort `json:"to"`
	Datagrams bool           `json:"datagrams,omitempty"`
}

// Sender says who opened a Connection: the name of a system if one of its services did, or else one of the constants below. The values are part of
// the protocol between nodes.
type Sender string

// The Sender values that are not system names.
const (
	SenderMachine Sender = "(machine)" // the client is not a service, so its source address identifies it
	SenderUnknown Sender = "(unknown)" // the client could not be identified, so it may be any service
	SenderAbsent  Sender = "(absent)"  // the node that was asked has no socket for this connection
)

// Senders finds out which system opened a connection.
type Senders interface {
	// Sender returns who opened c. It never returns SenderAbsent.
	Sender(ctx context.Context, c Connection) Sender
}

// SeenBy returns the client address that the sites of system use for access checks. A service appears with its node's address only to its own system.
// To other systems it appears with a virtual address of its system, which no allow list of nodes or private networks contains.
func (s Sender) SeenBy(system string, source netip.Addr) netip.Addr {
	if s == SenderMachine || s == Sender(system) {
		return source
	}
	return state.VirtualAddress(string(s) + "." + state.Domain)
}
