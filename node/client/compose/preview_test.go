package compose

import (
	"cmp"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var copySource = &api.CopySource{System: "shop", Hosts: []string{"a.test", "www.a.test"}, Generate: []string{"LISTED"}}

// loadCopy reads a project as the copy pr-1. last may be nil.
func loadCopy(t *testing.T, p *Project, last *Deployed, opts Options) *Project {
	t.Helper()
	d := &Deployed{}
	if last != nil {
		d = outlined(last, new(int))
	}
	d.System, d.Source = "pr-1", copySource
	opts.Dir, opts.Deployed = p.Dir, d
	return Load(t.Context(), opts)
}

func track(t *testing.T, dir string, paths ...string) {
	t.Helper()
	testkit.Check(t, exec.CommandContext(t.Context(), "sh", append([]string{"-ec", `cd "$0"; git init -q; git add -- "$@"`, dir}, paths...)...).Run())
}

func TestCopyTakesNothingOfItsSource(t *testing.T) {
	t.Parallel()
	p := load(t, web+`    ports: ["80:80", "81:81"]
    networks: [proxy, other]
    volumes: ["/srv/media:/media", "/srv/fonts:/fonts:ro", "data:/data", "/etc/os-release:/os:ro"]
    x-isonomia:
      anonymise: scrub; vacuum
      ingress: [{host: a.test, port: 80, approve_hosts: /check}, {host: www.a.test, redirect: "https://a.test/x"}, 
        {host: own.test, port: 80, redirect_rules: [{pattern: '^https://www\.a\.test/(.*)', to: "https://a.test/new$$1"}]}]
  invoices: {image: web, x-isonomia: {schedule: "0 0 * * *"}}
  tidy: {image: web, x-isonomia: {schedule: "0 0 * * *", schedule_in_previews: true}}
networks: {proxy: {external: true}, other: {external: true}}
volumes: {data: {external: true, x-isonomia: {in_previews: empty}}}
x-isonomia: {previews: {outgoing: true}}
`, nil)
	has(t, p.Translate(nil), `anonymise = ["/bin/sh", "-ec", "scrub; vacuum"]`, `in_previews = "empty"`, "approve_hosts", `"invoices"`, "assign = 80", "outgoing = true")
	m := loadCopy(t, p, nil, Options{}).Translate(nil)
	has(t, m, `ingress "pr-1.a.test"`, `ingress "www.pr-1.a.test"`, `"^https://www\\.pr-1\\.a\\.test/(.*)"`, `"https://pr-1.a.test/new$1"`, `"https://pr-1.a.test/x"`, `ingress "pr-1.own.test"`, `!ingress "a.test"`, "!approve_hosts",
		"!assign = 80", "!assign = 81", `!"/srv/media:`, `!"/srv/fonts:`, `"/etc/os-release:`, "!outgoing", `!"invoices"`, `"tidy"`)
	if shared := m.Config.Service("web").Network.Shared; len(shared) > 0 || m.DockerVolumeNames() != nil {
		t.Errorf("the copy shares the networks %v, and names the volumes %v", shared, m.DockerVolumeNames())
	}
}

// In these projects, whatever says "live" belongs to production.
func TestCopyGetsOnlyNamedValues(t *testing.T) {
	t.Parallel()
	const random = "(random)"
	for _, c := range []struct {
		service, rest string
		opts          Options
		secret, want  string // want is a part of the error if there is no secret
	}{
		{service: "environment: {POSTGRES_PASSWORD: '${ANY:?}'}", secret: "ANY", want: random},
		{service: "environment: [MYSQL_PASSWORD]", secret: "MYSQL_PASSWORD", want: random},
		{service: "command: redis-server --requirepass $ANY", secret: "ANY", want: random},
		{service: "environment: {A: $LISTED}", secret: "LISTED", want: random},
		{service: "env_file: tracked.env", secret: "LISTED", want: random},
		{service: "environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db}\n    secrets: [db]", rest: "secrets: {db: {file: db.txt}}", secret: "db", want: random},
		{service: "environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db}\n    secrets: [db]", rest: "secrets: {db: {environment: ANY}}", secret: "db", want: random},
		{service: "secrets: [db]", rest: "secrets: {db: {file: db.txt}}", want: "!/db.txt"},
		{service: "secrets: [db]", rest: "secrets: {db: {environment: ANY}}", want: "no value for ANY"},
		{service: "environment: {A: $AUTH_BYPASS, B: '${SECRET_KEY:?}'}", want: "AUTH_BYPASS=\n  SECRET_KEY="},
		{service: "environment: {A: '${TAG:-1}'}", want: "-e TAG"},
		{service: "environment: {A: $TAG}", opts: Options{Passed: []string{"TAG"}}, secret: "TAG", want: "2"},
		{service: "environment: {A: $REGION}", opts: Options{EnvFiles: []string{"own.env"}}, secret: "REGION", want: "test"},
		{service: "env_file: app.env", want: "WEBHOOK="},
		{service: "env_file: app.env", opts: Options{EnvFiles: []string{"own.env"}}, secret: "REGION", want: "test"},
		{service: "env_file: named.env", secret: "web-MODE", want: "test"},
		{service: "environment: {A: 'https://a.${END}/'}", opts: Options{Passed: []string{"END=test"}}, secret: "text--web--A", want: "https://pr-1.a.test/"},
		{service: "command: x", rest: "include: [other.yaml]", want: "does not get .env"},
	} {
		p := load(t, web+"    "+c.service+"\n"+c.rest, files{".env": "ANY=live\nLISTED=live\nAUTH_BYPASS=\nSECRET_KEY=live\nMYSQL_PASSWORD=live\nREGION=live", "app.env": "WEBHOOK=live", "db.txt": "live",
			"tracked.env": "LISTED=live", "own.env": "REGION=test", "named.env": "MODE=test", ".isonomiaignore": "!/named.env", "other.yaml": "services: {}",
			"compose.override.yaml": "services: {web: {environment: {OVERRIDE: live}}}"})
		track(t, p.Dir, "compose.yaml", "tracked.env", "other.yaml")
		c.opts.Environ = []string{"ANY=live", "LISTED=live", "TAG=2"}
		for i, name := range c.opts.EnvFiles {
			c.opts.EnvFiles[i] = p.Dir + "/" + name
		}
		m := loadCopy(t, p, nil, c.opts).Translate(nil)
		if c.secret == "" || m.Diagnostics.HasErrors() {
			if said := m.Diagnostics.Text(p.Source, 1000, false); c.secret != "" || !m.Diagnostics.HasErrors() || !strings.Contains(strings.Join(strings.Fields(said), " "), strings.Join(strings.Fields(c.want), " ")) {
				t.Errorf("%s: %s", c.service, said)
			}
			continue
		}
		got := m.Secrets[c.secret]
		for name, value := range m.Secrets {
			if strings.Contains(value, "live") || got != c.want && (c.want != random || len(got) < 32) {
				t.Errorf("%s: %s is %q, and %s is %q", c.service, c.secret, got, name, value)
			}
		}
		again := loadCopy(t, p, deploy(t, m), c.opts)
		if lost, next := again.LostVariables(), again.Translate(nil); got == "" || len(lost) > 0 || next.Secrets[c.secret] != got {
			t.Errorf("%s: %q becomes %q; lost: %v; %v", c.service, got, next.Secrets[c.secret], lost, next.Diagnostics)
		}
	}
}

func TestDownDeletesAllDataOfACopy(t *testing.T) {
	t.Parallel()
	dir, history := deployedInTurn(t)
	history[0].Source = copySource
	r, err := Down{Files: Load(t.Context(), Options{Dir: dir}), History: history, Volumes: true}.Plan(t.Context())
	for _, name := range []string{"dir-uploads", "file-state-db", "volume-ext", "volume-traces", "volume-own", "pg"} {
		if err != nil || !slices.Contains(r.Delete, name) {
			t.Errorf("%s is not among %v: %v", name, r.Delete, err)
		}
	}
}

func TestCopyGetsOnlyTrackedOrNamedFiles(t *testing.T) {
	t.Parallel()
	all := []string{".env", "main.py", "notes.txt", "db/dump.sql", "db/README", "dist/a.js", "out/app/a.js", "out/raw", "uploads/.gitkeep", "uploads/raw", "vendor/a.php"}
	content := files{".isonomiaignore": "!vendor\n!/out/app"}
	for _, name := range all {
		content[name] = "# " + name
	}
	p := load(t, web+"    volumes: [./db:/db, ./uploads:/uploads, ./vendor:/vendor]", content)
	anonymised := Load(t.Context(), Options{Dir: p.Dir, Deployed: &Deployed{System: "pr-1", Source: &api.CopySource{Anonymised: true}}})
	if d := anonymised.Translate(nil).Diagnostics; !strings.Contains(d.Error(), "no git repository") {
		t.Errorf("an anonymised copy without git: %v", d)
	}
	staged := func() string {
		t.Helper()
		b, err := (&Build{Context: p.Dir, copyFiles: loadCopy(t, p, nil, Options{}).copyFiles}).staged(t.TempDir())
		testkit.Check(t, err)
		return strings.Join(slices.DeleteFunc(slices.Clone(all), func(name string) bool {
			text, _ := fs.ReadFile(os.DirFS(b.Context), name)
			return string(text) != content[name]
		}), " ")
	}
	if got := staged(); got != strings.Join(all[1:], " ") {
		t.Errorf("without git, a raw copy is built from %s", got)
	}
	track(t, p.Dir, "compose.yaml", "main.py", "db/README", "uploads/.gitkeep")
	if got := staged(); got != "main.py db/README out/app/a.js uploads/.gitkeep vendor/a.php" {
		t.Errorf("a copy is built from %s", got)
	}
	m := loadCopy(t, p, nil, Options{}).Translate(nil)
	for volume, want := range map[string]bool{"dir-db": true, "dir-vendor": true, "dir-uploads": false} {
		if got, err := m.GetsLocalFiles(volume); got != want || err != nil {
			t.Errorf("%s gets local files: %t, %v", volume, got, err)
		}
	}
	for mounted, want := range map[string]string{"db": "dump.sql", "out": "raw", "vendor": "", "main.py": "", "dist": "refused", "notes.txt": "refused"} {
		path := p.Dir + "/" + mounted
		source, err := (&ProjectFiles{Path: path, IsFile: isFile(path), projectDir: p.Dir, copyFiles: m.project.copyFiles}).Source()
		got := slices.DeleteFunc([]string{"README", "a.php", "app", "dump.sql", "raw"}, func(rel string) bool { return source.Skip == nil || !source.Skip(rel, false) })
		if cmp.Or(map[bool]string{true: "refused"}[err != nil], strings.Join(got, " ")) != want {
			t.Errorf("the mount %s lacks %v: %v", mounted, got, err)
		}
	}
}
