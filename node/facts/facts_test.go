package facts

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestFacts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	got := Of(dir, map[string]string{"zone": "a", "cores": "7", "data": "/elsewhere"}, nil, rights.Allowed{})
	for _, name := range []string{state.AttrMemory, state.AttrDisk, state.AttrDiskFree} {
		if n, err := strconv.ParseUint(got[name], 10, 64); err != nil || n == 0 {
			t.Errorf("%s is %q", name, got[name])
		}
	}
	if got["zone"] != "a" || got["cores"] != "7" || got[state.DataAttribute] != dir {
		t.Errorf("what the operator gave: %v", got)
	}
	if types := strings.Split(got[state.AttrModules], ","); !slices.Contains(types, "process") || !slices.IsSorted(types) {
		t.Errorf("modules %v", types)
	}
	for _, name := range state.FactNames() {
		if got[name] == "" {
			t.Errorf("%s is not announced", name)
		}
	}
}

// Free space that goes up and down around a step is told once.
func TestSteadyFree(t *testing.T) {
	t.Parallel()
	const gib = 1 << 30
	told := steadyFree(5*gib, "")
	if told != strconv.Itoa(4*gib) {
		t.Fatalf("told %s", told)
	}
	for _, free := range []uint64{4 * gib, 39 * gib / 10, 59 * gib / 10, 62 * gib / 10} {
		if got := steadyFree(free, told); got != told {
			t.Errorf("%d bytes free: told %s after %s", free, got, told)
		}
	}
	for free, want := range map[uint64]int{37 * gib / 10: 3 * gib, 65 * gib / 10: 6 * gib, 100 * gib: 96 * gib} {
		if got := steadyFree(free, told); got != strconv.Itoa(want) {
			t.Errorf("%d bytes free: told %s, want %d", free, got, want)
		}
	}
	if got := steadyFree(0, told); got != "0" {
		t.Errorf("a full disk: %s", got)
	}
}

func TestALimitNeverLowersTheAnnouncedMemory(t *testing.T) {
	for announced, want := range map[string]uint64{"": 512, "256": 512, "1024": 1024, "4096": 4096, "8192": 4096} {
		if got := withinLimit(4096, 512, announced); got != want {
			t.Errorf("after %q: %d, want %d", announced, got, want)
		}
	}
}
