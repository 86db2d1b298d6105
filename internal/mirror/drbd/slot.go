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

// slot is the set of machine-wide resources that one disk uses: two ports, a DRBD minor and a resource name. Its value is the first port. A directory
// in runDir reserves it until the next boot, and a symlink with the disk's name points to that directory.
type slot int

const (
	// Slots use privileged ports, at which only root can listen.
	firstSlot slot = 700
	lastSlot  slot = 986

	minorOffset = 47000 // far from the DRBD minors that administrators usually choose
	linkSuffix  = ".disk"
	ownerLink   = ".owner" // a symlink from a slot's directory to its Disk.Dir
	runDir      = "/run/isonomia-drbd"
)

var loopback = netip.MustParseAddr("127.0.0.1")

func (s slot) listenAddr() netip.AddrPort { return netip.AddrPortFrom(loopback, uint16(s)) }
func (s slot) relayAddr() netip.AddrPort  { return netip.AddrPortFrom(loopback, uint16(s)+1) }
func (s slot) minor() string              { return strconv.Itoa(minorOffset + int(s)) }
func (s slot) resource() string           { return "isonomia-drbd" + s.minor() }
func (s slot) devicePath() string         { return underFakeRoot("/dev/drbd" + s.minor()) }
func (s slot) dir() string                { return filepath.Join(underFakeRoot(runDir), strconv.Itoa(int(s))) }
func (d Disk) slotLinkPath() string       { return filepath.Join(underFakeRoot(runDir), d.Name+linkSuffix) }

// deviceNumber returns the DRBD device's MAJOR:MINOR, or "" if the device does not exist.
func (s slot) deviceNumber() string {
	var stat unix.Stat_t
	if unix.Stat(s.devicePath(), &stat) != nil {
		return ""
	}
	return formatDevice(stat.Rdev)
}

func formatDevice(number uint64) string {
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}

func (d Disk) slot() (slot, error) {
	target, err := os.Readlink(d.slotLinkPath())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, ErrDown
	}
	if err != nil {
		return 0, err
	}
	port, err := strconv.Atoi(target)
	return slot(port), err
}

func (d Disk) claimSlot() (slot, error) {
	if s, err := d.slot(); !errors.Is(err, ErrDown) {
		return s, err
	}
	if err := os.MkdirAll(underFakeRoot(runDir), 0o755); err != nil {
		return 0, err
	}
	proc, err := os.ReadFile(underFakeRoot(procFile))
	if err != nil {
		return 0, err
	}
	for s := firstSlot; s <= lastSlot; s += 2 {
		if _, taken := s.findProcEntry(string(proc)); taken {
			continue
		}
		if err := os.Mkdir(s.dir(), 0o700); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		if isPortFree(s.listenAddr()) && isPortFree(s.relayAddr()) {
			if err := os.Symlink(d.Dir, s.file(ownerLink)); err != nil {
				return 0, err
			}
			return s, os.Symlink(filepath.Base(s.dir()), d.slotLinkPath())
		}
		os.Remove(s.dir())
	}
	return 0, fmt.Errorf("a mirror needs two free ports on %s between %d and %d, but all are in use", loopback, firstSlot, lastSlot+1)
}

func isPortFree(address netip.AddrPort) bool {
	listener, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(address))
	return err == nil && listener.Close() == nil
}

// markerFile names an empty file in a slot's directory that records a flag. It survives agent restarts, and needs no disk space.
type markerFile string

const (
	markCreated       markerFile = "created"         // the DRBD resource may exist in the kernel
	markMayWriteAlone markerFile = "may-be-alone"    // the last Hold allowed writes without the peer
	markMayBeUnfenced markerFile = "may-be-unfenced" // if this file is absent, fencing is on
	markUnfenced      markerFile = "unfenced"        // if this file exists, fencing is off
	markFrozen        markerFile = "frozen"          // the XFS may be frozen
	markMounted       markerFile = "mounted"         // Promote has completed
	markFailed        markerFile = ".failed"         // the disk has failed; the leading dot keeps slot.remove from deleting the file
	markAbandoned     markerFile = "abandoned"       // no disk uses the slot, but a file on its device was still open
)

func (s slot) file(name string) string        { return filepath.Join(s.dir(), name) }
func (s slot) hasMarker(m markerFile) bool    { return exists(s.file(string(m))) }
func (s slot) setMarker(m markerFile) error   { return os.WriteFile(s.file(string(m)), nil, 0o600) }
func (s slot) clearMarker(m markerFile) error { return ignoreNotExist(os.Remove(s.file(string(m)))) }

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

// configLinks returns the symlinks through which drbdadm finds the slot's configuration instead of the machine's.
func (s slot) configLinks() []string {
	return []string{underFakeRoot("/run/drbd/drbd-minor-" + s.minor() + ".conf"), underFakeRoot("/run/drbd/drbd-resource-" + s.resource() + ".conf")}
}

func (s slot) writeDrbdadmConfig() error {
	file := s.file("drbd.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, drbdadmConfigTemplate, s.resource(), s.minor(), s.listenAddr(), s.relayAddr().Port()), 0o600); err != nil {
		return err
	}
	for _, link := range s.configLinks() {
		if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
			return err
		}
		if err := os.Symlink(file, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// remove deletes a disconnected DRBD resource from the kernel, and resets the slot to its freshly claimed state.
func (s slot) remove(ctx context.Context) error {
	if s.hasMarker(markCreated) {
		if err := s.drbdsetupSerialized(ctx, "down", s.resource()); err != nil {
			return err
		}
		if !isFake() {
			_ = s.removePortRestriction() // the firewall rule may never have been added
		}
	}
	files, err := filepath.Glob(s.file("[^.]*"))
	if err != nil {
		return err
	}
	files = append(files, underFakeRoot("/var/lib/drbd/drbd-minor-"+s.minor()+".lkbd")) // left behind by drbdsetup
	for _, file := range append(files, s.configLinks()...) {
		if err := os.Remove(file); ignoreNotExist(err) != nil && filepath.Dir(file) == s.dir() {
			return err
		}
	}
	return nil
}
