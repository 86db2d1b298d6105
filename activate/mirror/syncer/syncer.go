// Package syncer makes writes to a mirrored disk durable: every second, and whenever the ingress asks before it releases a response. It runs as a
// separate process. See DESIGN.md.
package syncer

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
)

// Command is the name of the hidden isonomia subcommand that calls Main with its two arguments.
const Command = "mirror-syncer"

type syncerConfig struct {
	Mount string `json:"mount"`
}

func syncerSocket(proxyDir, system string) detached.Socket {
	return detached.Socket{Dir: proxyDir, Kind: "syncer", Tag: detached.TagOf(system)}
}

// Ensure starts the syncer for a mounted disk, unless it is already running. It never waits for the disk.
func Ensure(ctx context.Context, dataDir, system, mount string) error {
	dataDir, err := filepath.Abs(dataDir)
	if err != nil {
		return err
	}
	if mount, err = filepath.Abs(mount); err != nil {
		return err
	}
	return syncerSocket(handoff.Dir(dataDir), system).Ensure(ctx, syncerConfig{mount}, Command, dataDir, system)
}

// Kill kills the syncer process without waiting. No syncer, not even a later one, will then confirm an earlier write as durable. Call Kill before
// every unmount, even if no syncer is running.
func Kill(dataDir, system string) error {
	s := syncerSocket(handoff.Dir(dataDir), system)
	killErr := s.Kill() // remove the record of when a write was last lost even if the kill failed, so that no earlier write is confirmed
	return errors.Join(lastWriteLossFileFor(s).remove(), killErr)
}

// Dial connects to the process that syncs a system's mirrored disk on this node. Pass the connection to Sync or Held.
func Dial(proxyDir, system string) (net.Conn, error) {
	c, err := syncerSocket(proxyDir, system).Dial()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// LastHeld returns when writes to a system's mirror on this node were last blocked. It returns the zero time if no syncer answers promptly.
func LastHeld(dataDir, system string) (last time.Time) {
	c, err := Dial(handoff.Dir(dataDir), system)
	if err != nil {
		return last
	}
	defer c.Close()
	defer time.AfterFunc(heartbeatInterval, func() { c.Close() }).Stop()
	last, _ = Held(c)
	return last
}
