package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	driver "modernc.org/sqlite"
	codes "modernc.org/sqlite/lib"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

const (
	groupLockTimeout  = 10 * time.Second // the timeout for finding a moment at which none of the databases is being written
	singleLockTimeout = 30 * time.Second // how long to wait for one database's writer to finish
	lockRetryInterval = time.Millisecond
	maxOpenDatabases  = 256
)

type copyResult struct {
	Facts   map[string]string // facts about the first (main) database
	Damaged map[int]bool      // the other databases that are damaged, by index
	Busy    string            // if set, the databases were locked, and no copy was made
}

type sourceDatabase struct {
	from, to      string
	main          bool
	reader        *database
	writeLockConn *database // holds the write lock while the readers begin
	wal           bool
	size          string // the database's size as the read transaction sees it
	damaged       bool
}

// copyAllDatabases copies the named databases in the directory from to the files 0, 1, ... in to. The first database must be intact. Any other is
// skipped if it has vanished, or if SQLite cannot read it.
func copyAllDatabases(ctx context.Context, from, to string, names []string) (c copyResult, err error) {
	var all []*sourceDatabase
	for i, name := range names {
		all = append(all, &sourceDatabase{from: filepath.Join(from, name), to: filepath.Join(to, strconv.Itoa(i)), main: i == 0})
	}
	for group := range slices.Chunk(all, maxOpenDatabases) {
		if err := copyDatabaseGroup(ctx, group); isBusyError(err) {
			return copyResult{Busy: err.Error()}, nil
		} else if err != nil {
			return c, err
		}
	}
	c.Damaged = map[int]bool{}
	for i, s := range all {
		if s.damaged || !s.main && isCorruptionError(checkDatabaseFile(ctx, s.to)) {
			c.Damaged[i] = true
		}
	}
	c.Facts, err = all[0].computeCopyFacts(ctx)
	return c, err
}

// computeCopyFacts reads the copied database, and returns the facts that describe it in a snapshot.
func (s *sourceDatabase) computeCopyFacts(ctx context.Context) (map[string]string, error) {
	facts, err := examine(ctx, s.to, immutable)
	if err == nil && facts["size"] != s.size {
		err = fmt.Errorf("the snapshot's copy of the SQLite database has the wrong size: %s bytes each, but the original has %s bytes each", facts["size"], s.size)
	}
	return facts, err
}

// copyDatabaseGroup copies databases at one point in time. If the application never releases all of them at once, it copies them one by one.
func copyDatabaseGroup(ctx context.Context, group []*sourceDatabase) error {
	if len(group) > 1 {
		if err := copyAtSameMoment(ctx, group, groupLockTimeout); !isBusyError(err) {
			return err
		}
	}
	for one := range slices.Chunk(group, 1) {
		if err := copyAtSameMoment(ctx, one, singleLockTimeout); err != nil {
			return err
		}
	}
	return nil
}

// copyAtSameMoment copies databases at one point in time. It never waits for a lock while holding one, so it cannot deadlock the application.
func copyAtSameMoment(ctx context.Context, group []*sourceDatabase, patience time.Duration) error {
	defer func() {
		for _, s := range group {
			s.close()
		}
	}()
	for end := time.Now().Add(patience); ; time.Sleep(lockRetryInterval) {
		readable, err := beginReadTransactions(ctx, group)
		if err == nil {
			return forEachDatabase(ctx, readable, (*sourceDatabase).copy)
		}
		if !isBusyError(err) || time.Now().After(end) {
			return err
		}
		for _, s := range group {
			s.reader.rollBack(ctx)
		}
	}
}

// beginReadTransactions begins a read transaction on each readable database, and returns them, first those whose writers are blocked. A reader blocks
// writers unless the database uses a write-ahead log. If several databases use one, their write locks are taken briefly.
func beginReadTransactions(ctx context.Context, group []*sourceDatabase) ([]*sourceDatabase, error) {
	var held, logged []*sourceDatabase
	for _, s := range group {
		switch err := s.connect(ctx); {
		case err == nil && s.wal:
			logged = append(logged, s)
		case err == nil:
			held = append(held, s)
		case !s.main && (isCorruptionError(err) || needsApplication(err) || isFileMissing(s.from)):
			s.damaged = isCorruptionError(err)
		default:
			return nil, fmt.Errorf("%s: %w", filepath.Base(s.from), err)
		}
	}
	if len(logged) > 1 {
		defer func() {
			for _, s := range logged {
				s.writeLockConn.rollBack(ctx)
			}
		}()
		if err := forEachDatabase(ctx, logged, (*sourceDatabase).blockWriters); err != nil {
			return nil, err
		}
	}
	readable := append(held, logged...)
	return readable, forEachDatabase(ctx, readable, (*sourceDatabase).beginReadTransaction)
}

func forEachDatabase(ctx context.Context, all []*sourceDatabase, do func(*sourceDatabase, context.Context) error) error {
	for _, s := range all {
		if err := do(s, ctx); err != nil {
			return fmt.Errorf("%s: %w", filepath.Base(s.from), err)
		}
	}
	return nil
}

// connect opens the database and reads its schema, unless it has done so. It leaves no lock.
func (s *sourceDatabase) connect(ctx context.Context) (err error) {
	if s.reader != nil {
		return nil
	}
	if s.reader, err = openWithoutBusyTimeout(ctx, s.from); err != nil {
		return err
	}
	mode, err := s.reader.text(ctx, "SELECT journal_mode FROM pragma_journal_mode")
	if s.wal = mode == "wal"; err != nil {
		s.close()
	}
	return err
}

// openWithoutBusyTimeout opens a connection that waits for no lock. It may write, because SQLite may have to recover a dead writer's log.
func openWithoutBusyTimeout(ctx context.Context, path string) (*database, error) {
	db, err := open(ctx, path, "rw")
	if err != nil {
		return nil, err
	}
	return db, db.exec(ctx, "PRAGMA busy_timeout = 0")
}

func (s *sourceDatabase) blockWriters(ctx context.Context) (err error) {
	if s.writeLockConn == nil {
		if s.writeLockConn, err = openWithoutBusyTimeout(ctx, s.from); err != nil {
			return err
		}
	}
	if err := s.writeLockConn.exec(ctx, "BEGIN IMMEDIATE"); !hasSQLiteErrorCode(err, codes.SQLITE_READONLY) {
		return err
	}
	return nil
}

func (s *sourceDatabase) beginReadTransaction(ctx context.Context) error {
	return s.reader.exec(ctx, "BEGIN; SELECT count(*) FROM sqlite_schema") // the first read takes the lock
}

// copy copies the database as its read transaction sees it, and then unblocks the database's writers.
func (s *sourceDatabase) copy(ctx context.Context) (err error) {
	defer s.close()
	// SQLite's online backup writes a new header. A database other than the main one may be a user's upload, so it is copied byte for byte unless its
	// write-ahead log has pages. No checkpoint writes while a reader that began with an empty log is active.
	if log, err := os.Lstat(s.from + "-wal"); !s.main && (errors.Is(err, fs.ErrNotExist) || err == nil && log.Size() == 0) {
		if err := statedir.CopyFile(s.from, s.to); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	// An empty file is a database without pages, but its copy has one page, so count at least one.
	if s.size, err = s.reader.text(ctx, "SELECT max(page_count, 1) || ' pages of ' || page_size FROM pragma_page_count, pragma_page_size"); err != nil {
		return err
	}
	return s.reader.conn.Raw(func(c any) error { return copyPages(ctx, c, s.to) })
}

func (s *sourceDatabase) close() {
	for _, db := range []*database{s.writeLockConn, s.reader} {
		if db != nil {
			_ = db.close() // the error is irrelevant, because nothing was written
		}
	}
	s.writeLockConn, s.reader = nil, nil
}

func (d *database) rollBack(ctx context.Context) {
	if d != nil {
		_ = d.exec(ctx, "ROLLBACK")
	}
}

func checkDatabaseFile(ctx context.Context, path string) error {
	db, err := open(ctx, path, immutable)
	if err != nil {
		return err
	}
	defer db.close()
	return db.checkAll(ctx)
}

func hasSQLiteErrorCode(err error, primary ...int) bool {
	var e *driver.Error
	return errors.As(err, &e) && slices.Contains(primary, e.Code()&0xff)
}

func isBusyError(err error) bool {
	return hasSQLiteErrorCode(err, codes.SQLITE_BUSY, codes.SQLITE_PROTOCOL)
}

func isCorruptionError(err error) bool {
	return errors.Is(err, errDamaged) || hasSQLiteErrorCode(err, codes.SQLITE_CORRUPT, codes.SQLITE_NOTADB)
}

func isFileMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
