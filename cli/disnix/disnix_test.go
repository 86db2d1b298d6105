package disnix

import (
	"archive/tar"
	"bytes"
	_ "embed"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/ulikunitz/xz"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/config/written"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
	"github.com/isonomia-mesh/isonomia/node/client/nix"
)

//go:embed testdata/manifest.xml
var manifest string

const (
	hash    = "/nix/store/00000000000000000000000000000000-"
	unit    = "[Service]\nExecStart=/bin/postgres '-D' 'a b'\nExecStartPre=/bin/init\nEnvironment=\"A=b c\" D=e\nUser=postgres\n"
	managed = `{"process": "/bin/web", "args": ["-p", 80, "--password", "hunter2", "--token=hunter2", "-v"], "initialize": "mkdir x",
		"environment": {"PORT": 3000, "DB": "mysql://web:hunter2@test1/staffDB", "KEY_FILE": "/etc/key"}}`
)

func write(t *testing.T, path, text string) {
	t.Helper()
	testkit.Check(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
}

func converted(t *testing.T, manifest string, store nix.Store, wants ...string) {
	t.Helper()
	m, err := Convert([]byte(manifest), store, ids.Resources{"ports": {Assigned: map[string]int{"WebApp": 3000, "gone": 1}}})
	testkit.Check(t, err)
	all := fmt.Sprintf("%s\n%s", m.Files, m.Report())
	if _, diags := config.ParseKnown(state.Source{Files: m.Files}); diags.HasErrors() || strings.Contains(all, "hunter2") {
		t.Errorf("invalid, or with a password: %v", diags)
	}
	for _, want := range wants {
		if !strings.Contains(strings.Join(strings.Fields(all), " "), want) {
			t.Errorf("missing: %s", want)
		}
	}
	t.Log(all)
}

func TestConvert(t *testing.T) {
	t.Parallel()
	store := nix.Store{Root: t.TempDir()}
	for name, text := range map[string]string{
		"WebApp/web.json": managed, "postgres/etc/systemd/system/p.service": unit, "staffDB/mysql-databases/1.sql": "",
		"files/.dysnomia-fileset": "symlink " + hash + "files/www/app/index\ntarget app\nmkdir app/uploads\n",
	} {
		write(t, store.Root+hash+name, text)
	}
	converted(t, manifest, store,
		`instances = 2 depends_on = ["staffdb"] connects_to = ["webapp"] port "main" { assign = 3000`, `webapp-2 = ["test-1", "test2"]`,
		`["/bin/web", "-p", "80", "--password", "REMOVED", "REMOVED", "-v"]`, `DB = secret.webapp-2-db KEY_FILE = "/etc/key"`,
		`staffDB/mysql-databases" settings = { mysqlDatabase = "staffDB" mysqlPassword = secret.test-1-mysqlpassword }`,
		`container "mysql-database" { settings = { mysqlPort = "3307" } }`, `container = "postgres"`, `provides_container "postgresql-database"`,
		`["/bin/postgres", "-D", "a b"] env = { A = "b c" D = "e" }`, `debug = "1" hosts = "a b" module = "tomcat-webapplication"`,
		`files/www" settings = { stateDirs = "app/uploads" }`, `"Zürich $${x} %%{if}"`,
		"the name webapp was already in use", "was the target Test_1", "not only on those on test-1", "setting timeout", "container idle", "property apiToken",
		"Test_1/properties/disks: this element is", "g/novelty: this element is", "package: initialize", "package: ExecStartPre", "the port of gone")
}

func TestConvertWithoutPackages(t *testing.T) {
	t.Parallel()
	onTwoPlatforms := strings.NewReplacer("</services>", `<service name="z"><name>staffDB</name><type>mysql-database</type><pkg>`+hash+`arm</pkg></service></services>`,
		"</infrastructure>", `<target name="pi"><system>aarch64-linux</system></target></infrastructure>`,
		"</serviceMappings>", `<mapping><service>z</service><container>other</container><target>pi</target></mapping></serviceMappings>`).Replace(manifest)
	converted(t, onTwoPlatforms, nix.Store{Root: t.TempDir()}, "is not in the Nix store", `"linux/arm64" = "`+hash+"arm/", "managed = false", "other on pi differ")
}

func TestProcessesAndSockets(t *testing.T) {
	t.Parallel()
	const (
		serviceFile = "etc/systemd/system/hello.service"
		socketFile  = "etc/systemd/system/hello.socket"
		simple      = "[Service]\nExecStart=/bin/hello '3000'\n"
		byModule    = `module = "systemd-unit"`
	)
	withSocket := func(text string) map[string]string {
		return map[string]string{serviceFile: simple, socketFile: "[Unit]\nDescription=x\n[Socket]\n" + text}
	}
	for name, test := range map[string]struct {
		module string
		files  map[string]string
		wants  []string
	}{
		"daemon":         {"process", map[string]string{"bin/hello": ""}, []string{`settings = { module = "process" }`, "becomes a daemon"}},
		"legacy process": {"process", map[string]string{"bin/hello": "", "etc/process_config": ""}, []string{`command = ["bin/hello"]`, `listen = "service"`}},
		"legacy socket":  {"process", map[string]string{"bin/hello": "", "etc/socket": "[Socket]\nListenStream=3000"}, []string{`listen = "fds" } on_demand {}`}},
		"socket":         {"systemd-unit", withSocket("ListenStream=3000\nAccept=no"), []string{`port "main" { assign = 3000 listen = "fds" } on_demand {} run`}},
		"several sockets": {"systemd-unit", withSocket("ListenStream=1\nListenStream=\nListenStream=0.0.0.0:80\nListenStream=[::]:80\nListenDatagram=53\nFileDescriptorName=web\nBacklog=5"),
			[]string{`port "web" { assign = 80 listen = "fds" } port "web-2" { assign = 53 listen = "fds" protocol = "udp" } on_demand`, "web-2 instead of web", "package: Backlog"}},
		"standard input": {"systemd-unit", map[string]string{serviceFile: simple + "StandardInput=socket", socketFile: "ListenStream=3000"}, []string{`accept = "wait"`}},
		"loopback":       {"systemd-unit", withSocket("ListenStream=127.0.0.1:80"), []string{byModule, "not a port at all addresses"}},
		"Unix socket":    {"systemd-unit", withSocket("ListenStream=/run/hello"), []string{byModule}},
		"accept":         {"systemd-unit", withSocket("ListenStream=80\nAccept=yes"), []string{byModule, "Accept=yes"}},
		"TCP and UDP":    {"systemd-unit", withSocket("ListenStream=53\nListenDatagram=53"), []string{byModule, "both TCP and UDP"}},
		"no socket":      {"systemd-unit", withSocket(""), []string{byModule, "no ListenStream"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := nix.Store{Root: t.TempDir()}
			for file, text := range test.files {
				write(t, store.Root+hash+"hello/"+file, text)
			}
			converted(t, fmt.Sprintf(`<manifest version="2">
<services><service name="a"><name>WebApp</name><type>%[1]s</type><pkg>%[2]shello</pkg></service></services>
<infrastructure><target name="n1"/></infrastructure>
<serviceMappings><mapping><service>a</service><container>%[1]s</container><target>n1</target></mapping></serviceMappings>
</manifest>`, test.module, hash), store, test.wants...)
		})
	}
}

func TestBadManifests(t *testing.T) {
	t.Parallel()
	with := func(old, text string) string { return strings.Replace(manifest, old, text, 1) }
	for want, text := range map[string]string{
		"not a manifest":          "{ services = {}; }",
		"unexpected EOF":          manifest[:len(manifest)/2],
		"only version 2":          with(` version="2"`, ""),
		"nested more than":        strings.Repeat("<a>", 100),
		`there is no service "x"`: with("<service>a<", "<service>x<"),
		`there is no target "x"`:  with("<target>test2", "<target>x"),
		"services/a: the <pkg>":   with("-staffDB", "-x/../../../etc"),
		"appears twice":           with(`name="b"`, `name="a"`),
	} {
		if _, err := Convert([]byte(text), nix.Store{Root: t.TempDir()}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzConvert(f *testing.F) {
	for _, seed := range []string{manifest, unit, managed} {
		f.Add(seed)
	}
	store := nix.Store{Root: f.TempDir()}
	f.Fuzz(func(t *testing.T, text string) {
		for _, parse := range []func(string) (processSpec, error){parseSystemdServiceUnit, parseManagedProcess} {
			if p, err := parse(text); err == nil && len(p.command) == 0 {
				t.Error("a program without a command")
			}
		}
		m, _ := Convert([]byte(text), store, nil)
		for name, file := range m.Files {
			if _, diags := hclsyntax.ParseConfig(file, name, hcl.InitialPos); diags.HasErrors() {
				t.Errorf("%v\n%s", diags, file)
			}
		}
	})
}

func FuzzQuote(f *testing.F) {
	for _, seed := range []string{"${a}", "$${a}", "$$${a}", "%%{if}", "%${", "$%{", "a$", `\"${~`, "$\"", "$\\", "%\n\r\x00\u202e", "${${", "e\u0341", "@{U+0041}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		e, diags := hclsyntax.ParseExpression([]byte(hcltext.Quote(text)), "", hcl.InitialPos)
		if v, _ := e.Value(nil); diags.HasErrors() || utf8.ValidString(text) && written.RestoreCharacters(v.AsString()) != text {
			t.Errorf("%q is written as %s and read as %#v: %v", text, hcltext.Quote(text), v, diags)
		}
	})
}

func compressed(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	w, err := xz.NewWriter(&b)
	if err == nil {
		_, err = io.WriteString(w, text)
	}
	if err != nil || w.Close() != nil {
		t.Fatal("compress:", err)
	}
	return b.String()
}

func TestSnapshots(t *testing.T) {
	t.Parallel()
	dir, good := t.TempDir(), compressed(t, "newest")
	for name, text := range map[string]string{"pg/staffDB/10": good, "pg/staffDB/9": compressed(t, "older"), "pg/staffDB/1": compressed(t, ""),
		"pg/staffDB/2": good[:len(good)/2], "pg/staffDB/3": good, "pg/staffDB/4": good[:12], "pg/twin/1": good, "other/twin/1": good} {
		write(t, dir+"/snapshots/"+name+"/dump.pgsql.xz", text)
		link := dir + "/generations/" + name
		testkit.Check(t, os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink("/elsewhere/snapshots/"+name, link))
	}
	write(t, dir+"/checksums/pg/staffDB/3", "sha256:00")
	all, err := Snapshots(dir)
	testkit.Check(t, err)
	imported := func(typ string, args ...string) string {
		chosen, err := Match(all, []string{"staffdb"}, args)
		if err != nil {
			return err.Error()
		}
		a, err := chosen["staffdb"].For(typ)
		if err != nil {
			return err.Error()
		}
		var b bytes.Buffer
		written, r := a.Write(&b), tar.NewReader(&b)
		h, err := r.Next()
		text, read := io.ReadAll(r)
		testkit.Check(t, written, err, read)
		return h.Name + ": " + string(text)
	}
	for args, want := range map[string]string{"": "dump.sql: newest", "staffdb@9": "dump.sql: older", "staffdb=pg/twin": "newest", "staffdb@1": "has no content",
		"staffdb@2": "unpack", "staffdb@3": "is damaged", "staffdb@4": "cut short", "staffdb@5": "its newest is 10", "twin": "not a deployed"} {
		if got := imported(types.PostgreSQL, strings.Fields(args)...); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
	for typ, want := range map[string]string{types.MySQL: "cannot load", types.Dysnomia: "dump.pgsql.xz: " + good} {
		if got := imported(typ); !strings.Contains(got, want) {
			t.Errorf("%s: got %q", typ, got)
		}
	}
	if _, err := Match(all, []string{"twin"}, nil); err == nil {
		t.Error("one of two components with the same name was chosen")
	}
}

func TestPasswordsInCommands(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--requirepass hunter2 --port 1":   "--requirepass REMOVED --port 1",
		"--masterauth hunter2":             "--masterauth REMOVED",
		"--db_password hunter2":            "--db_password REMOVED",
		"--db.password hunter2":            "--db.password REMOVED",
		"-apiKey hunter2":                  "-apiKey REMOVED",
		"web:hunter2@tcp(db:3306)/staff":   "REMOVED",
		"--sslkey /etc/key --no-pass -v 1": "--sslkey /etc/key --no-pass -v 1",
	} {
		c := &converter{noted: map[Note]bool{}}
		if got := strings.Join(c.withoutPasswords(&service{}, strings.Fields("run "+args))[1:], " "); got != want {
			t.Errorf("%s became %s", args, got)
		}
	}
}
