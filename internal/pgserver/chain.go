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
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// A chain is a base backup with all WAL since in its pg_wal. Segments lack the zeros at their ends. endFile names the last whole one.
const endFile = engine.EndFile

var _ activate.Archiver = (*Module)(nil)

// Spool implements activate.Archiver.
func (m *Module) Spool(stateDir string) engine.Spool { return Layout(stateDir) }

// ChainSource implements activate.Archiver.
func (m *Module) ChainSource(ctx context.Context, in activate.Instance) (engine.ChainSource, error) {
	return Open(ctx, in)
}

// Facts returns those of the server's chains.
func (s Server) Facts() map[string]string { return Facts(s.Major) }

// archiverTimeout is how long PostgreSQL's archiver may make no progress.
const archiverTimeout = 30 * time.Second

const askActivity = "SELECT txid_current_snapshot()::text"

// Activity returns a text that changes when a transaction that has written ends. Positions in the WAL change by themselves.
func (l Layout) Activity(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	rows, err := l.Ask(ctx, askActivity)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	return rows[0][0], nil
}

// Cut ends the primary's present segment, and waits until it is in the spool.
func (l Layout) Cut(ctx context.Context) (engine.Cut, error) {
	c, end, err := l.cutBy(ctx, switchWAL)
	if err != nil {
		return c, fmt.Errorf("switch the WAL: %w", err)
	}
	return c, l.awaitArchiver(ctx, end, func() bool { return l.hasSpooled(c.Lineage, end) })
}

// cutBy begins a cut, and has finish complete it in a session.
func (l Layout) cutBy(ctx context.Context, finish func(context.Context, *pglocal.Conn, *engine.Cut) (segment, error)) (c engine.Cut, g segment, err error) {
	ctx, cancel := context.WithTimeout(ctx, archiverTimeout)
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

func (l Layout) awaitArchiver(ctx context.Context, g segment, done func() bool) error {
	for began := time.Now(); !done(); wait.For(ctx, pollPause(began)) {
		switch spool, err := os.Stat(l.Spool()); {
		case ctx.Err() != nil || err != nil:
			return cmp.Or(ctx.Err(), err)
		case !l.Runs() || min(time.Since(began), time.Since(spool.ModTime()).Abs()) > archiverTimeout:
			return fmt.Errorf("the PostgreSQL server has not copied segment %s of its WAL to %s; see the service's log for the reason", g, l.Spool())
		}
	}
	return nil
}

// switchWAL first commits an empty transaction. A recovery knows that it has reached a time only by a later commit.
func switchWAL(ctx context.Context, conn *pglocal.Conn, c *engine.Cut) (end segment, err error) {
	if err := conn.Exec(ctx, "SELECT txid_current()"); err != nil {
		return end, err
	}
	if c.Activity, err = conn.Value(ctx, askActivity); err != nil {
		return end, err
	}
	// Versions differ on the file of a position between two segments, so only the timeline is taken from its name.
	text, err := conn.Value(ctx, "SELECT left(pg_walfile_name(l), 8) || ' ' || div(l - '0/1', $1) FROM pg_switch_wal() l", segmentSize)
	if err == nil {
		_, err = fmt.Sscanf(text, "%X %d", &end.timeline, &end.number)
	}
	c.Segment = end.String()
	return end, err
}

// BaseBackup writes a tar archive of the running primary. It needs the WAL from a Cut before it to one after it.
func (s Server) BaseBackup(ctx context.Context, w io.Writer) error {
	if err := s.WriteConf(copyingFile, ""); err != nil {
		return err
	}
	c := s.Command("pg_basebackup", "--pgdata=-", "--format=tar", "--wal-method=none", "--checkpoint=fast", "--no-manifest")
	c.Stdout = w
	return runner.Run(ctx, c)
}

// WAL returns the writer of a tar archive that extends a chain to a cut. first and last are as in state.Archive. The
// error may be engine.ErrGap.
func (l Layout) WAL(first, last string, to engine.Cut) (func(io.Writer) error, error) {
	end, ok := parseSegment(to.Segment)
	if !ok {
		return nil, fmt.Errorf("%q names no segment", to.Segment)
	}
	notes := map[string]string{endFile: to.Segment, tailFile: fmt.Sprintf(tailNote, to.Segment, to.Mark)}
	text, history, err := l.history(end)
	if err != nil {
		return nil, err
	}
	if end.timeline > 1 {
		notes[path.Join(walDir, end.historyFile())] = text
	}
	base, _ := parseSegment(first)
	head, _ := parseSegment(last) // no timeline descends from that of a wrong name
	var needed []segment
	if to.Tail == 0 || head != end {
		needed, err = continuation(base, head, end, history, func(g segment) bool { return l.awaitsSpool(g) || l.hasSpooled(to.Lineage, g) })
	}
	return func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, g := range needed {
			if err := l.addSegment(out, to.Lineage, g); err != nil {
				return err
			}
		}
		if to.Tail != 0 {
			name, content, err := l.readTail(end, to.Tail)
			if err == nil {
				err = addFile(out, name, content)
			}
			if err != nil {
				return err
			}
		}
		return endTar(out, notes)
	}, err
}

// history returns the history file of a segment's timeline, and what parseHistory makes of it.
func (l Layout) history(of segment) (text string, ends []segment, err error) {
	if of.timeline <= 1 {
		return "", nil, nil
	}
	b, err := l.readData(path.Join(walDir, of.historyFile()), segmentSize)
	if err == nil {
		ends, err = parseHistory(string(b))
	}
	return string(b), ends, err
}

func (l Layout) addSegment(out *tar.Writer, lineage string, g segment) error {
	b, err := l.readSegment(lineage, g)
	if err != nil {
		return err
	}
	if len(b) != segmentSize {
		return fmt.Errorf("%w: this node's archived copy of WAL segment %s (in the spool directory) is truncated: it has only %d bytes", engine.ErrGap, g, len(b))
	}
	return addFile(out, path.Join(walDir, g.String()), bytes.TrimRight(b, "\x00"))
}

func addFile(out *tar.Writer, name string, content []byte) error {
	err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now()})
	if err == nil {
		_, err = out.Write(content)
	}
	return err
}

func endTar(out *tar.Writer, notes map[string]string) error {
	for name, text := range notes {
		if err := addFile(out, name, []byte(text)); err != nil {
			return err
		}
	}
	return out.Close()
}
