package compose

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// deploy returns what a cluster would answer after a deployment of the model. Each package has the id "tree of SERVICE".
func deploy(t *testing.T, m *Model) *Deployed {
	t.Helper()
	has(t, m)
	raw, err := json.Marshal(m.Stored())
	d := &Deployed{Generation: 7, Model: string(m.Source.Files[ModelFile]), Packages: map[string]string{}, Translation: new(m.Translation)}
	if err != nil || json.Unmarshal(raw, &d.Project) != nil {
		t.Fatal(err)
	}
	for _, s := range m.Config.Services {
		if len(s.Packages) > 0 {
			d.Packages[s.Name] = "tree of " + s.Name
		}
	}
	secrets := maps.Clone(m.Secrets)
	d.Secret = func(name string) (string, error) { return secrets[name], nil }
	d.Differing = func(values map[string]string) (map[string]uint64, error) {
		versions := map[string]uint64{}
		for name, value := range values {
			if secrets[name] != value {
				versions[name] = 1
			}
		}
		return versions, nil
	}
	return d
}

// outlined returns a deployment as a checkout gets it, and counts how often the whole project or a secret is read.
func outlined(whole *Deployed, reads *int) *Deployed {
	d := *whole
	d.Project = whole.Project.Outline()
	d.Whole = func() (*api.Project, error) { *reads++; return whole.Project, nil }
	d.Secret = func(name string) (string, error) { *reads++; return whole.Secret(name) }
	return &d
}

// sameWithoutCheckout checks that the stored project gives the same model and secrets, reads nothing, and is stored again as it was.
func sameWithoutCheckout(t *testing.T, m *Model) {
	t.Helper()
	d := deploy(t, m)
	p := LoadStored(t.Context(), Options{Deployed: d, Environ: []string{"FROM_SHELL=another", "TAG=another"}})
	again := p.Translate(nil)
	isSameModel(t, again, m)
	for _, s := range again.Config.Services {
		if len(s.Packages) > 0 && !s.Packages[0].Registry && again.KeptPackages[s.Name] == nil {
			t.Errorf("the package of %s would be read from this machine", s.Name)
		}
	}
	if stored := again.Stored(); !reflect.DeepEqual(stored, d.Project) {
		t.Errorf("stored again as\n%s\nand not as\n%s", stored.Inputs, d.Project.Inputs)
	}
}

func isSameModel(t *testing.T, got, want *Model) {
	t.Helper()
	has(t, got)
	if a, b := string(got.Source.Files[ModelFile]), string(want.Source.Files[ModelFile]); a != b || !maps.Equal(got.Secrets, want.Secrets) {
		t.Errorf("the model is\n%s%q\nand not\n%s%q", a, got.Secrets, b, want.Secrets)
	}
}

const shop = `include: [sub/compose.yaml, {path: mail.yaml, env_file: ['mail.env']}]
services:
  web:
    build: {context: app, args: [BUILD_TOKEN]}
    env_file: [web.env, {path: optional.env, required: false}]
    environment: {URL: $URL, TZ: "${TZ:-UTC}", ROOT_PASSWORD: $X, HERE: $FROM_SHELL}
    secrets: [key, token]
    configs: [motd]
    volumes: ['./Settings.php:/s.php', './conf:/conf:ro', './state.db:/state.db', './uploads:/up', './tls.key:/k:ro', '~/media:/media']
  db: {image: './db.tar', environment: [DB_PASSWORD]}
secrets: {key: {file: key.txt}, token: {environment: API_TOKEN}}
configs: {motd: {file: motd.txt}}
`

var shopFiles = files{
	".env":    "DB_PASSWORD=hush1\nURL=pg://me:${DB_PASSWORD}@db\nTZ=CET\nX=hush2\nAPI_TOKEN=hush3\nBUILD_TOKEN=hush4\nUNUSED=unused",
	"web.env": "SMTP_PASSWORD=hush5\nZONE=$TZ", "optional.env": "MODE=fast", "key.txt": "hush6\n", "tls.key": "-----BEGIN PRIVATE KEY-----\nhush7\n",
	"Settings.php": "x", "conf/a": "x", "state.db": "x", "uploads/a": "x", "motd.txt": "x", "app/Dockerfile": "FROM x", "db.tar": "x",
	"mail.yaml": "services: {mail: {image: 'mail:$MAIL_TAG'}}", "mail.env": "MAIL_TAG=3",
	"sub/compose.yaml": "services: {sub: {image: 'sub:$TAG', environment: {SUB_PASSWORD: $SUB_PASSWORD}}}", "sub/.env": "TAG=7\nSUB_PASSWORD='hush8 \"$x\\y'",
}

func reload(t *testing.T, p *Project, d *Deployed, environ ...string) *Project {
	t.Helper()
	if d != nil {
		d = outlined(d, new(int))
	}
	again := Load(t.Context(), Options{Dir: p.Dir, Environ: append([]string{"FROM_SHELL=shell"}, environ...), Deployed: d})
	return again
}

func write(t *testing.T, p *Project, name, text string) {
	t.Helper()
	testkit.Check(t, os.WriteFile(filepath.Join(p.Dir, name), []byte(text), 0o644))
}

func TestWholeCheckoutReadsNoDeployedValue(t *testing.T) {
	t.Parallel()
	p := load(t, shop, shopFiles)
	m, reads := p.Translate(nil), 0
	d := outlined(deploy(t, m), &reads)
	again := Load(t.Context(), Options{Dir: p.Dir, Environ: []string{"FROM_SHELL=shell"}, Deployed: d}).Translate(nil)
	if isSameModel(t, again, m); reads > 0 || !reflect.DeepEqual(again.Stored(), m.Stored()) {
		t.Errorf("after %d reads, it is stored as\n%s", reads, again.Stored().Inputs)
	}
}

// A project that was deployed with --system may have another name than its system.
func TestDeployedNameLeadsToNoOtherSystem(t *testing.T) {
	t.Parallel()
	p := load(t, "name: former\n"+web, nil)
	d := deploy(t, p.Translate(nil))
	write(t, p, "compose.yaml", web)
	for namesSystem, want := range map[bool]string{true: SystemName(filepath.Base(p.Dir)), false: "former"} {
		if got := Load(t.Context(), Options{Dir: p.Dir, Deployed: d, NamesSystem: namesSystem}).Translate(nil).Config.System; got != want {
			t.Errorf("with NamesSystem %v the project is called %s, want %s", namesSystem, got, want)
		}
	}
}

func TestMissingFilesKeepTheirDeployedValues(t *testing.T) {
	t.Parallel()
	for _, missing := range []string{".env", "web.env", "sub/.env", "mail.env", "key.txt", "tls.key", "Settings.php", "conf", "state.db", "uploads", "motd.txt", "app", "app/Dockerfile", "db.tar"} {
		t.Run(missing, func(t *testing.T) {
			t.Parallel()
			p := load(t, shop, shopFiles)
			m := p.Translate(nil)
			d := deploy(t, m)
			testkit.Check(t, os.RemoveAll(filepath.Join(p.Dir, missing)))
			for range 2 { // the second deployment from such a checkout has only what the first has stored
				again := reload(t, p, d).Translate(nil)
				isSameModel(t, again, m)
				isData := missing == "state.db" || missing == "Settings.php" || missing == "uploads"
				if said := again.Diagnostics.Text(p.Source, 0, false); !isData && !strings.Contains(said, "is missing here") {
					t.Errorf("no warning in\n%s", said)
				}
				d = deploy(t, again)
			}
		})
	}
}

func TestStoredProject(t *testing.T) {
	t.Parallel()
	p := load(t, shop+"  # ${PWD}\n", shopFiles)
	write(t, p, "compose.override.yaml", "services: {db: {volumes: ['${PWD}/conf:/conf:ro']}}")
	sameWithoutCheckout(t, reload(t, p, nil, "PWD="+p.Dir).Translate(nil))
	d := deploy(t, reload(t, p, nil, "OTHER_TOKEN=unused").Translate(nil))
	testkit.Check(t, os.Remove(filepath.Join(p.Dir, "compose.override.yaml")))
	if said := reload(t, p, d).Translate(nil).Diagnostics.Text(p.Source, 0, false); !strings.Contains(said, "compose.override.yaml is missing here") {
		t.Errorf("no warning of the override file in\n%s", said)
	}
	stored := d.Project
	if shown := DescribeVariables(stored); strings.Contains(shown, "hush") || !strings.Contains(shown, "TZ=(the secret TZ)") || !strings.Contains(shown, "MAIL_TAG=3") || strings.Contains(string(stored.Inputs), "unused") {
		t.Errorf("shown:\n%s\nstored: %s", shown, stored.Inputs)
	}
}

func TestStoredProjectReadsNothingOfThisMachine(t *testing.T) {
	t.Parallel()
	private := filepath.Join(t.TempDir(), "private")
	testkit.Check(t, os.WriteFile(private, []byte("# hush\n"), 0o600))
	for _, yaml := range []string{
		web + "    secrets: [s]\nsecrets: {s: {file: PRIVATE}}", web + "    configs: [c]\nconfigs: {c: {file: PRIVATE}}", web + "    env_file: PRIVATE",
		web + "include: [PRIVATE]", web + "    build: {dockerfile: PRIVATE}", web + "    volumes: ['../../../../../../..PRIVATE:/p:ro']",
		"services: {web: {image: ./../../../../../..PRIVATE}}",
	} {
		d := deploy(t, load(t, web, nil).Translate(nil))
		d.Project.Files["compose.yaml"] = strings.ReplaceAll(yaml, "PRIVATE", private)
		if m := LoadStored(t.Context(), Options{Deployed: d}).Translate(nil); !m.Diagnostics.HasErrors() {
			t.Errorf("accepted:\n%s", yaml)
		}
	}
}

func TestSecretThatWasSetByHandStays(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    environment: {URL: $URL}", files{".env": "DB_PASSWORD=old\nURL=pg://me:${DB_PASSWORD}@db"})
	d := deploy(t, p.Translate(nil))
	d.Secrets = map[string][]byte{"DB_PASSWORD": []byte("rotated\n")}
	testkit.Check(t, os.Remove(filepath.Join(p.Dir, ".env")))
	for want, environ := range map[string][]string{"rotated": nil, "of the shell": {"DB_PASSWORD=of the shell"}} {
		if got := reload(t, p, d, environ...).Translate(nil).Secrets["DB_PASSWORD"]; got != want {
			t.Errorf("%q, want %s", got, want)
		}
	}
	d.Project, d.Whole = d.Project.Outline(), func() (*api.Project, error) { return nil, os.ErrDeadlineExceeded }
	if !Load(t.Context(), Options{Dir: p.Dir, Deployed: d}).Translate(nil).Diagnostics.HasErrors() {
		t.Error("a secret that cannot be read was replaced")
	}
}

func TestSelection(t *testing.T) {
	t.Parallel()
	const yaml = `services:
  db: {image: 'db:V', volumes: ['data:/data']}
  web: {image: 'web:V', depends_on: [db], volumes: ['./V:/conf:ro'], x-isonomia: {ingress: {host: V.test, port: 80}}}
  worker: {image: 'worker:V', environment: {P: $WORKER_PASSWORD}, x-isonomia: {ingress: {host: worker-V.test, port: 80}}}
  debug: {image: 'debug:V', profiles: [debug]}
  only-V: {image: 'only:V'}
  replicated: {image: 'postgres:V', volumes: ['pg:/var/lib/postgresql/data'], x-isonomia: {database: {replicas: 1}}}
volumes: {data: , pg: }`
	up := Selection{KeepsOthers: true, KeepsOrphans: true}
	only := func(services ...string) Selection {
		s := up
		s.Services = services
		return s
	}
	for name, c := range map[string]struct {
		selection  Selection
		undeployed []string
		want       []string
		setsSecret bool
	}{
		"deploy":         {Selection{}, nil, []string{"db:new", "web:new", "worker:new", "only-new", "!old"}, true},
		"up":             {up, nil, []string{"db:new", "worker:new", "postgres:new", "only-new", "only-old", "debug:old", "!files-old", "!old.test"}, true},
		"remove orphans": {Selection{KeepsOthers: true}, nil, []string{"debug:old", "!only-old"}, true},
		"one":            {only("web"), nil, []string{"db:new", "web:new", "files-new", `"new.test"`, "worker:old", "worker-old.test", "!files-old", `!"old.test"`, "!only-new", "!worker-new"}, false},
		"a dependency":   {only("db"), nil, []string{"db:new", "web:old", "postgres:old", "files-old", `"old.test"`, "!files-new"}, false},
		"with replicas":  {only("replicated"), nil, []string{"postgres:new", "db:old"}, false},
		"after its down": {only("replicated"), []string{"replicated", "db", "web", "volume-data"}, []string{"postgres:new", `service "volume-pg"`, "!volume-data"}, false},
		"no deps":        {Selection{Services: []string{"web"}, NoDeps: true, KeepsOthers: true}, nil, []string{"db:old", "web:new", "volume-data"}, false},
		"no deps, down":  {Selection{Services: []string{"web"}, NoDeps: true, KeepsOthers: true}, []string{"db", "web"}, []string{"web:new", `!"db"`}, false},
		"no recreate":    {Selection{NoRecreate: true, KeepsOthers: true}, []string{"worker"}, []string{"db:old", "web:old", "files-old", `"old.test"`, "worker:new", "only-new", "!files-new"}, true},
		"a profile":      {only("debug"), nil, []string{"debug:new", "web:old"}, false},
		"after down":     {only("db"), []string{"worker"}, []string{"db:new", "!worker"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := load(t, strings.ReplaceAll(yaml, "V", "old"), files{"old/a": "", "new/a": "", ".env": "WORKER_PASSWORD=hush"})
			d := deploy(t, Load(t.Context(), Options{Dir: p.Dir, Profiles: []string{"debug"}}).Translate(nil))
			d.Undeployed = c.undeployed
			write(t, p, "compose.yaml", strings.ReplaceAll(yaml, "V", "new"))
			p = Load(t.Context(), Options{Dir: p.Dir, Deployed: d, Services: c.selection.Services})
			p.Selection = c.selection
			m := p.Translate(nil)
			has(t, m, c.want...)
			if (len(m.Secrets) > 0) != c.setsSecret {
				t.Errorf("it sets the secrets %q", state.SortedKeys(m.Secrets))
			}
			for _, s := range m.Config.Services {
				isOld := slices.ContainsFunc(s.Packages, func(pkg config.Package) bool { return strings.HasSuffix(pkg.Location, "old") })
				if isOld != (m.KeptPackages[s.Name] != nil) {
					t.Errorf("%s has the packages %v, and keeps %v", s.Name, s.Packages, m.KeptPackages[s.Name])
				}
			}
		})
	}
}

func TestBuildsAreKeptUntilAskedFor(t *testing.T) {
	t.Parallel()
	const yaml = "services: {web: {build: ., image: mine}}"
	for edited, builds := range map[string]bool{yaml: false, strings.Replace(yaml, "mine", "other", 1): true, strings.Replace(yaml, "}}", ", pull_policy: build}}", 1): true} {
		p := load(t, yaml, files{"Dockerfile": ""})
		d := deploy(t, p.Translate(nil))
		write(t, p, "compose.yaml", edited)
		p = reload(t, p, d)
		if len(p.Translate(nil).Builds) == 0 {
			t.Errorf("deploy does not build %s", edited)
		}
		p.KeepsBuilds = true
		if m := p.Translate(nil); (len(m.Builds) > 0) != builds || (m.KeptPackages["web"] == nil) != builds {
			t.Errorf("%s: builds %v, and keeps %v", edited, m.Builds, m.KeptPackages)
		}
	}
}

func TestUpKeepsAnyImageThatTheSystemHasHad(t *testing.T) {
	t.Parallel()
	p := load(t, "services: {a: {image: 'a:1'}, b: {image: b}, c: {image: c, pull_policy: always}}", nil)
	d := deploy(t, p.Translate(nil))
	write(t, p, "compose.yaml", "services: {a: {image: 'a:2'}, b: {image: b}, c: {image: c, pull_policy: always}}")
	p = reload(t, p, d)
	p.KeepsImages = true
	if got := p.Translate(nil).KeepImages; got["a"] != ForEver || got["b"] != ForEver || got["c"] != 0 {
		t.Errorf("%v", got)
	}
}

func TestStoredProjectAppliesNoChangeThatWasLeftOut(t *testing.T) {
	t.Parallel()
	p := load(t, "services: {web: {image: web, environment: [MODE]}, cron: {image: cron, environment: [MODE]}, mail: {image: mail, environment: [API_TOKEN]}, "+
		"debug: {image: debug, profiles: [debug]}}", files{".env": "MODE=old\nAPI_TOKEN=old"})
	d := deploy(t, Load(t.Context(), Options{Dir: p.Dir, Profiles: []string{"debug"}}).Translate(nil))
	up := func(p *Project, services ...string) *Model {
		p.Selection = Selection{Services: services, KeepsOthers: true, KeepsOrphans: true}
		return p.Translate(nil)
	}
	if m := up(reload(t, p, d), "web"); string(m.Source.Files[ModelFile]) != d.Model {
		t.Errorf("without an edit, the model became\n%s", m.Source.Files[ModelFile])
	}
	write(t, p, ".env", "MODE=new\nAPI_TOKEN=new")
	m := up(reload(t, p, d), "web")
	if cron := m.Config.Service("cron").Run; m.Secrets["MODE"] != "new" || cron.SecretVersions["MODE"] != 1 || m.Config.Service("web").Run.SecretVersions != nil {
		t.Errorf("only web should get the new value of MODE in\n%s", m.Source.Files[ModelFile])
	}
	partial := deploy(t, m)
	partial.Secrets = map[string][]byte{"MODE": []byte("new"), "API_TOKEN": []byte("old")}
	m = up(LoadStored(t.Context(), Options{Deployed: partial}))
	if has(t, m); string(m.Source.Files[ModelFile]) != partial.Model || m.Secrets["API_TOKEN"] == "new" {
		t.Errorf("the stored project gives\n%s%q", m.Source.Files[ModelFile], m.Secrets)
	}
	has(t, up(LoadStored(t.Context(), Options{Deployed: partial}), "cron"), "!secret_versions")
}
