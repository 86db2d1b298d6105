package disk

import (
	"context"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/isonomia-mesh/isonomia/model/budget"
)

const blockSize = 512 // unit of st_blocks in stat(2)

// Used returns the bytes that a directory takes on its file system, as far as it can be read, like du -x.
func Used(ctx context.Context, dir string) int64 { return Measure(ctx, dir).Bytes }

// Measure is like Used, but also counts inodes.
func Measure(ctx context.Context, dir string) (used budget.Amount) {
	var top syscall.Stat_t
	if syscall.Stat(dir, &top) != nil {
		return used
	}
	if top.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return budget.Amount{Bytes: top.Blocks * blockSize, Inodes: 1}
	}
	linked := map[uint64]bool{}
	_ = filepath.WalkDir(dir+"/", func(path string, e fs.DirEntry, err error) error {
		var st syscall.Stat_t
		switch {
		case err != nil || syscall.Lstat(path, &st) != nil: // the file was removed meanwhile
		case st.Dev != top.Dev && e.IsDir():
			return fs.SkipDir
		case !linked[st.Ino]:
			if used = used.Plus(budget.Amount{Bytes: st.Blocks * blockSize, Inodes: 1}); st.Nlink > 1 && !e.IsDir() {
				linked[st.Ino] = true
			}
		}
		return ctx.Err()
	})
	return used
}

// Same reports whether two paths exist, and are on one file system.
func Same(a, b string) bool {
	var first, second syscall.Stat_t
	return syscall.Stat(a, &first) == nil && syscall.Stat(b, &second) == nil && first.Dev == second.Dev
}
