package mysql

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDamaged_Long restores over tables that the server can neither read nor move.
func TestDamaged_Long(t *testing.T) {
	t.Parallel()
	d := start(t)
	m, in := New(t.TempDir()), d.instance(t, "dam-aged")
	must := func(all ...error) {
		t.Helper()
		succeed(t, all...)
	}
	ask := func(statements string) string {
		t.Helper()
		out, err := serverOf(in.Settings).texts(t.Context(), "USE `dam-aged`;\n"+statements)
		must(err)
		return strings.Join(out, " ")
	}
	must(m.Start(t.Context(), in))
	tables := map[string]string{"sound": "InnoDB", "frm": "InnoDB", "trg": "InnoDB", "isam": "MyISAM", "aria": byProduct("Aria", "MyISAM")}
	for name, engine := range tables {
		ask(fmt.Sprintf("CREATE TABLE %[1]s (i int) ENGINE = %[2]s; CREATE TRIGGER %[1]s BEFORE INSERT ON %[1]s FOR EACH ROW SET NEW.i = 1; INSERT INTO %[1]s VALUES (0);", name, engine))
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	must(err)
	c, err := m.find(t.Context(), in)
	must(err)
	dir, err := c.databaseDir(t.Context())
	must(err)
	restore := func() {
		t.Helper()
		must(m.Load(t.Context(), in, p), m.Verify(t.Context(), in, p), m.Start(t.Context(), in), m.Tidy(t.Context(), in))
		if got := ask("SELECT * FROM sound, frm, trg, isam, aria; FLUSH TABLES;"); got != "1\t1\t1\t1\t1" {
			t.Fatalf("restored: %q", got)
		}
	}

	ask("UPDATE sound SET i = 2; FLUSH TABLES;")
	for _, file := range byProduct([]string{"frm.frm", "trg.TRG", "isam.MYI", "aria.MAI"}, []string{"isam.MYI"}) {
		must(os.WriteFile(filepath.Join(dir, file), bytes.Repeat([]byte{0xff}, 8192), 0o600))
	}
	must(m.Stop(t.Context(), in))
	if _, err := m.Dump(t.Context(), in, t.TempDir(), true); err == nil {
		t.Fatal("the damaged database was dumped")
	}
	must(m.Distrust(t.Context(), in, true))
	restore()
	if got := ask("SELECT i FROM `dam-aged.damaged`.sound;"); got != "2" {
		t.Errorf("set aside: %q", got)
	}
	_, err = os.Stat(filepath.Join(c.damagedFilesDir(".damaged"), "isam.MYD"))
	must(err)

	if !onMySQL() { // a dump would not miss this table
		must(os.Remove(filepath.Join(dir, "frm.frm")), m.Stop(t.Context(), in))
		restore()
		_, err = os.Stat(filepath.Join(c.damagedFilesDir(".damaged2"), "frm.ibd"))
		must(err)
	}
	must(m.DropDamaged(t.Context(), in))
	if left, err := m.Damaged(t.Context(), in); err != nil || len(left) > 0 || ask("SHOW DATABASES LIKE '%.damaged%';") != "" {
		t.Errorf("left: %q, %v", left, err)
	}
}
