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
	// Retention is how long a node keeps its resource usage samples.
	Retention = 7 * 24 * time.Hour

	maxRecordBytes            = 6 << 10
	maxSegmentBytes           = 64 * maxRecordBytes // enough for an hour of records, plus the partial minutes that restarts add
	maxHourlySegmentFiles     = int(Retention/time.Hour) + 2
	maxPendingBytes           = 2 << 20 // limit for the records that wait in memory while the disk is full or hangs
	maxConcurrentArchiveReads = 2
	segmentNameLayout         = "2006-01-02T15" // a segment file is named after the UTC hour in which its samples end

	finalWriteTimeout = 2 * time.Second
)

// sampleArchive stores one sample per minute in a directory of hourly segment files. Adding a sample never blocks on the disk.
type sampleArchive struct {
	dir     string
	added   chan struct{} // signals new pending records; capacity 1
	readers chan struct{} // semaphore for the running reads

	mu      sync.Mutex // guards pending
	pending []*pendingRecord
}

type pendingRecord struct {
	end   time.Time
	bytes []byte
}

func newSampleArchive(dir string) *sampleArchive {
	return &sampleArchive{dir: dir, added: make(chan struct{}, 1), readers: make(chan struct{}, maxConcurrentArchiveReads)}
}

func (a *sampleArchive) segmentPath(hour time.Time) string {
	return filepath.Join(a.dir, hour.UTC().Format(segmentNameLayout))
}

// add queues a sample for writing. It modifies s, so the caller must not use s afterwards.
func (a *sampleArchive) add(s usageSample) {
	if s.span < minSampleSpan {
		return
	}
	for _, f := range s.usageRows {
		f[memoryBytes] = nan // only the peak memory is stored, which is more useful
	}
	record := &pendingRecord{s.end, encodeWithinLimit(s, maxRecordBytes)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = append(a.pending, record)
	size := 0
	for i, r := range slices.Backward(a.pending) {
		size += len(r.bytes)
		if size > maxPendingBytes {
			a.pending = slices.Delete(a.pending, 0, i+1)
			break
		}
	}
	wait.Wake(a.added)
}

func (a *sampleArchive) pendingRecords() []*pendingRecord {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.pending)
}

// startWriting starts the background writer. The returned stop function waits for the final write, but gives up if the disk hangs.
func (a *sampleArchive) startWriting(log *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.run(ctx, log)
	}()
	return func() {
		cancel()
		wait.For(context.Background(), finalWriteTimeout, done)
	}
}

// run writes the pending records whenever one is added, and a last time when ctx ends.
func (a *sampleArchive) run(ctx context.Context, log *slog.Logger) {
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

// flush writes the pending records. After an error it skips only that hour's records, so that one bad segment file does not block the later ones.
func (a *sampleArchive) flush() (failure error) {
	var failedAt string
	for _, r := range a.pendingRecords() {
		if a.segmentPath(r.end) == failedAt {
			continue
		}
		if err := a.appendRecord(r); err != nil {
			failure = err
			failedAt = a.segmentPath(r.end)
			continue
		}
		a.mu.Lock()
		a.pending = slices.DeleteFunc(a.pending, func(other *pendingRecord) bool { return other == r })
		a.mu.Unlock()
	}
	return failure
}

// appendRecord appends a record to its segment file. It does not fsync, so a power cut may lose the last minute.
func (a *sampleArchive) appendRecord(r *pendingRecord) error {
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	info, err := os.Stat(a.segmentPath(r.end))
	if err != nil {
		if err := a.deleteOldSegments(r.end); err != nil {
			return err
		}
	} else if info.Size()+int64(len(r.bytes)) > maxSegmentBytes { // the clock was set back into this hour, so start the segment afresh
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(a.segmentPath(r.end), flags, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(r.bytes)
	return errors.Join(err, f.Close())
}

// deleteOldSegments makes room for a new segment. It limits the number of segments and not their age, so that a wrong clock loses only as many hours
// as it stays wrong.
func (a *sampleArchive) deleteOldSegments(now time.Time) error {
	if err := os.Mkdir(a.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	hours, err := a.listSegmentHours()
	for err == nil && len(hours) >= maxHourlySegmentFiles {
		farAhead := slices.IndexFunc(hours, now.Add(Retention).Before)
		victim := max(farAhead, 0)
		err = os.RemoveAll(a.segmentPath(hours[victim]))
		hours = slices.Delete(hours, victim, victim+1)
	}
	return err
}

func (a *sampleArchive) listSegmentHours() (hours []time.Time, err error) {
	files, err := os.ReadDir(a.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		if hour, err := time.Parse(segmentNameLayout, f.Name()); err == nil {
			hours = append(hours, hour)
		}
	}
	return hours, err
}

// readSamples calls visit for the samples that end between since and until, and for some just outside. It returns when ctx ends even if the disk hangs, so
// visit may still be called after an error.
func (a *sampleArchive) readSamples(ctx context.Context, since, until time.Time, choose rowSelector, visit func(usageSample)) error {
	done := make(chan struct{})
	select {
	case a.readers <- struct{}{}:
		go func() {
			defer close(done)
			a.scanSamples(ctx, since, until, choose, visit)
			<-a.readers
		}()
	case <-ctx.Done():
	}
	wait.Until(ctx, time.Time{}, done)
	return ctx.Err()
}

// scanSamples does the work of readSamples. It holds one segment file in memory at a time, and skips whatever it cannot read.
func (a *sampleArchive) scanSamples(ctx context.Context, since, until time.Time, choose rowSelector, visit func(usageSample)) {
	pending := a.pendingRecords()
	isPending := map[int64]bool{} // a pending record may be written to disk during the scan, and must not count twice
	for _, r := range pending {
		isPending[r.end.UnixMilli()] = true
	}
	hours, _ := a.listSegmentHours()
	for _, hour := range hours {
		if ctx.Err() != nil {
			return
		}
		if hour.After(until) || hour.Add(time.Hour).Before(since) {
			continue
		}
		for s := range decodeRecords(a.readSegment(hour), choose) {
			if !isPending[s.end.UnixMilli()] {
				visit(s)
			}
		}
	}
	for _, r := range pending {
		for s := range decodeRecords(r.bytes, choose) {
			visit(s)
		}
	}
}

func (a *sampleArchive) readSegment(hour time.Time) []byte {
	f, err := os.Open(a.segmentPath(hour))
	if err != nil {
		return nil
	}
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, maxSegmentBytes)) // on error, the data before a bad sector is still useful
	return data
}
