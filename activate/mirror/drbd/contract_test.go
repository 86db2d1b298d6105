package drbd

import (
	"context"
	"errors"
	"flag"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit/fakedrbd"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

var onKernel = flag.Bool("drbd", false, "use the kernel's DRBD, as testcluster's TestDriverOnDRBD does")

const (
	firstSize = 320 * mebibyte
	patience  = 10 * time.Minute // of an emulated machine
)

// TestMain runs the tests in a namespace with which all their mounts end.
func TestMain(m *testing.M) {
	const inside = "ISONOMIA_TEST_OWN_MOUNTS"
	again := &exec.Cmd{Path: "/proc/self/exe", Args: os.Args, Env: append(os.Environ(), inside+"=1"), Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}}
	if os.Getenv(inside) != "" || again.Start() != nil {
		os.Exit(m.Run())
	}
	again.Wait()
	os.Exit(again.ProcessState.ExitCode())
}

// TestContract takes a pair through its life. Each step begins where the one before has ended.
func TestContract(t *testing.T) {
	dir := t.TempDir()
	if !*onKernel {
		fakedrbd.New(t).Add(dir+"/fake", filepath.Clean)
		t.Setenv(fakedrbd.RootVariable, dir+"/fake")
	}
	p := &pair{T: t, ctx: t.Context(), primary: Disk{Dir: dir + "/a's disk", Name: "a"}, secondary: Disk{Dir: dir + "/b", Name: "b"}}
	t.Cleanup(func() {
		p.primary.Abandon(context.Background())
		p.secondary.Abandon(context.Background())
	})
	for i, step := range []func(){p.create, p.copyFirst, p.holdAndRelease, p.grow, p.switchOver, p.depose, p.readAndDelete} {
		began := time.Now()
		step()
		t.Logf("step %d took %v", i+1, time.Since(began))
	}
}

func (p *pair) create() {
	d := p.primary
	p.refused(d.Create(p.ctx, 1<<60), unix.ENOSPC)
	p.is(d, "missing", func(s Status) bool { return s == Status{} })
	p.ok(d.Create(p.ctx, firstSize))
	p.refused(os.Mkdir(file(d, "early"), 0o755), unix.ENOTDIR)
	p.twice(d.Up)
	p.twice(d.Promote)
	p.is(d, "mounted, and held by default", func(s Status) bool { return s.Mounted && s.Held && s.Size == firstSize })
	p.refused(d.Demote(p.ctx), ErrHeld)
	p.ok(d.Hold(p.ctx, false))
	p.ok(<-write(d, "first"))
	p.ok(d.Create(p.ctx, firstSize))
	p.ok(runProgram(p.ctx, "cp", "--reflink=always", file(d, "first"), file(d, "clone")))

	runProgram(p.ctx, "fstrim", d.MountPoint())
	var image unix.Stat_t
	if p.ok(unix.Stat(d.dataImagePath(), &image)); image.Blocks*sectorSize < firstSize {
		p.Fatalf("only %d bytes are reserved", image.Blocks*sectorSize)
	}
}

func (p *pair) copyFirst() {
	p.ok(p.secondary.Blank(p.ctx, firstSize))
	p.ok(p.secondary.Up(p.ctx))
	if p.secondary.Promote(p.ctx) == nil {
		p.Fatal("a blank disk was promoted")
	}
	p.ok(p.primary.Hold(p.ctx, true))
	written := p.heldWrite("before the peer")
	p.connect()
	p.ok(<-written)
}

func (p *pair) holdAndRelease() {
	p.twice(p.secondary.Disconnect)
	written := p.heldWrite("until the peer is back")
	p.connect()
	p.ok(<-written)

	p.twice(p.secondary.Down)
	written = p.heldWrite("until the peer is given up")
	p.ok(p.primary.Hold(p.ctx, false))
	p.ok(<-written)
	p.ok(p.secondary.Up(p.ctx))
	p.is(p.secondary, "merely consistent", func(s Status) bool { return s.Disk == Consistent && s.Link == StandAlone })
	p.connect()
}

func (p *pair) grow() {
	const step = 32 * mebibyte
	growTo := func(size int64) {
		_, before, err := p.primary.Usage()
		p.ok(err)
		p.ok(p.secondary.Reserve(p.ctx, size))
		p.ok(p.primary.Reserve(p.ctx, size))
		p.is(p.primary, "grown", func(s Status) bool {
			p.ok(p.primary.Grow(p.ctx))
			_, free, _ := p.primary.Usage()
			return s.Size == size && s.Reserved == size && free > before+step/2
		})
	}
	p.refused(p.primary.Reserve(p.ctx, 1<<60), unix.ENOSPC)
	growTo(firstSize + step)

	p.ok(p.primary.Hold(p.ctx, false))
	p.ok(p.secondary.Down(p.ctx))
	p.ok(<-write(p.primary, "alone"))
	growTo(firstSize + 2*step)
	p.ok(p.secondary.Up(p.ctx))
	p.connect()
}

func (p *pair) switchOver() {
	bystander := exec.CommandContext(p.ctx, "cat") // with a private copy of the mount
	bystander.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	input, err := bystander.StdinPipe()
	p.ok(err)
	p.ok(bystander.Start())
	defer bystander.Wait()
	defer input.Close()

	p.ok(os.WriteFile(file(p.primary, "unsynced"), []byte("unsynced"), 0o644))
	forgotten := exec.CommandContext(p.ctx, "env", "--default-signal", "sleep", "600")
	forgotten.Dir = p.primary.MountPoint()
	p.ok(forgotten.Start())
	p.twice(p.primary.Demote)
	p.refused(os.Mkdir(file(p.primary, "late"), 0o755), unix.ENOTDIR)
	p.primary, p.secondary = p.secondary, p.primary
	p.ok(p.primary.Promote(p.ctx))
	p.connect()
	p.has(file(p.primary, ""), "first", "before the peer", "until the peer is back", "until the peer is given up", "alone", "unsynced")
}

func (p *pair) depose() {
	p.ok(<-write(p.primary, "acknowledged"))
	if *onKernel { // the fake cannot part a device from its file
		open, err := os.Open(file(p.primary, "first"))
		p.ok(err)
		defer open.Close()
	}
	p.ok(p.secondary.Hold(p.ctx, false))
	p.ok(p.secondary.Promote(p.ctx))
	written := p.heldWrite("too late")
	p.twice(p.primary.Abandon)
	if <-written == nil {
		p.Fatal("a deposed primary has acknowledged a write")
	}
	keepsClaim := !*onKernel // with the open file, the disk has left its slot
	p.is(p.primary, "down", func(s Status) bool { return s.Exists && !s.Up && s.Claimed == keepsClaim })
	p.primary, p.secondary = p.secondary, p.primary
	p.ok(<-write(p.primary, "by the heir"))
	p.ok(p.secondary.Up(p.ctx))
	p.connect()
}

func (p *pair) readAndDelete() {
	p.twice(p.primary.Close)
	left := Below(filepath.Dir(p.primary.Dir))
	if len(left) != 1 || left[0] != p.secondary {
		p.Fatalf("still open: %v", left)
	}
	p.twice(p.secondary.Close)
	p.is(p.secondary, "closed", func(s Status) bool { return s.Exists && !s.Claimed })
	if *onKernel {
		p.ok(runProgram(p.ctx, "cmp", p.primary.dataImagePath(), p.secondary.dataImagePath()))
	}
	p.ok(p.secondary.Read(p.ctx, func(stateDir string) error {
		p.has(stateDir, "acknowledged", "by the heir")
		return nil
	}))
	p.ok(p.secondary.Blank(p.ctx, firstSize))
	p.ok(p.secondary.Up(p.ctx))
	p.is(p.secondary, "blank", func(s Status) bool { return s.Disk == Inconsistent })
	p.setDamagedAside()
	for _, d := range []Disk{p.primary, p.secondary} {
		p.twice(d.Delete)
		p.is(d, "gone, with its loop devices", func(s Status) bool {
			loops, _ := exec.Command("sh", "-c", "cat /sys/block/loop*/loop/backing_file").Output()
			return s == Status{} && !strings.Contains(string(loops), d.Dir)
		})
	}
	if left, _ := filepath.Glob(underFakeRoot("/run/*drbd/*")); len(left) > 0 {
		p.Errorf("left behind: %v", left)
	}
}

func (p *pair) setDamagedAside() {
	d := p.primary
	p.ok(runProgram(p.ctx, "xfs_io", "-c", "pwrite -q -S 0x58 0 4096", "-c", "fsync", d.dataImagePath()))
	p.refused(d.Read(p.ctx, func(string) error { return nil }), ErrDamaged)
	before := p.checksum(d.dataImagePath())
	p.ok(runProgram(p.ctx, "xfs_io", "-c", "fadvise -d 0 1g", d.dataImagePath())) // cached zeros count as data
	aside := filepath.Join(filepath.Dir(d.Dir), "aside", "old.img")
	p.ok(d.SetAside(p.ctx, aside))
	var image unix.Stat_t
	p.ok(unix.Stat(aside, &image))
	if p.checksum(aside) != before || image.Blocks*sectorSize > firstSize/2 {
		p.Errorf("the image that was set aside has changed, or takes %d bytes", image.Blocks*sectorSize)
	}
}

func (p *pair) checksum(path string) uint32 {
	file, err := os.Open(path)
	p.ok(err)
	defer file.Close()
	sum := crc32.NewIEEE()
	_, err = io.Copy(sum, file)
	p.ok(err)
	return sum.Sum32()
}

type pair struct {
	*testing.T
	ctx                context.Context
	primary, secondary Disk
}

func (p *pair) ok(err error) {
	p.Helper()
	p.refused(err, nil)
}

func (p *pair) refused(err, want error) {
	p.Helper()
	if !errors.Is(err, want) {
		p.Fatalf("the error is %v, want %v", err, want)
	}
}

func (p *pair) twice(method func(context.Context) error) {
	p.Helper()
	p.ok(method(p.ctx))
	p.ok(method(p.ctx))
}

func (p *pair) is(d Disk, what string, holds func(Status) bool) {
	p.Helper()
	var status Status
	var err error
	if !wait.Retry(p.ctx, patience, 4*pollInterval, func() bool {
		status, err = d.Status()
		return err == nil && holds(status)
	}) {
		p.Fatalf("%s is not %s: %+v, %v", d.Name, what, status, err)
	}
}

func (p *pair) has(dir string, names ...string) {
	p.Helper()
	for _, name := range names {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != name {
			p.Errorf("%q has %q: %v", name, got, err)
		}
	}
}

// connect returns when the pair is in sync, and holds.
func (p *pair) connect() {
	p.Helper()
	if *onKernel {
		defer p.forward().Close()
	}
	p.ok(p.primary.Connect(p.ctx, "secret", false))
	p.ok(p.secondary.Connect(p.ctx, "secret", true))
	for _, d := range []Disk{p.primary, p.secondary} {
		p.is(d, "in sync", func(s Status) bool {
			return s.Link == Connected && s.Disk == UpToDate && s.PeerDisk == UpToDate && s.OutOfSync == 0
		})
		p.ok(d.Hold(p.ctx, true))
	}
}

// forward stands in for the relays.
func (p *pair) forward() net.Listener {
	_, from, err := p.primary.Ends()
	p.ok(err)
	to, _, err := p.secondary.Ends()
	p.ok(err)
	listener, err := net.Listen("tcp", from.String())
	p.ok(err)
	pass := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			out, err := net.Dial("tcp", to.String())
			if err != nil {
				in.Close()
				continue
			}
			go pass(in, out)
			go pass(out, in)
		}
	}()
	return listener
}

// heldWrite begins a write on the primary, and sees that it waits.
func (p *pair) heldWrite(name string) <-chan error {
	p.Helper()
	p.is(p.primary, "held", func(s Status) bool { return s.Held })
	p.ok(p.primary.Hold(p.ctx, true))
	written := write(p.primary, name)
	window := 100 * time.Millisecond
	if *onKernel {
		window = 3 * time.Second
	}
	select {
	case err := <-written:
		p.Fatalf("%q was not held: %v", name, err)
	case <-time.After(window):
	}
	_, _, err := p.primary.Usage()
	p.ok(err)
	return written
}

func file(d Disk, name string) string { return filepath.Join(d.MountPoint(), stateDirName, name) }

// write makes a synced file that has its own name.
func write(d Disk, name string) <-chan error {
	written := make(chan error, 1)
	go func() {
		f, err := os.OpenFile(file(d, name), os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o644)
		if err == nil {
			_, err = f.WriteString(name)
			f.Close()
		}
		written <- err
	}()
	return written
}
