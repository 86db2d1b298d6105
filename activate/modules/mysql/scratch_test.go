package mysql

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// TestScratch_Long has a database that loads only with its server's settings, time zones and administrator.
func TestScratch_Long(t *testing.T) {
	t.Parallel()
	d := start(t, "--innodb-page-size=32k", "--lower-case-table-names=1")
	in, m := d.instance(t, "tried"), New(t.TempDir())
	ask := func(statements string) string {
		t.Helper()
		lines, err := serverOf(in.Settings).texts(t.Context(), statements)
		succeed(t, err)
		return strings.Join(lines, "\n")
	}
	ask(serverConfig{adminHost: "%", zones: []string{"Europe/Oslo"}}.initSQL("admin", password))
	in.Settings["mysqlUsername"] = "admin"
	succeed(t, m.Start(t.Context(), in))
	wide := ""
	for i := range 40 {
		wide += ", " + strings.Repeat("c", i+1) + " BINARY(255)"
	}
	ask("USE tried; CREATE TABLE wide (id INT" + wide + "); CREATE VIEW admins AS SELECT id FROM WIDE; SET time_zone = 'Europe/Oslo'; CREATE EVENT e ON SCHEDULE EVERY 1 YEAR DO DO 1")
	ask("CREATE DATABASE far; CREATE TABLE far.t (i INT); CREATE VIEW tried.reaching AS SELECT i FROM far.t")
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	succeed(t, err)
	omitted := ""
	p.Omit = func(what string) { omitted += what }
	try := func(p activate.Payload) error { return m.TestLoad(t.Context(), in, p, t.TempDir()) }

	const changes = "SHOW GLOBAL STATUS WHERE Variable_name REGEXP '^Com_(create|drop|alter|insert|update|delete|grant|flush|rename)'"
	before := ask(changes)
	if err := try(p); err != nil || !strings.Contains(omitted, `view "reaching"`) {
		t.Errorf("a good snapshot, without %q: %v", omitted, err)
	}
	newer := p
	newer.Server = byProduct("mariadb", "mysql") + " 99.0.1"
	for name, bad := range map[string]activate.Payload{"newer": newer, "truncated": changed(t, p, rowsFile, func(s string) string { return s[:strings.Index(s, "INSERT INTO")] })} {
		if err := try(bad); err == nil || errors.Is(err, activate.ErrUntried) {
			t.Errorf("a %s snapshot: %v", name, err)
		}
	}
	if after := ask(changes); after != before {
		t.Errorf("the real server was changed:\n%s\nbefore:\n%s", after, before)
	}

	d.kill()
	if err := try(newer); !errors.Is(err, activate.ErrUntried) || !strings.Contains(err.Error(), "mysqlPrograms") {
		t.Errorf("without a program of that version: %v", err)
	}
}

func TestLack(t *testing.T) {
	t.Parallel()
	b, p := serverConfig{databases: []string{"shop", "shop.old", "stock"}}, activate.Payload{Dir: t.TempDir()}
	if err := os.WriteFile(filepath.Join(p.Dir, tablesFile), []byte("CREATE TABLE t (\n a INT\n) ENGINE=InnoDB ENCRYPTION='Y';\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for said, want := range map[string]string{
		"ERROR 1114 (HY000) at line 3: The table 't' is full":              "disk space",
		"ERROR 1146 (42S02) at line 3: Table 'stock.s' doesn't exist":      `"stock"`,
		"ERROR 3185 (HY000) at line 1: Can't find master key from keyring": "ENCRYPTION",
		"ERROR 1146 (42S02) at line 3: Table 'shop.new.t' doesn't exist":   "",
		"ERROR 1146 (42S02) at line 3: Table 'gone.t' doesn't exist":       "",
		"ERROR 1064 (42000) at line 9: You have an error in your SQL":      "",
	} {
		if got := b.missingScratchFeature(&runner.Error{Stderr: said}, "shop", p); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", said, got, want)
		}
	}
}
