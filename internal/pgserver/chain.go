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
	"path/filepath"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// A chain is a base backup with all WAL since in its pg_wal. Segments lack the zeros at their ends. It has two more files.
const (
	endFile    = "isonomia_end"    // the name of its last segment
	targetFile = "isonomia_target" // optional: the time to recover to
)

// archiverTimeout is how long PostgreSQL's archiver may make no progress.
const archiverTimeout = 30 * time.Second

// Cut is a point up to which a primary's WAL is in its spool.
type Cut struct {
	Lineage  string
	At       time.Time // every commit until then is included
	Activity string    // what Activity returns until there are further writes
	end      segment
}

// Segment returns the name of the last segment.
func (c Cut) Segment() string { return c.end.String() }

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
func (l Layout) Cut(ctx context.Context) (Cut, error) {
	c, err := l.switchWAL(ctx)
	if err != nil {
		return c, fmt.Errorf("switch the WAL: %w", err)
	}
	for began := time.Now(); !l.hasSpooled(c.Lineage, c.end); wait.For(ctx, pollPause(began)) {
		switch spool, err := os.Stat(l.Spool()); {
		case ctx.Err() != nil || err != nil:
			return c, cmp.Or(ctx.Err(), err)
		case !l.Runs() || min(time.Since(began), time.Since(spool.ModTime()).Abs()) > archiverTimeout:
			return c, fmt.Errorf("the server has not copied segment %s to %s; its log says why", c.end, l.Spool())
		}
	}
	return c, nil
}

// switchWAL first commits an empty transaction. A recovery knows that it has reached a time only by a later commit.
func (l Layout) switchWAL(ctx context.Context) (c Cut, err error) {
	ctx, cancel := context.WithTimeout(ctx, archiverTimeout)
	defer cancel()
	conn, err := l.Connect(ctx)
	if err != nil {
		return c, err
	}
	defer conn.Close()
	if c.Lineage, err = l.Lineage(); err != nil {
		return c, err
	}
	c.At = time.Now().UTC().Truncate(time.Microsecond)
	if err := conn.Exec(ctx, "SELECT txid_current()"); err != nil {
		return c, err
	}
	if c.Activity, err = conn.Value(ctx, askActivity); err != nil {
		return c, err
	}
	// Versions differ on the file of a position between two segments, so only the timeline is taken from its name.
	end, err := conn.Value(ctx, "SELECT left(pg_walfile_name(l), 8) || ' ' || div(l - '0/1', $1) FROM pg_switch_wal() l", segmentSize)
	if err == nil {
		_, err = fmt.Sscanf(end, "%X %d", &c.end.timeline, &c.end.number)
	}
	return c, err
}

// BaseBackup writes a tar archive of the running primary. It needs the WAL from a Cut before it to one after it.
func (s Server) BaseBackup(ctx context.Context, w io.Writer) error {
	c := s.Command("pg_basebackup", "--pgdata=-", "--format=tar", "--wal-method=none", "--checkpoint=fast", "--no-manifest")
	c.Stdout = w
	return runner.Run(ctx, c)
}

// WAL returns the writer of a tar archive that extends a chain to a cut. first and last are as in state.Archive. The
// error may be ErrGap.
func (l Layout) WAL(first, last string, to Cut) (func(io.Writer) error, error) {
	notes := map[string]string{endFile: to.Segment()}
	historyFile := path.Join(walDir, to.end.historyFile())
	if to.end.timeline > 1 {
		text, err := l.readData(historyFile, segmentSize)
		if err != nil {
			return nil, err
		}
		notes[historyFile] = string(text)
	}
	history, err := parseHistory(notes[historyFile])
	if err != nil {
		return nil, err
	}
	base, _ := parseSegment(first)
	head, _ := parseSegment(last) // no timeline descends from that of a wrong name
	needed, err := continuation(base, head, to.end, history, func(g segment) bool { return l.hasSpooled(to.Lineage, g) })
	return func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, g := range needed {
			if err := l.addSegment(out, to.Lineage, g); err != nil {
				return err
			}
		}
		return endTar(out, notes)
	}, err
}

func (l Layout) addSegment(out *tar.Writer, lineage string, g segment) error {
	b, err := statedir.ReadFile(l.spooled(lineage, g), segmentSize)
	if err != nil {
		return err
	}
	if len(b) != segmentSize {
		return fmt.Errorf("%w: segment %s in the spool has only %d bytes", ErrGap, g, len(b))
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

// Target returns the writer of a tar archive that makes a chain recover to a time.
func Target(at time.Time) func(io.Writer) error {
	return func(w io.Writer) error {
		return endTar(tar.NewWriter(w), map[string]string{targetFile: at.UTC().Format(time.RFC3339Nano)})
	}
}

// SetTarget is Target for a chain that is unpacked.
func SetTarget(p activate.Payload, at time.Time) error {
	return durable.WriteFile(filepath.Join(p.Dir, targetFile), []byte(at.UTC().Format(time.RFC3339Nano)), 0o600)
}
