package compose

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var copySource = &api.CopySource{System: "shop", Hosts: []string{"a.test", "www.a.test"}, Ports: []int{80}, Networks: []string{"proxy"}, HostPaths: []string{"/srv/media"}}

// loadCopy reads a project as the copy pr-1. last may be nil.
func loadCopy(t *testing.T, p *Project, last *Deployed, envFiles ...string) *Project {
	t.Helper()
	d := &Deployed{}
	if last != nil {
		d = outlined(last, new(int))
	}
	d.System, d.Source = "pr-1", copySource
	return Load(t.Context(), Options{Dir: p.Dir, Deployed: d, EnvFiles: envFiles})
}

func TestCopyTakesNothingOfItsSource(t *testing.T) {
	t.Parallel()
	p := load(t, web+`    ports: ["80:80", "81:81"]
    networks: [proxy, other]
    volumes: ["/srv/media:/media", "/srv/fonts:/fonts:ro", "data:/data"]
    x-isonomia:
      anonymise: scrub; vacuum
      ingress: [{host: a.test, port: 80, approve_hosts: /check}, {host: www.a.test, redirect: "https://a.test/x"}, 
        {host: own.test, port: 80, redirect_rules: [{pattern: '^https://www\.a\.test/(.*)', to: "https://a.test/new$$1"}]}]
  invoices: {image: web, x-isonomia: {schedule: "0 0 * * *"}}
  tidy: {image: web, x-isonomia: {schedule: "0 0 * * *", schedule_in_previews: true}}
networks: {proxy: {external: true}, other: {external: true}}
volumes: {data: {external: true, x-isonomia: {in_previews: empty}}}
`, nil)
	has(t, p.Translate(nil), `anonymise = ["/bin/sh", "-ec", "scrub; vacuum"]`, `in_previews = "empty"`, "approve_hosts", `"invoices"`, "assign = 80")
	m := loadCopy(t, p, nil).Translate(nil)
	has(t, m, `ingress "pr-1.a.test"`, `ingress "www.pr-1.a.test"`, `"^https://www\\.pr-1\\.a\\.test/(.*)"`, `"https://pr-1.a.test/new$1"`, `"https://pr-1.a.test/x"`, `ingress "own.test"`, `!ingress "a.test"`, "!approve_hosts",
		"!assign = 80", "assign = 81", `!"/srv/media:`, `"/srv/fonts:/fonts:ro"`, `!"invoices"`, `"tidy"`)
	if shared := m.Config.Service("web").Network.Shared; len(shared) != 1 || shared[0] != "other" || m.DockerVolumeNames() != nil {
		t.Errorf("the copy shares the networks %v, and names the volumes %v", shared, m.DockerVolumeNames())
	}
}

func TestCopyHasItsOwnValues(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    environment: {URL: 'pg://me:${DB_PASSWORD}@db', MAIL: '${MAIL:-none}'}\n    secrets: [key]\nsecrets: {key: {environment: KEY}}",
		files{".env": "DB_PASSWORD=live\nMAIL=live\nKEY=live\nREGION=live", "own.env": "REGION=test"})
	hasNothingLive := func(m *Model) {
		t.Helper()
		has(t, m, "!live")
		for name, value := range m.Secrets {
			if strings.Contains(value, "live") {
				t.Errorf("%s is %s", name, value)
			}
		}
	}
	first := loadCopy(t, p, nil).Translate(nil)
	hasNothingLive(first)
	again := loadCopy(t, p, deploy(t, first))
	second := again.Translate(nil)
	for _, name := range []string{"DB_PASSWORD", "key"} {
		if len(first.Secrets[name]) < 32 || second.Secrets[name] != first.Secrets[name] || len(again.LostVariables()) > 0 {
			t.Errorf("%s was %q, and is %q; lost: %v", name, first.Secrets[name], second.Secrets[name], again.LostVariables())
		}
	}
	for _, needsOwnValues := range []string{"    environment: {REGION: $REGION}", "    env_file: .env"} {
		write(t, p, "compose.yaml", web+needsOwnValues)
		if d := loadCopy(t, p, nil).Translate(nil).Diagnostics; !d.HasErrors() || !strings.Contains(d.Error(), "does not read") {
			t.Errorf("%s: %v", needsOwnValues, d)
		}
		m := loadCopy(t, p, nil, p.Dir+"/own.env").Translate(nil)
		if hasNothingLive(m); m.Secrets["REGION"] != "test" {
			t.Errorf("%s: %v", needsOwnValues, m.Secrets)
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

func TestMountsOfACopyHaveNoValuesOrDataOfItsSource(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.WriteFiles(t, dir, map[string]string{".gitignore": ".env\n*.sql\ndist\nvendor\n", ".isonomiaignore": "!vendor", ".env": "", "main.py": "", "db/dump.sql": "", "db/README": "",
		"dist/a.js": "", "init/all.sql": "", "vendor/a.php": ""})
	git := func(args ...string) {
		testkit.Check(t, exec.CommandContext(t.Context(), "git", append([]string{"-C", dir}, args...)...).Run())
	}
	withholds := func(path string, c *Copy, want string) {
		t.Helper()
		f := &ProjectFiles{Path: filepath.Join(dir, path), IsFile: path == ".env", projectDir: dir, copy: c}
		source, err := f.Source()
		got := slices.DeleteFunc([]string{".env", "a.js", "all.sql", "db/dump.sql", "dist", "main.py", "vendor"}, func(rel string) bool { return source.Skip == nil || !source.Skip(rel, false) })
		if err != nil {
			got = []string{"refused"}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s in %+v: %v, want %q", path, c, got, want)
		}
	}
	raw, anonymised := &Copy{}, &Copy{Source: api.CopySource{Anonymised: true}}
	withholds(".", anonymised, ".env")
	git("init", "-q")
	withholds(".", nil, "")
	withholds(".env", nil, "")
	withholds(".", raw, ".env")
	withholds(".env", raw, "refused")
	withholds(".", anonymised, ".env db/dump.sql dist")
	withholds("dist", anonymised, "")
	withholds("init", anonymised, "all.sql")
	git("add", "-f", ".env")
	withholds(".", raw, "")
	withholds(".env", anonymised, "")
}
