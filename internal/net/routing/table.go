// Package routing derives from State where the connections of a node's services go. It does no I/O.
package routing

import (
	"net/netip"
	"slices"
)

// Table is all that one node knows about the traffic between services. The agent computes it, the keeper gives its Redirects and
// Closed ports to the kernel, and the proxy follows its Routes. It is stored as JSON, so fields are only added.
type Table struct {
	Node      string          `json:"node"`            // this node's id
	Peers     map[string]Peer `json:"peers,omitempty"` // the other members, by node id
	Routes    []Route         `json:"routes,omitempty"`
	Redirects []Redirect      `json:"redirects,omitempty"`
	Closed    []ClosedPort    `json:"closed,omitempty"`
	Names     []Name          `json:"names,omitempty"`
	LastRoute RouteID         `json:"last_route,omitempty"` // the number that was given out last
	// Draining says that this node is drained or shuts down, so that visitors should come through others.
	Draining bool `json:"draining,omitempty"`
	// Agent is where this node's agent takes the connections that must go through the mesh, as HOST:PORT.
	Agent string `json:"agent,omitempty"`
	// Hosts has, by node id, the addresses from which the connections of that node's services seem to come.
	Hosts map[string][]netip.Addr `json:"hosts,omitempty"`
	// Internal has the full names of this node's containers that may connect only to services.
	Internal []string `json:"internal,omitempty"`
	// Presences say which virtual addresses answer a ping. Only a node with containers has them.
	Presences []Presence `json:"presences,omitempty"`
	// Hairpins lead the services of a system to a node that serves its hosts. They have real addresses, and no Full names.
	Hairpins []Name `json:"hairpins,omitempty"`
	// Mirrors has, for each system whose services work on a mirror, the id of the node that has it in custody, or "".
	Mirrors map[string]string `json:"mirrors,omitempty"`
	// HasMirror says that this node is one of the two of some mirror.
	HasMirror bool `json:"has_mirror,omitempty"`
	// CloseNodePorts keeps containers from the ports of the machine's own programs. The agent adds it, from its configuration.
	CloseNodePorts bool `json:"close_node_ports,omitempty"`
}

// Peer is another member.
type Peer struct {
	Name string `json:"name"`
	Down bool   `json:"down,omitempty"`
	// Addresses are where its mesh listens, as HOST:PORT. State does not have them, so the agent adds them.
	Addresses []string `json:"addresses,omitempty"`
	// Unreachable says that it answers neither on the mesh nor by TCP. The agent adds that, too.
	Unreachable bool `json:"unreachable,omitempty"`
	// Published are the addresses at which DNS leads the visitors of some site to it.
	Published []netip.Addr `json:"published,omitempty"`
	// Systems are those of a dedicated worker, which may connect only where their services may; none = it may connect everywhere.
	Systems []string `json:"systems,omitempty"`
}

// MayUse reports whether the member may open connections to this node's instances of a route.
func (p Peer) MayUse(r Route) bool {
	return len(p.Systems) == 0 || slices.ContainsFunc(p.Systems, r.Systems.Admit)
}

// Target names a port of a service, in the same way on every node.
type Target struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Port    string `json:"port"`
	Node    string `json:"node,omitempty"` // only the instances on the node with this id; "" = all
}

// RouteID numbers a Route on its node. A number stays with its Target, and is not soon given to another.
type RouteID uint32

// Route says where the connections for a Target go.
type Route struct {
	ID RouteID `json:"id"`
	Target
	// Upstreams has one entry for each node that may get connections, best first.
	Upstreams []Upstream `json:"upstreams,omitempty"`
	// Siblings has the sorted indexes of the instances that answer, for each node that runs several.
	Siblings map[string][]int `json:"siblings,omitempty"`
	// Expected says that connections wait while no upstream takes them. Otherwise the service is stopped or has failed, and they are refused.
	Expected bool `json:"expected,omitempty"`
	// Vacant marks the route of one node on which no instance runs or is expected.
	Vacant bool `json:"vacant,omitempty"`
	// Exclusive marks a published service that another node may take over. The ingress then holds requests itself: one that waits
	// at the address of a stopped instance counts as sent, and could not follow.
	Exclusive bool `json:"exclusive,omitempty"`
	// Fenced has the ids of nodes from which the service was taken over. Open connections to them must be reset.
	Fenced []string `json:"fenced,omitempty"`
	// Shared is the number of a shared or former port that this node passes on to others; 0 = it does not.
	Shared int `json:"shared,omitempty"`
	// ShowsVisitors says that the instances are to see the addresses of that port's clients.
	ShowsVisitors bool    `json:"shows_visitors,omitempty"`
	Systems       Systems `json:"systems,omitempty"`
	// A route with AnyPort has a Slot, and the keys of the best Instances on this node.
	Slot      Slot     `json:"slot,omitempty"`
	Instances []string `json:"instances,omitempty"`
}

// Upstream is the address of a service on one node.
type Upstream struct {
	Node    string `json:"node"`
	Address string `json:"address"` // HOST:PORT, which only that node's proxy dials
	// Distance is 0 on this node, 1 in its zone, and 2 elsewhere.
	Distance int `json:"distance,omitempty"`
	// LastResort marks an upstream that is ill, on trial, leaving or on a silent node.
	LastResort bool `json:"last_resort,omitempty"`
	// Version changes when other instances may be behind Address. A pool must then retire its connections.
	Version string `json:"version"`
	// Sibling is set by a client that wants one of the instances behind Address.
	Sibling Sibling `json:"-"`
	// MustListen is set by a client that would rather be refused than held at Address.
	MustListen bool `json:"-"`
	// Number is set by a client of a route with AnyPort.
	Number uint16 `json:"-"`
}

// Sibling is one more than the index of an instance on its node; 0 = any.
type Sibling uint16

// Index returns the index of a Sibling that is not 0.
func (s Sibling) Index() int { return int(s) - 1 }

// Systems are those whose services may connect; none = everybody.
type Systems []string

// Admit reports whether the services of a system may connect.
func (s Systems) Admit(system string) bool { return len(s) == 0 || slices.Contains(s, system) }

// Redirect changes the destination when a service of this node connects or sends to From. That is a virtual address, or the address
// of a service on another machine.
type Redirect struct {
	From  netip.AddrPort `json:"from"`
	Route RouteID        `json:"route"`
	// Direct is the address of a healthy instance on this node. If it is valid, connections go there and not to the proxy.
	Direct  netip.AddrPort `json:"direct,omitzero"`
	Systems Systems        `json:"systems,omitempty"`
	// Apart has the full names of the containers that may not connect, although their system may.
	Apart []string `json:"apart,omitempty"`

	// With a Slot, From has port 0 and stands for all undeclared ports of a container. The agent adds the port of the slot's front.
	Slot      Slot   `json:"slot,omitempty"`
	FrontPort uint16 `json:"front_port,omitempty"`
	// Instances are to such a redirect what Direct is to others. Only containers go there directly.
	Instances []string `json:"instances,omitempty"`
}

// ClosedPort is an address of this node that no other machine may reach, and of its own services only those of Systems.
type ClosedPort struct {
	Host    string   `json:"host"`
	Port    int      `json:"port"`
	Systems Systems  `json:"systems"`
	Apart   []string `json:"apart,omitempty"` // as in Redirect
}

// Name is a virtual address and what it is called.
type Name struct {
	Address netip.Addr `json:"address"`
	System  string     `json:"system"`
	Service string     `json:"service"`
	Node    string     `json:"node,omitempty"` // as in Target
	Full    string     `json:"full"`           // valid in every system
	Short   []string   `json:"short"`          // valid in System
	// Abroad has those of Short that are valid in other systems, through a shared network.
	Abroad map[string][]string `json:"abroad,omitempty"`
}

// The proxy has one listener on the loopback device, the front. The address at which a connection arrives there names its route.
const (
	frontBits = 22
	// MaxRouteID is the highest RouteID; the lowest is 1.
	MaxRouteID RouteID = 1<<frontBits - 1
)

// Front returns the route's address in 127.128.0.0/10.
func (id RouteID) Front() netip.Addr {
	return netip.AddrFrom4([4]byte{127, 128 | byte(id>>16), byte(id >> 8), byte(id)})
}

// RouteAt is the inverse of Front.
func RouteAt(front netip.Addr) (RouteID, bool) {
	if front = front.Unmap(); !front.Is4() {
		return 0, false
	}
	b := front.As4()
	id := (RouteID(b[1])<<16 | RouteID(b[2])<<8 | RouteID(b[3])) & MaxRouteID
	return id, id != 0 && id.Front() == front
}
