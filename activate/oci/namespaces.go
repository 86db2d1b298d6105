package oci

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

// Unshare creates a user namespace with the given id maps. If network is set, it also creates a network namespace owned by it.
type Unshare func(uids, gids []syscall.SysProcIDMap, network bool) (user, net *os.File, err error)

// Namespaces holds the namespaces that must exist before the OCI runtime runs. The container runs in the user namespace Layers, which owns Net.
type Namespaces struct {
	confine.Owners
	Net *os.File
}

// MakeNamespaces creates a container's namespaces, and stores their paths in c. On the host network, Net is nil.
func (c *Config) MakeNamespaces(unshare Unshare) (n Namespaces, err error) {
	if n.Layers, n.Net, err = unshare(c.UIDs.Extents(0), c.GIDs.Extents(0), !c.Options.HostNetwork); err != nil {
		return Namespaces{}, fmt.Errorf("make namespaces: %w", err)
	}
	return c.addIDMapNamespaces(n, confine.User{UID: c.UIDs.Service, GID: c.GIDs.Service}, unshare)
}

// JoinNamespaces is MakeNamespaces for a container in the network namespace of another, and in the user namespace that owns it.
// c has the other container's mappings. service has the ids of the joining service on the node. The result owns network.
func (c *Config) JoinNamespaces(network *os.File, service confine.User, unshare Unshare) (Namespaces, error) {
	users, err := unix.IoctlRetInt(int(network.Fd()), unix.NS_GET_USERNS)
	if err != nil {
		network.Close()
		return Namespaces{}, fmt.Errorf("find the user namespace of the shared network: %w", err)
	}
	n := Namespaces{Net: network,
		Layers: os.NewFile(uintptr(users), "user namespace")}
	return c.addIDMapNamespaces(n, service, unshare)
}

// addIDMapNamespaces adds the namespaces that only map the owners of files. The files of service belong to the program's user.
func (c *Config) addIDMapNamespaces(n Namespaces, service confine.User, unshare Unshare) (_ Namespaces, err error) {
	n.Root = confine.User{UID: c.UIDs.Outside(0), GID: c.GIDs.Outside(0)}
	only := func(onDisk, outside uint32) []syscall.SysProcIDMap {
		return []syscall.SysProcIDMap{{ContainerID: int(onDisk), HostID: int(outside), Size: 1}}
	}
	n.Volumes, _, err = unshare(c.UIDs.Extents(DiskBase), c.GIDs.Extents(DiskBase), false)
	if err == nil {
		n.Upper, _, err = unshare(append(c.UIDs.Extents(DiskBase), only(0, 0)...), append(c.GIDs.Extents(DiskBase), only(0, 0)...), false)
	}
	if err == nil {
		n.Kept, _, err = unshare(only(service.UID, c.UIDs.Outside(c.containerUser().UID)), only(service.GID, c.GIDs.Outside(c.containerUser().GID)), false)
	}
	if err != nil {
		n.Close()
		return Namespaces{}, fmt.Errorf("make namespaces: %w", err)
	}
	c.UserNamespace = PathOf(n.Layers)
	if n.Net != nil {
		c.NetNamespace = PathOf(n.Net)
	}
	return n, nil
}

// Close closes the namespace handles. The namespaces live on while processes or mounts use them.
func (n Namespaces) Close() {
	for _, f := range []*os.File{n.Layers, n.Volumes, n.Upper, n.Kept, n.Net} {
		f.Close()
	}
}
