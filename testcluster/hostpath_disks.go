//go:build linux

package testcluster

import (
	"context"
	"os"
	"path/filepath"
)

// A node of a cluster WithHostPaths has a directory for containers that outlives a power cut. A removable disk is mounted in it at every boot.
const (
	hostPathsDir      = "/srv"
	removableDisk     = hostPathsDir + "/disk"
	removableDiskData = hostPathsDir + "/.disk" // a bind mount of this directory stands in for the disk
)

// WithHostPaths gives each node its own /srv, in which containers may act as the files' owners.
func WithHostPaths() Option {
	return func(c *config) {
		c.hostPaths = true
		WithAgentArgs("--allow-owners", hostPathsDir)(c)
	}
}

// HostPath returns where the test finds a path that the node has in /srv. The test does not see the node's mounts.
func (n *Node) HostPath(path string) string { return n.machine.hostPath(path) }

// hostPath is on the node's disk, so that it loses what a power cut or Wipe takes from that.
func (m *machine) hostPath(path string) string { return filepath.Join(m.disk, path) }

func (m *machine) makeHostPathDirs() error {
	if err := os.MkdirAll(m.hostPath(removableDisk), 0o755); err != nil {
		return err
	}
	return os.MkdirAll(m.hostPath(removableDiskData), 0o755)
}

func (m *machine) mountRemovableDisk() error {
	return m.run(context.Background(), allSpaces, "/bin/mount", []string{"--bind", removableDiskData, removableDisk}, nil).Failure()
}

// UnmountDisk leaves the empty mount point of the removable disk, until the returned function is called. Running containers keep the disk.
func (n *Node) UnmountDisk() (mount func()) {
	n.c.t.Helper()
	if err := n.Exec(context.Background(), "/bin/umount", "--lazy", removableDisk).Failure(); err != nil {
		n.c.t.Fatalf("unmount the disk of %s: %v", n.Name, err)
	}
	return func() {
		if err := n.machine.mountRemovableDisk(); err != nil {
			n.c.t.Fatalf("mount the disk of %s: %v", n.Name, err)
		}
	}
}
