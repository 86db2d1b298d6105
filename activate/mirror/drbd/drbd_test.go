package drbd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestParse(t *testing.T) {
	const counters = "\n    ns:3592 nr:0 dw:2084 dr:259752 al:10 bm:0 lo:1 pe:2 ua:0 ap:0 ep:1 wo:f oos:4\n"
	const foreign = "version: 8.4.11 (api:1/proto:86-101)\n\n147700: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----" + counters
	for _, c := range []struct {
		line  string
		want  deviceStatus
		alone bool
	}{
		{"StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----", deviceStatus{primary: true, disk: UpToDate, suspended: true}, false},
		{"WFConnection ro:Primary/Unknown ds:UpToDate/Inconsistent C r----s", deviceStatus{primary: true, disk: UpToDate, link: Connecting}, true},
		{"Connected ro:Primary/Secondary ds:UpToDate/Failed C r-----", deviceStatus{primary: true, peerSecondary: true, disk: UpToDate, peerDisk: Diskless, link: Connected}, true},
		{"Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----", deviceStatus{primary: true, peerSecondary: true, disk: Diskless, peerDisk: UpToDate, link: Connected}, false},
		{"WFBitMapT ro:Secondary/Primary ds:Outdated/UpToDate C r-----", deviceStatus{disk: Outdated, peerDisk: UpToDate, link: Syncing}, false},
	} {
		c.want.deviceSlot = firstSlotPort
		c.want.outOfSync = 4096
		c.want.traffic = Traffic{Sent: 3592, Completed: 2084 + 259752, AtPeer: 2, AtDisk: 1}
		if got, err := firstSlotPort.parseDeviceStatus(foreign + "47700: cs:" + c.line + counters); err != nil || got != c.want || got.isWritingWithoutPeer() != c.alone {
			t.Errorf("%s: %+v, %v", c.line, got, err)
		}
	}
	for _, proc := range []string{"", foreign, foreign + "47700: cs:Unconfigured\n"} {
		if _, err := firstSlotPort.parseDeviceStatus(proc); !errors.Is(err, ErrDown) {
			t.Errorf("%q: %v", proc, err)
		}
	}
}

func TestKernelIsRefused(t *testing.T) {
	t.Setenv(fakeRootEnvVar, t.TempDir())
	if err := checkKernel(); err == nil || !strings.Contains(err.Error(), "lacks the module drbd") {
		t.Errorf("without the module: %v", err)
	}
	os.Mkdir(underFakeRoot("/proc"), 0o755)
	os.WriteFile(underFakeRoot(procDRBDPath), []byte("version: 9.2.8 (api:2/proto:86-122)\n"), 0o644)
	if err := checkKernel(); err == nil || !strings.Contains(err.Error(), "a DRBD module other than") {
		t.Errorf("with DRBD 9: %v", err)
	}
}

func TestModulesThatAreNotLoadedYet(t *testing.T) {
	const own = "/kernel/drivers/block/drbd/drbd.ko.xz"
	for _, c := range []struct {
		release, files, want string
	}{
		{"6.1.0-9-amd64", own, "<nil>"},
		{"6.1.0-9-amd64", own + " /updates/dkms/drbd.ko", "DRBD 9 is not supported"},
		{"5.14.0-1.el9.x86_64", "/weak-updates/drbd9x/drbd.ko", "DRBD 9 is not supported"},
		{"6.8.0-45-generic", "", "linux-modules-extra-6.8.0-45-generic, and linux-image-generic "},
		{"6.8.0-1015-aws", "", "linux-modules-extra-6.8.0-1015-aws, and linux-modules-extra-aws "},
	} {
		t.Setenv(fakeRootEnvVar, t.TempDir())
		for file := range strings.FieldsSeq(c.files) {
			path := underFakeRoot("/lib/modules/" + c.release + file)
			testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644))
		}
		if err := checkDRBDKernelModule(c.release, true); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s with %q: %v", c.release, c.files, err)
		}
	}
}

func TestBusyPeerIsNotTakenForHung(t *testing.T) {
	earlier := Traffic{Sent: 100, AtPeer: 3}
	for now, advanced := range map[Traffic]bool{
		{Sent: 100}:            true,  // idle
		{Sent: 100, AtPeer: 2}: true,  // a slow line
		{Sent: 900, AtPeer: 3}: true,  // three programs that each wait for one write at a time
		{Sent: 100, AtPeer: 3}: false, // nothing moves
		{Sent: 104, AtPeer: 4}: false, // another write joins those that wait
	} {
		if now.PeerAdvanced(earlier) != advanced {
			t.Errorf("%+v: advanced is not %t", now, advanced)
		}
	}
}

func TestOnlyRootReachesThePort(t *testing.T) {
	const nobody = 65534
	reaches := func(uid int, patience time.Duration) bool {
		unix.Setfsuid(uid) // of this thread; it is the owner of new sockets
		defer unix.Setfsuid(0)
		c, err := net.DialTimeout("tcp", firstSlotPort.listenAddr().String(), patience)
		return err == nil && c.Close() == nil
	}
	err := ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := exec.Command("ip", "link", "set", "lo", "up").Run(); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", firstSlotPort.listenAddr().String())
		if err != nil {
			return err
		}
		defer listener.Close()
		for range 2 {
			if err := firstSlotPort.restrictPortToRoot(); err != nil || !reaches(0, time.Minute) || reaches(nobody, 100*time.Millisecond) {
				t.Errorf("the closed port is not root's alone: %v", err)
			}
		}
		if err := firstSlotPort.removePortRestriction(); err != nil || !reaches(nobody, time.Minute) {
			t.Errorf("the port stays closed: %v", err)
		}
		return nil
	})
	if err != nil {
		testkit.Missing(t, "no network of its own: %v", err)
	}
}
