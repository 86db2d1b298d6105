package snapshotstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore/scancache"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

const (
	formatLine   = "isonomia store 1\n"
	defaultPack  = 32 << 20
	defaultGrace = 10 * time.Minute
)

// Options configure a store. The zero value is usable.
type Options struct {
	// Keys of KeyedNaming: see UseKeys. Without one, the store refuses keyed objects (ErrNoKey).
	Keys [][32]byte
	// Grace is how long Collect spares an object after it was stored or looked up; default 10 minutes, negative for
	// none. It must cover the time from an upload until the caller passes the new root to Collect.
	Grace time.Duration
	// Limits of packages, StateLimits of snapshots.
	Limits, StateLimits Limits
	// Room is called every few megabytes, before the store writes that many more bytes. An error from it aborts the put
	// or fetch, so a caller can keep part of the disk free. Collect does not call it. The default allows every write.
	Room func(bytes int64) error
	// MakeRoom is called when the disk is full, before the write is tried once more. It may use the store. Optional.
	MakeRoom func()
	// PackSize lowers the size of packs from 32 MiB. Collect needs room for up to two, beyond what Room allows.
	PackSize int64
	// Log; default none.
	Log *slog.Logger
	// Now; default time.Now.
	Now func() time.Time

	disk         disk.Disk
	packTarget   int64
	indexMemory  int
	workers      int
	frameTimeout time.Duration
	hedgeAfter   time.Duration
}

func (o Options) withDefaults() Options {
	o.Grace = cmp.Or(o.Grace, defaultGrace)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	o.disk = cmp.Or[disk.Disk](o.disk, disk.OS{})
	o.packTarget = cmp.Or(o.packTarget, min(o.PackSize, defaultPack), defaultPack)
	o.indexMemory = cmp.Or(o.indexMemory, indexMemory)
	o.workers = cmp.Or(o.workers, runtime.GOMAXPROCS(0))
	o.frameTimeout = cmp.Or(o.frameTimeout, frameTimeout)
	o.hedgeAfter = cmp.Or(o.hedgeAfter, hedgeAfter)
	o.Limits = o.Limits.Or(tree.PackageLimits)
	o.StateLimits = o.StateLimits.Or(tree.SnapshotLimits)
	return o
}

// Store keeps objects in one directory. Its methods may be called by several goroutines at once.
type Store struct {
	dir   string
	opts  Options
	disk  disk.Disk
	lock  *os.File
	keys  *keyring
	log   *slog.Logger
	packs *packs
	trees *tree.Reader
	dirs  *directory.Writer

	collecting sync.Mutex // one Collect at a time; it is locked before the mutexes of packs
	latest     latest
	unsettled  pendingSnapshots
	waiting    atomic.Int64 // bytes that captures keep in memory
	lenders    sync.Map     // each key is a lender
}

// Open opens or creates the store in a directory, and removes the leftovers of a crash. It returns an *InUseError if
// another process uses the store, and ErrFormat for an unknown format.
func Open(dir string, opts Options) (_ *Store, err error) {
	s := newStoreAt(dir, opts.withDefaults())
	if err := s.makeDirs(); err != nil {
		return nil, err
	}
	if s.lock, err = lockDir(dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.packs.index.close()
			_ = unlockDir(s.lock)
		}
	}()
	if err := s.checkFormat(); err != nil {
		return nil, err
	}
	if s.packs.codec, err = newCodec(s.opts.workers); err != nil {
		return nil, err
	}
	err = s.packs.load()
	if err == nil {
		err = scancache.Trim(s.disk, filepath.Join(dir, "scans"))
	}
	if err != nil {
		return nil, fmt.Errorf("open store %q: %w", dir, err)
	}
	return s, nil
}

// newStoreAt returns a store that has not looked at its directory yet.
func newStoreAt(dir string, opts Options) *Store {
	keys := &keyring{}
	keys.use(opts.Keys)
	s := &Store{dir: dir, opts: opts, disk: opts.disk, keys: keys, log: opts.Log, packs: newPacks(dir, keys, opts)}
	return s.readingWith(s.packs.plain)
}

// readingWith completes a store whose trees are read through get.
func (s *Store) readingWith(get func(ID, *tree.Scratch) ([]byte, error)) *Store {
	opts := s.opts
	s.trees = &tree.Reader{Get: get, Packages: opts.Limits, Snapshots: opts.StateLimits}
	s.dirs = &directory.Writer{Trees: s.trees, Workers: opts.workers, Key: s.keyOf, Now: opts.Now, Log: opts.Log,
		Cache: func(dest string, key *tree.Key) *scancache.Cache { return s.openCache("warm", dest, key) }}
	return s
}

func (s *Store) makeDirs() error {
	for _, d := range []string{s.dir, s.packs.dir, s.packs.asideDir, filepath.Join(s.dir, "scans")} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return fmt.Errorf("open store: %w", err)
		}
	}
	return nil
}

// checkFormat reads the format file. A new store gets one.
func (s *Store) checkFormat() error {
	path := filepath.Join(s.dir, "store")
	have, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := s.writeFormat(); err != nil {
			return fmt.Errorf("make store %q: %w", s.dir, err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("open store %q: %w", s.dir, err)
	}
	if string(have) != formatLine {
		return fmt.Errorf("open store %q: %w: %.40q, this program knows %q", s.dir, ErrFormat, have, formatLine)
	}
	return nil
}

func (s *Store) writeFormat() error {
	path := filepath.Join(s.dir, "store")
	_ = s.disk.Remove(path + disk.TempSuffix) // left by a crash
	return disk.WriteFile(s.disk, path, []byte(formatLine))
}

// Close seals the open pack and unlocks the directory. Calls that are not complete fail with ErrClosed.
func (s *Store) Close() error {
	s.collecting.Lock()
	defer s.collecting.Unlock()
	was, err := s.packs.close()
	if was {
		return nil
	}
	if err := cmp.Or(err, unlockDir(s.lock)); err != nil {
		return fmt.Errorf("close store %q: %w", s.dir, err)
	}
	return nil
}

// Absent returns those of ids that the store lacks, in order. Collect spares the others for the grace time, or as long
// as a Hold lasts.
func (s *Store) Absent(ids []ID) []ID {
	var out []ID
	s.packs.mu.RLock()
	defer s.packs.mu.RUnlock()
	tick := s.packs.clock.tick()
	for _, id := range ids {
		if !s.packs.index.touch(id, tick) {
			out = append(out, id)
		}
	}
	return out
}

// Dir returns the directory of the store.
func (s *Store) Dir() string { return s.dir }

// Hold begins a Hold. The caller must release it.
func (s *Store) Hold() *Hold { return s.packs.clock.hold() }

// Put stores one object of at most tree.MaxObject bytes. After Flush it survives a crash of the machine.
func (s *Store) Put(naming Naming, plain []byte) (ID, error) {
	id, err := s.keys.name(plain, naming)
	if err == nil {
		_, err = s.packs.put(id, plain, naming)
	}
	if err != nil {
		return ID{}, fmt.Errorf("put object: %w", err)
	}
	return id, nil
}

// PutRaw stores an object as GetRaw of another store returned it. After Flush it survives a crash of the machine.
//
// If the object does not match id, PutRaw stores nothing and returns a *CorruptError. It returns ErrNoKey if it lacks
// the key to check.
func (s *Store) PutRaw(id ID, stored []byte) error {
	in := tree.NewScratch()
	defer in.Release()
	if _, err := s.VerifyObject(id, stored, in); errors.Is(err, ErrNoKey) {
		return fmt.Errorf("put object %s: %w", id, err)
	} else if err != nil {
		return err
	}
	_, err := s.packs.append(id, stored)
	return err
}

// VerifyObject checks an object as PutRaw does, but stores nothing. The plain bytes may share memory with stored or in.
func (s *Store) VerifyObject(id ID, stored []byte, in *tree.Scratch) (plain []byte, err error) {
	plain, err = s.packs.verify(id, stored, in)
	if err != nil && !errors.Is(err, ErrNoKey) {
		return nil, &CorruptError{ID: id, Reason: err.Error()}
	}
	return plain, err
}

// Flush returns when everything that was put before is on disk.
func (s *Store) Flush() error {
	if err := s.packs.writable(); err != nil {
		return err
	}
	return s.packs.flush()
}
