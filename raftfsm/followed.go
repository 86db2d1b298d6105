package raftfsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Files of a follower, in DIR/followed. They are only a cache: damaged data are dropped and fetched again.
const (
	followedDir        = "followed"
	followedCheckpoint = "checkpoint"
	followedEntries    = "entries"

	recordHead = 4 + 4       // length, CRC-32C of the rest
	storeAgain = time.Minute // delay before a failed write is retried
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// followed is State as a follower stores it: a checkpoint and the entries since. Only the goroutine that follows uses it.
type followed struct {
	dir string
	log *slog.Logger

	file     *os.File // entries; nil when the next State must be written as a checkpoint
	buf      *bufio.Writer
	base     uint64    // index of the checkpoint
	index    uint64    // of the last entry stored
	count    uint64    // entries since the checkpoint
	bytes    int64     // of them
	dirty    bool      // there are unsynced writes
	reported bool      // the write failure has been logged
	again    time.Time // when storing may be tried again
}

func newFollowed(dir string, log *slog.Logger) *followed {
	return &followed{dir: filepath.Join(dir, followedDir), log: log}
}

func (f *followed) path(name string) string { return filepath.Join(f.dir, name) }

// load returns the stored State, or nil: the checkpoint, with the undamaged entries since applied by next. Its only
// error is a checkpoint of a newer version.
func (f *followed) load(next func(s *state.State, e feedEntry) (*state.State, error)) (*state.State, error) {
	durable.Sweep(f.path(followedCheckpoint))
	durable.Sweep(f.path(followedEntries))
	s, err := f.readCheckpoint()
	must := (*codec.MustUpgradeError)(nil)
	switch {
	case errors.As(err, &must):
		return nil, fmt.Errorf("open the local copy of the cluster state in %s: %w", f.dir, must)
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		f.log.Warn("the local copy of the cluster state is damaged and will be fetched again", "dir", f.dir, "error", err)
		return nil, nil
	}
	f.base = s.Index
	s, size := f.replay(s, next)
	if f.failed(f.reopen(size)) {
		return s, nil
	}
	f.index, f.bytes = s.Index, size
	return s, nil
}

func (f *followed) readCheckpoint() (*state.State, error) {
	r, err := os.Open(f.path(followedCheckpoint))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return codec.ReadState(r)
}

// replay returns the State after the stored entries, and how many bytes of the file it used.
func (f *followed) replay(s *state.State, next func(*state.State, feedEntry) (*state.State, error)) (*state.State, int64) {
	file, err := os.Open(f.path(followedEntries))
	if err != nil {
		return s, 0
	}
	defer file.Close()
	r := bufio.NewReaderSize(file, 64<<10)
	size := int64(0)
	for {
		e, n, err := readRecord(r)
		if err == nil && e.index > s.Index { // older entries remain after a crash in save
			err = errGap
			if e.prev == s.Index {
				s, err = step(s, e, next)
			}
			f.count++
		}
		if err != nil {
			if !errors.Is(err, io.EOF) {
				f.log.Info("the last entries in the local copy of the raft log cannot be used and will be fetched again", "after", s.Index, "error", err)
			}
			return s, size
		}
		size += n
	}
}

func step(s *state.State, e feedEntry, next func(*state.State, feedEntry) (*state.State, error)) (*state.State, error) {
	after, err := next(s, e)
	if err != nil {
		return s, err
	}
	return after, nil
}

func appendRecord(b []byte, e feedEntry) []byte {
	body := append(e.head(), e.entry...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(body, castagnoli))
	return append(b, body...)
}

// readRecord reads length(4) CRC-32C(4) previous index(8) index(8) entry. It returns io.EOF at the end of the file.
func readRecord(r io.Reader) (e feedEntry, size int64, err error) {
	var head [recordHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return e, 0, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > maxFrameBytes {
		return e, 0, fmt.Errorf("a log record has the invalid length of %d bytes", n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return e, 0, codec.NoEOF(err)
	}
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(head[4:]) {
		return e, 0, errors.New("a record's checksum does not match")
	}
	e, err = decodeFeedEntry(body)
	return e, recordHead + int64(n), err
}

// reopen opens the file of entries for appending, truncated to size bytes.
func (f *followed) reopen(size int64) error {
	file, err := os.OpenFile(f.path(followedEntries), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	if err = file.Truncate(size); err == nil {
		_, err = file.Seek(size, io.SeekStart)
	}
	if err == nil {
		err = durable.SyncDir(f.dir)
	}
	if err != nil {
		_ = file.Close()
		return err
	}
	f.use(file)
	return nil
}

func (f *followed) use(file *os.File) {
	f.closeFile()
	f.file, f.buf, f.dirty = file, bufio.NewWriterSize(file, 64<<10), false
}

func (f *followed) closeFile() {
	if f.file != nil {
		_ = f.file.Close()
	}
	f.file, f.buf = nil, nil
}

// add appends an entry, without syncing it; s is the State after the entry. If the entry does not follow the stored
// ones, add saves all of s as a checkpoint instead.
func (f *followed) add(e feedEntry, s *state.State) {
	if f.file == nil || f.index != e.prev {
		if !time.Now().Before(f.again) {
			f.save(s)
		}
		return
	}
	rec := appendRecord(nil, e)
	_, err := f.buf.Write(rec)
	if f.failed(err) {
		return
	}
	f.index, f.dirty = e.index, true
	f.count++
	f.bytes += int64(len(rec))
}

// sync makes what was added durable.
func (f *followed) sync() {
	if f.file == nil || !f.dirty {
		return
	}
	f.dirty = false
	f.failed(errors.Join(f.buf.Flush(), f.file.Sync()))
}

// failed reports whether err is not nil. If so it closes the file of entries, and a later add tries a full checkpoint.
func (f *followed) failed(err error) bool {
	if err == nil {
		return false
	}
	f.closeFile()
	f.again = time.Now().Add(storeAgain)
	if !f.reported {
		f.reported = true
		f.log.Warn("the local copy of the cluster state cannot be stored: after a restart it will be fetched again", "error", err)
	}
	return true
}

// save writes State as a checkpoint, empties the file of entries, and returns the State's digest.
func (f *followed) save(s *state.State) (sum [sha256.Size]byte) {
	sum, err := f.writeCheckpoint(s)
	var file *os.File
	if err == nil {
		file, err = f.emptyEntries()
	}
	if f.failed(err) {
		return codec.Digest(s)
	}
	f.use(file)
	f.base, f.index, f.count, f.bytes, f.reported = s.Index, s.Index, 0, 0, false
	return sum
}

func (f *followed) writeCheckpoint(s *state.State) (sum [sha256.Size]byte, err error) {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return sum, err
	}
	err = durable.Replace(f.path(followedCheckpoint), 0o600, func(w *os.File) (err error) {
		sum, err = codec.EncodeState(w, s)
		return err
	})
	return sum, err
}

// emptyEntries replaces the file of entries with an empty one, and returns it open.
func (f *followed) emptyEntries() (*os.File, error) {
	if err := durable.WriteFile(f.path(followedEntries), nil, 0o600); err != nil {
		return nil, err
	}
	return os.OpenFile(f.path(followedEntries), os.O_WRONLY|os.O_APPEND, 0o600)
}

// any reports whether anything is stored.
func (f *followed) any() bool { return f.base != 0 || f.file != nil }

// drop removes everything: this node is a raft server now, and its own log and checkpoints have the same data.
func (f *followed) drop() {
	f.closeFile()
	f.base, f.index = 0, 0
	if err := os.RemoveAll(f.dir); err != nil {
		f.log.Warn("could not remove the local copy of the cluster state", "error", err)
	}
}

// setAside keeps the last diverged State for inspection; the next start fetches another.
func (f *followed) setAside() {
	f.close()
	to := f.dir + ".diverged"
	err := os.RemoveAll(to)
	if err == nil {
		err = os.Rename(f.dir, to)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("could not move the diverged copy of the cluster state aside", "error", err)
	}
}

func (f *followed) close() {
	f.sync()
	f.closeFile()
}
