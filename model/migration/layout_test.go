package migration

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/model/state"
)

var tools = state.Schema{Layout: ToolLayout}

func zipped(text string) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.Bytes()
}

// packageOf takes NAME or NAME=TEXT for each migration. A name that begins with a slash starts at the root.
func packageOf(files ...string) Package {
	fsys := fstest.MapFS{}
	for _, f := range files {
		name, text, _ := strings.Cut(f, "=")
		name, inRoot := strings.CutPrefix(name, "/")
		if !inRoot {
			name = Dir + "/" + name
		}
		if fsys[name] = (&fstest.MapFile{Data: []byte(text)}); strings.HasSuffix(strings.ToLower(name), ".gz") {
			fsys[name].Data = zipped(text)
		}
	}
	return Package{fsys, SQLite}
}

// database keeps a record as a module does, and checks that it does what the plan said.
type database struct {
	t    *testing.T
	had  *Deployed
	done []Done
}

func (d *database) start(p Package, s state.Schema) (ran []string, err error) {
	f, err := p.Migrations(s)
	if err != nil {
		return nil, err
	}
	todo, err := f.Pending(d.done)
	for _, file := range todo {
		if slices.ContainsFunc(d.done, func(x Done) bool { return x.Name == file.Name }) {
			d.t.Errorf("%s is recorded twice", file.Name)
		}
		ran, d.done = append(ran, file.Path), append(d.done, Done{file.Name, file.Digest, file.Compatible, true, ""})
	}
	return ran, err
}

// released returns a database of release 85000fe. The files are in the order of bytes.
func released(t *testing.T, files ...string) *database {
	t.Helper()
	d := &database{t: t}
	var all []Migration
	for _, f := range files {
		if name, text, _ := strings.Cut(f, "="); strings.HasSuffix(name, ".sql") && !strings.Contains(name, "/") {
			m, _ := Read(name, []byte(text))
			all, d.done = append(all, m), append(d.done, Done{m.Name, m.Digest, m.Compatible, true, ""})
		}
	}
	d.had = &Deployed{packageOf(files...), Schema(all)}
	return d
}

// deploy expects "FILES THAT RUN | FILES LEFT OUT".
func (d *database) deploy(want string, files ...string) state.Schema {
	d.t.Helper()
	p, before := packageOf(files...), state.Schema{}
	if d.had != nil {
		before = d.had.Schema
	}
	f, err := p.Forecast(d.had, state.Schema{Layout: ToolLayout, Skipped: before.Skipped})
	if err != nil {
		d.t.Fatal(err)
	}
	var run, left []string
	for _, r := range f.Run {
		run = append(run, r.Path)
	}
	for _, o := range f.Left {
		left = append(left, o.Path)
	}
	slices.Sort(left)
	if got := strings.ReplaceAll(strings.Join(slices.Concat(run, []string{"|"}, left), " "), Dir+"/", ""); got != want {
		d.t.Errorf("the plan says\n%s, not\n%s", got, want)
	}
	run = slices.DeleteFunc(run, func(path string) bool { return !strings.Contains(path, "/") })
	if step := Between(before, f.Schema); step == Back || (step == Forward) != (len(run) > 0) {
		d.t.Errorf("step %q for %q", step, run)
	}
	for _, planned := range [][]string{run, nil} { // a restart runs nothing
		if ran, err := d.start(p, f.Schema); err != nil || !slices.Equal(ran, planned) {
			d.t.Errorf("%q ran, not %q: %v", ran, planned, err)
		}
	}
	d.had = &Deployed{p, f.Schema}
	return f.Schema
}

func TestLayouts(t *testing.T) {
	t.Parallel()
	for _, want := range []string{
		"2_a.up.sql 10_b.UP.SQL 11_c.up.sql.GZ | 10_b.DOWN.SQL 11_c.down.sql.gz 2_a.down.sql",
		"V1__z.sql V1.2__a.sql v1_9__a.sql V1.10__a.sql 2030/V2__a.sql V10.sql R__a.sql R__a_b.sql | U1.2__a.sql U10.sql V3__a.java beforeClean.sql old/V1.0__y.sql",
		"B2__all.sql V3__a.sql | B1__all.sql V1__a.sql V2__a.sql",
		"beforeMigrate.sql V1__a.sql afterEachMigrate__x.sql afterMigrate.sql | afterMigrateError.sql",
		"0_init/migration.sql 9_a/up.sql 20300101000000_b/migration.sql | 9_a/down.sql 9_a/notes.sql down/V1__a.sql",
		"1_a.sql 1.1_a.sql 2_x_up.sql 3_scale_down.sql 99999999999999999999.sql 100000000000000000000.sql | ._1_a.sql 1_a.sql.gz 2_x_down.sql 4.sql.bz2 5_a.go",
	} {
		(&database{t: t}).deploy(want, append(strings.Fields(strings.Replace(want, "|", "", 1)), "README.md", "migration_lock.toml", "embed.go")...)
	}
	(&database{t: t}).deploy("2.sql 10.up.sql SCHEMA.SQL dump.sql.gz Migrations/1.sql | 10.down.sql a.sql.xz sql/a.sql",
		strings.Fields("/2.sql /10.up.sql /10.down.sql /SCHEMA.SQL /dump.sql.gz /a.sql.xz /sql/a.sql /Migrations/1.sql")...)
	dump := "/schema.sql=\n-- Dbmate schema migrations\nINSERT INTO schema_migrations (version) VALUES\n ('2030');"
	(&database{t: t}).deploy("2030_a.sql | schema.sql", dump, "2030_a.sql")
	(&database{t: t}).deploy("schema.sql 2031_b.sql |", dump, "2031_b.sql")
}

func TestFlywayOverTime(t *testing.T) {
	t.Parallel()
	d := &database{t: t}
	d.deploy("V1__a.sql R__v.sql afterMigrate.sql |", "V1__a.sql", "R__v.sql=a", "afterMigrate.sql")
	d.deploy("R__v.sql afterMigrate.sql |", "V1__a.sql", "R__v.sql=b", "afterMigrate.sql")
	d.deploy("R__v.sql |", "old/V1__a.sql", "R__v.sql=a")
	gap := packageOf("B3__all.sql", "V4__a.sql")
	if _, err := d.start(gap, tools); err == nil {
		t.Error("a database at version 1 goes on with 4")
	}
	d.deploy("V3__a.sql | B3__all.sql", "V1__a.sql", "V3__a.sql", "B3__all.sql")
	d.deploy("V2__a.sql | B3__all.sql", "V1__a.sql", "V2__a.sql", "V3__a.sql", "B3__all.sql")
	d.deploy("V4__a.sql | B3__all.sql", "B3__all.sql", "V4__a.sql")
}

func TestDatabaseOfARelease(t *testing.T) {
	t.Parallel()
	old := []string{"10.down.sql=x", "10.up.sql=a\r\nb\r\n", "11.SQL", "3/migration.sql", "9.sql=" + byteOrderMark + "a\n", "R__v.sql", "U1__a.sql"}
	d := released(t, old...)
	release := *d.had
	if ran, err := d.start(release.Package, release.Schema); err != nil || len(ran) > 0 {
		t.Errorf("a restart ran %q: %v", ran, err)
	}
	if waiting, err := release.Waiting(); err != nil || len(waiting) != 2 {
		t.Errorf("waiting: %v, %v", waiting, err)
	}
	files := []string{"10.up.sql=a\nb\n", "3/migration.sql", "9.sql.gz=a\r\n", "R__v.sql"}
	d.deploy("| 3/migration.sql", files...)
	files = append(files, "11.SQL=-- compatible = true")
	if now := d.deploy("11.SQL | 3/migration.sql", files...); Between(now, release.Schema) != None {
		t.Error("no way back over a compatible migration")
	}
	if ran, err := d.start(release.Package, release.Schema); err != nil || len(ran) > 0 {
		t.Errorf("a rollback ran %q: %v", ran, err)
	}
	now := d.deploy("12.sql | 3/migration.sql", append(files, "12.sql")...)
	older, err := packageOf(files...).Forecast(d.had, now)
	if err != nil || Between(now, release.Schema) != Back || Between(now, older.Schema) != Back {
		t.Errorf("a way back over an incompatible migration: %v", err)
	}
	if ran, err := d.start(d.had.Package, tools); err != nil || len(ran) > 0 {
		t.Errorf("imported into another cluster, it ran %q: %v", ran, err)
	}
	d.done = nil
	if ran, _ := d.start(d.had.Package, now); len(ran) != 5 {
		t.Errorf("on its first snapshot, %q ran", ran)
	}
}

func TestCheckoutIsNoChange(t *testing.T) {
	t.Parallel()
	forms := []string{"a\nb\n", "a\r\nb\r\n", byteOrderMark + "a\nb\n", byteOrderMark + "a\r\nb\r\n"}
	for _, recorded := range forms {
		for _, now := range append(forms, "a\rb\r", "a\r\nb\n", "\xff\xfea\x00\n\x00b\x00\n\x00") {
			d := released(t, "1.sql="+recorded, "/a.sql="+recorded)
			d.had.Schema.First = "as deployed"
			if s := d.deploy("| a.sql", "1.sql="+now, "/a.sql="+now); s.First != "as deployed" {
				t.Errorf("%q after %q is a change of the root", now, recorded)
			}
		}
	}
}

func TestDownMigrationUnderThePlainLayout(t *testing.T) {
	t.Parallel()
	f, _ := packageOf("1.down.sql=DROP TABLE a").Migrations(state.Schema{})
	if text, err := f.Text(f.files[0]); text != "" || err != nil {
		t.Errorf("a down file of a deployed package runs as %q: %v", text, err)
	}
}

func TestScripts(t *testing.T) {
	t.Parallel()
	const same = "="
	for _, c := range []struct {
		dialect    Dialect
		text, want string
		alone      bool
	}{
		{SQLite, "-- +goose Up\r\na;\r\n-- +goose Down\r\nb;\r\n", "a;", false},
		{MySQL, byteOrderMark + "--+GOOSE down\nb;\n-- +goose NO TRANSACTION\n-- +goose up\na;", "a;", true},
		{PostgreSQL, "-- migrate:up transaction:false\na\n-- migrate:down\nb\n-- migrate:up\nc", "a ; c", true},
		{SQLite, "-- migrate:up\na;\n-- migrate:down transaction:false\nb;", "a;", false},
		{SQLite, "-- +migrate Up notransaction\na;\n-- +migrate Down\nb;", "a;", true},
		{SQLite, "a '\n-- +goose Down\n';\n-- migrate: down to ten rows\nb;", same, false},
		{SQLite, "BEGIN TRANSACTION; CREATE TRIGGER t BEGIN a; END; COMMIT; -- x", "CREATE TRIGGER t BEGIN a; END; -- x", false},
		{SQLite, "PRAGMA foreign_keys = off; begin; a; end;", same, true},
		{SQLite, "BEGIN; a COMMIT;", "a COMMIT;", false},
		{SQLite, "COMMIT; VACUUM; BEGIN;", same, false},
		{SQLite, "PRAGMA journal_mode=WAL;", same, true},
		{PostgreSQL, "BEGIN; a; COMMIT; BEGIN; b; COMMIT;", same, true},
		{PostgreSQL, "BEGIN ISOLATION LEVEL SERIALIZABLE; a; COMMIT;", same, true},
		{PostgreSQL, "BEGIN; a; ROLLBACK;", same, true},
		{PostgreSQL, "create unique index\nconcurrently i on a (b)", same, true},
		{PostgreSQL, `DO $a$ x; VACUUM; $a$; a E'\'; VACUUM;'; /* /* */ ; VACUUM; */ COPY a FROM stdin;` + "\nVACUUM;\n\\.\n", same, false},
		{PostgreSQL, "BEGIN; CREATE FUNCTION f() BEGIN ATOMIC a; END; ROLLBACK TO s; END", "CREATE FUNCTION f() BEGIN ATOMIC a; END; ROLLBACK TO s;", false},
		{MySQL, "CREATE PROCEDURE p() BEGIN a; END;", "DELIMITER @@isonomia@@ CREATE PROCEDURE p() BEGIN a; END; @@isonomia@@ DELIMITER ;", false},
		{MySQL, "DELIMITER //\nCREATE PROCEDURE p() BEGIN a; END//", same, false},
	} {
		f, err := Package{packageOf("1.sql=" + c.text).Files, c.dialect}.Migrations(tools)
		if err != nil {
			t.Fatal(err)
		}
		if c.want == same {
			c.want = c.text
		}
		if got, err := f.Text(f.files[0]); err != nil || !slices.Equal(strings.Fields(got), strings.Fields(c.want)) || f.files[0].Alone != c.alone {
			t.Errorf("%q runs as %q, alone: %v, %v", c.text, got, f.files[0].Alone, err)
		}
	}
	if f, _ := packageOf("V1__a.sql", "V1__a.sql.conf=executeInTransaction = false\r\n").Migrations(tools); !f.files[0].Alone || len(f.omitted) > 0 {
		t.Errorf("with Flyway's settings: %+v", f)
	}
	if text := "a 'b\r\nc';\n"; normalizeText(text) != text {
		t.Error("a line end in a value was changed")
	}
}

func TestBadFiles(t *testing.T) {
	t.Parallel()
	packed := func(b []byte) Package { return Package{fstest.MapFS{"a.sql.gz": {Data: b}}, SQLite} }
	var early []string
	for i := range MaxSkipped + 1 {
		early = append(early, fmt.Sprint(i, ".SQL"))
	}
	if _, err := packageOf(early...).Forecast(released(t, "999.sql").had, tools); err == nil {
		t.Error("a schema skips any number of files")
	}
	for want, p := range map[string]Package{
		"a.sql.gz: unpack: the package contains more than 64 MiB": packed(bytes.Repeat(zipped(strings.Repeat(" ", 1<<20)), 65)),
		"a.sql.gz: unpack: unexpected EOF":                        packed(zipped("SELECT 1;")[:20]),
		"1.sql: line 2 has a zero byte":                           packageOf("1.sql=a;\n\x00b;"),
		"has the same migration version":                          packageOf("mysql/V1__a.sql", "sqlite/V1__a.sql"),
	} {
		if _, err := p.Forecast(nil, tools); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, not %q", err, want)
		}
	}
}

// FuzzLayout: a file of SQL runs once or is named, and nothing of a down part runs.
func FuzzLayout(f *testing.F) {
	f.Add("V1.10__a.sql", "BEGIN; DO $a$ 'b' $a$; /* c */ COMMIT;")
	f.Add("1/up.SQL.gz", "-- +goose StatementBegin\r\nCREATE TRIGGER a BEGIN b; END\r\n-- +goose StatementEnd")
	f.Add("afterMigrate__a#2.sql", "\xff\xfea\x00")
	f.Fuzz(func(t *testing.T, name, text string) {
		const never = "DROP TABLE everything"
		if !fs.ValidPath(name) || strings.Contains(name, "=") || strings.Count(name, "/") > maxDirectoryDepth || strings.Contains(text, never) {
			return
		}
		for _, dialect := range []Dialect{SQLite, PostgreSQL, MySQL} {
			if s := dialect.adaptToTransaction(dialect.removeDownSections("-- +goose Up\n" + normalizeText(text) + "\n-- +goose Down\n" + never)); strings.Contains(withMySQLDelimiter(s.text), never) {
				t.Fatalf("it runs %q", s.text)
			}
			p := Package{packageOf(name+"="+text, "0.sql").Files, dialect}
			plan, err := p.Forecast(nil, tools)
			if err != nil || !isSQL(name) || strings.HasPrefix(name, "0.sql") {
				continue
			}
			d := &database{t: t}
			ran, _ := d.start(p, plan.Schema)
			if again, err := d.start(p, plan.Schema); len(ran) != len(plan.Run) || len(ran)+len(plan.Left) != 2 || len(again) > 0 || err != nil {
				t.Fatalf("plan %+v; ran %q, then %q: %v", plan, ran, again, err)
			}
		}
	})
}
