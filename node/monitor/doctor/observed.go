package doctor

import (
	"net/netip"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Observed holds the raw results of all tests that "isonomia doctor" runs, from which Judge builds the report.
type Observed struct {
	Version, Platform string
	Time              time.Time

	Node    *Node  // nil if doctor runs with a login instead of on a node
	Login   *Login // nil if doctor runs on a node
	Cluster Cluster
	Peers   []Peer
}

// Node holds the test results of a machine that is a cluster node, or is about to become one.
type Node struct {
	Settings
	ConfigErr error

	Owner   string   // the node's owner, if that is another user; the machine and disk are then not tested
	Machine *Machine // nil if another user (Owner) owns the node
	Disk    *Disk    // nil if another user (Owner) owns the node

	Member         bool
	Left           bool
	IdentityErr    error
	PortErr        error
	PortTried      bool
	Firewall       string // the program that manages the firewall, or "" if none is known
	ActiveFirewall string // the firewall that blocks incoming connections, or "" if none is found
	Unit           bool   // systemd has a unit for the agent

	Agent  Process
	Keeper Keeper
}

// Settings holds the agent's settings that are never secret.
type Settings struct {
	File              string   `json:"file,omitempty"`
	Dir               string   `json:"data"`
	Bind              string   `json:"bind"`
	Advertise         string   `json:"advertise,omitempty"`
	Join              []string `json:"join,omitempty"`
	AttributeNames    []string `json:"attribute_names,omitempty"`
	AllowRoot         bool     `json:"allow_root"`
	AllowCapabilities []string `json:"allow_capabilities,omitempty"`
	AllowPaths        []string `json:"allow_paths,omitempty"`
	AllowDevices      []string `json:"allow_devices,omitempty"`
	AllowHostNetwork  bool     `json:"allow_host_network,omitempty"`
	AllowPrivileged   bool     `json:"allow_privileged,omitempty"`
	CloseNodePorts    *bool    `json:"close_node_ports,omitempty"`
}

// Process describes the agent's process.
type Process struct {
	Runs    bool
	PID     int // 0 if this process cannot see the agent's process ID
	Args    []string
	WorkDir string
}

// Keeper is the result of querying the keeper, the process that supervises the node's services.
type Keeper struct {
	Runs bool
	PID  int
	Err  error
}

// Machine records which kernel features the current user can use.
type Machine struct {
	Kernel             string
	Root               bool
	Features           map[Code]error // the error, or nil, of each kernel feature that was tested
	OpenFiles          uint64         // the open-file limit; that of the agent's process, if it runs
	UDPBuffer          int            // the smaller of the send and receive buffers, in bytes
	ClockSynchronised  bool
	ClockErr           error
	UnlimitedResources []string
	Containers         *Containers // nil if containers were not tested
}

// Containers is the result of running a test container.
type Containers struct {
	Runtime      string // the runtime that works, or ""
	Err          error  // why the preferred container runtimes failed, if any did
	LacksRuntime bool   // no container runtime is installed
	RuntimeFails bool   // a container runtime was started, and failed
}

// WantedUDPBuffer is the size of UDP socket buffers that quic-go asks for, in bytes.
const WantedUDPBuffer = 7 << 20

// Disk holds the test results of the file system that contains the node's data directory.
type Disk struct {
	Path                              string // the data directory, or its nearest ancestor that exists
	Stalls, InMemory                  bool
	Size, Free, Reserve               int64
	Inodes, InodesFree, InodesReserve uint64
	WriteErr, ExecErr, ExchangeErr    error
	Sync                              time.Duration // median duration of an fsync
	Closed                            []string      // directories on the path to the data directory that other users cannot enter
}

// Login describes the user's stored cluster credentials on this computer.
type Login struct {
	Name, Role string
	Err        error
}

// Cluster holds the cluster's version, members and overview, as the API returned them.
type Cluster struct {
	Err      error // set if the node did not answer at all
	Version  api.Version
	QueryErr error // the error of querying Members and Overview
	Members  []api.Member
	Overview api.Overview
}

// Peer is another node, with the results of testing the connection to it. Sizes are those of IP packets.
type Peer struct {
	Name        string         `json:"name,omitempty"`
	Address     string         `json:"address"`
	RTT         time.Duration  `json:"rtt,omitempty"`
	MTU         int            `json:"mtu,omitempty"` // the largest packet size that was tried and arrived
	ClockOffset *time.Duration `json:"clock_offset,omitempty"`

	Known `json:"-"`
	Found `json:"-"`
}

// Known holds what is known of a peer before the connection test.
type Known struct {
	ID          string
	Status, Via string // the peer's status and route as in api.Member; empty if no agent is running
	Self        bool
}

// Found holds the detailed results of testing the connection to a peer.
type Found struct {
	Err                   error
	NoNode                bool
	To                    netip.AddrPort
	DirectMTU, RelayMTU   int
	PresentedID           string // the node ID that the peer presented; "" if no large packet came back
	ValidFrom, ValidUntil time.Time
	PortBlocked           bool // the peer's answers reach other UDP ports of this machine, but not the agent's port
}
