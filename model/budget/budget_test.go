package budget

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

const gib = 1 << 30

func TestPlaces(t *testing.T) {
	for name, c := range map[string]struct {
		free, growth int64
		hurried      bool
		want         []Place
	}{
		"plenty of room":          {15 * gib, gib, false, []Place{Store, Remote}},
		"tiny, on a full disk":    {gib, Small, false, []Place{Store, Remote}},
		"it would crowd the disk": {8 * gib, 4 * gib, false, []Place{Remote, Store}},
		"and its service waits":   {8 * gib, 4 * gib, true, []Place{Store, Remote}},
		"it does not fit":         {4 * gib, 3 * gib, true, []Place{Remote}},
	} {
		if got := (Disk{20 * gib, c.free}).Places(c.growth, c.hurried); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAStreamSpillsAfterHistoryAndBeforeTheReserve(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.Int64Range(64<<20, 1<<42).Draw(t, "size")
		d, stored := Disk{size, rapid.Int64Range(0, size).Draw(t, "free")}, rapid.Int64Range(0, size).Draw(t, "stored")
		if d.Overdrawn(stored) && (!d.Spills(stored, size) || !d.MustSpill(stored)) {
			t.Fatal("it is ended though a remote would take it")
		}
		if d.Spills(stored, 0) && d.Free >= Comfort(size) {
			t.Fatal("it spills while history stays")
		}
	})
	if d := (Disk{20 * gib, 3 * gib}); d.Spills(100<<20, 0) || !d.Spills(gib, 0) || d.Spills(gib, gib) || d.MustSpill(gib) {
		t.Error("on a disk that is 85 % full, only a large database leaves, and not for a drill or while it is stopped")
	}
}
