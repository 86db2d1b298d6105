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

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// dumper is a server with the pg_dump that suits it best.
type dumper struct {
	server
	release       string // of the server, as "15.8"
	major, client int    // the major versions of the server and of pg_dump
}

const askRelease = `SELECT json_build_array(n / 10000 || '.' || n % 10000) FROM CAST(current_setting('server_version_num') AS int) n;`

// dumper chooses the pg_dump of the server's major version, or else the nearest newer one. pg_dump refuses newer servers,
// and writes SQL for its own version.
func (s server) dumper(ctx context.Context) (dumper, error) {
	release, err := s.names(ctx, askRelease)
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
		case err != nil && dir == s.dirs[0]: // the model names it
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
		return dumper{}, errors.Join(best.lacking(), others)
	}
	if best.major >= 14 { // a query ends with its client
		best.options += " -c client_connection_check_interval=1s"
	}
	best.version = best.major
	return best, nil
}

func (d dumper) lacking() error {
	return fmt.Errorf("this node lacks pg_dump of PostgreSQL %d, the server's version: install it, or specify its directory in the setting %s", d.major, types.PostgreSQLPrograms)
}

// versions is the fact `version`.
func (d dumper) versions() string { return fmt.Sprintf("%d/%d", d.major, d.client) }

// newSyntax is what pg_dump writes from a version on, also for the objects of older servers, which cannot read it.
var newSyntax = map[int]*regexp.Regexp{
	16: regexp.MustCompile(`(?m)^CREATE SUBSCRIPTION .*run_as_owner`),
	18: regexp.MustCompile(`(?m)^(    |ALTER TABLE .* ADD )NOT NULL \S`),
}

// checkSyntax returns an error if the server could not load the definitions in a file of a newer pg_dump.
func (d dumper) checkSyntax(path string) error {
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
		for since, syntax := range newSyntax {
			if d.major < since && syntax.Match(e.bare) {
				name, _, _ := strings.Cut(strings.TrimPrefix(string(e.text), "-- Name: "), "; Type: ")
				tooNew = fmt.Errorf("the snapshot could not be restored later, because %s %q is dumped by pg_dump %d in a syntax that is too new for the server; %w", strings.ToLower(e.kind), name, d.client, d.lacking())
			}
		}
	})
	return errors.Join(err, tooNew)
}

const (
	timeoutLine  = "\nSET transaction_timeout = 0;\n" // in the header of each dump from timeoutSince on
	timeoutSince = 17
	commentedOut = "\n-- " // overwrites the start of that line
	maxHeader    = 512     // bytes up to that line's end
)

// suitHeaders turns the setting that a payload's own server does not know into a comment. major is 0 if it is unknown.
func suitHeaders(dir string, major int) error {
	if major >= timeoutSince {
		return nil
	}
	for _, file := range []string{beforeFile, rowsFile, afterFile, plainFile} {
		if err := suitHeader(filepath.Join(dir, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func suitHeader(path string) error {
	r, err := os.Open(path)
	if err != nil {
		return err
	}
	defer r.Close()
	header, err := io.ReadAll(io.LimitReader(r, maxHeader))
	at := bytes.Index(header, []byte(timeoutLine))
	if err != nil || at < 0 {
		return err
	}
	if fi, err := os.Lstat(path); err != nil || !fi.Mode().IsRegular() { // an archive may hold a link
		return errors.Join(err, fmt.Errorf("%s in the snapshot is not a regular file", filepath.Base(path)))
	}
	w, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = w.WriteAt([]byte(commentedOut), int64(at))
	return errors.Join(err, w.Close())
}
