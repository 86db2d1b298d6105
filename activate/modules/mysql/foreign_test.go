package mysql

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
)

// fromAnArchive loads what somebody else may have written: what is in it gets no rights on the server. Refused statements leave the old state.
func fromAnArchive(t *testing.T, d *daemon) {
	in, m := d.instance(t, "elsewhere"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	const more = "CREATE TABLE mine AS SELECT 1 AS x; CREATE TRIGGER setter BEFORE INSERT ON mine FOR EACH ROW SET NEW.x = 2; CREATE FUNCTION who() RETURNS TEXT NO SQL SQL SECURITY DEFINER RETURN CURRENT_USER();"
	if err := d.define(t.Context(), in, more); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("CANARY\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, evil := range []string{
		"CREATE USER evil; GRANT ALL ON *.* TO evil;",
		"SELECT 1 INTO OUTFILE 'written';",
		"LOAD DATA LOCAL INFILE '" + secret + "' INTO TABLE mine;",
		"UPDATE mysql.global_priv SET Priv = '{}';",
		"CREATE DEFINER = root@localhost PROCEDURE evil() SQL SECURITY DEFINER SELECT 1;",
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(p.Dir)); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, rowsFile)
		said, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, append(said, []byte("\n"+evil+"\n")...), 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := m.Load(t.Context(), in, activate.Payload{Dir: dir}); err == nil {
			t.Errorf("done: %s", evil)
		} else {
			t.Log(err)
		}
	}
	if err := errors.Join(m.Load(t.Context(), in, activate.Payload{Dir: p.Dir}), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	out, err := d.sql(t.Context(), in, "INSERT INTO mine VALUES (7); SELECT CONCAT(who(), ' ', (SELECT SUM(x) FROM mine));")
	if err != nil || strings.TrimSpace(out) != "elsewhere.owner@localhost 3" {
		t.Errorf("%q, %v", out, err)
	}
	// From here on the state is ours, with what its definers are.
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	own, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err := errors.Join(err, m.Load(t.Context(), in, own), m.Verify(t.Context(), in, own), m.Delete(t.Context(), in)); err != nil {
		t.Error(err)
	}
}

func TestWithoutDefiners(t *testing.T) {
	t.Parallel()
	const dump = "/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`localhost`*/ /*!50003 TRIGGER t BEFORE INSERT ON a FOR EACH ROW SET NEW.x = 1 */;;\n" +
		"CREATE DEFINER=`a``b`@`%` PROCEDURE `p`()\n/*!50013 DEFINER=`root`@`localhost` SQL SECURITY DEFINER */\nINSERT INTO a VALUES ('\nDEFINER=`root`@`localhost`');\nlast"
	const want = "/*!50003 CREATE*/ /*!50017 */ /*!50003 TRIGGER t BEFORE INSERT ON a FOR EACH ROW SET NEW.x = 1 */;;\n" +
		"CREATE  PROCEDURE `p`()\n/*!50013  SQL SECURITY DEFINER */\nINSERT INTO a VALUES ('\nDEFINER=`root`@`localhost`');\nlast"
	var got strings.Builder
	if err := withoutDefiners(&got, strings.NewReader(dump)); err != nil || got.String() != want {
		t.Errorf("%v\n%s", err, got.String())
	}
}

func FuzzWithoutDefiners(f *testing.F) {
	f.Add([]byte("CREATE DEFINER=`a`@`b` VIEW v AS SELECT 1;\n"))
	f.Fuzz(func(t *testing.T, dump []byte) {
		var got bytes.Buffer
		if err := withoutDefiners(&got, bytes.NewReader(dump)); err != nil || got.Len() > len(dump) {
			t.Fatalf("%v: %d bytes of %d", err, got.Len(), len(dump))
		}
	})
}
