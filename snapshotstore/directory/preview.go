package directory

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	// recentWriteWindow is how recently a file must have changed to count as being actively written.
	recentWriteWindow = 5 * time.Second
	// A Workload keeps between half this many and this many positions for measuring the read speed, unless it is small.
	maxReadSpeedSamples = 8
	sampleBytes         = 4 << 20
)

// Preview estimates how much a snapshot of a directory would have to read.
type Preview struct {
	Entries, Bytes uint64 // Bytes excludes holes in sparse files
	// Grown is how many bytes the changed files have grown since the last scan. Their other changes may only replace existing chunks.
	Grown   uint64
	Partial bool          // the directory walk was stopped early
	Walk    time.Duration // how long the directory walk took
	// Changed has the files that differ from the scan cache. Uncloned has the changed files that Capture would read rather than clone. Busy has the
	// uncloned files that are being actively written.
	Changed, Uncloned, Busy Workload
}

// Workload is the number and size of some files in a directory, with sample positions for measuring how fast they can be read.
type Workload struct {
	Files, Bytes uint64

	dir        string
	isHostPath bool
	samples    []samplePosition // one sample for every stride bytes
	stride     uint64
	next       uint64 // the byte count at which the next sample is taken
}

type samplePosition struct {
	path   string
	offset uint64
}

// PreviewOf compares a directory with the scan cache in opts, without reading any file. It stops early after maxEntries, or at the deadline.
func PreviewOf(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions, maxEntries uint64, deadline time.Time) (Preview, error) {
	opts.Next = nil
	opts.Has = func(*tree.Entry) bool { return true }
	s := newScan(ctx, objects, opts)
	p := &previewWalk{maxEntries: maxEntries, deadline: deadline, busySince: tree.TimeOf(opts.Now.Add(-recentWriteWindow)), clones: newCloneSet(dir, opts)}
	for _, w := range []*Workload{&p.Changed, &p.Uncloned, &p.Busy} {
		w.dir, w.isHostPath = dir, opts.HostPath
		w.stride = sampleBytes
	}
	s.preview = p
	began := time.Now()
	_, err := s.top(dir)
	p.Walk = time.Since(began)
	if p.Partial = errors.Is(err, errPreviewLimitReached); p.Partial {
		err = nil
	}
	return p.Preview, err
}

var errPreviewLimitReached = errors.New("enough files were seen")

type previewWalk struct {
	Preview
	maxEntries uint64
	deadline   time.Time
	busySince  tree.Time
	clones     *reflinkCloneSet
}

func (p *previewWalk) countEntry(dir *os.File, rel string, x *item) error {
	if p.Entries++; p.Entries > p.maxEntries || p.Entries%atOnce == 0 && time.Now().After(p.deadline) {
		return errPreviewLimitReached
	}
	if x.Kind != tree.File {
		return nil
	}
	if p.Bytes += min(x.stat.size, x.stat.allocated); x.known != nil {
		return nil
	}
	p.Changed.countFile(rel, &x.stat)
	grown := min(x.stat.size, x.stat.allocated)
	if x.earlier != nil {
		grown -= min(x.earlier.Entry.Size, grown)
	}
	p.Grown += grown
	if p.clones.wouldClone(dir, &x.stat) {
		return nil
	}
	p.Uncloned.countFile(rel, &x.stat)
	if !x.stat.ctime.Before(p.busySince) {
		p.Busy.countFile(rel, &x.stat)
	}
	return nil
}

// countFile counts a file, and picks sample positions at equal byte intervals. When there are too many samples, it doubles the interval.
func (w *Workload) countFile(path string, st *fileStat) {
	w.Files++
	w.Bytes += min(st.size, st.allocated)
	for ; w.next < w.Bytes; w.next += w.stride {
		if len(w.samples) == maxReadSpeedSamples {
			for i := range maxReadSpeedSamples / 2 {
				w.samples[i] = w.samples[2*i]
			}
			w.samples = w.samples[:maxReadSpeedSamples/2]
			w.stride *= 2
		}
		// Use a random offset, because a fixed one would be in the page cache and hide a slow disk.
		w.samples = append(w.samples, samplePosition{path, rand.Uint64N(max(st.size, sampleBytes) - sampleBytes + 1)})
	}
}

// Sample calls each with up to eight sections of the files, of up to 4 MiB each. Files that cannot be opened are skipped.
func (w *Workload) Sample(each func(io.Reader)) {
	root, err := OpenRoot(w.dir, w.isHostPath)
	if err != nil {
		return
	}
	defer root.Close()
	for _, at := range w.samples {
		if f, err := root.OpenFile(at.path, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			each(io.NewSectionReader(f, int64(at.offset), sampleBytes))
			_ = f.Close()
		}
	}
}

// wouldClone reports whether tryClone would clone the file, and counts it against the same limits without cloning it.
func (c *reflinkCloneSet) wouldClone(dir *os.File, st *fileStat) bool {
	if st.allocated < minCloneBytes || !c.hasRoomForClone(dir, st) {
		return false
	}
	if c.count == 0 && !supportsReflinks(c.dir) {
		c.unsupported = true
		return false
	}
	c.count++
	c.bytes += st.allocated
	return true
}

// supportsReflinks reports whether dir's file system supports reflinks. It tests with empty files, because cloning a real file waits for its dirty pages.
func supportsReflinks(dir string) bool {
	var pair [2]int
	for i := range pair {
		f, err := os.OpenFile(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_EXCL, 0o600)
		if err != nil {
			return false
		}
		defer f.Close()
		pair[i] = int(f.Fd())
	}
	return reflinkFile(pair[0], pair[1]) == nil
}
