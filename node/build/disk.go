package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
)

// limits bound what a build may take of the disk, in bytes. Zero fields take their defaults.
type limits struct {
	disk    int64 // by which work and cache may grow together during one build; default 4 GiB
	reserve int64 // that must stay free for the node itself; default 256 MiB
	cache   int64 // of all caches together, beyond which some are thrown away after a build; default 16 GiB
}

const (
	minInodes  = 2000 // that must stay free
	inodeCosts = 1024 // bytes that an entry counts at least, so that empty files count
)

func (l limits) complete() limits {
	return limits{cmp.Or(l.disk, 4<<30), cmp.Or(l.reserve, 256<<20), cmp.Or(l.cache, 16<<30)}
}

var errDisk = errors.New("the build used too much disk space")

func (l limits) exceeded() string {
	return fmt.Sprintf("the build used too much disk space: a build may use %d MiB, and %d MiB must stay free", l.disk>>20, l.reserve>>20)
}

// watchDisk cancels a build that fills the disk. It checks the free space 20 times a second, which costs nothing. It
// measures the build's own files twice a second, or less often if that takes long. The reserve covers what a build can
// write in between. stop waits for the end of the watch, which comes with ctx, and trims the caches.
func (b *sandbox) watchDisk(ctx context.Context, cancel context.CancelCauseFunc) (stop func(), err error) {
	work, cache := b.dir.work(), b.cache
	if b.limits.tight(work) {
		return nil, &failure{why: fmt.Sprintf("the disk of %s is nearly full: %d MiB must stay free", b.dir, b.limits.reserve>>20)}
	}
	before := diskUsed(work) + diskUsed(cache)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var look time.Time
		for ctx.Err() == nil {
			if b.limits.tight(work) {
				cancel(errDisk)
			}
			if now := time.Now(); now.After(look) {
				if diskUsed(work)+diskUsed(cache)-before > b.limits.disk {
					cancel(errDisk)
				}
				look = time.Now().Add(max(500*time.Millisecond, 10*time.Since(now)))
			}
			wait.Until(ctx, time.Now().Add(50*time.Millisecond))
		}
	}()
	return func() { <-ended; b.trimCaches() }, nil
}

// trimCaches deletes caches if they are too large together, or if the disk is nearly full. The largest go first, so
// that one system's builds cannot evict the smaller caches of others.
func (b *sandbox) trimCaches() {
	paths, _ := filepath.Glob(filepath.Join(filepath.Dir(b.cache), "*"))
	size, sum := map[string]int64{}, int64(0)
	for _, p := range paths {
		size[p] = diskUsed(p)
		sum += size[p]
	}
	slices.SortFunc(paths, func(x, y string) int { return cmp.Compare(size[y], size[x]) })
	for _, p := range paths {
		if sum <= b.limits.cache && !(b.limits.tight(p) && size[p] > b.limits.reserve) {
			return
		}
		_ = durable.RemoveAll(p) // what stays is trimmed the next time
		sum -= size[p]
	}
}

// tight reports whether a disk has too little left.
func (l limits) tight(dir string) bool {
	has, err := disk.SpaceAt(dir)
	return err == nil && (has.Free < l.reserve || has.Inodes > 0 && has.InodesFree < minInodes)
}

// diskUsed returns the bytes that a tree takes on disk. Files that vanish or cannot be read meanwhile do not count.
func diskUsed(dir string) int64 {
	var sum int64
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := d.Info(); err == nil {
			sum += entrySize(info)
		}
		return nil
	})
	return sum
}

func entrySize(info os.FileInfo) int64 {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return info.Size()
	}
	return max(st.Blocks*512, inodeCosts)
}

func ownerOf(info os.FileInfo) int {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return -1
	}
	return int(st.Uid)
}
