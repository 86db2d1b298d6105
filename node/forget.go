package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// ForgetSecrets removes the secrets that the agent of a data directory has left in memory. Its services must have ended.
func ForgetSecrets(dir string) error {
	memory, err := (&disk.Memory{Data: dir}).Find()
	if err != nil {
		return nil // if no in-memory directory is found, the agent cannot have stored secrets there either
	}
	return durable.RemoveAll(memory)
}

// CloseMirrors removes the devices, mounts and processes of a node's mirrors, and keeps their files. The agent must have stopped for good.
func CloseMirrors(dir string) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	for _, d := range drbd.Below(dir) {
		system := filepath.Base(filepath.Dir(d.Dir))
		err = errors.Join(err, syncer.Kill(dir, system), d.Close(ctx))
	}
	return errors.Join(err, detached.KillAll(handoff.Dir(dir)))
}
