package keeper

import (
	"fmt"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/oci"
)

// idMapSharedVolumes adds id-mapping user namespaces to the shared volumes of an image that runs as a process. The caller closes them.
func (c *children) idMapSharedVolumes(binds []confine.Bind, u confine.User) ([]confine.Bind, error) {
	binds = slices.Clone(binds)
	for i, b := range binds {
		if !b.Shared {
			continue
		}
		var top syscall.Stat_t
		err := syscall.Lstat(b.From, &top)
		if err == nil {
			binds[i].IDs, _, err = c.namespaces(sharedVolumeIDMap(top.Uid, u.UID), sharedVolumeIDMap(top.Gid, u.GID), false)
		}
		if err != nil {
			return binds, fmt.Errorf("mount the volume %s: %w", b.At, err)
		}
	}
	return binds, nil
}

// sharedVolumeIDMap returns a shared volume's id mapping. Root sees all owners as a container does; any other user appears as the volume's owner.
func sharedVolumeIDMap(owner, user uint32) []syscall.SysProcIDMap {
	if user == 0 {
		return []syscall.SysProcIDMap{{ContainerID: oci.DiskBase, Size: oci.IDs}}
	}
	return []syscall.SysProcIDMap{{ContainerID: int(owner), HostID: int(user), Size: 1}}
}
