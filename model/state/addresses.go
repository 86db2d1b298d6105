package state

import "slices"

// Address is a public IP address for ingress clients, set by an admin. It is fixed to one node, or floats between nodes. Since fourthRelease.
type Address struct {
	IP string `cbor:"1,keyasint"` // in the canonical form of package netip
	// Revision is the log index of the last change. An update is refused unless it carries the current revision.
	Revision uint64 `cbor:"2,keyasint"`
	// Node is the id of the node that has the address. The leader assigns a floating address, and leaves Node empty while no ingress uses it.
	Node     string    `cbor:"3,keyasint,omitempty"`
	Floating *Floating `cbor:"4,keyasint,omitempty"`
	// Routed is the node to which the hook last routed the address successfully. Fault says why the hook has failed since then.
	Routed string        `cbor:"5,keyasint,omitempty"`
	Fault  ProviderFault `cbor:"6,keyasint,omitzero"`
}

// Floating has an admin's settings for an address that moves between nodes.
type Floating struct {
	Systems []string `cbor:"1,keyasint,omitempty"` // the systems that may use the address; empty means all
	// Hook is a program, run on a manager, that asks the hosting provider to route the address to a node. Without it, the node claims it on its LAN.
	Hook []string `cbor:"2,keyasint,omitempty"`
	User string   `cbor:"3,keyasint,omitempty"`
}

// FloatsFor reports whether a system may use the address as a floating one.
func (a Address) FloatsFor(system string) bool {
	return a.Floating != nil && (len(a.Floating.Systems) == 0 || slices.Contains(a.Floating.Systems, system))
}

// HasHook reports whether the address floats and is moved by a hook program that calls the hosting provider.
func (a Address) HasHook() bool { return a.Floating != nil && len(a.Floating.Hook) > 0 }

// LeadsTo returns the id of the node that receives the traffic for the address, or "" if no node does.
func (a Address) LeadsTo() string {
	if a.HasHook() {
		return a.Routed
	}
	return a.Node
}

// SetAddress is the command that stores or deletes an Address. It is refused if the stored Revision has changed.
type SetAddress struct {
	Address Address `cbor:"1,keyasint"`
	Drop    bool    `cbor:"2,keyasint,omitempty"`
}

func (SetAddress) command() {}

func (t *tx) setPublicAddress(c SetAddress) Result {
	a := c.Address
	have, known := t.s.Addresses.Get(a.IP)
	switch {
	case t.s.Version < fourthRelease:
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
