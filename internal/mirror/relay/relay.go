// Package relay carries DRBD's connections between the two nodes of a mirror, encrypted, in a process of its own. See DESIGN.md.
package relay

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
)

// Command is the hidden command that calls Main with its two arguments.
const Command = "mirror-relay"

const troubleTimeout = 250 * time.Millisecond

// Pair is one node's view of a mirror. Name and Secret are equal on both nodes.
type Pair struct {
	DataDir, Name string
	Secret        string   // random: a stranger can test guesses offline
	Peer          []string // HOST:PORT of the other node's mesh
	// DRBD listens at Own, and looks for its peer at Relay.
	Own, Relay netip.AddrPort
	// Simulated says that a process of this user plays the kernel's part.
	Simulated bool
}

func socket(proxyDir string, pair detached.Tag) detached.Socket {
	return detached.Socket{Dir: proxyDir, Kind: "relay", Tag: pair}
}

func socketOf(dataDir, name string) detached.Socket {
	return socket(handoff.Dir(dataDir), detached.TagOf(name))
}

// Ensure starts or updates the relay of a pair. A change of Peer alone leaves an established stream as it is.
func Ensure(ctx context.Context, p Pair) error {
	if p.Secret == "" || !isLocal(p.Own) || !isLocal(p.Relay) {
		return fmt.Errorf("internal error: the relay process of mirrored disk %s cannot start, because its configuration lacks the shared secret or two loopback addresses", p.Name)
	}
	dir, err := filepath.Abs(p.DataDir)
	if err != nil {
		return err
	}
	return socketOf(dir, p.Name).Ensure(ctx, p, Command, dir, p.Name)
}

func isLocal(end netip.AddrPort) bool { return end.Addr().Is4() && end.Addr().IsLoopback() }

// Stop ends the relay of a pair, if it runs.
func Stop(dataDir, name string) error { return socketOf(dataDir, name).Kill() }

// Trouble says why the relay does not reach its peer; "" if it does, or has not tried.
func Trouble(dataDir, name string) string {
	ctx, cancel := context.WithTimeout(context.Background(), troubleTimeout)
	defer cancel()
	trouble, err := socketOf(dataDir, name).Trouble(ctx)
	if err != nil && !errors.Is(err, detached.ErrNotRunning) {
		return "the relay process of the mirrored disk does not answer"
	}
	return trouble
}
