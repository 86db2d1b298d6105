package usage

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// Retention is how long a node keeps its samples.
	Retention = 7 * 24 * time.Hour

	maxRecord   = 6 << 10
	maxSegment  = 64 * maxRecord // an hour, and the parts of minutes that restarts add
	maxSegments = int(Retention/time.Hour) + 2
	maxPending  = 2 << 20 // bytes that wait for a full or hung disk
	maxReaders  = 2
	segmentName = "2006-01-02T15" // the hour in which its samples end, in UTC

	lastWritePatience = 2 * time.Second
)

// archive keeps the samples of minutes in a directory. Who adds one never waits for the disk.
type archive struct {
	dir     string
	added   chan struct{} // capacity 1
	readers chan struct{} // holds one for each read in progress

	mu      sync.Mutex // guards pending
	pending []*pendingRecord
}

type pendingRecord struct {
	end   time.Time
	bytes []byte
}

func newArchive(dir string) *archive {
	return &archive{dir: dir, added: make(chan struct{}, 1), readers: make(chan struct{}, maxReaders)}
}

func (a *archive) path(hour time.Time) string {
	return filepath.Join(a.dir, hour.UTC().Format(segmentName))
}

// add takes s over.
func (a *archive) add(s sample) {
	if s.span < minSpan {
		return
	}
	for _, f := range s.rows {
		f[memory] = nan // its peak says more
	}
	record := &pendingRecord{s.end, encodeWithin(s, maxRecord)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = append(a.pending, record)
	size := 0
	for i, r := range slices.Backward(a.pending) {
		size += len(r.bytes)
		if size > maxPending {
			a.pending = slices.Delete(a.pending, 0, i+1)
			break
		}
	}
	select {
	case a.added <- struct{}{}:
	default:
	}
}

func (a *archive) waiting() []*pendingRecord {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.pending)
}

// startWriting returns a function that waits for the last write, but not for a disk that hangs.
func (a *archive) startWriting(log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx, log)
	}()
	return func() {
		cancel()
		wait.For(context.Background(), lastWritePatience, done)
	}
}

// run writes what is added, and once more when ctx has ended.
func (a *archive) run(ctx context.Context, log *slog.Logger) {
	for failing, last := false, false; !last; {
		wait.For(ctx, time.Hour, a.added)
		last = ctx.Err() != nil
		err := a.flush()
		if err != nil && !failing {
			log.Warn("cannot write resource usage samples to disk; they stay in memory until they can be written", "err", err)
		}
		failing = err != nil
	}
}

// flush tries each hour, so that one bad segment does not hold up the later ones.
func (a *archive) flush() (failure error) {
	var failedAt string
	for _, r := range a.waiting() {
		if a.path(r.end) == failedAt {
			continue
		}
		if err := a.write(r); err != nil {
			failure = err
			failedAt = a.path(r.end)
			continue
		}
		a.mu.Lock()
		a.pending = slices.DeleteFunc(a.pending, func(other *pendingRecord) bool { return other == r })
		a.mu.Unlock()
	}
	return failure
}

// write does not sync: a power cut may cost the last minute.
func (a *archive) write(r *pendingRecord) error {
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	info, err := os.Stat(a.path(r.end))
	if err != nil {
		if err := a.makeRoom(r.end); err != nil {
			return err
		}
	} else if info.Size()+int64(len(r.bytes)) > maxSegment { // the clock has come back to this hour
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(a.path(r.end), flags, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(r.bytes)
	return errors.Join(err, f.Close())
}

// makeRoom for a new segment goes by their number and not their age, so that a wrong clock costs only the hours for which it runs.
func (a *archive) makeRoom(now time.Time) error {
	if err := os.Mkdir(a.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	hours, err := a.hours()
	for err == nil && len(hours) >= maxSegments {
		farAhead := slices.IndexFunc(hours, now.Add(Retention).Before)
		victim := max(farAhead, 0)
		err = os.RemoveAll(a.path(hours[victim]))
		hours = slices.Delete(hours, victim, victim+1)
	}
	return err
}

// hours returns those that have a segment, the oldest first.
func (a *archive) hours() (hours []time.Time, err error) {
	files, err := os.ReadDir(a.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		if hour, err := time.Parse(segmentName, f.Name()); err == nil {
			hours = append(hours, hour)
		}
	}
	return hours, err
}

// read visits the samples that end in a time, and some around it. It ends with ctx even if the disk hangs, so after an
// error visit may still be called.
func (a *archive) read(ctx context.Context, since, until time.Time, choose selection, visit func(sample)) error {
	done := make(chan struct{})
	select {
	case a.readers <- struct{}{}:
		go func() {
			defer close(done)
			a.scan(ctx, since, until, choose, visit)
			<-a.readers
		}()
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// scan holds one segment in memory, and skips what it cannot read.
func (a *archive) scan(ctx context.Context, since, until time.Time, choose selection, visit func(sample)) {
	pending := a.waiting()
	isPending := map[int64]bool{} // they may be written meanwhile
	for _, r := range pending {
		isPending[r.end.UnixMilli()] = true
	}
	hours, _ := a.hours()
	for _, hour := range hours {
		if ctx.Err() != nil {
			return
		}
		if hour.After(until) || hour.Add(time.Hour).Before(since) {
			continue
		}
		for s := range decode(a.segment(hour), choose) {
			if !isPending[s.end.UnixMilli()] {
				visit(s)
			}
		}
	}
	for _, r := range pending {
		for s := range decode(r.bytes, choose) {
			visit(s)
		}
	}
}

func (a *archive) segment(hour time.Time) []byte {
	f, err := os.Open(a.path(hour))
	if err != nil {
		return nil
	}
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, maxSegment)) // what precedes a bad sector is of use
	return data
}
