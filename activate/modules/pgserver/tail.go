package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
)

// A WAL chain (a base backup with its WAL) may end in a partial segment after the one that chainEndFile names. chainTailFile holds the position in it
// that recovery must pass, and repeats the name from chainEndFile, as an earlier release may have extended the chain since.
const (
	chainTailFile       = engine.TailFile
	chainTailFileFormat = "%s %d"
)

// CutWithin implements engine.ChainSource.
func (l Layout) CutWithin(ctx context.Context) (engine.Cut, error) {
	c, present, err := l.markRestorePoint(ctx, commitWALMarker)
	if err != nil {
		return c, fmt.Errorf("mark the WAL: %w", err)
	}
	_, history, err := l.readTimelineHistory(present)
	if err != nil {
		return c, err
	}
	begins := present.number * segmentSize
	if uint64(c.Mark) <= begins || len(history) > 0 && history[len(history)-1].number >= present.number { // the previous segment may belong to another timeline, or the mark may lie in it, so switch segments instead
		return l.Cut(ctx)
	}
	whole := walSegment{present.timeline, present.number - 1}
	c.Segment = whole.String()
	return c, l.awaitWALArchiver(ctx, whole, func() bool { // check the archive status file, because the spool directory no longer has a segment that was already added to a backup chain
		_, err := os.Lstat(l.archiveStatusFile(whole, ".ready"))
		return errors.Is(err, fs.ErrNotExist)
	})
}

// commitWALMarker commits a transaction like switchWAL, without switching segments. It writes a WAL record, or the commit would not be flushed.
func commitWALMarker(ctx context.Context, conn *pglocal.Conn, c *engine.Cut) (present walSegment, err error) {
	mark, err := conn.Value(ctx, "SELECT pg_logical_emit_message(true, 'isonomia', '')")
	if err != nil {
		return present, err
	}
	// The flushed position covers every visible commit, unless the committing session has lowered synchronous_commit.
	rows, err := conn.Query(ctx, writeActivityQuery+", l, left(pg_walfile_name(l), 8) FROM pg_current_wal_flush_lsn() l")
	if err != nil {
		return present, err
	}
	c.Activity, c.Mark, c.Tail = rows[0][0], parseLSN(mark), parseLSN(rows[0][1])
	present.number = uint64(c.Tail) / segmentSize
	_, err = fmt.Sscanf(rows[0][2], "%X", &present.timeline)
	return present, err
}

// readPartialSegment returns the name and content, up to end, of the WAL segment after the given complete one. Flushed WAL never changes, so it is
// safe to read while the server runs.
func (l Layout) readPartialSegment(whole walSegment, end engine.Position) (name string, content []byte, err error) {
	next := walSegment{whole.timeline, whole.number + 1}
	if content, err = l.readWAL(next); err != nil {
		return "", nil, err
	}
	return path.Join(walDir, next.String()), content[:end%segmentSize], nil
}

func (l Layout) readWAL(g walSegment) ([]byte, error) {
	name := path.Join(walDir, g.String())
	content, err := l.readDataFile(name, segmentSize)
	if err == nil { // check that the segment was not recycled during the read: the server renames a segment before reusing it
		_, err = os.Lstat(filepath.Join(l.Data(), name))
	}
	if err == nil && len(content) != segmentSize {
		err = fmt.Errorf("%s has only %d bytes", name, len(content))
	}
	return content, err
}

// recoveryTargetPosition returns the WAL position that recovering the chain in PGDATA must reach. whole is the segment that chainEndFile names.
func (l Layout) recoveryTargetPosition(whole walSegment) uint64 {
	var of string
	var mark uint64
	text, _ := l.readSmallFile(chainTailFile) // the error is ignored, because WAL chains of earlier releases have no such file
	if _, err := fmt.Sscanf(text, chainTailFileFormat, &of, &mark); err != nil || of != whole.String() {
		mark = 0
	}
	return max((whole.number+1)*segmentSize, mark+1)
}
