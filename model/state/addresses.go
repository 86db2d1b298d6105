package state

import "slices"

// Address is an IP address at which an admin lets visitors arrive. It belongs to one node, or it floats. Since AddressVersion.
type Address struct {
	IP string `cbor:"1,keyasint"` // as netip writes it
	// Revision is the log index of the last change. A change must name it.
	Revision uint64 `cbor:"2,keyasint"`
	// Node is the id of the node that has it. For one that floats, the leader chooses; "" = no ingress asks for it.
	Node     string    `cbor:"3,keyasint,omitempty"`
	Floating *Floating `cbor:"4,keyasint,omitempty"`
	// Routed is the node for which the hook has last succeeded, and Fault why it has failed since.
	Routed string        `cbor:"5,keyasint,omitempty"`
	Fault  ProviderFault `cbor:"6,keyasint,omitzero"`
}

// Floating has an admin's settings for an address that moves between nodes.
type Floating struct {
	Systems []string `cbor:"1,keyasint,omitempty"` // that may use it; none = all
	// Hook is a program on the managers that has the provider route the address to a node. Without one, the node announces it.
	Hook []string `cbor:"2,keyasint,omitempty"`
	User string   `cbor:"3,keyasint,omitempty"`
}

// FloatsFor reports whether a system may use the address as a floating one.
func (a Address) FloatsFor(system string) bool {
	return a.Floating != nil && (len(a.Floating.Systems) == 0 || slices.Contains(a.Floating.Systems, system))
}

// HasHook reports whether a provider routes the address.
func (a Address) HasHook() bool { return a.Floating != nil && len(a.Floating.Hook) > 0 }

// LeadsTo returns the id of the node at which the address's visitors arrive; "" if there is none.
func (a Address) LeadsTo() string {
	if a.HasHook() {
		return a.Routed
	}
	return a.Node
}

// SetAddress replaces or drops an Address, unless that has another Revision by now.
type SetAddress struct {
	Address Address `cbor:"1,keyasint"`
	Drop    bool    `cbor:"2,keyasint,omitempty"`
}

func (SetAddress) command() {}

func (t *tx) setAddress(c SetAddress) Result {
	a := c.Address
	have, known := t.s.Addresses.Get(a.IP)
	switch {
	case t.s.Version < AddressVersion:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case a.Revision != have.Revision:
		return refuse(ErrStale, "the address %.50q has changed since", a.IP)
	case c.Drop:
		t.s.Addresses = t.s.Addresses.Delete(a.IP)
	case a.IP == "" || a.Floating == nil && !t.s.IsMember(a.Node):
		return refuse(ErrInvalid, "an address floats, or belongs to a member")
	case !known && t.s.Addresses.Len() >= MaxAddresses:
		return refuse(ErrLimit, "a cluster has at most %d addresses", MaxAddresses)
	default:
		a.Revision = t.index
		t.s.Addresses = t.s.Addresses.Set(a.IP, a)
	}
	return Result{}
}
