package drbd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// DiskState is DRBD's assessment of the data in one copy.
type DiskState int

const (
	Unknown      DiskState = iota // the disk is down, or it is a peer that is not connected
	Diskless                      // the backing files have failed
	Inconsistent                  // the copy is blank, or only partly resynchronised
	Outdated                      // the copy is complete, but a newer one is known to exist
	Consistent                    // the copy is complete, but has not connected to its peer since Up
	UpToDate
)

func (s DiskState) String() string {
	return [...]string{"unknown", "diskless", "inconsistent", "outdated", "consistent", "up to date"}[s]
}

func (s DiskState) hasCompleteData() bool { return s >= Outdated }

// LinkState is the state of the DRBD connection between a copy and its peer.
type LinkState int

const (
	StandAlone LinkState = iota
	Connecting
	Syncing
	Connected
)

func (s LinkState) String() string {
	return [...]string{"stand-alone", "connecting", "syncing", "connected"}[s]
}

// Status describes a Disk, according to the kernel and the backing files.
type Status struct {
	Exists         bool // the backing files exist
	Up             bool // the DRBD device exists; a secondary with neither disk nor connection counts as down
	Primary        bool
	Mounted        bool
	Held           bool // writes are blocked
	Disk, PeerDisk DiskState
	Link           LinkState
	Size           int64 // size of the DRBD device in bytes
	Reserved       int64 // size of data.img in bytes
	OutOfSync      int64 // bytes left to compare or copy
	// Claimed means that the disk's ports and DRBD minor have stayed reserved since Claim, Create or Blank, without a reboot or a disk fault.
	Claimed bool
	Traffic Traffic
}

// Traffic holds DRBD's I/O counters, which distinguish a hung disk from a busy one.
type Traffic struct {
	Sent, Completed int64 // KiB sent to the peer, and KiB read or written on the local disk
	AtPeer, AtDisk  int64 // requests that are waiting for the peer, and for the local disk
}

// PeerAdvanced reports whether the peer has answered a request since the earlier counters were read, or has none pending.
func (t Traffic) PeerAdvanced(earlier Traffic) bool {
	return t.AtPeer == 0 || t.AtPeer < earlier.AtPeer || t.AtPeer == earlier.AtPeer && t.Sent > earlier.Sent
}

// Status reads the disk's status. It starts no process and does not touch the XFS, so it works while writes are blocked.
func (d Disk) Status() (Status, error) {
	var status Status
	file, fileErr := os.Stat(d.dataImagePath())
	if fileErr == nil {
		status.Exists = true
		status.Reserved = file.Size()
		status.Claimed = exists(d.slotLinkPath())
	}
	dev, err := d.currentDeviceStatus()
	if errors.Is(err, ErrDown) {
		return status, ignoreNotExist(fileErr)
	}
	if err != nil {
		return status, err
	}
	return Status{ // return a status even if the backing file cannot be read, so that the caller learns of a failed disk
		Exists: true, Up: true, Primary: dev.primary, Mounted: dev.isMounted(), Held: dev.areWritesBlocked(),
		Disk: dev.disk, PeerDisk: dev.peerDisk, Link: dev.link,
		Size: dev.deviceSizeBytes(), Reserved: status.Reserved, OutOfSync: dev.outOfSync, Claimed: true, Traffic: dev.traffic,
	}, nil
}

// deviceStatus is the status of a slot's DRBD device, as read from /proc/drbd at one moment.
type deviceStatus struct {
	deviceSlot
	primary, peerSecondary bool
	suspended              bool
	disk, peerDisk         DiskState
	link                   LinkState
	outOfSync              int64
	traffic                Traffic
}

func (dev deviceStatus) areWritesBlocked() bool {
	return dev.suspended || dev.hasMarker(xfsFrozenMarker)
}

func (dev deviceStatus) isMounted() bool {
	return dev.primary && dev.hasMarker(mountedMarker) && len(dev.mountPoints()) > 0
}

// isWritingWithoutPeer reports whether DRBD is completing writes without replicating them to the peer.
func (dev deviceStatus) isWritingWithoutPeer() bool {
	return dev.primary && !dev.suspended && dev.disk != Diskless && dev.peerDisk <= Diskless
}

func (d Disk) currentDeviceStatus() (deviceStatus, error) {
	s, err := d.findDeviceSlot()
	if err != nil {
		return deviceStatus{}, err
	}
	return s.readDeviceStatus()
}

func (s deviceSlot) readDeviceStatus() (deviceStatus, error) {
	text, err := os.ReadFile(underFakeRoot(procDRBDPath))
	if ignoreNotExist(err) != nil {
		return deviceStatus{}, err
	}
	return s.parseDeviceStatus(string(text))
}

var (
	procEntryPattern = regexp.MustCompile(`^(\w+) ro:(\w+)/(\w+) ds:(\w+)/(\w+) . ([rs]).*\n(.* oos:\d+)`)

	diskStates = map[string]DiskState{
		"Diskless": Diskless, "Failed": Diskless, "Inconsistent": Inconsistent, "Outdated": Outdated,
		"Consistent": Consistent, "UpToDate": UpToDate,
	}
)

// findProcEntry returns the text after "cs:" in the slot's entry in /proc/drbd.
func (s deviceSlot) findProcEntry(proc string) (entry string, found bool) {
	_, entry, found = strings.Cut(proc, "\n"+s.minorNumber()+": cs:")
	return entry, found
}

func (s deviceSlot) parseDeviceStatus(proc string) (deviceStatus, error) {
	entry, found := s.findProcEntry(proc)
	if !found || strings.HasPrefix(entry, "Unconfigured") {
		return deviceStatus{}, ErrDown
	}
	field := procEntryPattern.FindStringSubmatch(entry)
	if field == nil {
		return deviceStatus{}, fmt.Errorf("%s has an unknown format: %.80q", procDRBDPath, entry)
	}
	counters := parseCounters(field[7])
	dev := deviceStatus{
		deviceSlot: s, link: parseLinkState(field[1]), primary: field[2] == "Primary", peerSecondary: field[3] == "Secondary",
		disk: diskStates[field[4]], suspended: field[6] == "s", outOfSync: counters["oos"] << 10,
		traffic: Traffic{Sent: counters["ns"], Completed: counters["dw"] + counters["dr"], AtPeer: counters["pe"], AtDisk: counters["lo"]},
	}
	if dev.link >= Syncing { // without a connection, DRBD shows only the peer's last known state
		dev.peerDisk = diskStates[field[5]]
	}
	return dev, nil
}

// parseCounters parses a line such as "ns:4 nr:0 wo:f". Fields that are not numbers count as 0.
func parseCounters(line string) map[string]int64 {
	counters := map[string]int64{}
	for field := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(field, ":")
		counters[name], _ = strconv.ParseInt(value, 10, 64)
	}
	return counters
}

func parseLinkState(name string) LinkState {
	switch name {
	case "StandAlone":
		return StandAlone
	case "Connected", "VerifyS", "VerifyT":
		return Connected
	case "StartingSyncS", "StartingSyncT", "WFBitMapS", "WFBitMapT", "WFSyncUUID", "SyncSource", "SyncTarget", "PausedSyncS", "PausedSyncT":
		return Syncing
	}
	return Connecting
}

// deviceSizeBytes returns the DRBD device's size in bytes, or 0 if the device has just been removed.
func (s deviceSlot) deviceSizeBytes() int64 {
	text, _ := os.ReadFile("/sys/dev/block/" + s.deviceNumber() + "/size")
	sectors, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors * sectorSize
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
