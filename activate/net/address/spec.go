package address

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// DefaultHold is the default of Spec.Hold.
const DefaultHold = time.Minute

// Spec is an address and its targets.
type Spec struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	// Path makes the address a Unix socket at that path. Host and Port are then only its name.
	Path string `json:"path,omitempty"`
	// Targets are in order of preference: new connections go to the first that is alive and listens.
	Targets []Target `json:"targets,omitempty"`
	// Hold is how long a connection may wait for a target before it is reset; 0 means DefaultHold.
	Hold time.Duration `json:"hold_ns,omitempty"`
}

// Target is an instance that may get an address's connections.
type Target struct {
	ID   string `json:"id"`   // of its start
	Port int    `json:"port"` // its instance port, on the address's host or on all hosts
	// Spread has the target share new connections with the others that have it, when it is their turn. Earlier releases ignore it.
	Spread bool `json:"spread,omitempty"`
	// Index tells it from its siblings: see Table.DialSibling.
	Index int `json:"index,omitempty"`
	// Publish says where a container answers other machines. For each protocol, that of its first target holds for the address.
	Publish state.Publication `json:"publish,omitempty"`
	// Protocol is the only one that the target gets, if another service has the address's other protocol; "" = both.
	Protocol state.Protocol `json:"protocol,omitempty"`
}

// takes reports whether the target gets the traffic of a protocol.
func (t Target) takes(protocol state.Protocol) bool {
	return t.Protocol == "" || t.Protocol == protocol
}

// Way is how connections get from an address to its instance.
type Way string

// The ways. An address without a listening target reports the way that it used last, or none.
const (
	Kernel Way = "kernel" // the kernel routes them, and the instance accepts them directly
	Relay  Way = "relay"  // through this process
	Unix   Way = "unix"   // through this process, between Unix sockets
)

// Status is an address as it is at the moment.
type Status struct {
	Spec
	Leading string `json:"leading,omitempty"` // id of the start that new connections go to, or the first of several; "": they are held
	Way     Way    `json:"way,omitempty"`
	Why     string `json:"why,omitempty"` // the reason, if Way is Relay
	Held    int    `json:"held,omitempty"`
	Relayed int    `json:"relayed,omitempty"` // open ones, to earlier targets too
	Flows   int    `json:"flows,omitempty"`   // clients that recently sent UDP datagrams
	// Traffic is nil where nothing is counted.
	Traffic *Traffic `json:"traffic,omitempty"`
}

// Check returns an error if s is invalid.
func (s Spec) Check() error {
	if s.Host == "" || !isPort(s.Port) || s.Hold < 0 || s.Path != "" && !filepath.IsAbs(s.Path) {
		return fmt.Errorf("address %.80q, held for %v", s.name(), s.Hold)
	}
	for _, t := range s.Targets {
		if t.ID == "" || !isPort(t.Port) {
			return fmt.Errorf("address %s: invalid target %.80q with port %d", s.name(), t.ID, t.Port)
		}
	}
	return nil
}

func isPort(n int) bool { return n > 0 && n < 1<<16 }

func (s Spec) name() string { return net.JoinHostPort(s.Host, strconv.Itoa(s.Port)) }
