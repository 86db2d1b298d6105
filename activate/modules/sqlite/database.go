package sqlite

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/url"
	"os"
	"strconv"
	"strings"

	driver "modernc.org/sqlite"
	codes "modernc.org/sqlite/lib"
)

const (
	pagesAStep   = 2048    // pages copied between two checks of the context
	maxTables    = 1000    // tables whose row counts are facts of their own
	busyMillisec = "30000" // for somebody else's write to end

	immutable = "ro&immutable=1" // a mode of open that makes nothing beside the database
)

var errDamaged = errors.New("the database is damaged")

// database is one connection: SQLite's transactions and its backup belong to one.
type database struct {
	pool *sql.DB
	conn *sql.Conn
}

// open opens the database at path, as mode says: ro, rwc (it is made if absent), rw. It refuses anything but a regular
// file: users of the directory could have put a link there.
func open(ctx context.Context, path, mode string) (*database, error) {
	for _, beside := range append([]string{""}, companionSuffixes...) {
		fi, err := os.Lstat(path + beside)
		if err == nil && !fi.Mode().IsRegular() {
			err = errors.New("not a regular file")
		}
		if err != nil && (!errors.Is(err, fs.ErrNotExist) || beside == "" && mode != "rwc") {
			return nil, fmt.Errorf("open database %q: %w", path+beside, err)
		}
	}
	u := url.URL{Scheme: "file", Path: path, RawQuery: "mode=" + mode + "&_pragma=busy_timeout(" + busyMillisec + ")&_pragma=trusted_schema(0)"}
	pool, err := sql.Open("sqlite", u.String())
	if err != nil {
		return nil, err
	}
	conn, err := pool.Conn(ctx)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open database %q: %w", path, err), pool.Close())
	}
	return &database{pool, conn}, nil
}

// close may be called again.
func (d *database) close() error {
	if d.pool == nil {
		return nil
	}
	err := errors.Join(d.conn.Close(), d.pool.Close())
	d.pool = nil
	return err
}

func (d *database) exec(ctx context.Context, statements string) error {
	_, err := d.conn.ExecContext(ctx, statements)
	return err
}

func (d *database) text(ctx context.Context, query string) (string, error) {
	var s string
	err := d.conn.QueryRowContext(ctx, query).Scan(&s)
	return s, err
}

type backuper interface {
	NewBackup(to string) (*driver.Backup, error)
}

func copyPages(ctx context.Context, conn any, to string) error {
	b, err := conn.(backuper).NewBackup((&url.URL{Scheme: "file", Path: to}).String())
	if err != nil {
		return err
	}
	for more := true; more && err == nil; {
		if more, err = b.Step(pagesAStep); err == nil {
			err = context.Cause(ctx)
		}
	}
	return errors.Join(err, b.Finish())
}

// examine checks the database's integrity and returns its size, the digests of its pages and its schema, and the rows of each table.
func examine(ctx context.Context, path, mode string) (map[string]string, error) {
	db, err := open(ctx, path, mode)
	if err != nil {
		return nil, err
	}
	defer db.close()
	if err := db.checkAll(ctx); err != nil {
		return nil, err
	}
	if err := db.checkLength(ctx, path); err != nil {
		return nil, err
	}
	facts := map[string]string{}
	if facts["size"], err = db.text(ctx, "SELECT page_count || ' pages of ' || page_size FROM pragma_page_count, pragma_page_size"); err != nil {
		return nil, err
	}
	schema, tables, err := db.schema(ctx)
	if err != nil {
		return nil, err
	}
	facts["schema"] = schema
	facts["tables"] = strconv.Itoa(len(tables))
	if err := errors.Join(db.count(ctx, tables, facts), db.close()); err != nil {
		return nil, err
	}
	facts[factPages], err = digestPages(path)
	return facts, err
}

// checkLength refuses a file that ends within a page, which SQLite would fill up with zeros.
func (d *database) checkLength(ctx context.Context, path string) error {
	var page int64
	fi, err := os.Lstat(path)
	if err := errors.Join(err, d.conn.QueryRowContext(ctx, "PRAGMA page_size").Scan(&page)); err != nil {
		return err
	}
	if fi.Size()%page != 0 {
		return fmt.Errorf("%w: the file's size, %d bytes, is not a whole number of pages", errDamaged, fi.Size())
	}
	return nil
}

const factPages = "pages"

// digestPages returns a digest of every byte but the header, whose counters a copy does not share.
func digestPages(path string) (string, error) {
	const header = 100
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, io.NewSectionReader(f, header, math.MaxInt64-header))
	return hex.EncodeToString(h.Sum(nil)[:16]), err
}

// checkAll checks the whole database. If that needs the application's collations or functions, it checks each table that needs none.
func (d *database) checkAll(ctx context.Context) error {
	if err := d.check(ctx, "1"); !needsApplication(err) { // the first fault is enough
		return err
	}
	_, tables, err := d.schema(ctx)
	if err != nil {
		return err
	}
	for _, name := range tables {
		if err := d.check(ctx, quote(name)); err != nil && !needsApplication(err) {
			return err
		}
	}
	return nil
}

// check runs PRAGMA quick_check with an argument: a number of faults, or a table. Only damaged pages count, which SQLite reports
// first. Violated constraints are ignored. So are index entries, which another version of SQLite may have computed differently.
func (d *database) check(ctx context.Context, argument string) error {
	verdict, err := d.text(ctx, "PRAGMA quick_check("+argument+")")
	if err == nil && strings.HasPrefix(verdict, "*** in database") {
		err = fmt.Errorf("%w: %s", errDamaged, verdict)
	}
	if err != nil {
		return fmt.Errorf("check integrity: %w", err)
	}
	return nil
}

// needsApplication reports whether a statement failed for want of a collation, function or module that only the application has. Damage has other codes.
func needsApplication(err error) bool {
	return hasSQLiteErrorCode(err, codes.SQLITE_ERROR)
}

// schema returns the digest of the schema and the names of the ordinary tables.
func (d *database) schema(ctx context.Context) (digest string, tables []string, err error) {
	rows, err := d.conn.QueryContext(ctx, "SELECT type, name, coalesce(sql, '') FROM sqlite_schema ORDER BY type, name")
	if err != nil {
		return "", nil, err
	}
	defer rows.Close()
	h := sha256.New()
	for rows.Next() {
		var kind, name, text string
		if err := rows.Scan(&kind, &name, &text); err != nil {
			return "", nil, err
		}
		fmt.Fprintf(h, "%q %q %q\n", kind, name, text)
		if kind == "table" && !strings.HasPrefix(strings.ToUpper(text), "CREATE VIRTUAL") {
			tables = append(tables, name)
		}
	}
	return hex.EncodeToString(h.Sum(nil)[:8]), tables, rows.Err()
}

func (d *database) count(ctx context.Context, tables []string, facts map[string]string) error {
	for i, name := range tables {
		if i == maxTables {
			return nil
		}
		n, err := d.text(ctx, "SELECT count(*) FROM "+quote(name)+" NOT INDEXED")
		if needsApplication(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("count the rows of %q: %w", name, err)
		}
		facts["rows."+name] = n
	}
	return nil
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
