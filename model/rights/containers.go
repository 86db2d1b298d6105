package rights

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Any container may use these devices without permission.
const (
	TunDevice  = "/dev/net/tun" // its interfaces are created in the container's own network namespace
	NullDevice = "/dev/null"    // every container has it already
)

// Device is a device file of the node, or a directory of device files, that a container gets.
type Device struct {
	From, At string
	Access   string // the access mode: "r", "w" or "rw"
}

// String formats the device as FROM:AT:ACCESS, as stored in state.Container.Devices.
func (d Device) String() string { return d.From + ":" + d.At + ":" + d.Access }

// NeedsPermission reports whether a node must allow the device before a container may use it.
func (d Device) NeedsPermission() bool { return d.From != TunDevice && d.From != NullDevice }

// ParseDevice reads FROM[:AT][:ACCESS], as docker run --device does. The access m is ignored, because no container may make device files.
func ParseDevice(text string) (d Device, ok bool) {
	parts, access := strings.Split(text, ":"), "rw"
	if last := parts[len(parts)-1]; len(parts) > 1 && !path.IsAbs(last) {
		parts, access = parts[:len(parts)-1], last
	}
	d = Device{From: path.Clean(parts[0]), At: path.Clean(parts[len(parts)-1])}
	for _, letter := range []string{"r", "w"} {
		if strings.Contains(access, letter) {
			d.Access += letter
		}
	}
	hasValidAccess := d.Access != "" && strings.Trim(access, "rwm") == ""
	hasValidTarget := path.IsAbs(d.At) && d.At != "/" && d.At != "/dev"
	return d, len(parts) <= 2 && IsDevicePath(d.From) && hasValidTarget && hasValidAccess && !strings.ContainsAny(text, "\n\x00")
}

// IsDevicePath reports whether a path is below /dev, and outside the directories whose entries ordinary users control.
func IsDevicePath(name string) bool {
	name = path.Clean(name)
	return strings.HasPrefix(name, "/dev/") && !IsWithin(name, "/dev/shm", "/dev/mqueue", "/dev/hugepages", "/dev/fd")
}

// Devices returns the devices that a container asks for.
func Devices(c state.Container) (all []Device) {
	for line := range strings.SplitSeq(c.Devices, "\n") {
		if d, ok := ParseDevice(line); ok {
			all = append(all, d)
		}
	}
	return all
}

var diskOrMemoryPathPattern = regexp.MustCompile(`^/dev/((s|h|v|xv)d[a-z]+\d*|(nvme|ng|mmcblk|loop|md|sr|sg|zram|ram|pmem|dax|drbd|nbd|rbd|zd|ubi)\d.*|(mtd|dm-|nvme-).*|` +
	`(disk|mapper|block|bsg|md|raw|zvol|cpu)(/.*)?|k?mem|port|nvram|snapshot|zfs|cdrom|dvd|root|(loop|btrfs)-control)$`)

// IsDiskOrMemory reports whether a path is a well-known name of a disk, of the machine's memory, or of a device that controls them. The node also
// inspects the device itself, and refuses such a device under any other name.
func IsDiskOrMemory(name string) bool { return diskOrMemoryPathPattern.MatchString(name) }

// withContainerRights adds the permissions that only a container can request: devices, the host network and privileged mode.
func (a Asked) withContainerRights(c state.Container) Asked {
	for _, d := range Devices(c) {
		if d.NeedsPermission() && !slices.Contains(a.Devices, d.From) {
			a.Devices = append(a.Devices, d.From)
		}
	}
	a.HostNetwork, a.Privileged = c.HostNetwork, c.Privileged || c.NoSeccomp
	return a
}

// Items in the node attribute state.AttrAllows that grant container permissions. Earlier releases ignore them.
const (
	devicePermissionPrefix = "device:"
	hostNetworkPermission  = "host-network"
	privilegedPermission   = "privileged"
)

func (l Allowed) encodeContainerPermissions() (items []string) {
	for _, name := range l.Devices {
		items = append(items, devicePermissionPrefix+name)
	}
	if l.HostNetwork {
		items = append(items, hostNetworkPermission)
	}
	if l.Privileged {
		items = append(items, privilegedPermission)
	}
	return items
}
