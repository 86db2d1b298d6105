//go:build linux

package fakedrbd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

type diskState string

const (
	diskless     diskState = "Diskless"
	inconsistent diskState = "Inconsistent"
	consistent   diskState = "Consistent"
	upToDate     diskState = "UpToDate"

	fencingFlag      = "--fencing=resource-and-stonith"
	consistentMarker = "whole" // written at the start of a consistent copy's metadata
)

type device struct {
	machine    *Machine
	minor      string
	data, meta *os.File // the loop devices that hold the data and DRBD's metadata
	disk       diskState
	secret     string // the shared secret of the connection; empty in DRBD's connection state StandAlone
	peer       *device

	primary, fenced, suspended bool
}

func (d *device) role() string {
	if d.primary {
		return "Primary"
	}
	return "Secondary"
}

// String returns the device's lines in /proc/drbd.
func (d *device) String() string {
	state := fmt.Sprintf("ro:%s/Unknown ds:%s/DUnknown", d.role(), d.disk)
	switch {
	case d.peer != nil:
		state = fmt.Sprintf("Connected ro:%s/%s ds:%s/%s", d.role(), d.peer.role(), d.disk, d.peer.disk)
	case d.secret != "":
		state = "WFConnection " + state
	default:
		state = "StandAlone " + state
	}
	flag := "r"
	if d.suspended {
		flag = "s"
	}
	return fmt.Sprintf("%s: cs:%s C %s-----\n    ns:0 lo:0 oos:0\n", d.minor, state, flag)
}

func (m *Machine) runCommand(args []string) error {
	switch args[0] {
	case "--force": // only drbdmeta is called with --force as its first argument
		if args[5] == "set-gi" {
			return os.WriteFile(args[3], []byte(consistentMarker), 0)
		}
		return nil
	case "new-resource", "new-minor", "resize":
		return nil
	case "attach":
		return m.attachDisk(args[1], args[2], args[3], slices.Contains(args, fencingFlag))
	}
	for minor, d := range m.devices {
		if port := minor[len(minor)-3:]; strings.HasSuffix(args[1], port) { // the minor number, resource name and address all end in these digits
			return d.runCommand(args[0], args[2:])
		}
	}
	if args[0] == "down" {
		return nil
	}
	return errors.New("unknown device")
}

func (m *Machine) attachDisk(minor, data, meta string, fenced bool) (err error) {
	d := &device{machine: m, minor: minor, disk: inconsistent, fenced: fenced}
	m.devices[minor] = d
	if d.data, err = os.Open(data); err != nil {
		return err
	}
	if d.meta, err = os.OpenFile(meta, os.O_RDWR|os.O_SYNC, 0); err != nil {
		return err
	}
	start := make([]byte, len(consistentMarker))
	if _, err := d.meta.ReadAt(start, 0); err != nil {
		return err
	}
	if string(start) == consistentMarker {
		d.disk = consistent
	}
	return os.Symlink(data, d.path())
}

func (d *device) path() string { return d.machine.root + "/dev/drbd" + d.minor }

func (d *device) runCommand(command string, args []string) error {
	if (command == "secondary" || command == "down") && d.isMounted() {
		return errors.New("device is held open by someone")
	}
	switch command {
	case "connect":
		d.secret = args[0]
	case "disconnect":
		d.secret = ""
		d.disconnectPeer()
	case "disk-options":
		d.fenced = args[0] == fencingFlag
	case "resume-io":
		d.resumeIO()
	case "detach":
		d.disk = diskless
	case "primary":
		if d.disk == inconsistent || d.peer == nil && d.fenced || d.peer != nil && d.peer.primary {
			return errors.New("refusing to be primary")
		}
		d.primary = true
		d.disk = upToDate
	case "secondary":
		if d.primary && d.peer != nil {
			d.copyTo(d.peer)
		}
		d.primary = false
	case "down":
		d.disconnectPeer()
		d.remove()
	default:
		return errors.New("the fake does not know " + command)
	}
	return nil
}

// pairDevices connects two fake DRBD devices once one of them is primary.
func pairDevices(source, target *device) {
	if target.primary {
		source, target = target, source
	}
	if !source.primary {
		return
	}
	if target.primary || target.size() < source.size() {
		source.secret = ""
		target.secret = ""
		return
	}
	source.peer = target
	target.peer = source
	target.disk = upToDate
	_, err := target.meta.WriteAt([]byte(consistentMarker), 0)
	source.machine.world.failOnError(err)
	source.resumeIO()
}

// disconnectPeer ends the replication link, and leaves the secondary with all that the primary has written.
func (d *device) disconnectPeer() {
	peer := d.peer
	switch {
	case peer == nil:
		return
	case peer.primary:
		peer.disconnectPeer()
		return
	case d.primary:
		froze := d.ioctlXFS(ioctlFreeze) == nil
		d.copyTo(peer)
		if d.suspended = d.fenced; froze && !d.suspended {
			_ = d.ioctlXFS(ioctlThaw)
		}
	}
	d.peer = nil
	peer.peer = nil
}

func (d *device) resumeIO() {
	if d.suspended {
		d.suspended = false
		_ = d.ioctlXFS(ioctlThaw) // thawing fails harmlessly if the file system is not mounted
	}
}

func (d *device) simulateCrash() { _ = d.ioctlXFS(ioctlShutDown, ioctlThaw) }

func (d *device) remove() {
	os.Remove(d.path())
	d.data.Close()
	d.meta.Close()
	delete(d.machine.devices, d.minor)
}
