package sqlite

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// companionSuffixes name the files beside a database that have earlier or later versions of its pages.
var companionSuffixes = []string{"-journal", "-wal", "-shm"}

// FindAll returns the paths of the databases below dir, relative to it.
func FindAll(dir string) (names []string, _ error) {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) { // a container that has not started has no volumes yet
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	err = fs.WalkDir(root.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && isDatabaseFile(root, name) {
			names = append(names, name)
		}
		return err
	})
	return names, err
}

// RewriteAll rewrites the named databases below dir, so that no file keeps a row that was changed or deleted. Nothing else may use dir. scratch is a
// directory that does not exist yet.
func RewriteAll(ctx context.Context, dir string, names []string, scratch string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, name := range names {
		if err := rewrite(ctx, root, name, scratch); err != nil {
			return fmt.Errorf("rewrite the SQLite database %q: %w", name, err)
		}
		if err := os.RemoveAll(scratch); err != nil {
			return err
		}
	}
	return nil
}

func isDatabaseFile(root *os.Root, name string) bool {
	f, err := root.Open(name)
	if err != nil { // a journal that was deleted after its directory was listed
		return false
	}
	defer func() { _ = f.Close() }()
	head, _ := io.ReadAll(io.LimitReader(f, int64(len(sqliteFileMagic))))
	return bytes.Equal(head, []byte(sqliteFileMagic))
}

// rewrite lets an unprivileged process work on a copy, because the files of a container may have any owner and any content.
func rewrite(ctx context.Context, root *os.Root, name, scratch string) error {
	var owner *statedir.Owner
	if nobody := runner.Nobody(); nobody != nil {
		owner = &statedir.Owner{UID: int(nobody.UID), GID: int(nobody.GID)}
	}
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return err
	}
	work, err := os.OpenRoot(scratch)
	if err != nil {
		return err
	}
	defer func() { _ = work.Close() }()
	for _, suffix := range append([]string{""}, companionSuffixes...) {
		if err := copyContent(root, name+suffix, work, "old"+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := statedir.Adopt(scratch, owner); err != nil {
		return err
	}
	if _, err := askFor[struct{}](ctx, scratch, owner, runner.View{}, "vacuum", filepath.Join(scratch, "old"), filepath.Join(scratch, "new")); err != nil {
		return err
	}
	for _, suffix := range companionSuffixes {
		if err := root.RemoveAll(name + suffix); err != nil {
			return err
		}
	}
	return copyContent(work, "new", root, name)
}

// copyContent overwrites a file, which keeps its owner and mode.
func copyContent(from *os.Root, name string, to *os.Root, newName string) error {
	r, err := from.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }()
	w, err := to.OpenFile(newName, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, w.Close())
}

// rebuildTextIndexes removes from full-text indexes the words of rows that were changed or deleted.
func rebuildTextIndexes(ctx context.Context, conn *sql.Conn) error {
	const list = `SELECT coalesce(group_concat(printf('"%w"', name), char(0x1f)), '') FROM sqlite_schema WHERE sql LIKE 'CREATE VIRTUAL TABLE%USING%fts%'`
	var names string
	if err := conn.QueryRowContext(ctx, list).Scan(&names); err != nil {
		return err
	}
	for name := range strings.FieldsFuncSeq(names, func(r rune) bool { return r == 0x1f }) {
		command := fmt.Sprintf("INSERT INTO %s (%[1]s) VALUES (?)", name) //nolint:gosec // SQLite has quoted the name
		if _, err := conn.ExecContext(ctx, command, "rebuild"); err == nil {
			continue
		}
		if _, err := conn.ExecContext(ctx, command, "optimize"); err != nil { // an index without its text cannot be rebuilt
			return fmt.Errorf("the full-text index %s may keep old words, so the anonymiser must drop it: %w", name, err)
		}
	}
	return nil
}

// vacuum writes the rows of a database into a new file with the same kind of journal.
func vacuum(ctx context.Context, from, to string) error {
	old, err := open(ctx, from, "rw")
	if err != nil {
		return err
	}
	var journal string
	if err = old.conn.QueryRowContext(ctx, "PRAGMA journal_mode").Scan(&journal); err == nil {
		err = rebuildTextIndexes(ctx, old.conn)
	}
	if err == nil {
		_, err = old.conn.ExecContext(ctx, "VACUUM INTO ?", to)
	}
	if err = errors.Join(err, old.close()); err != nil || journal != "wal" {
		return err
	}
	fresh, err := open(ctx, to, "rw")
	if err != nil {
		return err
	}
	_, err = fresh.conn.ExecContext(ctx, "PRAGMA journal_mode = WAL")
	return errors.Join(err, fresh.close())
}
