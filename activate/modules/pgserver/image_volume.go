package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

// dataPathFile is the file that records the path of PGDATA within the volume from which the replicated server took its data.
const dataPathFile = "place"

var _ activate.VolumeServer = (*Module)(nil)

// CheckVolume implements activate.VolumeServer.
func (m *Module) CheckVolume(ctx context.Context, in activate.Instance, dir string) error {
	s, err := Open(ctx, in)
	if err != nil || s.isUninitializedVolume(dir) {
		return err
	}
	if dir, err = s.findDataDir(dir); err != nil {
		return err
	}
	if spaces, _ := os.ReadDir(filepath.Join(dir, "pg_tblspc")); len(spaces) > 0 {
		return errors.New("the PostgreSQL data has tablespaces, which replicas do not support: move the tables to pg_default, and drop the tablespaces")
	}
	if _, err := os.Readlink(filepath.Join(dir, walDir)); err == nil {
		return fmt.Errorf("%s in the data directory is a symbolic link: stop the server, and replace the link with the directory that it points to", walDir)
	}
	version, err := statedir.ReadFile(filepath.Join(dir, versionFile), maxSmallFileBytes)
	return cmp.Or(err, s.checkImageMatchesDataVersion(pglocal.Major(string(version))))
}

func (s Server) isUninitializedVolume(dir string) bool {
	return s.image != nil && firstFileOutsideSubdir(dir, "") == "" && !isPostgresDataDir(filepath.Join(dir, s.image.dataPath))
}

func isPostgresDataDir(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, versionFile))
	return !errors.Is(err, fs.ErrNotExist)
}

func (s Server) findDataDir(dir string) (string, error) {
	if s.image == nil || isPostgresDataDir(dir) {
		return dir, nil
	}
	if other := firstFileOutsideSubdir(dir, s.image.dataPath); other != "" {
		return "", fmt.Errorf("the volume has %.200q outside the data directory %s, and replicas keep only the data directory: move the file", other, s.image.DataDir)
	}
	data := filepath.Join(statedir.RealPath(dir), s.image.dataPath)
	if resolved, err := filepath.EvalSymlinks(data); err != nil || resolved != data {
		return "", fmt.Errorf("the volume has no directory %q, or has a symbolic link in its place", s.image.dataPath)
	}
	return data, nil
}

// firstFileOutsideSubdir returns a regular, non-hidden file in dir that is not below place, or "" if there is none.
func firstFileOutsideSubdir(dir, place string) (found string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error { // an unreadable entry counts as a file
		skipped := name == place || name != "." && strings.HasPrefix(path.Base(name), ".")
		switch {
		case err != nil || e.Type().IsRegular() && !skipped:
			found = name
			return fs.SkipAll
		case e.IsDir() && skipped:
			return fs.SkipDir
		}
		return nil
	})
	return found
}

// FillVolume implements activate.VolumeServer. It omits the replication slots, which without Isonomia would keep WAL until the disk is full.
func (m *Module) FillVolume(stateDir, dir string) error {
	l := Layout(stateDir)
	if role, err := l.Role(); err != nil || role != engine.Primary || l.Runs() {
		return cmp.Or(err, errors.New("the PostgreSQL data cannot be moved back into the service's volume, because the server is still running or this copy is not a primary's: start the service with replicas again first"))
	}
	place, err := os.ReadFile(l.Conf(dataPathFile))
	if err != nil {
		return err
	}
	data := filepath.Join(dir, string(place))
	if err := errors.Join(os.Chmod(dir, 0o755), os.MkdirAll(data, 0o755), os.Chmod(data, 0o700)); err != nil {
		return err
	}
	ours := func(name string) bool {
		return name != savedAlterSystemFile && strings.HasPrefix(strings.TrimPrefix(name, "pg_replslot/"), "isonomia_") || name == alterSystemFile+".tmp" || name == pidFile
	}
	if _, err := (statedir.Mirror{Never: func(string) bool { return false }, Leave: ours}).Copy(l.Data(), data); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(data, savedAlterSystemFile), filepath.Join(data, alterSystemFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
