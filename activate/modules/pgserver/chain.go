package pgserver

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// chainEndFile is the file that names the last complete WAL segment of a chain. A chain is a base backup with all later WAL in its pg_wal, stored
// without trailing zeros.
const chainEndFile = engine.EndFile

var _ activate.Archiver = (*Module)(nil)

// Spool implements activate.Archiver.
func (m *Module) Spool(stateDir string) engine.Spool { return Layout(stateDir) }

// ChainSource implements activate.Archiver.
func (m *Module) ChainSource(ctx context.Context, in activate.Instance) (engine.ChainSource, error) {
	return Open(ctx, in)
}

// Facts returns the metadata that is stored with this server's snapshots.
func (s Server) Facts() map[string]string { return Facts(s.Major) }

// walArchiverStallTimeout is how long PostgreSQL's archiver may make no progress.
const walArchiverStallTimeout = 30 * time.Second

const writeActivityQuery = "SELECT txid_current_snapshot()::text"

// Activity returns a text that changes whenever a writing transaction ends. The WAL position is no substitute: it advances without writes.
func (l Layout) Activity(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	rows, err := l.Ask(ctx, writeActivityQuery)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	return rows[0][0], nil
}

// Cut makes the primary switch to a new WAL segment, and waits until the finished segment is in the spool directory.
func (l Layout) Cut(ctx context.Context) (engine.Cut, error) {
	c, end, err := l.markRestorePoint(ctx, switchWAL)
	if err != nil {
		return c, fmt.Errorf("switch the WAL: %w", err)
	}
	return c, l.awaitWALArchiver(ctx, end, func() bool { return l.isSegmentSpooled(c.Lineage, end) })
}

// markRestorePoint opens a session, fills in the lineage id and time of a Cut (a restore point), and lets finish determine its WAL position.
func (l Layout) markRestorePoint(ctx context.Context, finish func(context.Context, *pglocal.Conn, *engine.Cut) (walSegment, error)) (c engine.Cut, g walSegment, err error) {
	ctx, cancel := context.WithTimeout(ctx, walArchiverStallTimeout)
	defer cancel()
	conn, err := l.Connect(ctx)
	if err != nil {
		return c, g, err
	}
	defer conn.Close()
	if c.Lineage, err = l.Lineage(); err != nil {
		return c, g, err
	}
	c.At = time.Now().UTC().Truncate(time.Microsecond)
	g, err = finish(ctx, conn, &c)
	return c, g, err
}

func (l Layout) awaitWALArchiver(ctx context.Context, g walSegment, done func() bool) error {
	for began := time.Now(); !done(); wait.For(ctx, growingPollInterval(began)) {
		switch spool, err := os.Stat(l.Spool()); {
		case ctx.Err() != nil || err != nil:
			return cmp.Or(ctx.Err(), err)
		case !l.Runs() || min(time.Since(began), time.Since(spool.ModTime()).Abs()) > walArchiverStallTimeout:
			return fmt.Errorf("the PostgreSQL server has not copied segment %s of its WAL to %s; see the service's log for the reason", g, l.Spool())
		}
	}
	return nil
}

// switchWAL commits an empty transaction and switches the WAL segment. Recovery to a point in time needs a later commit to know where to stop.
func switchWAL(ctx context.Context, conn *pglocal.Conn, c *engine.Cut) (end walSegment, err error) {
	if err := conn.Exec(ctx, "SELECT txid_current()"); err != nil {
		return end, err
	}
	if c.Activity, err = conn.Value(ctx, writeActivityQuery); err != nil {
		return end, err
	}
	// PostgreSQL versions disagree on the file name for a position at a segment boundary, so take only the timeline from that name.
	text, err := conn.Value(ctx, "SELECT left(pg_walfile_name(l), 8) || ' ' || div(l - '0/1', $1) FROM pg_switch_wal() l", segmentSize)
	if err == nil {
		_, err = fmt.Sscanf(text, "%X %d", &end.timeline, &end.number)
	}
	c.Segment = end.String()
	return end, err
}

// BaseBackup writes a tar archive of the running primary. Restoring it needs the WAL from a Cut (restore point) before the backup to a Cut after it.
func (s Server) BaseBackup(ctx context.Context, w io.Writer) error {
	if err := s.WriteConf(baseBackupMarkerFile, ""); err != nil {
		return err
	}
	c := s.Command("pg_basebackup", "--pgdata=-", "--format=tar", "--wal-method=none", "--checkpoint=fast", "--no-manifest")
	c.Stdout = w
	return runner.Run(ctx, c)
}

// WAL returns a function that writes a tar archive of the WAL needed to extend a backup chain up to a Cut (restore point). first and last are the
// chain's segments, as in state.Archive. If WAL is missing, the error is engine.ErrGap.
func (l Layout) WAL(first, last string, to engine.Cut) (func(io.Writer) error, error) {
	end, ok := parseWALSegmentName(to.Segment)
	if !ok {
		return nil, fmt.Errorf("%q names no segment", to.Segment)
	}
	notes := map[string]string{chainEndFile: to.Segment, chainTailFile: fmt.Sprintf(chainTailFileFormat, to.Segment, to.Mark)}
	text, history, err := l.readTimelineHistory(end)
	if err != nil {
		return nil, err
	}
	if end.timeline > 1 {
		notes[path.Join(walDir, end.historyFile())] = text
	}
	base, _ := parseWALSegmentName(first)
	head, _ := parseWALSegmentName(last) // an invalid segment name parses as timeline 0, from which no timeline descends
	var needed []walSegment
	if to.Tail == 0 || head != end {
		needed, err = segmentsToExtendChain(base, head, end, history, func(g walSegment) bool { return l.isSegmentAwaitingArchiver(g) || l.isSegmentSpooled(to.Lineage, g) })
	}
	return func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, g := range needed {
			if err := l.addSegmentToTar(out, to.Lineage, g); err != nil {
				return err
			}
		}
		if to.Tail != 0 {
			name, content, err := l.readPartialSegment(end, to.Tail)
			if err == nil {
				err = addFileToTar(out, name, content)
			}
			if err != nil {
				return err
			}
		}
		return finishTarWithFiles(out, notes)
	}, err
}

func (l Layout) readTimelineHistory(of walSegment) (text string, ends []walSegment, err error) {
	if of.timeline <= 1 {
		return "", nil, nil
	}
	b, err := l.readDataFile(path.Join(walDir, of.historyFile()), segmentSize)
	if err == nil {
		ends, err = parseTimelineHistory(string(b))
	}
	return string(b), ends, err
}

func (l Layout) addSegmentToTar(out *tar.Writer, lineage string, g walSegment) error {
	b, err := l.readSegment(lineage, g)
	if err != nil {
		return err
	}
	if len(b) != segmentSize {
		return fmt.Errorf("%w: this node's archived copy of WAL segment %s (in the spool directory) is truncated: it has only %d bytes", engine.ErrGap, g, len(b))
	}
	return addFileToTar(out, path.Join(walDir, g.String()), bytes.TrimRight(b, "\x00"))
}

func addFileToTar(out *tar.Writer, name string, content []byte) error {
	err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now()})
	if err == nil {
		_, err = out.Write(content)
	}
	return err
}

func finishTarWithFiles(out *tar.Writer, notes map[string]string) error {
	for name, text := range notes {
		if err := addFileToTar(out, name, []byte(text)); err != nil {
			return err
		}
	}
	return out.Close()
}
