package compose

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

type files map[string]string

// web is the first three lines of most files.
const web = "services:\n  web:\n    image: web\n"

func load(t *testing.T, yaml string, more files) *Project {
	t.Helper()
	dir, all := filepath.Join(t.TempDir(), "My_Shop"), files{"compose.yaml": yaml}
	maps.Copy(all, more)
	testkit.WriteFiles(t, dir, all)
	return Load(t.Context(), Options{Dir: dir, Environ: []string{"FROM_SHELL=shell"}})
}

var sealedTextPattern = regexp.MustCompile(`\$\{secret\.(text--[\w-]+)\}|secret\.(text--[\w-]+)`)

// withTexts returns the model with the text of the Compose file in place of its secrets.
func withTexts(m *Model) string {
	return sealedTextPattern.ReplaceAllStringFunc(string(m.Source.Files[ModelFile]), func(reference string) string {
		found := sealedTextPattern.FindStringSubmatch(reference)
		if found[1] != "" {
			return hcltext.Escape(m.Secrets[found[1]])
		}
		return hcltext.Quote(m.Secrets[found[2]])
	})
}

// has looks for parts of the model withTexts, whatever their spacing. One that begins with ! must be absent.
func has(t *testing.T, m *Model, parts ...string) {
	t.Helper()
	if m.Diagnostics.HasErrors() {
		t.Fatal(m.Diagnostics)
	}
	text := strings.Join(strings.Fields(withTexts(m)), " ")
	for _, part := range parts {
		if part, absent := strings.CutPrefix(part, "!"); strings.Contains(text, part) == absent {
			t.Errorf("absent should be %v for %s in\n%s", absent, part, text)
		}
	}
}

func TestTranslation(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		yaml  string
		files files
		want  []string
	}{
		"names": {web + "    links: ['My_DB:sql']\n  My_DB: {image: db, container_name: store, networks: {back_end: {aliases: [data]}}}\nnetworks: {back_end: {}}", nil,
			[]string{`system = "my-shop"`, `service "my-db"`, `networks = ["back_end"] aliases = ["My_DB", "store", "data", "sql"]`, `depends_on = ["my-db"]`, `"my_shop-web-1"`, "!state"}},
		"ports": {web + "    ports: ['53:53', '53:53/udp', '127.0.0.1:81:80', '7000-7001:6000-6001', 90]\n    expose: [99]", nil,
			[]string{`assign = 53 to = 53 expose = "public"`, `assign = 81 to = 80 expose = "cluster"`, "assign = 7001 to = 6001", "{ to = 90", "!99"}},
		"job": {web + "    depends_on: {setup: {condition: service_completed_successfully}, off: {condition: service_started, required: false}}\n" +
			"  setup: {image: web, restart: 'no'}\n  off: {image: x, profiles: [debug], privileged: true}\n  none: {image: x, scale: 0}", nil,
			[]string{`"setup" { type = "job"`, `depends_on = ["setup"]`, "!off", "!none"}},
		"program": {web + "    entrypoint: sh -c\n    command: ['a b']\n    restart: unless-stopped\n    stop_signal: '3'\n    healthcheck: {test: 'true', retries: 9}\n    ulimits: {nofile: 9}", nil,
			[]string{`entrypoint = ["sh", "-c"] command = ["a b"]`, `"always"`, "SIGQUIT", `["/bin/sh", "-c", "true"] interval = "30s" timeout = "30s" retries = 9`, `"9:9"`}},
		"backslashes in a command, as since Docker Compose 5.2": {web + `    command: tr -d "\n" '\n'`, nil, []string{`["tr", "-d", "\n", "\\n"]`}},
		"deploy": {web + "    deploy: {replicas: 3, resources: {limits: {cpus: '0.3', memory: 1G}, reservations: {memory: 64M}}}\n" +
			"  api: {image: api, deploy: {replicas: 4, placement: {max_replicas_per_node: 3, constraints: [node.labels.zone==a]}}}", nil,
			[]string{"per_node = 3", `memory_limit = "1024MiB" cores_limit = 0.3 `, `resources { memory = "64MiB" }`, "instances = 2 per_node = 2", `attribute = "zone"`}},
		"merged": {"include: [sub/more.yaml]\n" + web + "    extends: {file: base.yaml, service: base}\n    env_file: [a.env, {path: no.env, required: false}]\n    environment: [A=1, FROM_SHELL, UNSET]",
			files{"base.yaml": "services: {base: {user: me}}", "sub/more.yaml": "services: {more: {image: 'more:$TAG', profiles: [p]}}", "a.env": "A=0\r\nB=2\r\n",
				".env": "\ufeffTAG=7\nFROM_SHELL=file\nCOMPOSE_PROFILES=p", "compose.override.yaml": "services: {web: {image: other}}"},
			[]string{`user = "me"`, `"more:7"`, `"other"`, `env = { A = "1" B = secret.web-B FROM_SHELL = secret.FROM_SHELL }`}},
		"volumes": {web + "    volumes: ['web:/a', './data:/b', './data/in:/c:ro', './conf:/d:ro', './conf/x:/e', /f, '../up:/g:ro', '/srv:/h:ro']\nvolumes: {web: {}}", files{"conf/x": "", "../up/y": ""},
			[]string{`from = "volume-web"`, `"dir-data" { type = "volume" state`, `from = "dir-data" subpath = "in" read_only = true`, `"${package.files-conf}"`,
				`from = "file-conf-x" subpath = "x"`, `volume "f" { path = "/f" }`, "state { second_copy = true } run", "package.files-up", `mounts = ["/srv:/h:ro"]`}},
		"extension": {web + "    expose: [80]\n    volumes: ['vol:/v']\n    x-isonomia: {ingress: a.test, backups: {keep: 3}, placement: {nodes: n1}}\n" +
			"  api: {image: api, x-isonomia: {ingress: {host: a.test, path: /api, port: 81, basic_auth: {me: hush}}}}\n" +
			"volumes: {vol: {x-isonomia: {copies: '${N:-3}'}}}\nx-isonomia: {copies: 2, backups: {every: 1h}}", nil,
			[]string{`copies = 3 every = "1h" keep = 3`, `to = 80 expose = "cluster"`, `path "/api" { service = "api" port = "p81"`, `service = "web" port = "p80"`, `value = ["n1"]`, "!hush"}},
		"dns": {web + "    x-isonomia: {ingress: {host: a.test, port: 80, floating_addresses: [10.0.0.50], dns: {provider: cloudflare, token: hush, ttl: 2m}}}", nil,
			[]string{`floating_addresses = ["10.0.0.50"]`, `dns { provider = "cloudflare" ttl = "2m" token = secret.dns-token }`, "!hush"}},
		"a host name that is no alias": {web + "    hostname: mail.", nil, []string{`hostname = "mail."`}},
		"a missing directory":          {web + "    volumes: ['./music:/music:ro']", nil, []string{`tmpfs = ["/music:ro"]`}},
		"build":                        {web + "    build: .\n  worker: {image: 'web:latest'}", files{"Dockerfile": ""}, []string{`"worker" { type = "image" image = "./web.image.tar"`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := load(t, c.yaml, c.files).Translate(nil)
			has(t, m, c.want...)
			sameWithoutCheckout(t, m)
			parsed := parseTree(m.Source.Files[ModelFile])
			if text, _ := parsed.format(); !parsed.equal(m.tree) || string(text) != string(m.Source.Files[ModelFile]) {
				t.Errorf("the model\n%s\nis read back as\n%s", m.Source.Files[ModelFile], text)
			}
		})
	}
}

func TestOnlyImagesWithDataGetState(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    volumes: ['./data:/data/']\n    tmpfs: /tmp\n    network_mode: host", nil)
	has(t, p.Translate(map[string]image.Config{"web": {Volumes: []string{"/data", "/tmp"}}}), "!state { second_copy = true } run")
	has(t, p.Translate(map[string]image.Config{"web": {Volumes: []string{"/more"}, Ports: []string{"80/tcp"}}}), "state { second_copy = true } run", "assign = 80")
}

func TestHealthCheckMergesWithTheImages(t *testing.T) {
	t.Parallel()
	images := map[string]image.Config{"web": {Shell: []string{"bash", "-c"}, Health: &image.Health{Test: []string{"CMD", "a"}, StartPeriod: time.Minute, Retries: 7}}}
	has(t, load(t, web+"    healthcheck: {test: b, timeout: 1s}", nil).Translate(images), `["bash", "-c", "b"] interval = "30s" timeout = "1s" retries = 7 start_period = "1m0s"`)
	has(t, load(t, web, nil).Translate(images), "!start_deadline")
	has(t, load(t, web+"    healthcheck: {disable: true}", nil).Translate(images), "disabled = true", "start_deadline")
	onlyTimes := load(t, web+"    healthcheck: {interval: 1s}", nil)
	has(t, onlyTimes.Translate(images), "!disabled", "!start_deadline")
	has(t, onlyTimes.Translate(map[string]image.Config{"web": {}}), "!disabled", "start_deadline")
}

func TestValuesStayText(t *testing.T) {
	t.Parallel()
	const text = "${a} %{if} $${b} \"\\\n$"
	p := load(t, web+fmt.Sprintf("    environment: {for: %q}", strings.ReplaceAll(text, "$", "$$")), nil)
	if got := p.Translate(nil).Secrets["text--web--for"]; got != text {
		t.Errorf("sealed as %q", got)
	}
	p.PackagesData = true
	m := p.Translate(nil)
	has(t, m)
	if env, diags := m.Config.Service("web").Run.Env.Value(nil); diags.HasErrors() || env.GetAttr("for").AsString() != text {
		t.Errorf("%#v, %v", env, diags)
	}
}

func TestCharactersStayAsWritten(t *testing.T) {
	t.Parallel()
	const name = "cafe\u0301-\u2126.txt" // HCL would compose the accent, and turn the ohm sign into an omega
	m := load(t, web+"    volumes: ['./"+name+":/x:ro']", files{name: "x"}).Translate(nil)
	has(t, m)
	var locations []string
	for _, s := range m.Config.Services {
		for _, pkg := range s.Packages {
			locations = append(locations, pkg.Location)
		}
	}
	if !slices.Contains(locations, name) {
		t.Errorf("no package is at %+q: %+q", name, locations)
	}
}

func TestVariablesBecomeSecrets(t *testing.T) {
	t.Parallel()
	p := load(t, web+`    command: serve -U postgres --password "$DB_PASSWORD" $FLAGS $DB_USER
    env_file: web.env
    environment: {URL: $URL, NAME: $DB_USER, ROOT_PASSWORD: $X, DEEP: $DEEP}
    healthcheck: {test: "check $X"}
    secrets: [file, theirs]
    ports: ['$PORT:80']
    volumes: ['.:/code:ro']
  list: {image: x, environment: [LEVEL=DEBUG, DEBUG=$PORT], command: [$DB_USER, postgres]}
include: [sub/compose.yaml]
secrets: {file: {file: pw.txt}, theirs: {external: true}}`, files{
		".env":    "DB_USER=postgres\nDB_PASSWORD=postgres\nURL=pg://me:${DB_PASSWORD}@db\nDEEP=$URL?a\nX=hush1\nFLAGS=-a -b\nPORT=8080",
		"web.env": "API_TOKEN='hush $4'", "pw.txt": "hush5\n",
		"sub/compose.yaml": "services: {sub: {image: x, environment: [SUB_SECRET]}}", "sub/.env": "SUB_SECRET=hush6"})
	m := p.Translate(nil)
	has(t, m, "!hush", "NAME = secret.DB_USER", `"pg://me:${secret.DB_PASSWORD}@db"`, `"pg://me:${secret.DB_PASSWORD}@db?a"`, `"check ${secret.X}"`, "assign = 8080",
		`["serve", "-U", "postgres", "--password", secret.DB_PASSWORD, "-a", "-b", secret.DB_USER]`, `"${secret.file}\n"`, "secret.theirs",
		`[secret.DB_USER, "postgres"]`, `DEBUG = secret.PORT LEVEL = "DEBUG"`)
	sameWithoutCheckout(t, m)
	maps.DeleteFunc(m.Secrets, func(name, _ string) bool { return state.IsSealedText(name) })
	want := map[string]string{"DB_PASSWORD": "postgres", "DB_USER": "postgres", "X": "hush1", "PORT": "8080", "web-API_TOKEN": "hush $4", "file": "hush5", "SUB_SECRET": "hush6"}
	if !maps.Equal(m.Secrets, want) {
		t.Errorf("the secrets are %q", m.Secrets)
	}
}

func TestDiagnosticsNameTheLine(t *testing.T) {
	t.Parallel()
	aliases, variables := "x-0: &a0 x\n", "V0=xxxxxxxx\n"
	for i := range 40 {
		aliases += fmt.Sprintf("x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
		variables += fmt.Sprintf("V%d=$V%d$V%[2]d\n", i+1, i)
	}
	more := files{".env": "PASSWORD=hush", "open.env": "A=1\nB='hush", "cut.env": "\nTOKEN=a$hush", "bomb.env": variables, "cr.env": "# hush\rA=1\r",
		"brace.env": "A=1\nB=2\nC=a${hush", "need.env": "A=1\n\nB=${hush:?set it}", "conf/x": "", "base.yaml": "services:\n  b:\n    pid: host"}
	for yaml, want := range map[string]string{
		web + "    gpus: all":                                               "compose.yaml:4 error gpus",
		web + "    devices: [nvidia.com/gpu=all]":                           "compose.yaml:4 error CDI",
		web + "    devices: [/etc/shadow]":                                  "compose.yaml:4 error cannot be a device",
		web + "    network_mode: container:other":                           "compose.yaml:4 error names no container",
		web + "    network_mode: service:db\n  db: {image: db, scale: 2}":   "compose.yaml:4 error several instances",
		web + "    network_mode: host":                                      "compose.yaml:4 warning --allow-host-network",
		web + "    use_api_socket: true":                                    "compose.yaml:4 warning No Docker",
		"name: магазин\n" + web:                                             `compose.yaml:1 warning called "my_shop"`,
		web + "    logging: {driver: fluentd}":                              "compose.yaml:4 warning sent nowhere else",
		web + "    logging: {driver: journald, options: {env: A}}":          "compose.yaml:4 warning no effect",
		web + "    logging: {driver: journald, options: {tag: '{{.X}}'}}":   "compose.yaml:4 warning placeholders",
		web + "    logging: {driver: syslog, options: {syslog-address: l}}": "compose.yaml:4 error udp://",
		web + "    port: [80]":                                              `compose.yaml:4 error "ports"?`,
		web + "    ports: 80":                                               "compose.yaml:4 error must be",
		web + "    ports:\n    - 80\n    - 224.0.0.1:81:81":                 "compose.yaml:6 error 224.0.0.1",
		web + "    ports: [1000-1300]":                                      "compose.yaml:4 error more than 256",
		web + "    user: a: b":                                              "compose.yaml:4 error mapping values",
		web + "\tuser: a":                                                   "compose.yaml:4 error with a tab",
		"name:\u00a0a\n" + web:                                              "compose.yaml:2 error no-break space",
		"```yaml\n" + web:                                                   "compose.yaml:1 error Markdown",
		"include: [{path: base.yaml, env_file: cr.env}]":                    "compose.yaml:1 error end with CR",
		web + "    depends_on:\n    - db":                                   "compose.yaml:5 error undefined service",
		web + "    volumes:\n    - vol:/v":                                  "compose.yaml:5 error Add the missing declaration",
		web + "    volumes:\n    - /a\n    - /run/docker.sock:/s":           "compose.yaml:6 warning No Docker",
		web + "    volumes: ['./none.conf:/c:ro']":                          "compose.yaml:4 error does not exist",
		web + "    sysctls:\n      vm.swappiness: 1":                        "compose.yaml:5 error cannot set",
		web + "x-isonomia:\n  plain: [A]":                                   "compose.yaml:5 error Remove this key",
		web + "x-isonomia:\n  secrets: [A]":                                 "compose.yaml:5 error Remove this key",
		web + "    user: $NOBODY":                                           "compose.yaml:4 warning NOBODY is not set",
		web + "    user: $B\n    working_dir: /$A$B":                        "compose.yaml:4 warning empty: A, B",
		web + "    user: ${NOBODY:?who}":                                    "compose.yaml:4 error who",
		web + "    x-isonomia:\n      copys: 2":                             `compose.yaml:5 error "copies"?`,
		web + "    x-isonomai: {}":                                          "compose.yaml:4 warning x-isonomia?",
		web + "    extends: {file: base.yaml, service: b}":                  "base.yaml:3 error pid",
		web + "    env_file: open.env":                                      "open.env:2 error cannot be read",
		web + "    env_file: brace.env":                                     "brace.env:3 error cannot be read",
		web + "    env_file: need.env":                                      "need.env:3 error requires a variable",
		web + "    command: rule Host(a)":                                   "compose.yaml:4 error parentheses in quotes",
		web + "    env_file: cut.env":                                       "cut.env:2 warning not set",
		web + "    env_file: bomb.env":                                      "bomb.env:1 error expand",
		web + "  Web: {image: x}":                                           "compose.yaml:2 error both be called",
		"x-a: &a\n  ipc: host\n" + web + "    <<: *a":                       "compose.yaml:2 error ipc",
		"x-a: &a [*a]\n" + web:                                              "compose.yaml:1 error expands",
		aliases + web:                                                       "compose.yaml:1 error expands",
	} {
		got, parts := load(t, yaml, more).Translate(nil).Diagnostics, strings.SplitN(want, " ", 3)
		if len(got) != 1 || fmt.Sprintf("%s:%d", filepath.Base(got[0].Subject.File), got[0].Subject.Line) != parts[0] || string(got[0].Severity) != parts[1] ||
			!strings.Contains(got[0].Summary+got[0].Hint, parts[2]) || strings.Contains(got.Error(), "hush") {
			t.Errorf("want %s, got %v", want, got)
		}
	}
}

func TestWhatNeedsNoActionIsNoWarning(t *testing.T) {
	t.Parallel()
	for yaml, notes := range map[string]int{
		web + "    labels: [a=b]\n    stdin_open: true\n    logging: {driver: json-file, options: {max-size: 1m}}": 0,
		web + "    volumes: ['/srv/data:/data:z']": 0,
		web + "    volumes: ['/mnt/nas/a:/a', 'vol:/v']\n    x-isonomia: {mirror: true, shared_paths: [/mnt/nas]}\nvolumes: {vol: }": 0,
		web + "    expose: [80]\n    labels: [traefik.enable=true, 'traefik.http.routers.a.rule=Host(`a.test`)']":                    1,
	} {
		if m := load(t, yaml, nil).Translate(nil); len(m.Diagnostics) != notes || len(m.Notes()) != notes {
			t.Errorf("%s\nwant %d notes and nothing else, got %v", yaml, notes, m.Diagnostics)
		}
	}
}

func TestErrorsOfNodesQuoteTheYAML(t *testing.T) {
	t.Parallel()
	m := load(t, web+"    ports:\n    - 80:80", nil).Translate(nil)
	e := message.InvalidModel(config.Diagnostics{config.Problem(m.Config.Service("web").Ports[0].Range, "taken", "")}, m.Source, true)
	if e.Diagnostics[0] != "error: taken\n" || e.Message != "taken" {
		t.Errorf("a client without the Compose file is shown %q and %q", e.Message, e.Diagnostics)
	}
	e.Problems[0] = m.Relocate(e.Problems[0])
	got := message.PrepareError(e, strings.Clone, message.Plain).Diagnostics[0]
	if !strings.Contains(got, "compose.yaml:5:7: error: taken\n    5 |     - 80:80\n") || strings.Contains(got, "p80") {
		t.Error(got)
	}
}

func FuzzTranslate(f *testing.F) {
	f.Add(web + "    ports: ['80:80']\n    command: a $PASSWORD\n    volumes: ['vol:/v']\n    x-isonomia: {ingress: a.test, copies: 2}\nvolumes: {vol: }")
	f.Add("x-a: &a {image: a, healthcheck: {test: [CMD, a]}, deploy: {replicas: 2}}\nservices: {a: {<<: *a}, b: {extends: a, volumes_from: [a]}}")
	f.Fuzz(func(t *testing.T, yaml string) {
		const password = "only-in-the-env-file"
		if strings.Contains(yaml, "..") { // it would read outside its directory
			return
		}
		m := load(t, yaml, files{".env": "PASSWORD=" + password}).Translate(nil)
		if m.Diagnostics.HasErrors() == (m.Config != nil) {
			t.Error(m.Diagnostics)
		}
		for _, service := range m.tree.all("service") {
			if values := fmt.Sprint(valuesOf(service)); strings.Contains(values, password) {
				t.Error(values)
			}
		}
	})
}

func TestFailuresKeepOnlyTheWarningsAboutUnsetVariables(t *testing.T) {
	t.Parallel()
	m := load(t, web+"    user: $NOBODY\n    depends_on: [absent]", nil).Translate(nil)
	m.Diagnostics = append(m.Diagnostics, config.Diagnostic{Severity: config.SeverityWarning, Summary: "another option is not set"})
	failures := m.Failures()
	if len(failures) != 2 || !failures[:1].HasErrors() || !strings.Contains(failures[1].Summary, "NOBODY") {
		t.Errorf("%v of %v", failures, m.Diagnostics)
	}
}
