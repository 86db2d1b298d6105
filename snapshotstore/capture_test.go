package snapshotstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// volumeOn returns an empty directory on a new file system.
func volumeOn(t testing.TB, kind string, bytes int64) string {
	t.Helper()
	at := testkit.MountDisk(t, kind, bytes)
	check(t, os.Mkdir(at+"/live", 0o700))
	return at + "/live"
}

// openClones counts the files without a name that this process has beside dir.
func openClones(dir string) (n int) {
	open, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range open {
		if to, _ := os.Readlink(fd); filepath.Dir(to) == filepath.Dir(dir) {
			n++
		}
	}
	return n
}

func writeInto(t testing.TB, path string, at int, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	check(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte(text), int64(at))
	check(t, err)
}

func capture(t testing.TB, s *Store, dir string, opts StateOptions) *Capture {
	t.Helper()
	c, err := s.CaptureState(ctxb, dir, opts)
	check(t, err)
	t.Cleanup(c.Close)
	return c
}

// plainRoot returns the root that a scan without any short cut gives.
func plainRoot(t testing.TB, dir string) ID {
	t.Helper()
	return putState(t, stateStore(t, Options{disk: noSync{}}), dir, StateOptions{NoCache: true}).Root
}

func finishesAs(t testing.TB, c *Capture, want ID) {
	t.Helper()
	info, err := c.Finish(ctxb)
	check(t, err)
	if info.Root != want {
		t.Fatal("the snapshot is not the directory as it was captured")
	}
	check(t, c.put.s.ReadThrough(ctxb, info.Root, nil))
}

func TestCaptureKeepsItsMoment(t *testing.T) {
	t.Parallel()
	for kind, clones := range map[string]int{"ext4": 0, "xfs": 2, "btrfs": 2} {
		t.Run(kind, func(t *testing.T) {
			dir, s := volumeOn(t, kind, 320<<20), stateStore(t, Options{})
			check(t, exec.Command("cp", "-a", stateSample(t)+"/.", dir).Run())
			db, log := dir+"/data/db", dir+"/many/a/log"
			sparse(t, db, 40<<20, map[int64]string{1 << 20: noise(3, 9<<20)})
			check(t, os.Link(db, dir+"/same-db"))
			if kind == "btrfs" {
				check(t, exec.Command("chattr", "+C", filepath.Dir(log)).Run())
			}
			writeInto(t, log, 0, noise(4, 9<<20))
			f, err := os.OpenFile(db, os.O_RDWR, 0)
			check(t, err)
			defer f.Close()
			mapped, err := unix.Mmap(int(f.Fd()), 2<<20, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			check(t, err)
			defer unix.Munmap(mapped)

			for round := range 2 {
				mapped[0]++ // the page is dirty before the warm copy
				putState(t, s, dir, StateOptions{})
				mapped[0]++
				writeInto(t, log, 5<<20, fmt.Sprint("before ", round))
				writeInto(t, dir+"/conf/new", 0, "before")
				want, stored, names := plainRoot(t, dir), s.Stats().Disk, siblings(t, dir)
				c := capture(t, s, dir, StateOptions{JustPut: true})
				if s.Stats().Disk != stored || !slices.Equal(siblings(t, dir), names) {
					t.Error("the capture wrote something that a crash would leave")
				}
				if got := openClones(dir); got != clones {
					t.Errorf("%d clones", got)
				}
				mapped[0]++
				writeInto(t, log, 5<<20, "after")
				check(t, os.Remove(dir+"/conf/new"))
				finishesAs(t, c, want)
			}
			mapped[0]++
			capture(t, s, dir, StateOptions{}).Close()
			if got := openClones(dir); got != 0 {
				t.Errorf("%d clones are left", got)
			}
			if putState(t, s, dir, StateOptions{}).Root != plainRoot(t, dir) {
				t.Error("a write after a capture was not seen")
			}
		})
	}
}

func TestCaptureLeavesRoomToOverwrite(t *testing.T) {
	t.Parallel()
	dir := volumeOn(t, "xfs", 320<<20)
	writeInto(t, dir+"/db", 0, noise(1, 12<<20))
	var disk unix.Statfs_t
	check(t, unix.Statfs(dir, &disk))
	check(t, exec.Command("fallocate", "-l", fmt.Sprint(int64(disk.Bavail)*disk.Bsize-2<<20), dir+"/../ballast").Run())
	want, c := plainRoot(t, dir), capture(t, stateStore(t, Options{}), dir, StateOptions{})
	writeInto(t, dir+"/db", 0, noise(2, 12<<20))
	finishesAs(t, c, want)
}

func TestCaptureBoundsItsMemory(t *testing.T) {
	t.Parallel()
	dir, s := stateSample(t), stateStore(t, Options{workers: 1})
	const others = maxCaptureBufferBytes - 1<<20
	s.waiting.Store(others)
	c := capture(t, s, dir, StateOptions{})
	if got := s.waiting.Load(); got == others || got > maxCaptureBufferBytes {
		t.Errorf("%d bytes wait", got)
	}
	finishesAs(t, c, plainRoot(t, dir))
	if c.Close(); s.waiting.Load() != others {
		t.Errorf("%d bytes still wait", s.waiting.Load())
	}
}

func TestCaptureIntoAFullStore(t *testing.T) {
	t.Parallel()
	var room error = unix.ENOSPC
	dir, s := stateSample(t), stateStore(t, Options{Room: func(int64) error { return room }})
	if _, err := capture(t, s, dir, StateOptions{}).Finish(ctxb); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	room = nil
	finishesAs(t, capture(t, s, dir, StateOptions{}), plainRoot(t, dir))
}

func TestCaptureWithoutItsWarmCopy(t *testing.T) {
	t.Parallel()
	dir, s := stateSample(t), stateStore(t, Options{})
	warm := putState(t, s, dir, StateOptions{}).Root
	s.Settle(warm)
	_, err := s.Reclaim(ctxb, func() (Retained, error) { return Retained{Outlines: []ID{warm}}, nil })
	check(t, err)
	if _, err := capture(t, s, dir, StateOptions{JustPut: true}).Finish(ctxb); !errors.Is(err, ErrMissing) {
		t.Fatal(err)
	}
	finishesAs(t, capture(t, s, dir, StateOptions{}), warm)
}

// With coarse timestamps, a second write may leave them as they are.
func TestCaptureReadsRacyFiles(t *testing.T) {
	t.Parallel()
	began := time.Now()
	dir, s := stateSample(t), stateStore(t, Options{Now: func() time.Time { return began }})
	warm := putState(t, s, dir, StateOptions{})
	c := capture(t, s, dir, StateOptions{JustPut: true, Visit: func(v directory.Visited) error {
		if v.Unchanged {
			t.Errorf("%s was not read", v.Path)
		}
		return nil
	}})
	finishesAs(t, c, warm.Root)
}

func TestEarlierChunksChangeNoSnapshot(t *testing.T) {
	t.Parallel()
	const size = 3 << 20
	dir, s := files(t, map[string]string{"db": noise(1, size)}), stateStore(t, Options{Now: time.Now, disk: noSync{}})
	random := rand.New(rand.NewPCG(1, 2))
	for i := range uint64(80) {
		at, n := random.IntN(size), random.IntN(3*tree.HoleGrain)
		switch random.IntN(4) {
		case 0:
			writeInto(t, dir+"/db", at, string(make([]byte, n)))
		case 1:
			check(t, os.Truncate(dir+"/db", int64(size-n)))
			writeInto(t, dir+"/db", size-n, noise(i, at%tree.MaxChunk))
		default:
			writeInto(t, dir+"/db", at, noise(i, n))
		}
		if putState(t, s, dir, StateOptions{Quiet: true}).Root != putState(t, s, dir, StateOptions{NoCache: true}).Root {
			t.Fatalf("after change %d", i)
		}
	}
}

// BenchmarkCapture times the pause for 10,000 files and a database of 300 MB in which a few pages change.
func BenchmarkCapture(b *testing.B) {
	for _, kind := range []string{"ext4", "xfs", "btrfs"} {
		b.Run(kind, func(b *testing.B) {
			dir, s := volumeOn(b, kind, 2<<30), stateStore(b, Options{})
			for i := range uint64(10_000) {
				check(b, os.MkdirAll(fmt.Sprint(dir, "/", i/200), 0o700))
				writeInto(b, fmt.Sprint(dir, "/", i/200, "/", i), 0, noise(i, 4000))
			}
			writeInto(b, dir+"/db", 0, noise(0, 300e6))
			putState(b, s, dir, StateOptions{})
			for b.Loop() {
				for i := range 10 {
					writeInto(b, dir+"/db", i*30e6, "changed")
				}
				capture(b, s, dir, StateOptions{JustPut: true}).Close()
			}
		})
	}
}

func TestGrowingDiskClonesWithoutRoomForAll(t *testing.T) {
	t.Parallel()
	dir := volumeOn(t, "xfs", 320<<20)
	check(t, exec.Command("fallocate", "-l", "160M", dir+"/db").Run())
	for room, clones := range map[uint64]int{0: 0, 16 << 20: 1} {
		c := capture(t, stateStore(t, Options{}), dir, StateOptions{RoomToClone: room})
		if got := openClones(dir); got != clones {
			t.Errorf("%d clones if %d bytes are enough", got, room)
		}
		c.files.Close()
	}
}

func TestScanCacheFollowsItsFileSystem(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeInto(t, dir+"/file", 0, noise(1, 1<<16))
	later := Options{Now: func() time.Time { return time.Now().Add(time.Minute) }}
	opts := StateOptions{Name: "state", CacheDir: t.TempDir()}
	putState(t, stateStore(t, later), dir, opts)

	heir := stateStore(t, later)
	if info := putState(t, heir, dir, opts); info.Unchanged != 0 {
		t.Fatal("a file was not read, although the store lacks its content")
	}
	holder := stateStore(t, later)
	putState(t, holder, dir, StateOptions{NoCache: true})
	if info := putState(t, holder, dir, opts); info.Unchanged != 1 {
		t.Fatal("a file was read again")
	}
}
