package oci

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestDisksAndMemoryAreKnownByTheirNumbers(t *testing.T) {
	t.Parallel()
	device := func(kind, major, minor uint32) Device {
		return Device{From: "/dev/harmless", mode: kind, number: unix.Mkdev(major, minor)}
	}
	withRoot := DeviceRights{DisksAndMemory: true}
	for _, d := range []Device{device(unix.S_IFBLK, 8, 0), device(unix.S_IFCHR, 1, 1), device(unix.S_IFCHR, 10, 237)} {
		if err := (DeviceRights{}).checkDeviceAllowed(d, "/dev/disk/by-id/a"); err == nil || !strings.Contains(err.Error(), "--allow-root") {
			t.Errorf("%+v without root: %v", d, err)
		}
		if withRoot.checkDeviceAllowed(d, "/dev/harmless") == nil {
			t.Errorf("%+v passes under a name of which no plan warns", d)
		}
		if err := withRoot.checkDeviceAllowed(d, "/dev/disk/by-id/a"); err != nil {
			t.Error(err)
		}
	}
}

func TestFindDevices(t *testing.T) {
	t.Parallel()
	node := DeviceRights{Allowed: []string{"/dev/zero", "/dev/absent"}}
	found, err := node.Find(state.Container{Devices: "/dev/null:/dev/zero:r", Privileged: true})
	if err != nil || len(found) != 2 || found[0].String() != "/dev/null:/dev/zero:r" || found[1].At != rights.TunDevice {
		t.Errorf("found %v: %v", found, err)
	}
	if _, err := node.Find(state.Container{Devices: "/dev/absent"}); err == nil || !strings.Contains(err.Error(), "no device at that path") {
		t.Errorf("a missing device: %v", err)
	}
}
