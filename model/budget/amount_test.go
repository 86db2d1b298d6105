package budget

import "testing"

func TestFullFileSystem(t *testing.T) {
	const mib = 1 << 20
	size, log, cache := Amount{1000 * mib, 60_000}, Amount{50 * mib, 1}, Amount{mib, 600}
	for name, c := range map[string]struct {
		FileSystem
		full, exhausted, byLog, byCache bool
	}{
		"room":               {FileSystem: FileSystem{size, Amount{50 * mib, 600}}},
		"few bytes":          {FileSystem{size, Amount{49 * mib, 600}}, true, false, true, false},
		"no bytes":           {FileSystem{size, Amount{mib, 599}}, true, true, true, false},
		"few inodes":         {FileSystem{size, Amount{50 * mib, 599}}, true, false, false, true},
		"no inodes":          {FileSystem{size, Amount{49 * mib, 0}}, true, true, false, true},
		"no limit of inodes": {FileSystem: FileSystem{Amount{1000 * mib, 0}, Amount{50 * mib, 0}}},
		"no stated size":     {},
	} {
		if c.IsFull() != c.full || c.IsExhausted() != c.exhausted || c.IsFilledBy(log) != c.byLog || c.IsFilledBy(cache) != c.byCache {
			t.Errorf("%s: full %t, exhausted %t, by the log %t, by the cache %t", name, c.IsFull(), c.IsExhausted(), c.IsFilledBy(log), c.IsFilledBy(cache))
		}
	}
}

func TestPartsForContainer(t *testing.T) {
	for _, row := range []struct{ inodes, free, want int64 }{{1e6, 1000, 0}, {1e6, 0, PartsOfStart}, {4000, 22, 5}, {0, 0, 0}} {
		f := FileSystem{Size: Amount{1e9, row.inodes}, Free: Amount{5e8, row.free}}
		if got := f.PartsForContainer(); got != row.want {
			t.Errorf("%+v: %d parts are released", row, got)
		}
	}
}

// A node reports a full disk until a quarter more than its reserve is free. Until then, status must name what fills it.
func TestFilesAreNamedUntilTheNodeRecovers(t *testing.T) {
	t.Parallel()
	for free, isNamed := range map[int64]bool{0: true, 40: true, 49: true, 50: false} {
		f := FileSystem{Size: Amount{Bytes: 1e9, Inodes: 4000}, Free: Amount{Bytes: 9e8, Inodes: free}}
		if got := f.AfterBeingFull().IsFilledBy(Amount{Inodes: 3500}); got != isNamed {
			t.Errorf("with %d free inodes, the files are named: %v", free, got)
		}
	}
}
