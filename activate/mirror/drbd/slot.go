package drbd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// deviceSlot is the set of machine-wide resources that one disk uses: two ports, a DRBD minor and a resource name. Its value is the first port. A directory
// in runDir reserves it until the next boot, and a symlink with the disk's name points to that directory.
type deviceSlot int

const (
	// A disk's DRBD device uses two loopback ports from this range. They are privileged ports, so only root can listen at them.
	firstSlotPort deviceSlot = 700
	lastSlotPort  deviceSlot = 986

	minorOffset          = 47000 // far from the DRBD minors that administrators usually choose
	diskSymlinkSuffix    = ".disk"
	slotOwnerSymlinkName = ".owner" // a symlink from a slot's directory to its Disk.Dir
	runDir               = "/run/isonomia-drbd"
)

var loopback = netip.MustParseAddr("127.0.0.1")

func (s deviceSlot) listenAddr() netip.AddrPort { return netip.AddrPortFrom(loopback, uint16(s)) }
func (s deviceSlot) relayAddr() netip.AddrPort  { return netip.AddrPortFrom(loopback, uint16(s)+1) }
func (s deviceSlot) minorNumber() string        { return strconv.Itoa(minorOffset + int(s)) }
func (s deviceSlot) resourceName() string       { return "isonomia-drbd" + s.minorNumber() }
func (s deviceSlot) devicePath() string         { return underFakeRoot("/dev/drbd" + s.minorNumber()) }
func (s deviceSlot) runtimeDir() string {
	return filepath.Join(underFakeRoot(runDir), strconv.Itoa(int(s)))
}
func (d Disk) slotLinkPath() string {
	return filepath.Join(underFakeRoot(runDir), d.Name+diskSymlinkSuffix)
}

// deviceNumber returns the DRBD device's MAJOR:MINOR, or "" if the device does not exist.
func (s deviceSlot) deviceNumber() string {
	var stat unix.Stat_t
	if unix.Stat(s.devicePath(), &stat) != nil {
		return ""
	}
	return formatDevice(stat.Rdev)
}

func formatDevice(number uint64) string {
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}

func (d Disk) findDeviceSlot() (deviceSlot, error) {
	target, err := os.Readlink(d.slotLinkPath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, ErrDown
	}
	if err != nil {
		return 0, err
	}
	port, err := strconv.Atoi(target)
	return deviceSlot(port), err
}

func (d Disk) reserveDeviceSlot() (deviceSlot, error) {
	if s, err := d.findDeviceSlot(); !errors.Is(err, ErrDown) {
		return s, err
	}
	if err := os.MkdirAll(underFakeRoot(runDir), 0o755); err != nil {
		return 0, err
	}
	proc, err := os.ReadFile(underFakeRoot(procDRBDPath))
	if err != nil {
		return 0, err
	}
	for s := firstSlotPort; s <= lastSlotPort; s += 2 {
		if _, taken := s.findProcEntry(string(proc)); taken {
			continue
		}
		if err := os.Mkdir(s.runtimeDir(), 0o700); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		if isPortFree(s.listenAddr()) && isPortFree(s.relayAddr()) {
			if err := os.Symlink(d.Dir, s.runtimeFilePath(slotOwnerSymlinkName)); err != nil {
				return 0, err
			}
			return s, os.Symlink(filepath.Base(s.runtimeDir()), d.slotLinkPath())
		}
		os.Remove(s.runtimeDir())
	}
	return 0, fmt.Errorf("a mirror needs two free ports on %s between %d and %d, but all are in use", loopback, firstSlotPort, lastSlotPort+1)
}

func isPortFree(address netip.AddrPort) bool {
	listener, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(address))
	return err == nil && listener.Close() == nil
}

// markerFile names an empty file that records a flag, in a DRBD device's directory under /run. It survives agent restarts, and needs no disk.
type markerFile string

const (
	resourceCreatedMarker     markerFile = "created"         // the DRBD resource may exist in the kernel
	mayWriteWithoutPeerMarker markerFile = "may-be-alone"    // the last call of Disk.Hold allowed writes to complete without the peer
	fencingMayBeOffMarker     markerFile = "may-be-unfenced" // if this file is absent, DRBD fencing (blocking writes when the peer is lost) is on
	fencingOffMarker          markerFile = "unfenced"        // if this file exists, DRBD fencing (blocking writes when the peer is lost) is off
	xfsFrozenMarker           markerFile = "frozen"          // the XFS may be frozen
	mountedMarker             markerFile = "mounted"         // Disk.Promote has completed, so the file system is mounted
	diskFailedMarker          markerFile = ".failed"         // the disk has failed; the leading dot keeps removeDRBDResource from deleting this marker
	deviceAbandonedMarker     markerFile = "abandoned"       // no disk uses this DRBD device any more, but some process still had a file open on it
)

func (s deviceSlot) runtimeFilePath(name string) string { return filepath.Join(s.runtimeDir(), name) }
func (s deviceSlot) hasMarker(m markerFile) bool        { return exists(s.runtimeFilePath(string(m))) }
func (s deviceSlot) setMarker(m markerFile) error {
	return os.WriteFile(s.runtimeFilePath(string(m)), nil, 0o600)
}
func (s deviceSlot) clearMarker(m markerFile) error {
	return ignoreNotExist(os.Remove(s.runtimeFilePath(string(m))))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// drbdadmConfigTemplate is a configuration without handlers. The kernel calls drbdadm before a resynchronisation and after losing its peer. drbdadm
// then exits with 0, so the resynchronisation starts, and writes stay blocked.
const drbdadmConfigTemplate = `global { usage-count no; disable-ip-verification; }
resource %s {
	device minor %s;
	disk /dev/null;
	meta-disk internal;
	floating %s;
	floating 192.0.2.1:%d;
}
`

// drbdadmConfigSymlinks returns the symlinks through which drbdadm finds the slot's configuration instead of the machine's.
func (s deviceSlot) drbdadmConfigSymlinks() []string {
	return []string{underFakeRoot("/run/drbd/drbd-minor-" + s.minorNumber() + ".conf"), underFakeRoot("/run/drbd/drbd-resource-" + s.resourceName() + ".conf")}
}

func (s deviceSlot) writeDrbdadmConfig() error {
	file := s.runtimeFilePath("drbd.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, drbdadmConfigTemplate, s.resourceName(), s.minorNumber(), s.listenAddr(), s.relayAddr().Port()), 0o600); err != nil {
		return err
	}
	for _, link := range s.drbdadmConfigSymlinks() {
		if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
			return err
		}
		if err := os.Symlink(file, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// removeDRBDResource deletes a disconnected DRBD resource from the kernel, and resets the slot to its freshly claimed state.
func (s deviceSlot) removeDRBDResource(ctx context.Context) error {
	if s.hasMarker(resourceCreatedMarker) {
		if err := s.runDrbdsetupUnderLock(ctx, "down", s.resourceName()); err != nil {
			return err
		}
		if !usesFakeDRBD() {
			_ = s.removePortRestriction() // the firewall rule may never have been added
		}
	}
	files, err := filepath.Glob(s.runtimeFilePath("[^.]*"))
	if err != nil {
		return err
	}
	files = append(files, underFakeRoot("/var/lib/drbd/drbd-minor-"+s.minorNumber()+".lkbd")) // drbdsetup leaves this file behind
	for _, file := range append(files, s.drbdadmConfigSymlinks()...) {
		if err := os.Remove(file); ignoreNotExist(err) != nil && filepath.Dir(file) == s.runtimeDir() {
			return err
		}
	}
	return nil
}
