package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

var sidecarSuffixPattern = regexp.MustCompile(`-(journal|wal|shm|mj[0-9A-F]{9})$`)

func isDatabaseOrSidecar(databases map[string]bool, path string) bool {
	return databases[path] || databases[sidecarSuffixPattern.ReplaceAllString(path, "")]
}

// Dump copies all databases in the directory as they are at one moment, page by page, so that equal pages give equal
// chunks. Then it copies all other files, so that a file is there if a row names it.
func (m *Module) Dump(ctx context.Context, in activate.Instance, dir string, final bool) (activate.Payload, error) {
	var left []string
	p, err := m.CopyOut(in, dir, final, func(from string) (facts map[string]string, err error) {
		// An empty file means lost data, unless the database has no package: only such databases were ever created empty, by release 1ccab31.
		if info, err := os.Lstat(filepath.Join(from, file)); err == nil && info.Size() == 0 && in.Package != "" {
			return nil, fmt.Errorf("%s is empty, so its tables are lost: restore a snapshot", file)
		}
		facts, left, err = dump(ctx, from, dir)
		return facts, err
	})
	p.Left, p.Schema = left, p.Facts["schema"]
	return p, err
}

var _ activate.DumpSizer = (*Module)(nil)

// LeastDump returns the size of the main database, or 0 on an error, which Dump will report.
func (m *Module) LeastDump(in activate.Instance) int64 {
	from, err := m.Source(in, false)
	if err != nil {
		return 0
	}
	info, err := os.Lstat(filepath.Join(from, file))
	if err != nil {
		return 0
	}
	return info.Size()
}

func dump(ctx context.Context, from, dir string) (facts map[string]string, left []string, err error) {
	owner, err := statedir.OwnerAt(from)
	if err != nil {
		return nil, nil, err
	}
	others, err := findOtherDatabases(from)
	if err != nil {
		return nil, nil, err
	}
	names := append([]string{file}, others...)
	if err := grantGroupAccess(from, owner, names); err != nil {
		return nil, nil, err
	}
	stage, err := os.MkdirTemp(dir, ".copies") // use a separate directory, because the child process that copies must not write to directories that the agent writes to
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(stage)
	if err := statedir.Lend(stage, from); err != nil {
		return nil, nil, err
	}
	c, err := askFor[copyResult](ctx, from, owner, runner.View{Write: []string{stage}}, append([]string{"copy", from, stage}, names...)...)
	if err != nil {
		return nil, nil, err
	}
	if c.Busy != "" {
		return nil, nil, fmt.Errorf("%w: %s", activate.ErrBusy, c.Busy)
	}
	left, err = assembleDump(from, stage, owner, names, c.Damaged)
	return c.Facts, left, err
}

// assembleDump fills the directory above stage with the copies in stage, and with all other files of from.
func assembleDump(from, stage string, owner *statedir.Owner, names []string, damaged map[int]bool) (left []string, err error) {
	copied := map[string]bool{}
	for i, name := range names {
		_, err := os.Lstat(filepath.Join(stage, strconv.Itoa(i)))
		copied[name] = err == nil
	}
	rest := statedir.Mirror{Owner: owner, Never: func(string) bool { return false }, Leave: func(path string) bool { return isDatabaseOrSidecar(copied, path) }}
	if left, err = rest.Copy(from, filepath.Dir(stage)); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(filepath.Dir(stage)) // use os.Root, because the directory now contains the service's symlinks
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for i, name := range names {
		if damaged[i] {
			left = append(left, "the damaged pages of "+name+" (the file is copied as it is)")
		}
		if !copied[name] {
			continue
		}
		if err := root.MkdirAll(filepath.Dir(name), 0o770); err != nil {
			return left, err
		}
		if err := root.Rename(filepath.Join(filepath.Base(stage), strconv.Itoa(i)), name); err != nil {
			return left, err
		}
	}
	return left, err
}

// grantGroupAccess gives the service's group the permissions that a client has on the databases, their sidecar files and directories, because even a
// reader writes next to a database. It skips hard-linked files, which may not belong to the service.
func grantGroupAccess(dir string, owner *statedir.Owner, names []string) error {
	if owner == nil {
		return nil
	}
	needed := map[string]bool{}
	for _, path := range names {
		for ; path != "."; path = filepath.Dir(path) {
			needed[path] = true
		}
	}
	return statedir.Walk(dir, func(e *statedir.Entry) error {
		if !isDatabaseOrSidecar(needed, e.Path) || !e.Is(syscall.S_IFDIR) && (!e.Is(syscall.S_IFREG) || e.Links > 1) {
			return fs.SkipDir
		}
		rights := e.Mode & 0o700 >> 3
		if int(e.UID) == owner.UID || int(e.GID) == owner.GID && e.Mode&rights == rights {
			return nil
		}
		if e.Is(syscall.S_IFDIR) {
			rights |= syscall.S_ISGID
		}
		f, err := e.Open()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer f.Close()
		return errors.Join(f.Chown(-1, owner.GID), syscall.Fchmod(int(f.Fd()), e.Mode&0o777|rights))
	})
}

// findOtherDatabases returns the other databases in the service's data directory, which a client may have created and attached.
func findOtherDatabases(dir string) (all []string, err error) {
	err = statedir.Walk(dir, func(e *statedir.Entry) error {
		if !e.Is(syscall.S_IFREG) || e.Path == file {
			return nil
		}
		f, err := e.Open()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer f.Close()
		begin := make([]byte, len(sqliteFileMagic))
		if n, _ := f.Read(begin); n == len(sqliteFileMagic) && string(begin) == sqliteFileMagic {
			all = append(all, e.Path)
		}
		return nil
	})
	return all, err
}

const sqliteFileMagic = "SQLite format 3\x00"
