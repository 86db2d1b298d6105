package raftfsm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/isonomia-mesh/isonomia/raftfsm/diskwatch"
)

// Errors of Open that an operator can act on.
var (
	ErrInUse   = errors.New("the data directory is in use by another process")
	ErrDamaged = errors.New("the data directory is damaged or half written")
)

const (
	logFile        = "log.db"      // bbolt: log entries, term and vote
	checkpointsDir = "checkpoints" // below it, raft's own layout: snapshots/TERM-INDEX-TIME/{meta.json,state.bin}
	lockWait       = 500 * time.Millisecond
	logCache       = 512 // entries
	keptCheckpoint = 2   // the older one can replace a damaged newest one, if the log reaches back that far
)

// LogPath returns the file of the log in a raft directory. Blocks that are allocated beyond its end let the log grow on a full disk.
func LogPath(dir string) string { return filepath.Join(dir, logFile) }

// stores are what raft keeps on disk.
type stores struct {
	bolt        *raftboltdb.BoltStore
	logs        raft.LogStore
	stable      *diskwatch.Stable
	checkpoints *raft.FileSnapshotStore
}

// openStores opens or makes the files in dir. The log is made first, so that a crash never leaves checkpoints without a
// log.
func openStores(dir string, d *diskwatch.Disk, log hclog.Logger) (*stores, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open raft directory: %w", err)
	}
	path, checkpoints := filepath.Join(dir, logFile), filepath.Join(dir, checkpointsDir)
	if size, err := sizeOf(path); err != nil {
		return nil, fmt.Errorf("open raft directory: %w", err)
	} else if size == 0 && exists(checkpoints) {
		return nil, fmt.Errorf("open raft directory %s: %w: %s is missing or empty, so this server's raft term and vote are lost",
			dir, ErrDamaged, logFile)
	}
	if err := overwriteInPlace(path); err != nil {
		log.Warn("the log may not be writable while the disk is full", "error", err)
	}
	bolt, err := openLog(path)
	if err != nil {
		return nil, fmt.Errorf("open raft directory %s: %w", dir, err)
	}
	s := &stores{bolt: bolt, stable: &diskwatch.Stable{StableStore: bolt, Disk: d}}
	if s.logs, err = raft.NewLogCache(logCache, diskwatch.Logs{LogStore: bolt, Disk: d}); err == nil {
		s.checkpoints, err = openCheckpoints(checkpoints, log)
	}
	if err == nil {
		err = s.check(checkpoints)
	}
	if err != nil {
		_ = bolt.Close()
		return nil, fmt.Errorf("open raft directory %s: %w", dir, err)
	}
	return s, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// sizeOf returns a file's size, or 0 if it does not exist.
func sizeOf(path string) (int64, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// openLog opens the log store. It turns a panic of bbolt into ErrDamaged.
func openLog(path string) (store *raftboltdb.BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // bbolt maps the file and does not validate it
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %s: %v", ErrDamaged, logFile, p)
		}
	}()
	if size, err := sizeOf(path); err != nil {
		return nil, err
	} else if size > 0 {
		if err := checkLog(path, size); err != nil {
			return nil, logError(err)
		}
	}
	store, err = raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        lockWait,
			NoFreelistSync: true, // rebuilt by a scan at start; saves a page write per commit
			FreelistType:   bbolt.FreelistMapType,
		},
		MsgpackUseNewTimeFormat: true,
	})
	return store, logError(err)
}

// checkLog returns an error if the file is shorter than its newest header says. bbolt does not check that, and reading
// a page beyond the end kills the process.
func checkLog(path string, size int64) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWait, ReadOnly: true})
	if err != nil {
		return err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		if tx.Size() > size {
			return fmt.Errorf("the file has only %d of %d bytes", size, tx.Size())
		}
		return nil
	})
	return errors.Join(err, db.Close())
}

// logError turns an error of bbolt into ErrInUse, an error of the system, or ErrDamaged.
func logError(err error) error {
	sys := (*fs.PathError)(nil)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, bbolterrors.ErrTimeout):
		return ErrInUse
	case errors.As(err, &sys):
		return err
	}
	return fmt.Errorf("%w: %s: %w", ErrDamaged, logFile, err)
}

// openCheckpoints opens the checkpoint store. It removes checkpoints that a crash left unfinished, which raft never does.
func openCheckpoints(dir string, log hclog.Logger) (*raft.FileSnapshotStore, error) {
	unfinished, err := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp"))
	if err != nil {
		return nil, err
	}
	for _, path := range unfinished {
		if err := os.RemoveAll(path); err != nil {
			return nil, fmt.Errorf("remove unfinished checkpoint: %w", err)
		}
	}
	return raft.NewFileSnapshotStoreWithLogger(dir, keptCheckpoint, log)
}

// check rejects a directory that would make raft panic or forget acknowledged entries.
func (s *stores) check(checkpoints string) error {
	list, err := s.checkpoints.List()
	if err != nil {
		return err
	}
	if len(list) < keptCheckpoint { // raft lists at most keptCheckpoint
		if err := allListed(checkpoints, list); err != nil {
			return err
		}
	}
	first, err := s.logs.FirstIndex()
	if err != nil {
		return err
	}
	newest := uint64(0)
	if len(list) > 0 {
		newest = list[0].Index
	}
	if first > newest+1 {
		return fmt.Errorf("%w: the log begins at entry %d, the newest checkpoint ends at %d", ErrDamaged, first, newest)
	}
	return nil
}

// allListed returns an error if raft skipped a checkpoint because its meta.json is unreadable.
func allListed(checkpoints string, list []*raft.SnapshotMeta) error {
	known := map[string]bool{}
	for _, meta := range list {
		known[meta.ID] = true
	}
	entries, err := os.ReadDir(filepath.Join(checkpoints, "snapshots"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() && !known[e.Name()] {
			return fmt.Errorf("%w: checkpoint %s has no readable meta.json", ErrDamaged, e.Name())
		}
	}
	return nil
}

func (s *stores) close() error { return s.bolt.Close() }
