package pgserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Programs describes one installation of the PostgreSQL server.
type Programs struct {
	Bin     string // directory of the executables
	Major   int
	Release string // the full version, for example "15.8"
}

// Version returns the product name and release, such as "postgresql 15.8", in the form that snapshots record.
func (p Programs) Version() string { return types.ProductPostgreSQL + " " + p.Release }

// postgresBinDirs returns the directories that contain a postgres executable: named first, if given, then the machine's installations, newest first.
func postgresBinDirs(named string) (dirs []string) {
	for _, dir := range slices.Concat([]string{named}, pglocal.Installed(), filepath.SplitList(runner.Path)) {
		program, err := filepath.EvalSymlinks(filepath.Join(dir, "postgres"))
		if err == nil && filepath.IsAbs(dir) && !slices.Contains(dirs, filepath.Dir(program)) {
			dirs = append(dirs, filepath.Dir(program))
		}
	}
	return dirs
}

// Available returns an error if no PostgreSQL server is installed in the usual directories of this machine.
func Available() error {
	if len(postgresBinDirs("")) == 0 {
		return errors.New("the program postgres is not installed")
	}
	return nil
}

// FindPrograms returns the installation of a major version, or the first one found if major is 0. It searches the directory named first.
func FindPrograms(ctx context.Context, named string, major int) (Programs, error) {
	if _, err := os.Stat(filepath.Join(named, "postgres")); named != "" && major == 0 && err != nil {
		return Programs{}, fmt.Errorf("setting %s: %w", types.PostgreSQLPrograms, err)
	}
	others := ""
	for _, dir := range postgresBinDirs(named) {
		switch p, err := inspectInstallation(ctx, dir); {
		case major == 0 || p.Major == major:
			return p, err
		case err != nil:
			others += fmt.Sprintf("; %s: %v", dir, err)
		default:
			others += fmt.Sprintf("; %s has version %d", dir, p.Major)
		}
	}
	wanted := "PostgreSQL"
	if major != 0 {
		wanted += fmt.Sprint(" ", major)
	}
	return Programs{}, fmt.Errorf("this node lacks the server programs of %s: install them, or specify their directory in the setting %s%s", wanted, types.PostgreSQLPrograms, others)
}

// programsCache maps each directory to its cachedPrograms, so that a switchover need not wait for postgres --version.
var programsCache sync.Map

type cachedPrograms struct {
	Programs
	file os.FileInfo
}

func inspectInstallation(ctx context.Context, dir string) (Programs, error) {
	program := filepath.Join(dir, "postgres")
	file, err := os.Stat(program)
	if err != nil {
		return Programs{}, err
	}
	known, _ := programsCache.Load(dir)
	if a, ok := known.(cachedPrograms); ok && os.SameFile(a.file, file) && a.file.ModTime().Equal(file.ModTime()) {
		return a.Programs, nil
	}
	said, err := runner.Output(ctx, runner.Command{Program: program, Dirs: []string{dir}, Args: []string{"--version"}, User: runner.Nobody(), View: &runner.View{}})
	if err != nil {
		return Programs{}, err
	}
	p, err := parseRelease(dir, said)
	if err == nil {
		programsCache.Store(dir, cachedPrograms{p, file})
	}
	return p, err
}

func parseRelease(dir, said string) (Programs, error) {
	p := Programs{Bin: dir, Major: pglocal.Major(said), Release: types.FindVersion(said)}
	if p.Major < types.OldestPostgreSQL {
		return Programs{}, fmt.Errorf("%s is older than version %d", filepath.Join(dir, "postgres"), types.OldestPostgreSQL)
	}
	return p, nil
}
