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

// slot is a disk's share of what the whole machine has: two ports, a minor and the name of a resource. Its value is the
// first port. A directory in runDir claims it until the next boot, and a link with the disk's name points there.
type slot int

const (
	// Only root can listen at these ports.
	firstSlot slot = 700
	lastSlot  slot = 986

	minorOffset = 47000 // far from the minors that people choose
	linkSuffix  = ".disk"
	ownerLink   = ".owner" // in a slot's directory, to its Disk.Dir
	runDir      = "/run/isonomia-drbd"
)

var loopback = netip.MustParseAddr("127.0.0.1")

func (s slot) own() netip.AddrPort   { return netip.AddrPortFrom(loopback, uint16(s)) }
func (s slot) relay() netip.AddrPort { return netip.AddrPortFrom(loopback, uint16(s)+1) }
func (s slot) minor() string         { return strconv.Itoa(minorOffset + int(s)) }
func (s slot) resource() string      { return "isonomia-drbd" + s.minor() }
func (s slot) path() string          { return rooted("/dev/drbd" + s.minor()) }
func (s slot) dir() string           { return filepath.Join(rooted(runDir), strconv.Itoa(int(s))) }
func (d Disk) link() string          { return filepath.Join(rooted(runDir), d.Name+linkSuffix) }

// deviceNumber returns MAJOR:MINOR, or "" if there is no device.
func (s slot) deviceNumber() string {
	var stat unix.Stat_t
	if unix.Stat(s.path(), &stat) != nil {
		return ""
	}
	return formatDevice(stat.Rdev)
}

func formatDevice(number uint64) string {
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}

func (d Disk) slot() (slot, error) {
	target, err := os.Readlink(d.link())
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
	if err := os.MkdirAll(rooted(runDir), 0o755); err != nil {
		return 0, err
	}
	proc, err := os.ReadFile(rooted(procFile))
	if err != nil {
		return 0, err
	}
	for s := firstSlot; s <= lastSlot; s += 2 {
		if _, taken := s.entry(string(proc)); taken {
			continue
		}
		if err := os.Mkdir(s.dir(), 0o700); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return 0, err
		}
		if isFree(s.own()) && isFree(s.relay()) {
			if err := os.Symlink(d.Dir, s.file(ownerLink)); err != nil {
				return 0, err
			}
			return s, os.Symlink(filepath.Base(s.dir()), d.link())
		}
		os.Remove(s.dir())
	}
	return 0, fmt.Errorf("a mirror needs two free ports on %s between %d and %d, but all are in use", loopback, firstSlot, lastSlot+1)
}

func isFree(address netip.AddrPort) bool {
	listener, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(address))
	return err == nil && listener.Close() == nil
}

// mark is an empty file in a slot's directory. It outlives the agent, and needs no room on a disk.
type mark string

const (
	markCreated       mark = "created"         // the kernel may have the resource
	markMayBeAlone    mark = "may-be-alone"    // the rule of the last Hold
	markMayBeUnfenced mark = "may-be-unfenced" // without it, fencing is on
	markUnfenced      mark = "unfenced"        // with it, fencing is off
	markFrozen        mark = "frozen"          // the XFS may be
	markMounted       mark = "mounted"         // Promote came to its end
	markFailed        mark = ".failed"         // the disk has failed. The dot lets it outlast slot.remove
	markAbandoned     mark = "abandoned"       // no disk has the slot, but a file on its device was still open
)

func (s slot) file(name string) string { return filepath.Join(s.dir(), name) }
func (s slot) has(m mark) bool         { return exists(s.file(string(m))) }
func (s slot) set(m mark) error        { return os.WriteFile(s.file(string(m)), nil, 0o600) }
func (s slot) clear(m mark) error      { return unlessMissing(os.Remove(s.file(string(m)))) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// The kernel calls drbdadm before a resynchronisation and after a loss. With this configuration it finds no handler, and
// ends with 0: the resynchronisation begins, and writes stay held.
const configuration = `global { usage-count no; disable-ip-verification; }
resource %s {
	device minor %s;
	disk /dev/null;
	meta-disk internal;
	floating %s;
	floating 192.0.2.1:%d;
}
`

// registrations are the links by which drbdadm finds a configuration other than the machine's.
func (s slot) registrations() []string {
	return []string{rooted("/run/drbd/drbd-minor-" + s.minor() + ".conf"), rooted("/run/drbd/drbd-resource-" + s.resource() + ".conf")}
}

func (s slot) register() error {
	file := s.file("drbd.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, configuration, s.resource(), s.minor(), s.own(), s.relay().Port()), 0o600); err != nil {
		return err
	}
	for _, link := range s.registrations() {
		if err := os.MkdirAll(filepath.Dir(link), 0o755); err != nil {
			return err
		}
		if err := os.Symlink(file, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// remove takes a resource that is not connected from the kernel, and leaves the slot as it was when it was claimed.
func (s slot) remove(ctx context.Context) error {
	if s.has(markCreated) {
		if err := s.inOrder(ctx, "down", s.resource()); err != nil {
			return err
		}
		if !isFake() {
			_ = s.openPort() // it may never have been closed
		}
	}
	files, err := filepath.Glob(s.file("[^.]*"))
	if err != nil {
		return err
	}
	files = append(files, rooted("/var/lib/drbd/drbd-minor-"+s.minor()+".lkbd")) // drbdsetup's
	for _, file := range append(files, s.registrations()...) {
		if err := os.Remove(file); unlessMissing(err) != nil && filepath.Dir(file) == s.dir() {
			return err
		}
	}
	return nil
}
