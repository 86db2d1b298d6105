package keeper

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func (b *bench) needRedirects() {
	b.Helper()
	if works, err := b.Redirects(b.Context()); err != nil {
		b.Fatal(err)
	} else if !works {
		testkit.Missing(b, "needs the right to attach BPF programs to control groups")
	}
}

// cgroupRoot returns the keeper's cgroup v2.
func (b *bench) cgroupRoot() string {
	note, err := os.ReadFile(cgroupNote(b.dir))
	testkit.Check(b, err)
	root, _, _ := strings.Cut(string(note), "\n")
	return root
}

// limitCgroups makes the kernel refuse new cgroups below root with EAGAIN, until lift is called.
func (b *bench) limitCgroups(root string) (lift func()) {
	limit := filepath.Join(root, "cgroup.max.descendants")
	testkit.Check(b, os.WriteFile(limit, []byte("1"), 0))
	return func() { testkit.Check(b, os.WriteFile(limit, []byte("max"), 0)) }
}

func (b *bench) killKeeper() {
	pid := b.PID()
	kill9(b, pid)
	b.await("the keeper's end", func() string { return alive(pid) })
}

func TestKeeperThatStartsOnAFullDiskLacksNothing(t *testing.T) {
	t.Parallel()
	b := &bench{TB: t, dir: testkit.MountTmpfs(t, t.TempDir(), "size=256k,mode=0700"), mode: "keeper"}
	b.Client = b.ensure()
	t.Cleanup(b.end)
	b.needRedirects()
	root := b.cgroupRoot()
	b.killKeeper()
	filler := filepath.Join(b.dir, "filler")
	testkit.Check(t, os.Remove(cgroupNote(b.dir)))
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal("the disk is not full: ", err)
	}
	b.ensure().Close()
	if works, err := b.Redirects(t.Context()); !works {
		t.Errorf("the keeper cannot close ports: %v", err)
	}
	testkit.Check(t, os.Remove(filler))
	b.await("the record of the cgroups", func() string { return missing(b.dir, "keeper.cgroup") })
	if got := b.cgroupRoot(); got != root {
		t.Errorf("the keeper's cgroup is %q, not %q", got, root)
	}
}

func TestKeeperDoesNotStartWithoutItsCgroups(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	b.needRedirects()
	root := b.cgroupRoot()
	obstacle := filepath.Join(root, "obstacle") // keeps the root, and so its limit, from being removed
	testkit.Check(t, os.MkdirAll(filepath.Join(obstacle, "below"), 0o755))
	b.killKeeper()
	lift := b.limitCgroups(root)
	exe, _ := os.Executable()
	c, err := Ensure(t.Context(), b.dir, exe, []string{b.mode, b.dir})
	lift()
	testkit.Check(t, os.Remove(filepath.Join(obstacle, "below")), os.Remove(obstacle))
	if err == nil {
		c.Close()
	}
	if !feature.IsTransient(err) {
		t.Fatalf("the start ends with %v", err)
	}
	b.ensure().Close()
	if works, err := b.Redirects(t.Context()); !works {
		t.Errorf("the next keeper cannot close ports: %v", err)
	}
}

func TestNoPortOpensWhileItsRulesFail(t *testing.T) {
	t.Parallel()
	b, host := newBench(t, "keeper"), ownHost()
	b.needRedirects()
	b.killKeeper()
	b.ensure().Close() // this keeper has not tested the kernel yet
	lift := b.limitCgroups(b.cgroupRoot())
	table := routing.Table{Closed: []routing.ClosedPort{{Host: host, Port: 8000}}}
	address := Address{Host: host, Port: 8000}
	if works, err := b.Redirects(t.Context()); err == nil {
		t.Errorf("the keeper answers %v, although it cannot know", works)
	}
	if b.SetNetwork(t.Context(), table, 0, 0) == nil {
		t.Error("the table counts as applied")
	}
	if b.SetAddress(t.Context(), address) == nil {
		t.Error("the address was opened")
	}
	if c, err := net.Dial("tcp", net.JoinHostPort(host, "8000")); err == nil {
		c.Close()
		t.Error("the port is open")
	}
	lift()
	testkit.Check(t, b.SetNetwork(t.Context(), table, 0, 0), b.SetAddress(t.Context(), address))
	if works, err := b.Redirects(t.Context()); !works {
		t.Errorf("the keeper cannot close ports: %v", err)
	}
}
