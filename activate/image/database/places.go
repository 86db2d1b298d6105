package database

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/image/layer"
)

// PlaceKind says what a server keeps in a Place.
type PlaceKind int

// The kinds of places.
const (
	DataDirectory PlaceKind = iota
	NeededFiles             // WAL, redo logs and tablespaces
	BinaryLogs
	Logs
)

// IsNeeded reports whether the server's data is incomplete without such files.
func (k PlaceKind) IsNeeded() bool { return k == DataDirectory || k == NeededFiles }

// Place is where a server has files.
type Place struct {
	Kind    PlaceKind
	Dir     string
	Pattern string // matches the names of the files in Dir; "" stands for all that it has
}

// Places asks the server where its files are, because an entry point, a configuration file or a statement may have put them anywhere. The data
// directory comes first. The paths are those in the container, without symbolic links.
func (s Session) Places(ctx context.Context) ([]Place, error) {
	c, login, err := s.beginCopy(ctx)
	if err != nil {
		return nil, err
	}
	return s.places(ctx, c, login)
}

func (s Session) places(ctx context.Context, c copier, login Command) (all []Place, _ error) {
	said, err := c.listPlaces(ctx, s, login)
	if err != nil {
		return nil, err
	}
	if len(said) == 0 || !path.IsAbs(said[0].Dir) {
		return nil, errors.New("the server does not say where its data directory is")
	}
	for _, p := range said {
		if !path.IsAbs(p.Dir) {
			p.Dir = said[0].Dir + "/" + p.Dir
		}
		switch p.Dir, err = s.resolve(p.Dir); {
		case errors.Is(err, fs.ErrNotExist) && p.Kind != DataDirectory:
		case err != nil:
			return nil, err
		case !slices.Contains(all, p):
			all = append(all, p)
		}
	}
	return all, nil
}

// resolve follows the symbolic links in a path as the container would.
func (s Session) resolve(name string) (string, error) {
	way, _, err := layer.Resolve(s.Root, name, func(dir, name string) (next, target string, err error) {
		next = filepath.Join(dir, name)
		if target, err = os.Readlink(next); errors.Is(err, syscall.EINVAL) { // it is no link
			err = nil
		}
		return next, target, err
	})
	return "/" + path.Join(way...), err
}

// openDir opens a directory of the container, whose path has no symbolic links.
func (s Session) openDir(dir string) (*os.Root, error) {
	root, err := os.OpenRoot(s.Root)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	return root.OpenRoot("." + dir)
}

// removeFiles deletes the selected regular files in a directory of the container.
func (s Session) removeFiles(dir string, selects func(name string) bool) error {
	root, err := s.openDir(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	entries, err := fs.ReadDir(root.FS(), ".")
	for _, e := range entries {
		if e.Type().IsRegular() && selects(e.Name()) {
			err = errors.Join(err, root.RemoveAll(e.Name()))
		}
	}
	return err
}

// removeLogs deletes the server's logs, which may quote the statements that have set its passwords.
func (s Session) removeLogs(places []Place) (err error) {
	for _, p := range places {
		if p.Kind == Logs {
			err = errors.Join(err, s.removeFiles(p.Dir, p.Has))
		}
	}
	return err
}

// Has reports whether an entry of Dir is the server's.
func (p Place) Has(name string) bool {
	matches, _ := path.Match(p.Pattern, name) // a malformed pattern matches nothing
	return matches || p.Pattern == ""
}

// filesBeginning returns the place of a file, and of those whose names continue its name, as numbered and rotated logs do.
func filesBeginning(kind PlaceKind, file string) Place {
	return Place{Kind: kind, Dir: path.Dir(file), Pattern: path.Base(file) + "*"}
}

// dataDirectorySigns are files that only the data directory of a server has which keeps its passwords among its data.
var dataDirectorySigns = []struct{ file, product string }{
	{"global/pg_control", "PostgreSQL"}, {"mysql.ibd", "MySQL"}, {"mysql/user.frm", "MariaDB or MySQL"}, {"WiredTiger.turtle", "MongoDB"},
	{"master.mdf", "SQL Server"}, {"influxd.bolt", "InfluxDB"}, {"_dbs.couch", "CouchDB"}, {"databases/system/neostore", "Neo4j"}, {"system_auth", "Cassandra"},
}

// FindDataDirectory returns the name of a product whose data directory is near the top of a volume, or "". It reads only a small part of a large volume.
func FindDataDirectory(volume fs.FS) string {
	const maxDepth, maxDirs, maxEntries = 5, 1000, 200
	dirs := []string{"."}
	for i := 0; i < min(len(dirs), maxDirs); i++ {
		for _, sign := range dataDirectorySigns {
			if _, err := fs.Lstat(volume, path.Join(dirs[i], sign.file)); err == nil {
				return sign.product
			}
		}
		if strings.Count(dirs[i], "/")+1 >= maxDepth {
			continue
		}
		for _, e := range firstEntries(volume, dirs[i], maxEntries) {
			if e.IsDir() {
				dirs = append(dirs, path.Join(dirs[i], e.Name()))
			}
		}
	}
	return ""
}

func firstEntries(files fs.FS, name string, most int) (entries []fs.DirEntry) {
	f, err := files.Open(name)
	if err != nil { // its service has just deleted it
		return nil
	}
	defer func() { _ = f.Close() }()
	if dir, ok := f.(fs.ReadDirFile); ok {
		entries, _ = dir.ReadDir(most) // an empty directory gives an error
	}
	return entries
}
