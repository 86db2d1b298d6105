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
	// busyWindow is how lately a file must have changed to count as being written.
	busyWindow = 5 * time.Second
	// A Workload has between maxSamples/2 and maxSamples, unless it is small.
	maxSamples  = 8
	sampleBytes = 4 << 20
)

// Preview is what a snapshot of a directory would have to read.
type Preview struct {
	Entries, Bytes uint64 // holes do not count
	// Grown is by how many bytes the changed files exceed their size in the cache. The rest may replace chunks one by one.
	Grown   uint64
	Partial bool          // the walk was ended early
	Walk    time.Duration // that it took
	// Changed are the files that the cache does not know as they are. Uncloned are those of them that a Capture
	// would read. Busy are those of Uncloned that are being written.
	Changed, Uncloned, Busy Workload
}

// Workload is some files of a directory.
type Workload struct {
	Files, Bytes uint64

	dir     string
	samples []sample // one for each stride of the bytes
	stride  uint64
	next    uint64 // the byte of the next sample
}

type sample struct {
	path   string
	offset uint64
}

// PreviewOf compares a directory with the cache in opts, and reads no file. It ends early after maxEntries, or when
// the deadline has passed.
func PreviewOf(ctx context.Context, dir string, objects *tree.Writer, opts ScanOptions, maxEntries uint64, deadline time.Time) (Preview, error) {
	opts.Next = nil
	opts.Has = func(*tree.Entry) bool { return true }
	s := newScan(ctx, objects, opts)
	p := &previewing{maxEntries: maxEntries, deadline: deadline, busySince: tree.TimeOf(opts.Now.Add(-busyWindow)), clones: newClones(dir, opts)}
	for _, w := range []*Workload{&p.Changed, &p.Uncloned, &p.Busy} {
		w.dir = dir
		w.stride = sampleBytes
	}
	s.preview = p
	began := time.Now()
	_, err := s.top(dir)
	p.Walk = time.Since(began)
	if p.Partial = errors.Is(err, errEnoughSeen); p.Partial {
		err = nil
	}
	return p.Preview, err
}

var errEnoughSeen = errors.New("enough files were seen")

// previewing is one call of PreviewOf.
type previewing struct {
	Preview
	maxEntries uint64
	deadline   time.Time
	busySince  tree.Time
	clones     *clones
}

// add counts an entry of a directory.
func (p *previewing) add(dir *os.File, rel string, x *item) error {
	if p.Entries++; p.Entries > p.maxEntries || p.Entries%atOnce == 0 && time.Now().After(p.deadline) {
		return errEnoughSeen
	}
	if x.Kind != tree.File {
		return nil
	}
	if p.Bytes += min(x.stat.size, x.stat.allocated); x.known != nil {
		return nil
	}
	p.Changed.add(rel, &x.stat)
	grown := min(x.stat.size, x.stat.allocated)
	if x.earlier != nil {
		grown -= min(x.earlier.Entry.Size, grown)
	}
	p.Grown += grown
	if p.clones.wouldClone(dir, &x.stat) {
		return nil
	}
	p.Uncloned.add(rel, &x.stat)
	if !x.stat.ctime.Before(p.busySince) {
		p.Busy.add(rel, &x.stat)
	}
	return nil
}

// add takes samples at equal distances. When there are too many, it doubles the distance.
func (w *Workload) add(path string, st *fileStat) {
	w.Files++
	w.Bytes += min(st.size, st.allocated)
	for ; w.next < w.Bytes; w.next += w.stride {
		if len(w.samples) == maxSamples {
			for i := range maxSamples / 2 {
				w.samples[i] = w.samples[2*i]
			}
			w.samples = w.samples[:maxSamples/2]
			w.stride *= 2
		}
		// An offset that is the same each time would be in the page cache, however slow the disk is.
		w.samples = append(w.samples, sample{path, rand.Uint64N(max(st.size, sampleBytes) - sampleBytes + 1)})
	}
}

// Sample calls each for up to eight parts of the files, of up to 4 MiB. Files that cannot be opened are passed over.
func (w *Workload) Sample(each func(io.Reader)) {
	root, err := os.OpenRoot(w.dir)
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

// wouldClone is clones.of without the clone. It keeps the same account.
func (c *clones) wouldClone(dir *os.File, st *fileStat) bool {
	if st.allocated < leastClone || !c.hasRoomFor(dir, st) {
		return false
	}
	if c.count == 0 && !canClone(c.dir) {
		c.unsupported = true
		return false
	}
	c.count++
	c.bytes += st.allocated
	return true
}

// canClone tries it with empty files, because the clone of a real one waits for its dirty pages.
func canClone(dir string) bool {
	var pair [2]int
	for i := range pair {
		f, err := os.OpenFile(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_EXCL, 0o600)
		if err != nil {
			return false
		}
		defer f.Close()
		pair[i] = int(f.Fd())
	}
	return shareBlocks(pair[0], pair[1]) == nil
}
