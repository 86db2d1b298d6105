// Package routing computes from the cluster State where the connections of a node's services go. It does no I/O.
package routing

import (
	"net/netip"
	"slices"
)

// Table is one node's routing table for traffic between services. The agent computes it, the keeper (process supervisor) loads Redirects and Closed
// into the kernel, and the proxy follows Routes. It is stored as JSON that older processes read, so fields may only be added.
type Table struct {
	Node      string          `json:"node"`            // this node's id
	Peers     map[string]Peer `json:"peers,omitempty"` // the other members, by node id
	Routes    []Route         `json:"routes,omitempty"`
	Redirects []Redirect      `json:"redirects,omitempty"`
	Closed    []ClosedPort    `json:"closed,omitempty"`
	Names     []Name          `json:"names,omitempty"`
	LastRoute RouteID         `json:"last_route,omitempty"` // the route id that was assigned last
	// Draining means that this node is drained or shutting down, so outside clients should use other nodes.
	Draining bool `json:"draining,omitempty"`
	// Agent is the HOST:PORT at which this node's agent accepts the connections that must go through the QUIC mesh.
	Agent string `json:"agent,omitempty"`
	// Hosts has, by node id, the IP addresses that instances see as the source of connections from that node's services.
	Hosts map[string][]netip.Addr `json:"hosts,omitempty"`
	// Internal has the full names of this node's containers that may connect only to other services, and not to the outside.
	Internal []string `json:"internal,omitempty"`
	Copies   Copies   `json:"copies,omitzero"`
	// ImageServers has the full names of the replicated database images. They run in the node's network, but Internal and Apart apply to them.
	ImageServers []string `json:"image_servers,omitempty"`
	// Presences say where the service behind each virtual address runs, for answering pings. They are set only on a node that runs containers.
	Presences []Presence `json:"presences,omitempty"`
	// Hairpins resolve a system's public host names, for its own services, to a node that serves those hosts. They have real IP addresses and no Full
	// name.
	Hairpins []Name `json:"hairpins,omitempty"`
	// Mirrors has an entry for each system whose services use a mirrored disk: the id of the node that owns the disk, or "" if none does.
	Mirrors map[string]string `json:"mirrors,omitempty"`
	// HasMirror means that this node stores one of the two copies of a mirrored disk.
	HasMirror bool `json:"has_mirror,omitempty"`
	// CloseNodePorts blocks containers from connecting to the machine's own programs. The agent sets it, from its configuration or the firewall.
	CloseNodePorts bool `json:"close_node_ports,omitempty"`
}

// Peer describes another member of the cluster.
type Peer struct {
	Name string `json:"name"`
	Down bool   `json:"down,omitempty"`
	// Addresses are the HOST:PORT pairs at which the node listens for cluster traffic. State does not have them, so the agent adds them.
	Addresses []string `json:"addresses,omitempty"`
	// Unreachable means that the node answers neither on the QUIC mesh nor by TCP. The agent sets it.
	Unreachable bool `json:"unreachable,omitempty"`
	// Published are the node's IP addresses to which the DNS records of some site point.
	Published []netip.Addr `json:"published,omitempty"`
	// Systems lists the systems of a dedicated worker node, which may connect only where their services may. Empty means no restriction.
	Systems []string `json:"systems,omitempty"`
}

// MayUse reports whether the peer may open connections to this node's instances of a route.
func (p Peer) MayUse(r Route) bool {
	return len(p.Systems) == 0 || slices.ContainsFunc(p.Systems, r.Systems.Admit)
}

// Target identifies a port of a service. It means the same on every node.
type Target struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Port    string `json:"port"`
	Node    string `json:"node,omitempty"` // if set, selects only the instances on the node with this id
	// Container, if valid, selects only the replica with this address in state.ContainerRange. Port is then AnyPort.
	Container netip.Addr `json:"container,omitzero"`
}

// RouteID identifies a Route within one node's table. A Target keeps its id, and a freed id is not reused soon.
type RouteID uint32

// Route says where the connections for a Target go.
type Route struct {
	ID RouteID `json:"id"`
	Target
	// Upstreams has one entry for each node that may get connections, best first.
	Upstreams []Upstream `json:"upstreams,omitempty"`
	// Siblings has, for each node that runs several instances of the service, the sorted indexes of the instances that are serving.
	Siblings map[string][]int `json:"siblings,omitempty"`
	// Expected means that an instance should come up, so connections wait for an upstream. Otherwise the service is down, and they are refused.
	Expected bool `json:"expected,omitempty"`
	// Vacant marks a route that targets a single node, when no instance runs or is expected to run on that node.
	Vacant bool `json:"vacant,omitempty"`
	// Exclusive marks a published single-instance service that may fail over to another node. The ingress then holds requests itself: a request that
	// waits at a stopped instance's address counts as sent, and could not be retried on the new node.
	Exclusive bool `json:"exclusive,omitempty"`
	// Fenced has the ids of the nodes from which the service has failed over. Open connections to them must be reset.
	Fenced []string `json:"fenced,omitempty"`
	// Shared is the port number at which this node accepts connections for the route and forwards them to other nodes, or 0 if it does not.
	Shared int `json:"shared,omitempty"`
	// ShowsVisitors means that the instances must see the real IP addresses of the clients at the Shared port.
	ShowsVisitors bool    `json:"shows_visitors,omitempty"`
	Systems       Systems `json:"systems,omitempty"`
	// ToContainers means that all instances are containers with a gateway. The keeper then connects for the proxy, and shows them their client.
	ToContainers bool `json:"to_containers,omitempty"`
	// Slot (a listener number) and Instances (the keys of the healthiest local containers) are set only for a route to undeclared ports (AnyPort).
	Slot      Slot     `json:"slot,omitempty"`
	Instances []string `json:"instances,omitempty"`
}

// Upstream is the address of a service on one node.
type Upstream struct {
	Node    string `json:"node"`
	Address string `json:"address"` // HOST:PORT; only the proxy on that node dials it
	// Distance is 0 on this node, 1 in its zone, and 2 elsewhere.
	Distance int `json:"distance,omitempty"`
	// LastResort marks an upstream that is unhealthy, in its observation period after an update, leaving, or on an unresponsive node.
	LastResort bool `json:"last_resort,omitempty"`
	// Version changes whenever the instances behind Address may have changed. Pooled connections must then be closed.
	Version string `json:"version"`
	// Sibling is set by a caller that wants a particular one of the instances behind Address.
	Sibling Sibling `json:"-"`
	// MustListen is set by a caller that wants an error, instead of waiting, if no instance listens behind Address.
	MustListen bool `json:"-"`
	// Number is the port to connect to. Callers set it for a route with AnyPort.
	Number uint16 `json:"-"`
}

// Sibling selects one of a service's instances on a node. It is the instance's index plus one; 0 means any instance.
type Sibling uint16

// Index returns the index of the selected instance. s must not be 0.
func (s Sibling) Index() int { return int(s) - 1 }

// Systems lists the systems whose services may connect. An empty list admits everybody.
type Systems []string

// Admit reports whether the services of a system may connect.
func (s Systems) Admit(system string) bool { return len(s) == 0 || slices.Contains(s, system) }

// Redirect is a kernel rule that changes the destination when a local service connects or sends to From. From is a virtual address, or the real
// address of a service on another machine.
type Redirect struct {
	From  netip.AddrPort `json:"from"`
	Route RouteID        `json:"route"`
	// Direct, if valid, is the address of a healthy instance on this node. Connections then go there instead of to the proxy.
	Direct  netip.AddrPort `json:"direct,omitzero"`
	Systems Systems        `json:"systems,omitempty"`
	// Apart has the full names of the containers that may not connect, although their system is in Systems.
	Apart []string `json:"apart,omitempty"`

	// If Slot is set, From has port 0 and stands for all undeclared ports of a container. FrontPort, set by the agent, is the proxy's port for them.
	Slot      Slot   `json:"slot,omitempty"`
	FrontPort uint16 `json:"front_port,omitempty"`
	// Instances replaces Direct in a redirect with a Slot. It has the keys of the local containers that other containers reach without the proxy.
	Instances []string `json:"instances,omitempty"`
}

// ClosedPort is a port of this node that other machines may not reach. Of the local services, only those of Systems may connect.
type ClosedPort struct {
	Host    string   `json:"host"`
	Port    int      `json:"port"`
	Systems Systems  `json:"systems"`
	Apart   []string `json:"apart,omitempty"` // the containers that may not connect, although their system is in Systems
}

// Name is a virtual IP address with the host names that resolve to it.
type Name struct {
	Address netip.Addr `json:"address"`
	System  string     `json:"system"`
	Service string     `json:"service"`
	Node    string     `json:"node,omitempty"` // if set, the name selects only the instances on the node with this id
	Full    string     `json:"full"`           // the fully qualified name, which resolves in every system
	Short   []string   `json:"short"`          // the short host names, which resolve only for the services of System
	// Abroad lists, for each other system that shares a network, the host names from Short that also resolve in that system.
	Abroad map[string][]string `json:"abroad,omitempty"`
	// Networks are those that the service's containers have joined. See state.InstanceSpec.ClusterNetworks.
	Networks []string `json:"networks,omitempty"`
	// Container is set if Address leads to a single container. The name of a one-off container has no host names.
	Container *Endpoint `json:"container,omitempty"`
}

// The proxy has one main listener on the loopback device, called the front. The destination address of a connection to it encodes the route id.
const (
	routeIDBits = 22
	// MaxRouteID is the highest RouteID; the lowest is 1.
	MaxRouteID RouteID = 1<<routeIDBits - 1
)

// Front returns the loopback address in 127.128.0.0/10 that encodes the route id.
func (id RouteID) Front() netip.Addr {
	return netip.AddrFrom4([4]byte{127, 128 | byte(id>>16), byte(id >> 8), byte(id)})
}

// RouteAt decodes the route id from a loopback address. It is the inverse of RouteID.Front.
func RouteAt(front netip.Addr) (RouteID, bool) {
	if front = front.Unmap(); !front.Is4() {
		return 0, false
	}
	b := front.As4()
	id := (RouteID(b[1])<<16 | RouteID(b[2])<<8 | RouteID(b[3])) & MaxRouteID
	return id, id != 0 && id.Front() == front
}
