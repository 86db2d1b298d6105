package oci

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Device is one device file of the node that a container gets.
type Device struct {
	rights.Device
	mode, group uint32 // mode and group are those of the device file on the node
	number      uint64
}

// DeviceRights says which devices a node allows its containers to use.
type DeviceRights struct {
	Allowed        []string // paths of the allowed devices; a privileged container gets all of them
	DisksAndMemory bool
}

// Device numbers that the kernel has fixed.
const (
	memoryMajor, miscMajor  = 1, 10
	tunMinor                = 200
	firstPTSMajor, ptsCount = 136, 8
)

// Find returns the device files of a container. The caller has checked that the node allows the paths which the container names.
func (r DeviceRights) Find(c state.Container) (all []Device, err error) {
	for _, asked := range rights.Devices(c) {
		found, err := r.findDevices(asked)
		if err != nil {
			return nil, fmt.Errorf("give the container the device %s: %w", asked.From, err)
		}
		all = append(all, found...)
	}
	if !c.Privileged {
		return all, nil
	}
	for _, name := range append([]string{rights.TunDevice}, r.Allowed...) {
		name = filepath.Clean(name)
		found, _ := r.findDevices(rights.Device{From: name, At: name, Access: "rw"}) // ignore errors, because the container did not ask for this device, which may be missing
		for _, d := range found {
			if !slices.ContainsFunc(all, func(other Device) bool { return other.At == d.At }) {
				all = append(all, d)
			}
		}
	}
	return all, nil
}

// findDevices returns the device at a path, or all devices below it.
func (r DeviceRights) findDevices(asked rights.Device) (found []Device, err error) {
	if asked.From == rights.TunDevice { // the node may lack the file; opening the device loads its module
		return []Device{{Device: asked, mode: unix.S_IFCHR | 0o666, number: unix.Mkdev(miscMajor, tunMinor)}}, nil
	}
	err = filepath.WalkDir(asked.From, func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		d, isDevice := statDevice(name)
		if !isDevice {
			return nil
		}
		d.At, d.Access = filepath.Join(asked.At, strings.TrimPrefix(name, asked.From)), asked.Access
		found = append(found, d)
		return r.checkDeviceAllowed(d, asked.From)
	})
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(found) == 0 {
		err = errors.New("this node has no device at that path; connect the device, or pin the service to a node that has it")
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// statDevice follows links, such as those in /dev/serial/by-id.
func statDevice(name string) (d Device, isDevice bool) {
	resolved, err := filepath.EvalSymlinks(name)
	var st unix.Stat_t
	if err != nil || !rights.IsDevicePath(resolved) || unix.Lstat(resolved, &st) != nil {
		return d, false
	}
	d = Device{From: resolved, mode: st.Mode, group: st.Gid, number: uint64(st.Rdev)} //nolint:unconvert // its type differs between architectures
	return d, d.isBlock() || st.Mode&unix.S_IFMT == unix.S_IFCHR
}

// checkDeviceAllowed returns an error if the container may not have device d, which was found under the path named.
func (r DeviceRights) checkDeviceAllowed(d Device, named string) error {
	switch {
	case d.isPseudoTerminal() && strings.HasPrefix(d.At, "/dev/pts/"):
		return fmt.Errorf("the container has its own /dev/pts; choose another path in the container, as in %s:/dev/ttyUSB0", d.From)
	case !d.isDiskOrMemory():
		return nil
	case !r.DisksAndMemory:
		return fmt.Errorf("%s gives access to a disk or to memory, which this node does not allow (isonomia node allow --allow-root)", d.From)
	case !rights.IsDiskOrMemory(named): // the deployment's plan neither warned of this device, nor required the right to deploy all systems
		return fmt.Errorf("%s gives access to a disk or to memory; name the device by its usual path, such as one below /dev/disk or /dev/mapper", d.From)
	}
	return nil
}

func (d Device) isBlock() bool { return d.mode&unix.S_IFMT == unix.S_IFBLK }

func (d Device) isPseudoTerminal() bool {
	major := unix.Major(d.number)
	return !d.isBlock() && major >= firstPTSMajor && major < firstPTSMajor+ptsCount
}

// storageSubsystems have character devices that read and write disks, flash chips or memory.
var storageSubsystems = []string{"bsg", "dax", "mmc_rpmb", "msr", "mtd", "nvme", "nvme-generic", "raw", "scsi_generic", "ubi"}

// isDiskOrMemory reports whether the device gives access to a disk or memory, by its type and number as well as its name.
func (d Device) isDiskOrMemory() bool {
	if d.isBlock() || rights.IsDiskOrMemory(d.From) {
		return true
	}
	major, minor := unix.Major(d.number), unix.Minor(d.number)
	switch major {
	case memoryMajor:
		return slices.Contains([]uint32{1, 2, 4}, minor) // the minor numbers of /dev/mem, /dev/kmem and /dev/port
	case miscMajor:
		return slices.Contains([]uint32{144, 231, 234, 236, 237}, minor) // the minor numbers of nvram, snapshot, and the control devices of btrfs, device mapper and loop
	}
	subsystem, _ := os.Readlink(fmt.Sprintf("/sys/dev/char/%d:%d/subsystem", major, minor)) // not every device has a subsystem
	return slices.Contains(storageSubsystems, filepath.Base(subsystem))
}

// createDeviceMounts makes the container's device files in dir, and returns their mounts. A runtime in a user namespace would mount the
// node's own files, whose owners the container does not have.
func (c Config) createDeviceMounts(dir string) (mounts []specs.Mount, err error) {
	for i, d := range c.Devices {
		file := filepath.Join(dir, fmt.Sprint("device", i))
		if d.isPseudoTerminal() {
			file, err = d.From, c.sharePseudoTerminal(d)
		} else {
			err = c.makeDevice(d, file)
		}
		if err != nil {
			return nil, fmt.Errorf("give the container the device %s: %w", d.From, err)
		}
		mounts = append(mounts, bindMount(file, d.At))
	}
	return mounts, nil
}

// makeDevice creates a device file with the original's mode and group number, so that a container's added groups work as under Docker.
func (c Config) makeDevice(d Device, file string) error {
	if err := unix.Mknod(file, d.mode&unix.S_IFMT, int(d.number)); err != nil {
		return err
	}
	group := d.group
	if group >= IDs {
		group = 0
	}
	return cmp.Or(os.Chown(file, int(c.UIDs.Outside(0)), int(c.GIDs.Outside(group))), unix.Chmod(file, d.mode&0o666|0o600))
}

// sharePseudoTerminal gives the container user's group access to the node's own terminal file. The kernel refuses a copy outside /dev/pts.
func (c Config) sharePseudoTerminal(d Device) error {
	if d.mode&0o006 == 0o006 {
		return nil
	}
	return cmp.Or(os.Chown(d.From, -1, int(c.GIDs.Outside(c.containerUser().GID))), unix.Chmod(d.From, d.mode&0o666|0o060))
}

// deviceRules returns the rules for the container's control group, to which the runtime adds the usual devices such as /dev/null.
func (c Config) deviceRules() *specs.LinuxResources {
	if len(c.Devices) == 0 {
		return nil
	}
	rules := []specs.LinuxDeviceCgroup{{Allow: false, Access: "rwm"}}
	for _, d := range c.Devices {
		kind := "c"
		if d.isBlock() {
			kind = "b"
		}
		rules = append(rules, specs.LinuxDeviceCgroup{Allow: true, Type: kind, Access: d.Access,
			Major: new(int64(unix.Major(d.number))), Minor: new(int64(unix.Minor(d.number)))})
	}
	return &specs.LinuxResources{Devices: rules}
}
