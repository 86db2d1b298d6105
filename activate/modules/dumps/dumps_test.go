package dumps

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// sample returns a file that the real program has written. The modules' tests load fresh ones.
func sample(t testing.TB, name string) string {
	b, err := os.ReadFile("testdata/" + name)
	testkit.Check(t, err)
	return string(b)
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func tarred(name, text string) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text))})
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func receive(upload string, to Target) (file, content string, warnings []string, err error) {
	warnings, err = Receive(strings.NewReader(upload), to, func(name string, r io.Reader) error {
		b, err := io.ReadAll(r)
		file, content = name, string(b)
		return err
	})
	return file, content, warnings, err
}

var (
	postgres = Target{Type: types.PostgreSQL, Server: "postgresql 15", Newest: 17}
	mariadb  = Target{Type: types.MySQL, Server: "mariadb 10.11.6"}
)

func TestTakesWhatTheProgramsWrite(t *testing.T) {
	t.Parallel()
	plain := sample(t, "15.sql")
	for _, c := range []struct {
		to                    Target
		upload, file, warning string
	}{
		{postgres, plain, PlainFile, "records no locale"},
		{postgres, strings.ReplaceAll(plain, "\n", "\r\n"), PlainFile, "records no locale"},
		{Target{Type: types.PostgreSQL, Server: "postgresql 14.2"}, sample(t, "15.custom"), CustomFile, "the dump is from postgresql 15"},
		{postgres, sample(t, "15.custom"), CustomFile, ""},
		{postgres, sample(t, "17.custom"), CustomFile, ""},
		{postgres, tarred("./dump.sql", "CREATE TABLE t ();"), "", "records no locale"},
		{postgres, tarred(PostgreSQLExport, "{}") + strings.Repeat("\x00", 1<<17), "", ""},
		{mariadb, sample(t, "mariadb.sql"), PlainFile, ""},
	} {
		for _, upload := range []string{c.upload, gzipped(c.upload)} {
			file, content, warnings, err := receive(upload, c.to)
			if said := strings.Join(warnings, ""); err != nil || file != c.file || content != c.upload || !strings.Contains(said, c.warning) || c.warning == "" && said != "" {
				t.Errorf("%.40q: %d bytes as %q, warnings %q, %v", c.upload, len(content), file, warnings, err)
			}
		}
	}
}

func TestRefusesWrongFiles(t *testing.T) {
	t.Parallel()
	plain, custom, maria := sample(t, "15.sql"), sample(t, "15.custom"), sample(t, "mariadb.sql")
	packed := gzipped(plain)
	for _, c := range []struct {
		to           Target
		upload, want string
	}{
		{postgres, "", "is empty"},
		{postgres, gzipped(""), "is empty"},
		{postgres, "pg_dump: error: connection refused\n", "neither"},
		{postgres, plain[:len(plain)/2], "cut off"},
		{postgres, tarred(PlainFile, plain[:len(plain)/2]), "cut off"},
		{postgres, packed[:len(packed)-1], "cut off"},
		{postgres, plain + plain, "several databases"},
		{postgres, strings.Replace(plain, "database dump", "database cluster dump", 1), "pg_dumpall"},
		{postgres, strings.ReplaceAll(plain, "Type: TABLE;", "Type: VIEW;"), "not their tables"},
		{postgres, maria, "is for a mysql-database"},
		{postgres, tarred(MySQLExport, "{}"), "is for a mysql-database"},
		{postgres, tarred("photo.jpg", "x"), "neither an export"},
		{postgres, tarred("toc.dat", "PGDMP"), "format tar or directory"},
		{postgres, strings.Replace(custom, "PGDMP\x01", "PGDMP\x02", 1), "this release of Isonomia does not know"},
		{Target{Type: types.PostgreSQL, Newest: 15}, sample(t, "17.custom"), "requires PostgreSQL 17"},
		{mariadb, custom, "is for a postgresql-database"},
		{mariadb, maria[:len(maria)/2], "cut off"},
		{mariadb, maria + strings.ReplaceAll(maria, "`shop`", "`other`"), "several databases"},
		{Target{Type: types.MySQL, Server: "mariadb 9.1"}, maria, "the dump is from mariadb 10"},
	} {
		_, _, _, err := receive(c.upload, c.to)
		if refusal, ok := errors.AsType[*Refusal](err); !ok || !strings.Contains(refusal.Why, c.want) || refusal.Hint == "" {
			t.Errorf("%.40q: %v, want %q", c.upload, err, c.want)
		}
	}
}

func TestRefusesACustomDumpThatLacksAnyByte(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"15.custom", "17.custom"} {
		whole := sample(t, name)
		for size := range len(whole) {
			if err := (&uploadChecker{Target: postgres}).checkPgCustomDump(strings.NewReader(whole[:size])); err == nil {
				t.Fatalf("%d of the %d bytes of %s pass", size, len(whole), name)
			}
		}
	}
}

func TestErrorOfTheStoreIsNoRefusal(t *testing.T) {
	t.Parallel()
	full := errors.New("full")
	if _, err := Receive(strings.NewReader(sample(t, "15.sql")), postgres, func(string, io.Reader) error { return fmt.Errorf("store: %w", full) }); !errors.Is(err, full) {
		t.Error(err)
	}
}

// FuzzReceive: an upload is refused with a hint, or stored whole.
func FuzzReceive(f *testing.F) {
	for _, name := range []string{"15.sql", "15.custom", "17.custom", "mariadb.sql"} {
		f.Add(sample(f, name))
	}
	f.Add(tarred(CustomFile, sample(f, "15.custom")))
	f.Fuzz(func(t *testing.T, upload string) {
		for _, to := range []Target{postgres, mariadb} {
			_, content, _, err := receive(upload, to)
			if refusal, ok := errors.AsType[*Refusal](err); err == nil && content != upload && !strings.HasPrefix(upload, gzipMagic) || err != nil && (!ok || refusal.Hint == "") {
				t.Errorf("%d of %d bytes: %v", len(content), len(upload), err)
			}
		}
	})
}
