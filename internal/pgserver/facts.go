package pgserver

import (
	"context"
	"debug/elf"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// shipped are the extensions that come with one version of PostgreSQL or another.
var shipped = strings.Fields(`adminpack amcheck autoinc bloom btree_gin btree_gist citext cube dblink dict_int dict_xsyn earthdistance file_fdw
	fuzzystrmatch hstore insert_username intagg intarray isn lo ltree moddatetime old_snapshot pageinspect pg_buffercache pg_freespacemap
	pg_logicalinspect pg_prewarm pg_stat_statements pg_surgery pg_trgm pg_visibility pg_walinspect pgcrypto pgrowlocks pgstattuple plpgsql
	postgres_fdw refint seg sslinfo tablefunc tcn tsm_system_rows tsm_system_time unaccent uuid-ossp xml2`)

// Installations describes the servers in the usual places. It starts programs only when their files have changed.
func Installations(ctx context.Context) (all []types.Installation) {
	for _, dir := range serverDirs("") {
		p, err := programsIn(ctx, dir)
		if err == nil && !slices.ContainsFunc(all, func(x types.Installation) bool { return x.Major == p.Major }) {
			all = append(all, types.Installation{Major: p.Major, Collation: collationLibrary(ctx), Extensions: p.extensions(), ICU: p.icu()})
		}
	}
	return all
}

// extensions returns those that were added to the installation. pg_config would know where they are, but is often not installed.
func (p Programs) extensions() (names []string) {
	major := strconv.Itoa(p.Major)
	for _, share := range []string{p.Bin + "/../share", p.Bin + "/../share/postgresql", p.Bin + "/../share/pgsql", "/usr/share/postgresql/" + major, "/usr/share/postgresql" + major} {
		files, err := os.ReadDir(filepath.Join(share, "extension"))
		for _, f := range files {
			if name, ok := strings.CutSuffix(f.Name(), ".control"); ok && !strings.Contains(name, "--") && !slices.Contains(shipped, name) {
				names = append(names, name)
			}
		}
		if err == nil {
			break
		}
	}
	return names
}

// icu returns the version of that library, as "ICU 72"; "" if the server has none, or has it built in.
func (p Programs) icu() string {
	if version, linked := p.library("libicui18n.so."); linked {
		return "ICU " + version
	}
	return ""
}

// library returns the rest of the name of a library that the server is linked with.
func (p Programs) library(prefix string) (rest string, linked bool) {
	f, err := elf.Open(filepath.Join(p.Bin, "postgres"))
	if err != nil {
		return "", false
	}
	defer f.Close()
	names, _ := f.ImportedLibraries() // then there are none
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return rest, true
		}
	}
	return "", false
}

// libc is the last answer of getconf, which is upgraded with the C library.
var libc struct {
	sync.Mutex
	version string
	of      time.Time
}

// collationLibrary returns the machine's C library, as "glibc 2.36"; "" if it is unknown.
func collationLibrary(ctx context.Context) string {
	if loaders, _ := filepath.Glob("/lib/libc.musl-*"); len(loaders) > 0 { // the pattern is valid
		return "musl" // all its versions sort by code point
	}
	libc.Lock()
	defer libc.Unlock()
	program, _ := runner.Find("getconf") // then Stat fails
	if file, err := os.Stat(program); err == nil && !file.ModTime().Equal(libc.of) {
		if said, err := runner.Output(ctx, runner.Command{Program: program, Args: []string{"GNU_LIBC_VERSION"}, User: runner.Nobody()}); err == nil {
			libc.version, libc.of = strings.TrimSpace(said), file.ModTime()
		}
	}
	return libc.version
}

var _ activate.ServerVersioner = (*Module)(nil)

// ServerVersion implements activate.ServerVersioner.
func (m *Module) ServerVersion(ctx context.Context, settings map[string]string) (string, error) {
	p, err := FindPrograms(ctx, types.PostgreSQLPrograms.In(settings), pglocal.Major(types.PostgreSQLVersion.In(settings)))
	if err != nil {
		return "", err
	}
	return p.Version(), nil
}

// ServerFile implements activate.ServerVersioner.
func (m *Module) ServerFile(settings map[string]string) string {
	if dir := types.PostgreSQLPrograms.In(settings); dir != "" {
		return filepath.Join(dir, "postgres")
	}
	return ""
}
