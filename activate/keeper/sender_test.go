package keeper

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// No process has these ids.
const (
	mainPID = 1<<23 + iota
	gonePID
	otherGonePID
)

// ownFamily has the test's process as its only member.
type ownFamily struct{ family }

func (ownFamily) has(pid int) bool { return pid == os.Getpid() }

func TestWhoSpeaksForAService(t *testing.T) {
	type message struct {
		from int
		text string
	}
	type outcome struct{ ready, delegateReady, stopping, hung bool }
	child, stranger := os.Getpid(), os.Getppid()
	const auto, everything = state.NotifyAuto, "READY=1\nSTOPPING=1"
	for name, c := range map[string]struct {
		access state.NotifyAccess
		sent   []message
		want   outcome // a minute later
	}{
		"main":              {auto, []message{{mainPID, everything}}, outcome{ready: true, stopping: true}},
		"earlier release":   {"", []message{{child, everything}}, outcome{ready: true, stopping: true}},
		"all":               {state.NotifyAll, []message{{child, everything}}, outcome{ready: true, stopping: true}},
		"stranger":          {state.NotifyAll, []message{{stranger, everything}}, outcome{}},
		"only main":         {state.NotifyMain, []message{{child, "READY=1\nWATCHDOG=1"}}, outcome{}},
		"access withdrawn":  {auto, []message{{mainPID, "NOTIFYACCESS=none"}, {mainPID, everything}}, outcome{}},
		"access usurped":    {auto, []message{{child, "NOTIFYACCESS=all"}, {child, "STOPPING=1\nWATCHDOG=trigger"}}, outcome{}},
		"named by main":     {state.NotifyMain, []message{{mainPID, "MAINPID=8388609"}, {gonePID, "READY=1"}}, outcome{ready: true}},
		"below a wrapper":   {auto, []message{{child, "READY=1\nWATCHDOG=1"}}, outcome{delegateReady: true, hung: true}},
		"temporary server":  {auto, []message{{child, "READY=1\nWATCHDOG=1"}, {child, "STOPPING=1"}}, outcome{}},
		"helper has ended":  {auto, []message{{gonePID, "WATCHDOG=1"}, {gonePID, "WATCHDOG=1"}}, outcome{}},
		"script is silent":  {auto, []message{{gonePID, "WATCHDOG=1"}, {otherGonePID, "WATCHDOG=1"}}, outcome{hung: true}},
		"longer watchdog":   {auto, []message{{mainPID, "WATCHDOG=1"}, {mainPID, "WATCHDOG_USEC=61000000"}}, outcome{}},
		"not long enough":   {auto, []message{{mainPID, "WATCHDOG_USEC=59000000"}}, outcome{hung: true}},
		"watchdog off":      {auto, []message{{mainPID, "WATCHDOG=1"}, {mainPID, "WATCHDOG_USEC=0"}}, outcome{}},
		"not its watchdog":  {auto, []message{{mainPID, "WATCHDOG=1"}, {child, "WATCHDOG_USEC=0"}}, outcome{hung: true}},
		"extended":          {auto, []message{{mainPID, "WATCHDOG=1\nEXTEND_TIMEOUT_USEC=90000000"}}, outcome{}},
		"extended to start": {auto, []message{{mainPID, "EXTEND_TIMEOUT_USEC=90000000"}, {mainPID, "READY=1\nWATCHDOG=1"}}, outcome{ready: true, hung: true}},
		"trigger is final":  {auto, []message{{mainPID, "WATCHDOG=trigger"}, {mainPID, "WATCHDOG_USEC=0"}}, outcome{hung: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &keeper{}
			in := &instance{spec: Spec{NotifyAccess: c.access, Watchdog: 30 * time.Second}, pid: mainPID, family: ownFamily{}, state: Running, started: time.Now()}
			for _, m := range c.sent {
				k.noticed(in, parseNotify([]byte(m.text)), m.from)
			}
			time.Sleep(time.Minute)
			in.mu.Lock()
			defer in.mu.Unlock()
			if n := in.notices; (outcome{n.ready, n.delegate.Ready, n.stopping, n.hung}) != c.want {
				t.Errorf("%s: %+v, want %+v", name, n, c.want)
			}
		})
	}
}

func TestNotifyNamesTheSenderAndClosesDescriptors(t *testing.T) {
	dir := t.TempDir()
	conn, err := listenNotify(filepath.Join(dir, "n"), nil)
	testkit.Check(t, err)
	defer conn.Close()
	senders := make(chan int, 1)
	go readNotify(conn, func(_ notice, pid int) { senders <- pid })
	r, w, pipeErr := os.Pipe()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err = errors.Join(pipeErr, err); err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = underDir(dir, "n", func(path string) error {
		return unix.Sendmsg(fd, []byte("BARRIER=1"), unix.UnixRights(int(w.Fd())), &unix.SockaddrUnix{Name: path}, 0)
	})
	if err = errors.Join(err, w.Close(), unix.Close(fd), r.SetReadDeadline(time.Now().Add(time.Minute))); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("the descriptor stays open: %v", err)
	}
	if pid := <-senders; pid != os.Getpid() {
		t.Errorf("the sender is %d", pid)
	}
}

func TestEnvironmentIsWhatWasGiven(t *testing.T) {
	b := newBench(t, "keeper-without-cgroups")
	s := b.sh("a", "cd /; exec env -i sleep 100")
	s.Env, s.Launch.StopSignal = append(s.Env, "COLOUR=blue"), "SIGRTMIN+3"
	b.start(s)
	if got, err := b.Environment(t.Context(), "a"); err != nil || got.Dir != s.Dir || !slices.Contains(got.Variables, "COLOUR=blue") {
		t.Errorf("%+v, %v", got, err)
	}
	testkit.Check(t, b.Stop(t.Context(), "a", time.Minute))
	if end := b.exited("a").Exit; end.Signal != 37 || !end.Stopped {
		t.Errorf("its end: %#v", end)
	}
}
