package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
)

// The tail of a chain is the beginning of the segment after the one that endFile names. A later cut replaces it.
// tailFile repeats that name, which an earlier release may have changed since, and has a position that a recovery must pass.
const (
	tailFile = engine.TailFile
	tailNote = "%s %d"
)

// CutWithin implements engine.ChainSource.
func (l Layout) CutWithin(ctx context.Context) (engine.Cut, error) {
	c, present, err := l.cutBy(ctx, markWAL)
	if err != nil {
		return c, fmt.Errorf("mark the WAL: %w", err)
	}
	_, history, err := l.history(present)
	if err != nil {
		return c, err
	}
	begins := present.number * segmentSize
	if uint64(c.Mark) <= begins || len(history) > 0 && history[len(history)-1].number >= present.number { // the one before is of another timeline
		return l.Cut(ctx)
	}
	whole := segment{present.timeline, present.number - 1}
	c.Segment = whole.String()
	return c, l.awaitArchiver(ctx, whole, func() bool { // a chain may have it already, and then the spool has not
		_, err := os.Lstat(l.archiveStatus(whole, ".ready"))
		return errors.Is(err, fs.ErrNotExist)
	})
}

// markWAL commits a transaction, as switchWAL does. It has a record, or else the commit would not wait for the disk.
func markWAL(ctx context.Context, conn *pglocal.Conn, c *engine.Cut) (present segment, err error) {
	mark, err := conn.Value(ctx, "SELECT pg_logical_emit_message(true, 'isonomia', '')")
	if err != nil {
		return present, err
	}
	// What is visible is flushed, unless its session has lowered synchronous_commit.
	rows, err := conn.Query(ctx, askActivity+", l, left(pg_walfile_name(l), 8) FROM pg_current_wal_flush_lsn() l")
	if err != nil {
		return present, err
	}
	c.Activity, c.Mark, c.Tail = rows[0][0], parsePosition(mark), parsePosition(rows[0][1])
	present.number = uint64(c.Tail) / segmentSize
	_, err = fmt.Sscanf(rows[0][2], "%X", &present.timeline)
	return present, err
}

// readTail returns the file and the content of a cut's tail, which follows the segment whole. Flushed WAL never changes.
func (l Layout) readTail(whole segment, end engine.Position) (name string, content []byte, err error) {
	next := segment{whole.timeline, whole.number + 1}
	if content, err = l.readWAL(next); err != nil {
		return "", nil, err
	}
	return path.Join(walDir, next.String()), content[:end%segmentSize], nil
}

// readWAL reads a segment from the directory of a running server.
func (l Layout) readWAL(g segment) ([]byte, error) {
	name := path.Join(walDir, g.String())
	content, err := l.readData(name, segmentSize)
	if err == nil { // the server renames a file before it uses it again
		_, err = os.Lstat(filepath.Join(l.Data(), name))
	}
	if err == nil && len(content) != segmentSize {
		err = fmt.Errorf("%s has only %d bytes", name, len(content))
	}
	return content, err
}

// chainEnd returns the position that a recovery of the chain in PGDATA must reach. whole is the segment that endFile names.
func (l Layout) chainEnd(whole segment) uint64 {
	var of string
	var mark uint64
	text, _ := l.note(tailFile) // chains of earlier releases have none
	if _, err := fmt.Sscanf(text, tailNote, &of, &mark); err != nil || of != whole.String() {
		mark = 0
	}
	return max((whole.number+1)*segmentSize, mark+1)
}
