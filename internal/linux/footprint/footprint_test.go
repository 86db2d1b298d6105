//go:build linux

package footprint

import (
	"slices"
	"testing"
)

func TestOnlyTheEndOfABurstReleasesMemory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ megabytes, endsAt []uint64 }{
		"a start":             {[]uint64{9, 0, 0}, []uint64{1}},
		"an idle process":     {[]uint64{1, 0, 2, 0}, nil},
		"a steady load":       {[]uint64{40, 30, 50, 20}, nil},
		"a burst beside load": {[]uint64{5, 80, 60, 5, 5, 5}, []uint64{3}},
		"two bursts":          {[]uint64{20, 1, 1, 20, 1}, []uint64{1, 4}},
	} {
		var bursts allocationBurstDetector
		var total uint64
		var got []uint64
		for i, megabytes := range c.megabytes {
			total += megabytes << 20
			if bursts.hasBurstEnded(total) {
				got = append(got, uint64(i))
			}
		}
		if !slices.Equal(got, c.endsAt) {
			t.Errorf("%s: bursts end at the samples %v, not at %v", name, got, c.endsAt)
		}
	}
}
