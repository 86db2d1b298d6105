package state

import "slices"

// AttrRuntime is the node attribute that names the node's OCI runtime, if it has one. Like AttrNetwork, it is hidden from models.
const AttrRuntime = "isonomia_runtime"

// RunsContainers reports whether the node has announced an OCI runtime, and so can run containers.
func (n Node) RunsContainers() bool { return n.Attributes[AttrRuntime] != "" }

// AllCapabilities stands for every capability in the lists of a Container.
const AllCapabilities = "ALL"

// HostGateway is a placeholder for the IP address at which a container reaches its node.
const HostGateway = "host-gateway"

// Container has the settings of a service with isolation = "container". Lists are newline-separated strings, so that Launch can be compared with ==.
type Container struct {
	Enabled bool `cbor:"1,keyasint,omitempty" json:"enabled,omitempty"`
	// User is "USER" or "USER:GROUP", as numbers or as names in the image. If empty, the image's user applies.
	User string `cbor:"2,keyasint,omitempty" json:"user,omitempty"`
	// Groups lists the supplementary groups of User.
	Groups string `cbor:"3,keyasint,omitempty" json:"groups,omitempty"`
	// Hostname is the container's host name. It defaults to the service's name.
	Hostname string `cbor:"4,keyasint,omitempty" json:"hostname,omitempty"`
	// Init runs the program under an init process (PID 1) that forwards signals and reaps orphans.
	Init     bool `cbor:"5,keyasint,omitempty" json:"init,omitempty"`
	ReadOnly bool `cbor:"6,keyasint,omitempty" json:"read_only,omitempty"`
	TTY      bool `cbor:"7,keyasint,omitempty" json:"tty,omitempty"`
	// Tmpfs lists the tmpfs mounts, such as "/run" or "/tmp:size=64m,exec".
	Tmpfs string `cbor:"8,keyasint,omitempty" json:"tmpfs,omitempty"`
	// ShmSize is the size of /dev/shm in bytes. Zero means 64 MiB.
	ShmSize int64 `cbor:"9,keyasint,omitempty" json:"shm_size,omitempty"`
	// MemoryLimit (bytes) and CoresLimit (thousandths of a core) override the limits derived from Needs. They reserve no resources.
	MemoryLimit int64 `cbor:"22,keyasint,omitempty" json:"memory_limit,omitempty"`
	CoresLimit  int64 `cbor:"21,keyasint,omitempty" json:"cores_limit,omitempty"`
	// Sysctls lists settings of the kernel: "net.core.somaxconn=1024".
	Sysctls string `cbor:"10,keyasint,omitempty" json:"sysctls,omitempty"`
	// Ulimits lists soft and hard limits: "nofile 1024 4096". -1 is unlimited.
	Ulimits string `cbor:"11,keyasint,omitempty" json:"ulimits,omitempty"`
	// Capabilities lists the Linux capabilities added to the default set. They apply only inside the container's user namespace.
	Capabilities     string `cbor:"12,keyasint,omitempty" json:"capabilities,omitempty"`
	DropCapabilities string `cbor:"13,keyasint,omitempty" json:"drop_capabilities,omitempty"`
	NoNewPrivileges  bool   `cbor:"14,keyasint,omitempty" json:"no_new_privileges,omitempty"`
	// ExtraHosts lists extra entries for the container's /etc/hosts, such as "10.0.0.7 legacy". The address may be HostGateway.
	ExtraHosts string `cbor:"20,keyasint,omitempty" json:"extra_hosts,omitempty"`
	// NodeOwners lists the paths of Launch.Mounts in which the container's user ids equal the host's, without remapping. Since Version 15.
	NodeOwners string `cbor:"23,keyasint,omitempty" json:"node_owners,omitempty"`
	// LocalTime gives the container the time zone of its node. Since Version 15.
	LocalTime bool `cbor:"24,keyasint,omitempty" json:"local_time,omitempty"`
	// Layer names the container's writable layer. Instances with the same Layer are restarts of one container. It is empty for a container deployed
	// before Version 24, which has no /.dockerenv and loses its files at each restart.
	Layer string `cbor:"50,keyasint,omitempty" json:"layer,omitempty"`

	// The next six fields were added in sixthRelease.

	// Devices lists devices of the node, each with its path in the container and the access: "/dev/ttyUSB0:/dev/zigbee:rw".
	Devices string `cbor:"55,keyasint,omitempty" json:"devices,omitempty"`
	// Privileged gives the container all capabilities in its user namespace, and all devices that its node allows. It implies NoSeccomp.
	Privileged bool `cbor:"56,keyasint,omitempty" json:"privileged,omitempty"`
	// NoSeccomp turns the filter for system calls off.
	NoSeccomp bool `cbor:"57,keyasint,omitempty" json:"no_seccomp,omitempty"`
	// HostNetwork leaves the container in the network namespace of its node.
	HostNetwork bool `cbor:"58,keyasint,omitempty" json:"host_network,omitempty"`
	// NetworkOf names the service whose user and network namespaces this container joins. The code calls that service the owner, and this one a
	// neighbour.
	NetworkOf string `cbor:"59,keyasint,omitempty" json:"network_of,omitempty"`
	// HasNeighbours is set if another container joins this container's network namespace through NetworkOf.
	HasNeighbours bool `cbor:"60,keyasint,omitempty" json:"has_neighbours,omitempty"`

	// The remaining fields were added in seventhRelease.

	// Subnets lists what the model says about the container's addresses: see InstanceSpec.DeclaredSubnets.
	Subnets string `cbor:"70,keyasint,omitempty" json:"subnets,omitempty"`
	// Domainname follows the host name in the container's full name.
	Domainname string `cbor:"71,keyasint,omitempty" json:"domainname,omitempty"`
	// NameServers are asked, in this order, for the names that no service has. If there are none, the node's are.
	NameServers string `cbor:"72,keyasint,omitempty" json:"name_servers,omitempty"`
	// SearchDomains replace the node's. "." stands for none.
	SearchDomains string `cbor:"73,keyasint,omitempty" json:"search_domains,omitempty"`
	// ResolverOptions are added to the options in /etc/resolv.conf: "ndots:2".
	ResolverOptions string `cbor:"74,keyasint,omitempty" json:"resolver_options,omitempty"`
	// IPv6 lets the container connect to IPv6 addresses.
	IPv6 bool `cbor:"75,keyasint,omitempty" json:"ipv6,omitempty"`
}

// HasGateway reports whether the service is a container whose connections go through a network gateway in the keeper (process supervisor).
func (c Container) HasGateway() bool { return c.Enabled && !c.HostNetwork }

// SharesNetwork reports whether the programs of other services, or of the node, listen in the container's network namespace. Whether a port accepts
// connections then says nothing about the container.
func (c Container) SharesNetwork() bool { return c.HostNetwork || c.NetworkOf != "" || c.HasNeighbours }

// WritableFiles returns the file mounts for which the container gets its own writable copy.
func (l Launch) WritableFiles() []Bind {
	return slices.DeleteFunc(l.Binds.List(), func(b Bind) bool { return !b.Writable })
}

// LastingLayer returns the name of the container's writable layer if it survives restarts, or "" if each start gets a fresh layer. Each run of an HCL
// model's job is a new container, and a read-only container has nothing to keep.
func (r InstanceSpec) LastingLayer() string {
	c := r.Spec.Launch.Container
	if r.Job && !r.KeepsLayer || c.ReadOnly && len(r.Spec.Launch.WritableFiles()) == 0 {
		return ""
	}
	return c.Layer
}
