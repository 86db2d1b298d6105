package disk

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

const mb = 1_000_000

func TestHealth(t *testing.T) {
	t.Parallel()
	well := check{Space: Space{Size: 1000 * mb, Free: 500 * mb, Inodes: 10000, InodesFree: 5000}}
	with := func(f func(*check)) check {
		l := well
		f(&l)
		return l
	}
	for name, c := range map[string]struct {
		look    check
		text    string
		fitness raftfsm.Fitness
	}{
		"sound":            {well, "", raftfsm.Fit},
		"no inode limit":   {with(func(l *check) { l.Inodes, l.InodesFree = 0, 0 }), "", raftfsm.Fit},
		"a twentieth":      {with(func(l *check) { l.Free = 50 * mb }), "", raftfsm.Fit},
		"less":             {with(func(l *check) { l.Free = 49 * mb }), "disk full: 49.0 MB free of 1.0 GB at /d", raftfsm.Reluctant},
		"few inodes":       {with(func(l *check) { l.InodesFree = 99 }), "disk full: 99 inodes free of 10000 at /d", raftfsm.Reluctant},
		"no space at all":  {with(func(l *check) { l.Free, l.err = 0, fmt.Errorf("x: %w", syscall.ENOSPC) }), "disk full: 0 B free of 1.0 GB at /d", raftfsm.Reluctant},
		"none for the log": {with(func(l *check) { l.Free, l.logIsFull = 0, true }), "disk full: 0 B free of 1.0 GB at /d, with no room for the cluster's log", raftfsm.Unable},
		"quota":            {with(func(l *check) { l.err = syscall.EDQUOT }), "disk full: 500.0 MB free of 1.0 GB at /d", raftfsm.Reluctant},
		"read-only":        {with(func(l *check) { l.ReadOnly = true }), "disk read-only at /d", raftfsm.Unable},
		"made read-only":   {with(func(l *check) { l.err = &os.PathError{Err: syscall.EROFS} }), "disk read-only at /d", raftfsm.Unable},
		"stalls":           {with(func(l *check) { l.stall = stallLimit + 1 }), "disk stalls: a write at /d has taken more than 5s", raftfsm.Unable},
		"slow":             {with(func(l *check) { l.stall = stallLimit }), "", raftfsm.Fit},
		"fails":            {with(func(l *check) { l.err = fmt.Errorf("sync x: %w", syscall.EIO) }), "disk fails at /d: input/output error", raftfsm.Unable},
		"fails otherwise":  {with(func(l *check) { l.err = errors.New("odd") }), "disk fails at /d: odd", raftfsm.Unable},
		"unknown size":     {check{}, "", raftfsm.Fit},
	} {
		h := health{}.after(c.look, "/d", time.Now())
		if h.text != c.text || h.fitness() != c.fitness {
			t.Errorf("%s: %q, fitness %d", name, h.text, h.fitness())
		}
	}
}

// TestSickIsSteady: what comes and goes is told once, in the words in which it began.
func TestSickIsSteady(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var h health
	look := func(free int64, after time.Duration, err error) string {
		now = now.Add(after)
		h = h.after(check{Space: Space{Size: 1000 * mb, Free: free}, err: err}, "/d", now)
		return h.text
	}
	told := look(49*mb, 0, nil)
	for _, free := range []int64{12 * mb, 0, 51 * mb, 62 * mb} {
		for range 10 {
			if got := look(free, time.Second, nil); got != told {
				t.Fatalf("%d bytes free: %q", free, got)
			}
		}
	}
	if look(63*mb, time.Second, nil) != told || look(63*mb, fullSteady-1, nil) != told {
		t.Error("well at once")
	}
	if look(10*mb, 1, nil) != told || look(63*mb, 1, nil) != told || look(63*mb, fullSteady-1, nil) != told {
		t.Error("a relapse does not count")
	}
	if got := look(63*mb, 1, nil); got != "" {
		t.Errorf("for good: %q", got)
	}
	if look(500*mb, 0, syscall.EIO) == "" || look(500*mb, time.Second, nil) == "" || look(500*mb, faultySteady-1, nil) == "" || look(500*mb, 1, nil) != "" {
		t.Error("a disk that failed is not trusted for as long as it should be")
	}
	h = health{}
	if h.fitness() != raftfsm.Fit || look(49*mb, 0, nil) == "" || h.fitness() != raftfsm.Reluctant {
		t.Error("full")
	}
	if h = h.after(check{Space: Space{Size: 1000 * mb}, logIsFull: true}, "/d", now); h.fitness() != raftfsm.Unable || !(state.Node{Sick: h.text}).MayMissChanges() {
		t.Error("that the log is full too does not count")
	}
}

// TestWatch: a check that does not return is a stall, and no other starts meanwhile.
func TestWatch(t *testing.T) {
	t.Parallel()
	d := New(Config{Dir: "/d"})
	now := time.Now()
	if write, ok := d.begin(now); !ok || !write {
		t.Fatal("the first look tries no write")
	}
	if _, ok := d.begin(now); ok {
		t.Fatal("a second look at the same time")
	}
	if is, _ := d.judge(now.Add(stallLimit), 0, nil); is.text != "" {
		t.Errorf("too early: %s", is.text)
	}
	is, was := d.judge(now.Add(stallLimit+1), 0, nil)
	if is.problem != stalling || was.text != "" || len(d.Changed()) != 1 || d.Sick() != is.text {
		t.Errorf("%+v after %+v", is, was)
	}
	<-d.Changed()
	d.end(check{Space: Space{Size: 1000 * mb, Free: 500 * mb}}, true)
	now = now.Add(time.Minute)
	d.judge(now, 0, nil)
	if is, _ := d.judge(now.Add(faultySteady), 0, nil); is.text != "" || len(d.Changed()) != 1 {
		t.Errorf("still %q", is.text)
	}
	if is, _ := d.judge(now, 0, syscall.EIO); is.problem != failing {
		t.Errorf("raft's error: %+v", is)
	}
	d.end(check{err: syscall.ENOSPC}, true)
	d.end(check{}, false)
	if !IsFull(d.last.err) {
		t.Error("a look without a write forgot what the last write met")
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := checkDisk(dir, true)
	if l.err != nil || l.Size <= 0 || l.Free <= 0 || l.Free > l.Size || l.ReadOnly {
		t.Errorf("%+v", l)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if l := checkDisk(dir+"/none", true); !errors.Is(l.err, syscall.ENOENT) {
		t.Errorf("%+v", l)
	}
	if err := tryWriting("/proc/none"); err == nil || strings.Contains(errnoText(err), "/proc") {
		t.Errorf("%v", err)
	}
}
