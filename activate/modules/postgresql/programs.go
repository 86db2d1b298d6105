package postgresql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// dumper is a server together with the pg_dump version that best matches it.
type dumper struct {
	server
	release       string // the server's version, such as "15.8"
	major, client int    // the major versions of the server and of pg_dump
}

const versionQuery = `SELECT json_build_array(n / 10000 || '.' || n % 10000) FROM CAST(current_setting('server_version_num') AS int) n;`

// choosePgDump chooses the pg_dump of the server's major version, or else the nearest newer one. pg_dump refuses newer servers,
// and writes SQL for its own version.
func (s server) choosePgDump(ctx context.Context) (dumper, error) {
	release, err := s.names(ctx, versionQuery)
	if err != nil {
		return dumper{}, err
	}
	best := dumper{release: strings.Join(release, "")}
	best.major = pglocal.Major(best.release)
	var others error
	for _, dir := range slices.Concat(s.dirs, filepath.SplitList(runner.Path)) {
		program, err := runner.Find("pg_dump", dir)
		if err != nil || filepath.Dir(program) != filepath.Clean(dir) {
			continue
		}
		candidate := s
		candidate.dirs = append([]string{dir}, slices.DeleteFunc(slices.Clone(s.dirs), func(d string) bool { return d == dir })...)
		said, err := runner.Output(ctx, candidate.command("postgres", "pg_dump", "--version"))
		switch client := pglocal.Major(said); {
		case err != nil && dir == s.dirs[0]: // the service's settings name this directory explicitly, so report the error
			return dumper{}, err
		case err != nil:
			others = errors.Join(others, err)
		case client < best.major:
			others = errors.Join(others, fmt.Errorf("%s is version %d", program, client))
		case best.client == 0 || client < best.client:
			best.server, best.client = candidate, client
		}
		if best.client == best.major {
			break
		}
	}
	if best.client == 0 {
		return dumper{}, errors.Join(best.missingPgDumpError(), others)
	}
	if best.major >= 14 { // the server then cancels a query when its client dies
		best.options += " -c client_connection_check_interval=1s"
	}
	best.version = best.major
	return best, nil
}

func (d dumper) missingPgDumpError() error {
	return fmt.Errorf("this node lacks pg_dump of PostgreSQL %d, the server's version: install it, or specify its directory in the setting %s", d.major, types.PostgreSQLPrograms)
}

// versionFact returns the value of dbserver.FactVersion: the major versions of the server and of pg_dump.
func (d dumper) versionFact() string { return fmt.Sprintf("%d/%d", d.major, d.client) }

// newPgDumpSyntaxByVersion matches, by version, SQL that pg_dump writes from that version on even for older servers, which cannot load it.
var newPgDumpSyntaxByVersion = map[int]*regexp.Regexp{
	16: regexp.MustCompile(`(?m)^CREATE SUBSCRIPTION .*run_as_owner`),
	18: regexp.MustCompile(`(?m)^(    |ALTER TABLE .* ADD )NOT NULL \S`),
}

// checkServerCanLoad returns an error if the server could not load the definitions in a file of a newer pg_dump.
func (d dumper) checkServerCanLoad(path string) error {
	if d.client == d.major {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	var tooNew error
	_, err = entries(f, func(e entry) {
		for since, syntax := range newPgDumpSyntaxByVersion {
			if d.major < since && syntax.Match(e.bare) {
				name, _, _ := strings.Cut(strings.TrimPrefix(string(e.text), "-- Name: "), "; Type: ")
				tooNew = fmt.Errorf("the snapshot could not be restored later, because %s %q is dumped by pg_dump %d in a syntax that is too new for the server; %w", strings.ToLower(e.kind), name, d.client, d.missingPgDumpError())
			}
		}
	})
	return errors.Join(err, tooNew)
}

const (
	transactionTimeoutLine    = "\nSET transaction_timeout = 0;\n" // pg_dump writes this line into each dump's header, from transactionTimeoutVersion on
	transactionTimeoutVersion = 17
	commentedOutLinePrefix    = "\n-- " // overwrites the start of transactionTimeoutLine, to comment it out
	maxDumpHeaderBytes        = 512     // transactionTimeoutLine ends within this many bytes of a dump's start
)

// adaptDumpHeaders comments out transaction_timeout in a dump if the payload's server does not know it. major is 0 if unknown.
func adaptDumpHeaders(dir string, major int) error {
	if major >= transactionTimeoutVersion {
		return nil
	}
	for _, file := range []string{beforeFile, rowsFile, afterFile, plainFile} {
		if err := adaptDumpHeader(filepath.Join(dir, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func adaptDumpHeader(path string) error {
	r, err := os.Open(path)
	if err != nil {
		return err
	}
	defer r.Close()
	header, err := io.ReadAll(io.LimitReader(r, maxDumpHeaderBytes))
	at := bytes.Index(header, []byte(transactionTimeoutLine))
	if err != nil || at < 0 {
		return err
	}
	if fi, err := os.Lstat(path); err != nil || !fi.Mode().IsRegular() { // an imported archive may contain a symlink here
		return errors.Join(err, fmt.Errorf("%s in the snapshot is not a regular file", filepath.Base(path)))
	}
	w, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = w.WriteAt([]byte(commentedOutLinePrefix), int64(at))
	return errors.Join(err, w.Close())
}
