package confine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestNothingIsLeftWhenBirthplaceIsGone: systemd removes the directory of a unit that has stopped, and the keeper lives on.
func TestNothingIsLeftWhenBirthplaceIsGone(t *testing.T) {
	home, err := Of("self")
	if err != nil || unix.Access(home, unix.W_OK) != nil {
		testkit.Missing(t, "no control groups of version 2 to be made here: %v", err)
	}
	tree := &Tree{Root: filepath.Join(home, prefix+"test"), Born: filepath.Join(home, "gone", "service")}
	if err := tree.join(); err != nil {
		testkit.Missing(t, "%v", err)
	}
	tree.close()
	defer removeRoot(tree.Root)
	defer func() { _ = os.WriteFile(filepath.Join(home, "cgroup.procs"), []byte("0"), 0) }()
	if _, err := os.Stat(tree.Root); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is left: %v", tree.Root, err)
	}
}

// TestSweepOfVersion1: the groups of a dead keeper go although it has none of version 2, and the empty ones of a live keeper stay.
func TestSweepOfVersion1(t *testing.T) {
	t.Parallel()
	keeper := func() (*Tree, string) {
		old, err := formerRoots(fmt.Sprintf("%016x", rand.Uint64()))
		if err != nil {
			t.Fatal(err)
		}
		tree := &Tree{old: old}
		if tree.old["pids"] == "" {
			t.Skip("no control groups of version 1 to be made here")
		}
		tree.lockOld()
		t.Cleanup(tree.Close)
		g, err := tree.Group("web", Limits{Tasks: 10})
		if err != nil {
			t.Fatal(err)
		}
		return tree, g.old["pids"]
	}
	dead, _ := keeper()
	_, live := keeper()
	for _, lock := range dead.locks {
		lock.Close() // as the kernel does at a kill
	}
	next, _ := keeper()
	// A child of a parallel test shares the locks until its exec, and any keeper's sweep holds them for a moment.
	testkit.Await(t, time.Minute, "the removal of the dead keeper's groups", func() string {
		next.sweep()
		for _, root := range dead.Roots() {
			if isCgroupDir(root) {
				return root + " is left"
			}
		}
		return ""
	})
	if !isCgroupDir(live) {
		t.Errorf("%s of a live keeper was removed", live)
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	all := Limits{Memory: 64 << 20, CPU: 1500, Tasks: 100, File: 1}
	for _, c := range []struct {
		got  []setting
		want map[string]string
	}{
		{Limits{}.inVersion2(), map[string]string{"memory.oom.group": "1"}},
		{Limits{}.inVersion1(), map[string]string{}},
		{all.inVersion2(), map[string]string{"memory.max": "67108864", "memory.swap.max": "0", "memory.oom.group": "1", "pids.max": "100", "cpu.max": "150000 100000"}},
		{all.inVersion1(), map[string]string{"memory.limit_in_bytes": "67108864", "memory.memsw.limit_in_bytes": "67108864", "pids.max": "100",
			"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "150000"}},
		{Limits{CPU: 1}.inVersion2(), map[string]string{"memory.oom.group": "1", "cpu.max": "1000 100000"}}, // the least that the kernel takes
	} {
		got := map[string]string{}
		for _, s := range c.got {
			got[s.file] = s.value
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("got %v, want %v", got, c.want)
		}
	}
}
