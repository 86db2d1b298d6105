package address

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"
)

// DefaultHold is how long a connection waits for an instance, where nothing else is asked for.
const DefaultHold = time.Minute

// Spec is an address and where it leads.
type Spec struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	// Path makes the address a Unix socket there. Host and Port only name it then.
	Path string `json:"path,omitempty"`
	// Targets in the order in which they are wanted: new connections go to the first that is alive and listens.
	Targets []Target `json:"targets,omitempty"`
	// Hold is how long a connection may wait for a target before it is reset; 0 means DefaultHold.
	Hold time.Duration `json:"hold_ns,omitempty"`
}

// Target is an instance that may get an address's connections.
type Target struct {
	ID   string `json:"id"`   // of its start
	Port int    `json:"port"` // that it listens on, at the address's host or at all
}

// Way is how connections get from an address to its instance.
type Way string

// The ways. An address that leads nowhere at the moment has the one that it took last, or none.
const (
	Kernel Way = "kernel" // the instance accepts them itself: they cost nothing
	Relay  Way = "relay"  // through this process
	Unix   Way = "unix"   // likewise, from a Unix socket
)

// Status is an address as it is at the moment.
type Status struct {
	Spec
	Leading string `json:"leading,omitempty"` // id of the start that new connections go to; "": they are held
	Way     Way    `json:"way,omitempty"`
	Why     string `json:"why,omitempty"` // Way is Relay
	Held    int    `json:"held,omitempty"`
	Relayed int    `json:"relayed,omitempty"` // open ones, to earlier targets too
	Flows   int    `json:"flows,omitempty"`   // of datagrams: clients that said something by UDP lately
	// Traffic is nil where nothing is counted.
	Traffic *Traffic `json:"traffic,omitempty"`
}

// Check returns what is wrong with s, or nil.
func (s Spec) Check() error {
	if s.Host == "" || !isPort(s.Port) || s.Hold < 0 || s.Path != "" && !filepath.IsAbs(s.Path) {
		return fmt.Errorf("address %.80q, held for %v", s.name(), s.Hold)
	}
	for _, t := range s.Targets {
		if t.ID == "" || !isPort(t.Port) {
			return fmt.Errorf("address %s: target %.80q with port %d", s.name(), t.ID, t.Port)
		}
	}
	return nil
}

func isPort(n int) bool { return n > 0 && n < 1<<16 }

func (s Spec) name() string { return net.JoinHostPort(s.Host, strconv.Itoa(s.Port)) }
