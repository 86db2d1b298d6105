// Package relay carries DRBD's connections between the two nodes of a mirror, encrypted, in a process of its own. See DESIGN.md.
package relay

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
)

// Command is the name of the hidden isonomia subcommand that calls Main with its two arguments.
const Command = "mirror-relay"

const statusQueryTimeout = 250 * time.Millisecond

// Pair configures the relay of one mirror on one node. Name and Secret are the same on both nodes.
type Pair struct {
	DataDir, Name string
	Secret        string   // must be random, because an attacker can test guesses offline
	Peer          []string // HOST:PORT addresses of the port at which the other node accepts cluster traffic
	// DRBD listens at Own, and connects to Relay as if that were its peer.
	Own, Relay netip.AddrPort
	// Simulated means that, in a test, a process of this user stands in for the kernel's DRBD.
	Simulated bool
}

func relaySocketForTag(proxyDir string, pair detached.Tag) detached.Socket {
	return detached.Socket{Dir: proxyDir, Kind: "relay", Tag: pair}
}

func relaySocketForMirror(dataDir, name string) detached.Socket {
	return relaySocketForTag(handoff.Dir(dataDir), detached.TagOf(name))
}

// Ensure starts or reconfigures the relay of a mirror. Changing only Peer does not interrupt an established connection.
func Ensure(ctx context.Context, p Pair) error {
	if p.Secret == "" || !isIPv4Loopback(p.Own) || !isIPv4Loopback(p.Relay) {
		return fmt.Errorf("internal error: the relay process of mirrored disk %s cannot start, because its configuration lacks the shared secret or two loopback addresses", p.Name)
	}
	dir, err := filepath.Abs(p.DataDir)
	if err != nil {
		return err
	}
	return relaySocketForMirror(dir, p.Name).Ensure(ctx, p, Command, dir, p.Name)
}

func isIPv4Loopback(end netip.AddrPort) bool { return end.Addr().Is4() && end.Addr().IsLoopback() }

// Stop kills the relay of a mirror, if it is running.
func Stop(dataDir, name string) error { return relaySocketForMirror(dataDir, name).Kill() }

// Trouble returns why the relay cannot reach its peer, or "" if it can or has not tried.
func Trouble(dataDir, name string) string {
	ctx, cancel := context.WithTimeout(context.Background(), statusQueryTimeout)
	defer cancel()
	trouble, err := relaySocketForMirror(dataDir, name).Trouble(ctx)
	if err != nil && !errors.Is(err, detached.ErrNotRunning) {
		return "the relay process of the mirrored disk does not answer"
	}
	return trouble
}
