package oci

import (
	"fmt"
	"os"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// Unshare makes a user namespace, and with network a network namespace that it owns.
type Unshare func(uids, gids []syscall.SysProcIDMap, network bool) (user, net *os.File, err error)

// Namespaces are those that a container needs before the runtime runs. It runs in Layers, which owns Net.
type Namespaces struct {
	confine.Owners
	Net *os.File
}

// MakeNamespaces makes them, and names them in c.
func (c *Config) MakeNamespaces(unshare Unshare) (n Namespaces, err error) {
	n.Root = confine.User{UID: c.UIDs.Outside(0), GID: c.GIDs.Outside(0)}
	only := func(id uint32) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{ContainerID: int(id), HostID: int(id), Size: 1}}
	}
	if n.Layers, n.Net, err = unshare(c.UIDs.Extents(0), c.GIDs.Extents(0), true); err == nil {
		n.Volumes, _, err = unshare(c.UIDs.Extents(DiskBase), c.GIDs.Extents(DiskBase), false)
	}
	if err == nil {
		n.Upper, _, err = unshare(append(c.UIDs.Extents(DiskBase), only(0)...), append(c.GIDs.Extents(DiskBase), only(0)...), false)
	}
	if err == nil {
		n.Kept, _, err = unshare(only(c.UIDs.Service), only(c.GIDs.Service), false)
	}
	if err != nil {
		n.Close()
		return Namespaces{}, fmt.Errorf("make namespaces: %w", err)
	}
	c.UserNamespace = PathOf(n.Layers)
	c.NetNamespace = PathOf(n.Net)
	return n, nil
}

// Close leaves the namespaces to the processes and mounts that use them.
func (n Namespaces) Close() {
	for _, f := range []*os.File{n.Layers, n.Volumes, n.Upper, n.Kept, n.Net} {
		f.Close()
	}
}
