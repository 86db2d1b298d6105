package pgserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
)

const (
	socketsName = pglocal.SocketsName
	versionFile = pglocal.VersionFile
	lineageFile = "isonomia_lineage"
	maxNote     = 1 << 16 // bytes of a small file in PGDATA
)

// Layout is the state directory of a server, primary or standby. It belongs to the agent.
type Layout string

// Data returns PGDATA. It stays in place while the server is stopped.
func (l Layout) Data() string { return filepath.Join(string(l), pglocal.DataName) }

// Sockets returns the directory of the private socket.
func (l Layout) Sockets() string { return filepath.Join(string(l), socketsName) }

// Conf returns a generated file, which the server can read and not change.
func (l Layout) Conf(name string) string { return filepath.Join(string(l), "conf", name) }

// beside is where data are built that will replace the present ones.
func (l Layout) beside() Layout { return Layout(filepath.Join(string(l), "new")) }

// HasData reports whether PGDATA exists, whatever is in it.
func (l Layout) HasData() (bool, error) {
	_, err := os.Lstat(l.Data())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// openData opens a regular file in PGDATA. It follows no link out of there.
func (l Layout) openData(name string, limit int64) (*os.File, error) {
	root, err := os.OpenRoot(l.Data())
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("in %s: %w", l.Data(), err)
	}
	if fi, err := f.Stat(); err != nil || !fi.Mode().IsRegular() || fi.Size() > limit {
		return nil, errors.Join(err, fmt.Errorf("%s is not a regular file of at most %d bytes", f.Name(), limit), f.Close())
	}
	return f, nil
}

func (l Layout) readData(name string, limit int64) ([]byte, error) {
	f, err := l.openData(name, limit)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(io.LimitReader(f, limit))
}

func (l Layout) note(name string) (string, error) {
	b, err := l.readData(name, maxNote)
	return strings.TrimSpace(string(b)), err
}

// DataMajor returns the major version of the data.
func (l Layout) DataMajor() (int, error) {
	text, err := l.note(versionFile)
	if err == nil && pglocal.Major(text) == 0 {
		err = fmt.Errorf("%s in %s contains no version", versionFile, l.Data())
	}
	return pglocal.Major(text), err
}

// Lineage returns the id that all copies of the data share, until a restore or a major upgrade.
func (l Layout) Lineage() (string, error) {
	lineage, err := l.note(lineageFile)
	if err == nil && !lineageForm.MatchString(lineage) {
		return "", fmt.Errorf("%s in %s is damaged: restore the PostgreSQL server from a snapshot", lineageFile, l.Data())
	}
	return lineage, err
}

// lineageForm keeps a lineage from being a path: the server can write it, and the agent names files after it.
var lineageForm = regexp.MustCompile(`^[0-9A-Za-z]{1,64}$`)

// Connect opens a session of the superuser on the maintenance database. Its commits wait for no replica.
func (l Layout) Connect(ctx context.Context) (*pglocal.Conn, error) {
	return pglocal.Connect(ctx, l.Sockets(), pglocal.Superuser)
}

// Ask runs one query in such a session.
func (l Layout) Ask(ctx context.Context, query string, args ...any) ([][]string, error) {
	return pglocal.Ask(ctx, l.Sockets(), query, args...)
}

// NewLineage gives the data a lineage of their own.
func (s Server) NewLineage() error { return s.WriteData(lineageFile, rand.Text()+"\n") }

// WriteData durably replaces a small file in PGDATA.
func (s Server) WriteData(name, text string) error {
	return durable.Replace(filepath.Join(s.Data(), name), 0o600, func(f *os.File) error {
		if _, err := f.WriteString(text); err != nil || s.Owner == nil {
			return err
		}
		return f.Chown(s.Owner.UID, s.Owner.GID)
	})
}

// WriteConf durably replaces a generated file. It writes nothing if the text is the same, so a server also starts on a full disk.
func (l Layout) WriteConf(name, text string) error {
	if was, err := os.ReadFile(l.Conf(name)); err == nil && string(was) == text {
		return nil
	}
	return durable.WriteFile(l.Conf(name), []byte(text), 0o644) // the directory keeps others out
}

// MakeDirs makes all that the server's programs need, except PGDATA.
func (s Server) MakeDirs() error {
	err := errors.Join(os.MkdirAll(string(s.Layout), 0o755), os.MkdirAll(s.Conf(""), 0o750), s.OwnDir(s.Sockets()))
	if err != nil || s.Owner == nil {
		return err
	}
	if s.image != nil {
		err = s.WriteConf(placeFile, s.image.place)
	}
	return errors.Join(err, os.Chown(s.Conf(""), 0, s.Owner.GID),
		s.WriteConf(passwdFile, fmt.Sprintf("%s:x:%d:%d::/nonexistent:/bin/sh\n", pglocal.Superuser, s.Owner.UID, s.Owner.GID)))
}

// OwnDir makes a directory for the server's user alone, or gives it to that user.
func (s Server) OwnDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return statedir.Adopt(dir, s.Owner)
}

// Replace has fill build data in the empty PGDATA of a server beside s, and then swaps them in. After a failure or a crash,
// s has either its old data or the complete new ones. s must not run.
func (s Server) Replace(fill func(fresh Server) error) (err error) {
	fresh := s
	fresh.Layout = s.beside()
	if err := errors.Join(statedir.Remove(string(fresh.Layout)), s.MakeDirs()); err != nil {
		return err
	}
	defer func() { _ = statedir.Remove(string(fresh.Layout)) }() // or else the next Replace does
	if err := errors.Join(fresh.MakeDirs(), fresh.OwnDir(fresh.Data())); err != nil {
		return err
	}
	if err := fill(fresh); err != nil {
		return err
	}
	return statedir.Replace(fresh.Data(), s.Data())
}
