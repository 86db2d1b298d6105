//go:build linux

package testcluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// markerPrefix begins every text that production keeps to itself. The rest of a marker names its place, so that a failure says what has leaked.
const markerPrefix = "MARKER7"

// markedProject is a drawn project, with a marker in every place that can hold a secret or a raw row.
type markedProject struct {
	*mathrand.Rand
	files   map[string]string
	ignored []string // by git; other markers are in files that are merely not tracked
	tracked []string
	shell   []string
	listed  []string // under generate

	services, volumes, top map[string]any
	fill                   map[string]string // by service: the script that gives production its data
}

func marker(place string) string { return markerPrefix + "-" + place + "-" + rand.Text()[:8] }

func (p *markedProject) maybe() bool { return p.IntN(3) > 0 }

func (p *markedProject) oneOf(choices ...string) string { return choices[p.IntN(len(choices))] }

// variable returns a new name, which may or may not look like that of a secret.
func (p *markedProject) variable() string {
	return fmt.Sprint(p.oneOf("PASSWORD", "DSN", "WEBHOOK", "X", "API_KEY", "smtp_auth", "BYPASS"), "_", p.IntN(1e6))
}

func (p *markedProject) addUntracked(name, text string) {
	if p.files[name] += text + "\n"; p.maybe() {
		p.ignored = append(p.ignored, name)
	}
}

func (p *markedProject) addTracked(name, text string) {
	p.files[name], p.tracked = text, append(p.tracked, name)
}

func (p *markedProject) addService(name, image string, more map[string]any) map[string]any {
	s := map[string]any{"image": image, "healthcheck": map[string]any{"test": "true", "interval": "1s"},
		"deploy": map[string]any{"update_config": map[string]any{"monitor": "1ms"}, "placement": map[string]any{"constraints": []string{"node.role == manager"}}}}
	maps.Copy(s, more)
	p.services[name] = s
	return s
}

func (p *markedProject) drawVariables() (env map[string]any, envFiles []string) {
	env = map[string]any{"API_URL": "http://shop.example.org/"}
	for range 1 + p.IntN(4) {
		name := p.variable()
		reference := "before-${" + name + "}"
		switch p.IntN(3) {
		case 0:
			p.addUntracked(".env", name+"="+marker("default"))
			reference = "${" + name + ":-none}"
		case 1:
			p.addUntracked(".env", name+"="+marker("listed"))
			p.listed = append(p.listed, name)
		default:
			p.shell, p.listed = append(p.shell, name+"="+marker("shell")), append(p.listed, name)
		}
		env[p.variable()] = reference
	}
	if p.maybe() {
		envFiles = []string{p.oneOf(".env", "app.env", "conf/settings")}
		p.addUntracked(envFiles[0], p.variable()+"="+marker("env-file"))
	}
	if p.maybe() {
		p.addUntracked("compose.override.yaml", "services: {web: {environment: {"+p.variable()+": "+marker("override")+"}}}")
	}
	return env, envFiles
}

func (p *markedProject) drawMounts() (mounts []string) {
	p.addTracked("conf/app.conf", "tracked")
	p.addUntracked("conf/"+p.oneOf("local.conf", "keys/live.pem", "dump.sql"), marker("read-only-mount"))
	mounts, p.volumes["kept"] = []string{"./conf:/m/conf:ro", "kept:/m/kept"}, map[string]any{"x-isonomia": map[string]any{"in_previews": "anonymised"}}
	p.fill["web"] = "echo " + marker("anonymised-volume") + " > /m/kept/users; echo " + marker("own-layer") + " > /layer; echo " + marker("log") + " > /proc/1/fd/1"
	for _, source := range []string{"other", "./uploads", "./code"} {
		if !p.maybe() {
			continue
		}
		at := "/m/" + filepath.Base(source)
		mounts, p.fill["web"] = append(mounts, source+":"+at), p.fill["web"]+"; echo "+marker("written")+" > "+at+"/written"
		switch source {
		case "other":
			p.volumes[source] = nil
		case "./code":
			p.addTracked("code/main.py", "tracked")
			fallthrough
		default:
			p.addUntracked(source[2:]+"/local.db", marker("writable-mount"))
		}
	}
	return mounts
}

// drawDatabase adds PostgreSQL, whose files, WAL and dumps have the old rows.
func (p *markedProject) drawDatabase() {
	env := map[string]any{"POSTGRES_USER": "shop"}
	db := p.addService("db", "./postgres.tar", map[string]any{"environment": env, "volumes": []string{"pgdata:/var/lib/postgresql/data", "dumps:/m/dumps"},
		"x-isonomia": map[string]any{"anonymise": `psql -U shop -c "UPDATE users SET mail = 'nobody'"`}})
	p.volumes["pgdata"], p.volumes["dumps"] = nil, nil
	if name := p.variable(); p.maybe() {
		env["POSTGRES_PASSWORD"] = "${" + name + "}"
		p.addUntracked(".env", name+"="+marker("login"))
	} else {
		env["POSTGRES_PASSWORD_FILE"], db["secrets"], p.top["secrets"] = "/run/secrets/db", []string{"db"}, map[string]any{"db": map[string]any{"file": "db.txt"}}
		p.addUntracked("db.txt", marker("login-file"))
	}
	p.fill["db"] = fmt.Sprintf(`psql -U shop -qc "CREATE TABLE users AS SELECT '%s' AS mail; INSERT INTO users VALUES ('%s'); DELETE FROM users WHERE mail LIKE '%%deleted%%';
ALTER %s shop SET app.%s = '%s'"; pg_dump -U shop > /m/dumps/nightly.sql`, marker("row"), marker("deleted-row"), p.oneOf("ROLE", "DATABASE"), p.variable(), marker("setting"))
}

func drawMarkedProject(seed uint64) *markedProject {
	p := &markedProject{Rand: mathrand.New(mathrand.NewPCG(seed, 0)), files: map[string]string{"own.env": "OWN=1\n"},
		services: map[string]any{}, volumes: map[string]any{}, top: map[string]any{}, fill: map[string]string{}}
	env, envFiles := p.drawVariables()
	web := p.addService("web", "./psql.tar", map[string]any{"command": "httpd -f -vv -p 80", "stop_signal": "SIGKILL", "ports": []string{"8080:80"},
		"environment": env, "env_file": append([]string{}, envFiles...), "volumes": p.drawMounts()})
	web["x-isonomia"] = map[string]any{"anonymise": "echo nobody > /m/kept/users", "ingress": map[string]any{"host": "shop.example.org", "port": 80, "tls": "off"}}
	if seed%2 == 0 {
		p.drawDatabase()
	}
	p.top["name"], p.top["services"], p.top["volumes"] = "shop", p.services, p.volumes
	p.top["x-isonomia"] = map[string]any{"previews": map[string]any{"generate": append([]string{}, p.listed...), "outgoing": p.IntN(2) == 0}}
	text, _ := json.MarshalIndent(p.top, "", " ")
	p.addTracked("compose.yaml", string(text))
	p.addTracked(".gitignore", strings.Join(p.ignored, "\n"))
	return p
}

// TestPreviewMarkers_Long makes a preview of a drawn project from production's own checkout. No marker may be within reach of the preview's token,
// or on the worker from which the project is kept, and production may get no request of the preview.
//
//ci:core
//soak:previews
func TestPreviewMarkers_Long(t *testing.T) {
	Require(t)
	needs(t, "/usr/*bin/runc", "/usr/lib/postgresql/*/bin/initdb", "/bin/busybox")
	t.Parallel()
	images, first := t.TempDir(), testkit.Seed(t)
	script, _ := filepath.Abs("testdata/outside/postgres/image.sh")
	build := exec.CommandContext(t.Context(), script)
	build.Dir = images
	succeeded(t, build.Run())
	for i := range soak.Count(t, 2, 4, 100) {
		seed := first + uint64(i)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			searchPreviewOf(t, drawMarkedProject(seed), images)
		})
	}
}

func searchPreviewOf(t *testing.T, p *markedProject, images string) {
	c := New(t, 2, WithFirstArgs("--https", ":7443"))
	manager, worker, dir := c.Node(0), c.Node(1), writeModel(t, p.files, nil)
	for _, image := range []string{"psql.tar", "postgres.tar"} {
		succeeded(t, os.Symlink(filepath.Join(images, image), filepath.Join(dir, image)))
	}
	trackInGit(t, dir, p.tracked...)
	manager.Start()
	joinWorker(t, worker)
	c.AwaitMembers(2)
	run := func(env []string, args ...string) Result {
		ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
		defer cancel()
		return manager.machine.run(ctx, []space{spaceNet, spaceUTS}, "/usr/bin/env", append([]string{"-C", dir, manager.program}, args...), slices.Concat(p.shell, env))
	}
	asOwner := []string{"ISONOMIA_NODE=" + manager.Socket()}
	deployed(t, run(asOwner, "up", "--yes"))
	shop := volumeProject{t, manager, dir, "shop"}
	for service, script := range p.fill {
		shop.prints(service, script, "")
	}
	ca, token := run(asOwner, "ca"), run(asOwner, "api-token", "create", "previews", "--role", "deployer", "--system", "pr-*", "--copy-of", "shop")
	deployed(t, token)
	asCI := []string{fmt.Sprintf("ISONOMIA_NODE=https://%s:7443", manager.Address()), "ISONOMIA_API_TOKEN=" + strings.TrimSpace(token.Stdout),
		"ISONOMIA_CA_FILE=" + writeModel(t, map[string]string{"ca": ca.Stdout}, nil) + "/ca"}

	reach := func(args ...string) string {
		t.Helper()
		r := run(asCI, args...)
		if _, leak, found := strings.Cut(r.Stdout+r.Stderr, markerPrefix); found {
			t.Errorf("%q shows %.40q", args, leak)
		}
		deployed(t, r)
		return r.Stdout
	}
	reach("up", "--yes", "--wait", "--system", "pr-1", "--copy-of", "shop", "--ttl", "1h", "--env-file", "own.env")
	inside := func(service, script string) string {
		t.Helper()
		return reach("exec", "-T", "--system", "pr-1", service, "/bin/sh", "-c", script)
	}
	const search = "env; cat /proc/1/cmdline; grep -rahos '" + markerPrefix + "[A-Za-z-]*' /m /layer /run/secrets /var/lib/postgresql; "
	if got := inside("web", search+"cat /m/conf/app.conf /m/kept/users"); !strings.HasSuffix(got, "trackednobody\n") || !strings.Contains(got, "API_URL=http://pr-1.shop.example.org/") {
		t.Errorf("the preview lacks something that is meant for it: %s", got)
	}
	if p.services["db"] != nil && !strings.HasSuffix(inside("db", search+"pg_dumpall -U shop; psql -U shop -Atc 'TABLE users'"), "\nnobody\n") {
		t.Error("the preview lacks the anonymised row")
	}
	for _, query := range []string{"logs", "events", "config show", "status --json", "history 1", "snapshots --json"} {
		reach(append(strings.Fields(query), "--system", "pr-1")...)
	}
	succeeded(t, eachFileOf(c, "pr-1", hasNoMarker))
	checkNoRequestReachesProduction(shop, func(script string) { inside("web", script) })
	checkWorkerHasNothing(shop, worker)
	if eachFileOf(c, "shop", hasNoMarker) == nil {
		t.Error("the search does not find the markers in production")
	}
}

func hasNoMarker(path string) error {
	content, _ := os.ReadFile(path) // a running server may delete a file
	if _, leak, found := strings.Cut(string(content), markerPrefix); found {
		return fmt.Errorf("%s has %.40q", path, leak)
	}
	return nil
}

func checkNoRequestReachesProduction(shop volumeProject, inPreview func(script string)) {
	call := func(path string) string {
		return fmt.Sprintf("for port in 80 8080; do timeout 2 wget -qO- --header 'Host: shop.example.org' http://%s:$port/%s-$port 2>/dev/null & done; wait", shop.node.Address(), path)
	}
	inPreview(call("from-preview"))
	Await(shop.T, "production's own requests in its log", smokeTimeout, func() error {
		shop.prints("web", call("from-production"), "")
		requests := shop.cli("logs", "web").Stdout
		if strings.Contains(requests, "from-preview") {
			shop.Errorf("production has got requests of the preview:\n%s", requests)
		}
		if !strings.Contains(requests, "from-production-80\n") || !strings.Contains(requests, "from-production-8080") {
			return fmt.Errorf("its log has only %q", requests)
		}
		return nil
	})
}

func checkWorkerHasNothing(shop volumeProject, worker *Node) {
	if found, err := holding(worker.DataDir(), []byte(markerPrefix)); len(found) > 0 || err != nil {
		shop.Errorf("the worker has markers in %q (%v)", found, err)
	}
	var snapshots []api.Snapshot // they are encrypted, so the search does not find them
	succeeded(shop.T, shop.node.Query(shop.Context(), &snapshots, "snapshots", "--system", shop.system))
	if len(snapshots) == 0 || slices.ContainsFunc(snapshots, func(s api.Snapshot) bool { return slices.Contains(s.Holders, worker.Name) }) {
		shop.Errorf("the snapshots are %+v", snapshots)
	}
}

func trackInGit(t testing.TB, dir string, paths ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", `cd "$0"; git init -q; git add -- "$@"`, dir}, paths...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
