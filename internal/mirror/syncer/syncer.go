// Package syncer syncs a mirrored file system by the clock and for the ingress, in a process of its own. See DESIGN.md.
package syncer

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
)

// Command is the hidden command that calls Main with its two arguments.
const Command = "mirror-syncer"

// order is what Ensure tells the process.
type order struct {
	Mount string `json:"mount"`
}

func socket(proxyDir, system string) detached.Socket {
	return detached.Socket{Dir: proxyDir, Kind: "syncer", Tag: detached.TagOf(system)}
}

// Ensure starts the syncer of a mounted disk, unless it runs. It does not wait for the disk.
func Ensure(ctx context.Context, dataDir, system, mount string) error {
	dataDir, err := filepath.Abs(dataDir)
	if err != nil {
		return err
	}
	if mount, err = filepath.Abs(mount); err != nil {
		return err
	}
	return socket(handoff.Dir(dataDir), system).Ensure(ctx, order{mount}, Command, dataDir, system)
}

// Kill ends the syncer and does not wait. Nothing that was written before is confirmed afterwards, not by a later syncer either.
// It must precede every unmount, even if no syncer runs.
func Kill(dataDir, system string) error {
	s := socket(handoff.Dir(dataDir), system)
	killErr := s.Kill() // the record goes in any case: without it, nothing is confirmed
	return errors.Join(recordOf(s).remove(), killErr)
}

// Dial connects to the syncer of a system on this node, for Sync and Held.
func Dial(proxyDir, system string) (net.Conn, error) {
	c, err := socket(proxyDir, system).Dial()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// LastHeld is Held for a system on this node. Without a syncer that answers at once, it returns the zero time.
func LastHeld(dataDir, system string) (last time.Time) {
	c, err := Dial(handoff.Dir(dataDir), system)
	if err != nil {
		return last
	}
	defer c.Close()
	defer time.AfterFunc(heartbeat, func() { c.Close() }).Stop()
	last, _ = Held(c)
	return last
}
