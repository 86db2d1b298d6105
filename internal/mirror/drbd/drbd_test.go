package drbd

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestParse(t *testing.T) {
	const counters = "\n    ns:3592 nr:0 dw:2084 dr:259752 al:10 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:4\n"
	const foreign = "version: 8.4.11 (api:1/proto:86-101)\n\n147700: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----" + counters
	for _, c := range []struct {
		line  string
		want  device
		alone bool
	}{
		{"StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----", device{primary: true, disk: UpToDate, suspended: true}, false},
		{"WFConnection ro:Primary/Unknown ds:UpToDate/Inconsistent C r----s", device{primary: true, disk: UpToDate, link: Connecting}, true},
		{"Connected ro:Primary/Secondary ds:UpToDate/Failed C r-----", device{primary: true, peerSecondary: true, disk: UpToDate, peerDisk: Diskless, link: Connected}, true},
		{"Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----", device{primary: true, peerSecondary: true, disk: Diskless, peerDisk: UpToDate, link: Connected}, false},
		{"WFBitMapT ro:Secondary/Primary ds:Outdated/UpToDate C r-----", device{disk: Outdated, peerDisk: UpToDate, link: Syncing}, false},
	} {
		c.want.slot = firstSlot
		c.want.outOfSync = 4096
		if got, err := firstSlot.parse(foreign + "47700: cs:" + c.line + counters); err != nil || got != c.want || got.writesAlone() != c.alone {
			t.Errorf("%s: %+v, %v", c.line, got, err)
		}
	}
	for _, proc := range []string{"", foreign, foreign + "47700: cs:Unconfigured\n"} {
		if _, err := firstSlot.parse(proc); !errors.Is(err, ErrDown) {
			t.Errorf("%q: %v", proc, err)
		}
	}
}

func TestKernelIsRefused(t *testing.T) {
	t.Setenv(rootVariable, t.TempDir())
	if err := checkKernel(); err == nil || !strings.Contains(err.Error(), "lacks the module drbd") {
		t.Errorf("without the module: %v", err)
	}
	os.Mkdir(rooted("/proc"), 0o755)
	os.WriteFile(rooted(procFile), []byte("version: 9.2.8 (api:2/proto:86-122)\n"), 0o644)
	if err := checkKernel(); err == nil || !strings.Contains(err.Error(), "another DRBD") {
		t.Errorf("with DRBD 9: %v", err)
	}
}

func TestOnlyRootReachesThePort(t *testing.T) {
	const nobody = 65534
	reaches := func(uid int, patience time.Duration) bool {
		unix.Setfsuid(uid) // of this thread; it is the owner of new sockets
		defer unix.Setfsuid(0)
		c, err := net.DialTimeout("tcp", firstSlot.own().String(), patience)
		return err == nil && c.Close() == nil
	}
	err := ownthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := exec.Command("ip", "link", "set", "lo", "up").Run(); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", firstSlot.own().String())
		if err != nil {
			return err
		}
		defer listener.Close()
		for range 2 {
			if err := firstSlot.closePort(); err != nil || !reaches(0, time.Minute) || reaches(nobody, 100*time.Millisecond) {
				t.Errorf("the closed port is not root's alone: %v", err)
			}
		}
		if err := firstSlot.openPort(); err != nil || !reaches(nobody, time.Minute) {
			t.Errorf("the port stays closed: %v", err)
		}
		return nil
	})
	if err != nil {
		testkit.Missing(t, "no network of its own: %v", err)
	}
}
