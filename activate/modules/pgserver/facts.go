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
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var bundledExtensions = strings.Fields(`adminpack amcheck autoinc bloom btree_gin btree_gist citext cube dblink dict_int dict_xsyn earthdistance file_fdw
	fuzzystrmatch hstore insert_username intagg intarray isn lo ltree moddatetime old_snapshot pageinspect pg_buffercache pg_freespacemap
	pg_logicalinspect pg_prewarm pg_stat_statements pg_surgery pg_trgm pg_visibility pg_walinspect pgcrypto pgrowlocks pgstattuple plpgsql
	postgres_fdw refint seg sslinfo tablefunc tcn tsm_system_rows tsm_system_time unaccent uuid-ossp xml2`)

// Installations describes the PostgreSQL installations in the usual directories. It runs their programs only if the files have changed.
func Installations(ctx context.Context) (all []types.Installation) {
	for _, dir := range postgresBinDirs("") {
		p, err := inspectInstallation(ctx, dir)
		if err == nil && !slices.ContainsFunc(all, func(x types.Installation) bool { return x.Major == p.Major }) {
			all = append(all, types.Installation{Major: p.Major, Collation: collationLibrary(ctx), Extensions: p.thirdPartyExtensions(), ICU: p.icuVersion()})
		}
	}
	return all
}

// thirdPartyExtensions returns the third-party extensions of an installation. It guesses their directory, because pg_config is often not installed.
func (p Programs) thirdPartyExtensions() (names []string) {
	major := strconv.Itoa(p.Major)
	for _, share := range []string{p.Bin + "/../share", p.Bin + "/../share/postgresql", p.Bin + "/../share/pgsql", "/usr/share/postgresql/" + major, "/usr/share/postgresql" + major} {
		files, err := os.ReadDir(filepath.Join(share, "extension"))
		for _, f := range files {
			if name, ok := strings.CutSuffix(f.Name(), ".control"); ok && !strings.Contains(name, "--") && !slices.Contains(bundledExtensions, name) {
				names = append(names, name)
			}
		}
		if err == nil {
			break
		}
	}
	return names
}

// icuVersion returns the version of the server's ICU library, such as "ICU 72", or "" if ICU is absent or linked statically.
func (p Programs) icuVersion() string {
	if version, linked := p.linkedLibrarySuffix("libicui18n.so."); linked {
		return "ICU " + version
	}
	return ""
}

// linkedLibrarySuffix finds a shared library of the postgres executable whose name starts with prefix, and returns the rest of the name.
func (p Programs) linkedLibrarySuffix(prefix string) (rest string, linked bool) {
	f, err := elf.Open(filepath.Join(p.Bin, "postgres"))
	if err != nil {
		return "", false
	}
	defer f.Close()
	names, _ := f.ImportedLibraries() // an error is treated as having no libraries
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			return rest, true
		}
	}
	return "", false
}

var libcVersionCache struct {
	sync.Mutex
	version string
	of      time.Time
}

// collationLibrary returns the machine's C library, such as "glibc 2.36", or "" if it is unknown.
func collationLibrary(ctx context.Context) string {
	if loaders, _ := filepath.Glob("/lib/libc.musl-*"); len(loaders) > 0 { // the error is ignored, because Glob fails only for an invalid pattern
		return "musl" // no version is needed, because all versions of musl sort by code point
	}
	libcVersionCache.Lock()
	defer libcVersionCache.Unlock()
	program, _ := runner.Find("getconf") // if getconf is missing, Stat fails below
	if file, err := os.Stat(program); err == nil && !file.ModTime().Equal(libcVersionCache.of) {
		if said, err := runner.Output(ctx, runner.Command{Program: program, Args: []string{"GNU_LIBC_VERSION"}, User: runner.Nobody()}); err == nil {
			libcVersionCache.version, libcVersionCache.of = strings.TrimSpace(said), file.ModTime()
		}
	}
	return libcVersionCache.version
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
