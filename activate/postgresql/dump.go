package postgresql

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// A payload's files. The first three are pg_dump's sections: pre-data, data and post-data.
const (
	beforeFile     = "1-before.sql"
	rowsFile       = "2-rows.sql"
	afterFile      = "3-after.sql"
	propertiesFile = "database.json"

	lockWait = "10min"    // for a table that a schema change or a prepared transaction has locked
	key      = "isonomia" // of \restrict while dumping: the lines are dropped
)

// Dump runs pg_dump on the snapshot of a transaction in which the server computes the fingerprint.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	c, err := m.find(ctx, in)
	if err == nil && !c.before { // a database that is not adopted yet is only read
		err = c.mark(ctx)
	}
	if err != nil {
		return activate.Payload{}, err
	}
	if in.Known && c.absent() {
		return activate.Payload{}, c.lost(in)
	}
	name := c.state()
	if name == "" || final && c.has("") {
		return activate.Payload{}, fmt.Errorf("dump database %q: it is absent, or not stopped", c.name)
	}
	var p activate.Payload
	err = c.admit(ctx, name, func() (err error) {
		p, err = dump(ctx, c.server, name, dir)
		return err
	})
	if err == nil && name != c.name {
		_, err = c.ask(ctx, setMark(name, markHolds, dbserver.Digest(p.Facts)))
	}
	if err != nil {
		return activate.Payload{}, fmt.Errorf("dump database %q: %w", name, err)
	}
	_ = c.tidy(ctx, time.Now().Add(-keepOld)) // the next one tries again
	return p, nil
}

func dump(ctx context.Context, s server, name, dir string) (activate.Payload, error) {
	d, err := s.dumper(ctx)
	if err != nil {
		return activate.Payload{}, err
	}
	restrict, err := d.restricts(ctx)
	if err != nil {
		return activate.Payload{}, err
	}
	t, err := begin(ctx, s, name)
	if err != nil {
		return activate.Payload{}, err
	}
	objects := newInventory()
	working, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var work sync.WaitGroup
	section := map[string]string{beforeFile: "pre-data", rowsFile: "data", afterFile: "post-data"}
	var rows int64
	dumps := func(objects *inventory, files ...string) {
		work.Go(func() {
			for _, file := range files {
				n, err := d.pgDump(working, name, filepath.Join(dir, file), t.snapshot, restrict, objects, section[file])
				if err != nil {
					fail(err)
					return
				}
				if file == rowsFile {
					rows = n
				}
			}
		})
	}
	dumps(nil, rowsFile)
	dumps(objects, beforeFile, afterFile)
	p, facts, err := t.look()
	work.Wait()
	if err := errors.Join(err, context.Cause(working)); err != nil {
		return activate.Payload{}, errors.Join(err, t.end())
	}
	if err := t.finish(facts); err != nil {
		return activate.Payload{}, err
	}
	// There may be more: rows that belong to an extension.
	if want, _ := strconv.ParseInt(facts["rows"], 10, 64); rows < want {
		return activate.Payload{}, fmt.Errorf("the dump has %d rows, the database %d", rows, want)
	}
	objects.setFacts(facts, d.versions())
	return activate.Payload{Dir: dir, Facts: facts, Server: "postgresql " + d.release, Schema: objects.schema()},
		errors.Join(d.checkSyntax(filepath.Join(dir, beforeFile)), d.checkSyntax(filepath.Join(dir, afterFile)), suitHeaders(dir, d.major), p.write(filepath.Join(dir, propertiesFile)))
}

// fingerprint returns what Dump gives as facts, of a database that nobody writes to.
func fingerprint(ctx context.Context, s server, name string) (map[string]string, error) {
	d, err := s.dumper(ctx)
	if err != nil {
		return nil, err
	}
	t, err := begin(ctx, s, name)
	if err != nil {
		return nil, err
	}
	objects := newInventory()
	said := make(chan error, 1)
	go func() {
		c := d.pgDumpCommand(name, t.snapshot, "pre-data", "post-data")
		r, w := io.Pipe()
		c.Stdout = w
		go func() { w.CloseWithError(runner.Run(ctx, c)) }()
		_, err := copyDump(io.Discard, r, objects)
		said <- err
		r.Close()
	}()
	_, facts, err := t.look()
	if err := errors.Join(err, <-said, t.end()); err != nil {
		return nil, err
	}
	objects.setFacts(facts, d.versions())
	return facts, nil
}

func (s server) pgDumpCommand(name, snapshot string, sections ...string) runner.Command {
	c := s.command(name, "pg_dump", "--format=plain", "--snapshot="+snapshot, "--no-password", "--no-tablespaces", "--lock-wait-timeout="+lockWait)
	for _, section := range sections {
		c.Args = append(c.Args, "--section="+section)
	}
	c.Env = slices.DeleteFunc(c.Env, func(e string) bool { return strings.HasPrefix(e, "PGCLIENTENCODING=") }) // bytes stay what they are
	c.Timeout = dbserver.LoadTimeout
	return c
}

// pgDump dumps a section to path, and adds the section's objects to inventory.
func (s server) pgDump(ctx context.Context, name, path, snapshot string, restrict bool, objects *inventory, section string) (rows int64, err error) {
	c := s.pgDumpCommand(name, snapshot, section)
	if restrict {
		c.Args = append(c.Args, "--restrict-key="+key)
	}
	err = runner.Into(ctx, c, path, func(w io.Writer, r io.Reader) (err error) {
		rows, err = copyDump(w, r, objects)
		return err
	})
	if err != nil {
		return 0, err
	}
	return rows, trim(path)
}

// copyDump copies a dump without the programs' versions in its header, so that equal states give equal dumps. If inventory is not
// nil, it gets a line for each object and for each grant. Otherwise the dump is the data section, and copyDump counts its rows.
func copyDump(w io.Writer, r io.Reader, objects *inventory) (rows int64, err error) {
	in, out := bufio.NewReaderSize(r, 1<<16), bufio.NewWriterSize(w, 1<<16)
	copying := false
	for header, start := true, true; ; {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return 0, err
		}
		header = header && (len(line) == 1 || line[0] == '-' || line[0] == '\\')
		drops := header && (bytes.HasPrefix(line, []byte(`\restrict `)) || bytes.HasPrefix(line, []byte("-- Dumped ")))
		switch {
		case objects != nil:
			objects.add(line, start)
		case !start: // the rest of a long line
		case copying && string(line) == "\\.\n":
			copying = false
		case copying:
			rows++
		default:
			copying = bytes.HasPrefix(line, []byte("COPY ")) && bytes.HasSuffix(line, []byte(" FROM stdin;\n"))
		}
		if !drops {
			if _, err := out.Write(line); err != nil {
				return 0, err
			}
		}
		start = err == nil
	}
	return rows, out.Flush()
}

const complete = "-- PostgreSQL database dump complete\n--\n"

// trim checks that a dump has its final comment, and drops the \unrestrict line after it.
func trim(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	from := max(0, fi.Size()-int64(len(complete))-200)
	tail, err := io.ReadAll(io.NewSectionReader(f, from, 1<<10))
	if err != nil {
		return err
	}
	at := bytes.LastIndex(tail, []byte(complete))
	if at < 0 {
		return fmt.Errorf("the dump %s is not complete: its last line is missing", filepath.Base(path))
	}
	return f.Truncate(from + int64(at+len(complete)))
}

// restricts reports whether pg_dump supports \restrict, which keeps a dump from running programs where it is loaded.
func (s server) restricts(ctx context.Context) (bool, error) {
	out, err := runner.Output(ctx, s.command("postgres", "pg_dump", "--help"))
	return strings.Contains(out, "--restrict-key"), err
}
