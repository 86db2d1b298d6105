package postgresql

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
)

// fromAnArchive loads what somebody else may have written: what is in it gets no rights on the server. Refused statements leave the old state.
func fromAnArchive(t *testing.T, c *cluster) {
	in, m := c.instance(t, "elsewhere"), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	if _, err := c.sql(t.Context(), in, `CREATE FUNCTION who() RETURNS text LANGUAGE sql SECURITY DEFINER AS 'SELECT current_user::text'; CREATE TABLE mine AS SELECT 1 AS x`); err != nil {
		t.Fatal(err)
	}
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err != nil {
		t.Fatal(err)
	}
	ran := filepath.Join(c.dir, "ran")
	for file, evil := range map[string]string{
		beforeFile: "CREATE TEMP TABLE z (x text); COPY z FROM PROGRAM 'id | tee " + ran + "';\n",
		afterFile:  "CREATE ROLE evil SUPERUSER;\n",
		rowsFile:   "RESET SESSION AUTHORIZATION; RESET ROLE; ALTER ROLE CURRENT_USER SUPERUSER;\n",
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(p.Dir)); err != nil {
			t.Fatal(err)
		}
		said, err := os.ReadFile(filepath.Join(dir, file))
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, file), append([]byte(evil), said...), 0o600)); err != nil {
			t.Fatal(err)
		}
		if err := m.Load(t.Context(), in, activate.Payload{Dir: dir}); err == nil || !strings.Contains(err.Error(), "ERROR:  ") {
			t.Errorf("%s: %v", evil, err)
		} else {
			t.Log(err)
		}
	}
	if _, err := os.Stat(ran); err == nil {
		t.Error("a dump ran a program")
	}
	withoutRestrict(t, c, in, p.Dir)
	if err := errors.Join(m.Load(t.Context(), in, activate.Payload{Dir: p.Dir}), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	out, err := c.sql(t.Context(), in, `SELECT who(), (SELECT x FROM mine), (SELECT rolsuper OR rolcanlogin FROM pg_roles WHERE rolname = who())`)
	if err != nil || strings.TrimSpace(out) != "elsewhere.owner|1|f" {
		t.Errorf("%q, %v", out, err)
	}
	// From here on the state is ours, with what its owners are.
	if err := m.Stop(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	own, err := m.Dump(t.Context(), in, t.TempDir(), true)
	if err := errors.Join(err, m.Load(t.Context(), in, own), m.Verify(t.Context(), in, own), m.Delete(t.Context(), in)); err != nil {
		t.Error(err)
	}
}

// withoutRestrict loads a dump with programs that seem too old for \restrict. It gets no shell all the same.
func withoutRestrict(t *testing.T, c *cluster, in activate.Instance, payload string) {
	programs, err := os.MkdirTemp("", "pgtool")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(programs)
	dir := t.TempDir()
	if err := errors.Join(os.Chmod(programs, 0o755), os.CopyFS(dir, os.DirFS(payload))); err != nil {
		t.Fatal(err)
	}
	statetest.Program(t, programs, "pg_dump", `test "$1" = --help || exec `+filepath.Join(c.bin, "pg_dump")+` "$@"`)
	in.Settings = maps.Clone(in.Settings)
	in.Settings["postgresqlPrograms"] = programs
	m := New(t.TempDir())
	if err := m.Load(t.Context(), in, activate.Payload{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	dump, err := os.ReadFile(filepath.Join(dir, afterFile))
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, afterFile), append([]byte("\\set zero `echo 0`\nSELECT 1/:zero;\n"), dump...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := m.Load(t.Context(), in, activate.Payload{Dir: dir}); err == nil || !strings.Contains(err.Error(), "echo 0") {
		t.Errorf("psql should have failed to start a shell: %v", err)
	}
}

func plainArchive() *importedDump {
	return component{name: "db"}.newImportedDump("", "", &dumpFixer{sourceDescription: &description{}, imported: true}, serverRoles{})
}

func TestWithoutOwners(t *testing.T) {
	t.Parallel()
	const dump = `\restrict abc
SET search_path = '';
CREATE FUNCTION public.f() RETURNS void LANGUAGE plpgsql AS $_$
BEGIN
ALTER TABLE a OWNER TO b;
END $_$;
ALTER FUNCTION public.f() OWNER TO postgres;
CREATE TABLE public.t (x text DEFAULT $$a$$);
ALTER TABLE public.t OWNER TO postgres;
COMMENT ON EXTENSION citext IS 'data type';
ALTER DEFAULT PRIVILEGES FOR ROLE postgres GRANT SELECT ON TABLES TO a;
COPY public.t (x) FROM stdin;
ALTER TABLE a OWNER TO b;
$_$
\.
GRANT SELECT ON TABLE public.t TO a;
COMMENT ON TABLE public.t IS 'costs $$';
CREATE POLICY p ON public.t TO a, "old.user" USING (x = ' TO "old.user" ');
\unrestrict abc
`
	const want = `SET search_path = '';
CREATE FUNCTION public.f() RETURNS void LANGUAGE plpgsql AS $_$
BEGIN
ALTER TABLE a OWNER TO b;
END $_$;
CREATE TABLE public.t (x text DEFAULT $$a$$);
COPY public.t (x) FROM stdin;
ALTER TABLE a OWNER TO b;
$_$
\.
GRANT SELECT ON TABLE public.t TO a;
COMMENT ON TABLE public.t IS 'costs $$';
CREATE POLICY p ON public.t TO a, "db.user" USING (x = ' TO "old.user" ');
`
	var got strings.Builder
	if err := rewriteDump(&got, strings.NewReader(dump), plainArchive().stripOwnership); err != nil || got.String() != want {
		t.Errorf("%v\n%s", err, got.String())
	}
}

// FuzzRewrite: the statements of any dump add up to it, and none upsets a pass over an archive.
func FuzzRewrite(f *testing.F) {
	f.Add([]byte("COPY a FROM stdin;\n1\n\\.\nALTER TABLE a OWNER TO b;\n"))
	f.Add([]byte("$$ \n ALTER TABLE a OWNER TO b;"))
	f.Fuzz(func(t *testing.T, dump []byte) {
		var got bytes.Buffer
		a := plainArchive()
		err := rewriteDump(&got, bytes.NewReader(dump), func(s dumpStatement) string {
			a.stripOwnership(s)
			a.keepOnlyOwnership(s)
			return s.text
		})
		if err != nil || !bytes.Equal(got.Bytes(), dump) {
			t.Fatalf("%q, %v", got.Bytes(), err)
		}
	})
}

// FuzzSplit: the parts of any dump are in order, and the administrator has the first and the last.
func FuzzSplit(f *testing.F) {
	f.Add("SET a = 'b';\n-- Name: t; Type: TABLE; Schema: public; Owner: db.user\nCREATE TABLE t (a) REFERENCES \"u\"(a) $x$;\n$x$\n" +
		"-- Data for Name: t; Type: TABLE DATA; Schema: public; Owner: postgres\nCOPY t FROM stdin;\n'\n\\.\n")
	f.Fuzz(func(t *testing.T, dump string) {
		parts, err := split(strings.NewReader(dump), nil)
		last := parts[len(parts)-1]
		if err != nil || parts[0].guest+last.guest != "" || last.from > int64(len(dump)) || !slices.IsSortedFunc(parts, func(a, b part) int { return int(a.from - b.from) }) {
			t.Errorf("%+v, %v", parts, err)
		}
	})
}
