//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// composeApp is a project in testdata/compose. Each keeps notes, and answers /?add=NOTE, /?notes, /?facts and /?release.
type composeApp struct {
	name, file string
	port       int
	// front has the published port, and store the database.
	front, store string
	// install is the form that sets the application up.
	install string
	// page has the text of the first note.
	page string
	// scripts print, by service, what must be the same under Docker.
	scripts map[string]string
}

const firstProcess = `id; pwd; umask; grep -E '^(Name|Uid|Gid|CapBnd|NoNewPrivs|Seccomp):' /proc/1/status; df --output=size /dev/shm; owners() { stat -c '%n %U:%G %a' "$@"; }; `

var composeApps = []composeApp{
	{name: "blog", file: "compose.yaml", port: 8080, front: "wordpress", store: "db", page: "/",
		install: wordpressInstall,
		scripts: map[string]string{
			"db":        `owners /var/lib/mysql /var/lib/mysql/wordpress/wp_posts.ibd; mariadb -p"$MARIADB_ROOT_PASSWORD" -e 'SHOW TABLES' wordpress`,
			"wordpress": `owners . index.php wp-content/uploads/2020/01/note-0.txt; ! touch wp-content/mu-plugins/notes.php`,
		}},
	{name: "tasks", file: "compose.yaml", port: 8081, front: "nginx", store: "db", page: "/media/note-0",
		scripts: map[string]string{
			"db":         `owners $PGDATA $PGDATA/PG_VERSION; ls /docker-entrypoint-initdb.d`,
			"task_queue": `owners /data /data/appendonlydir`,
			"web":        `owners /media /media/note-0; pg_isready -h db; curl -fs nginx/media/note-0`,
			"nginx":      `owners /srv/media/note-0; pg_isready -h db || echo another network; ! touch /srv/media/x`,
		}},
	{name: "wiki", file: "docker-compose.yml", port: 8082, front: "wiki", store: "wiki", page: "/?notes",
		scripts: map[string]string{
			"wiki": `owners /data /data/wiki.db /data/welcome.txt; stat -fc %T /tmp; supervisorctl -c /etc/supervisord.conf avail; curl -fs 'my_wiki/?facts' 'pages/?facts'`,
		}},
}

// runningApp is an application on an engine.
type runningApp struct {
	composeApp
	engine composeEngine
	sent   int
	// notes are those that the application has confirmed.
	notes []string
	// seen is what observe returned at first.
	seen string
}

// TestComposeApps begins under Docker, moves in with its data, and then takes the nodes away. All along, the applications must
// look as they did under Docker.
//
//soak:docker
func TestComposeApps(t *testing.T) {
	soak.Only(t)
	Require(t)
	t.Setenv(RaceEnv, "0") // under the detector, packing these images takes more than ten minutes
	images := appImages(t)
	e := isonomiaEngine{Start(t, 3)}
	docker := startDockerOn(t, e.c, images)
	apps := eachApp(t, "docker", appsOn(docker), func(a *runningApp, t *testing.T) {
		a.start(t)
		a.update(t)
	})
	apps = eachApp(t, "move-in", apps, func(a *runningApp, t *testing.T) { a.moveIn(t, docker, e) })
	apps = eachApp(t, "update", apps, (*runningApp).update)
	apps = eachApp(t, "replicas", apps, (*runningApp).addReplica)
	apps = e.powerOff(t, e.drain(t, apps))
	if len(apps) == 0 {
		return
	}
	key := addSiteRemote(t, e.c.Up()[0])
	deployed(t, e.cli(nil, "backup", "run"))
	e.c = replaceSite(t, e.c, 2)
	deployed(t, e.cli(nil, "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"))
	eachApp(t, "recover", apps, func(a *runningApp, t *testing.T) {
		a.engine = e
		a.intact(t)
		deployed(t, e.cli(nil, "undeploy", "--system", a.name, "--delete-state", "--yes"))
	})
	serveImages(t, e.c.Up()[0], images)
	eachApp(t, "anew", appsOn(e), (*runningApp).start)
}

// moveIn takes the steps of docs/start/MOVING-IN.md, after one try that forgets to stop Docker.
func (a *runningApp) moveIn(t *testing.T, from dockerEngine, to isonomiaEngine) {
	project := filepath.Join(binDir, a.name)
	deployed(t, from.isonomia("plan", "--from-docker", project))
	if r := from.isonomia("deploy", "--from-docker", "--start-empty", "--yes", project); r.Code == ExitDone || !strings.Contains(r.Stderr, "being written") {
		t.Fatalf("while Docker runs it: %s%s", r.Stdout, r.Stderr)
	}
	deployed(t, from.compose(nil, "--project-directory", project, "stop"))
	r := from.isonomia(append([]string{"deploy", "--from-docker", "--yes", project}, a.nameVolume(t, from)...)...)
	deployed(t, r)
	t.Log(r.Stdout, r.Stderr)
	a.engine = to
	a.intact(t)
}

// insert adds a line to the Compose file, if that has the text before it.
func (a *runningApp) insert(t *testing.T, after, line string) bool {
	file := filepath.Join(a.engine.cluster().bin, a.name, a.file)
	text, err := os.ReadFile(file)
	succeeded(t, err, os.WriteFile(file, []byte(strings.Replace(string(text), after, after+line, 1)), 0o644))
	return strings.Contains(string(text), after)
}

// nameVolume gives a name to the anonymous volume of Redis, and returns the flags that import it.
func (a *runningApp) nameVolume(t *testing.T, d dockerEngine) []string {
	if !a.insert(t, "/redis:1\n", "    volumes: [\"queue:/data\"]\n") {
		return nil
	}
	a.insert(t, "\nvolumes:\n", "  queue:\n")
	r := d.c.Node(0).machine.run(t.Context(), allSpaces, "docker", []string{"-H", dockerSocket, "inspect", "-f", "{{(index .Mounts 0).Name}}", a.name + "-task_queue-1"}, nil)
	deployed(t, r)
	return []string{"--import", "volume-queue=docker:" + strings.TrimSpace(r.Stdout)}
}

// addReplica adds the line to an image of PostgreSQL, which then is no container.
func (a *runningApp) addReplica(t *testing.T) {
	if !a.insert(t, "/postgres:1\n", "    x-isonomia: {database: {replicas: 1}}\n") {
		return
	}
	a.scripts = maps.Clone(a.scripts)
	delete(a.scripts, a.store)
	a.seen = a.observe(t)
	a.update(t)
}

func appsOn(e composeEngine) (apps []*runningApp) {
	for _, app := range composeApps {
		apps = append(apps, &runningApp{composeApp: app, engine: e})
	}
	return apps
}

// eachApp takes a step with all applications at once, and returns those that passed.
func eachApp(t *testing.T, name string, apps []*runningApp, step func(*runningApp, *testing.T)) []*runningApp {
	passed := make([]*runningApp, len(apps))
	var all sync.WaitGroup
	for i, a := range apps {
		all.Go(func() {
			t.Run(name+"-"+a.name, func(t *testing.T) {
				defer func() {
					if passed[i] == nil {
						t.Logf("%.4000s\n%.4000s", a.engine.run(a.name, "logs", a.store).Stdout, a.engine.run(a.name, "logs", a.front).Stdout)
					}
				}()
				step(a, t)
				passed[i] = a
			})
		})
	}
	all.Wait()
	return slices.DeleteFunc(passed, func(a *runningApp) bool { return a == nil })
}

func (a *runningApp) up(t *testing.T, env ...string) {
	t.Helper()
	r := a.engine.up(filepath.Join(a.name, a.file), env...)
	deployed(t, r)
	t.Log(r.Stdout, r.Stderr)
}

func (a *runningApp) start(t *testing.T) {
	runHere(t, "cp", "-r", filepath.Join(appsDir, a.name), a.engine.cluster().bin)
	a.up(t)
	if a.install != "" {
		a.await(t, "/wp-admin/install.php", "weblog_title")
		_, err := a.ask(t, http.MethodPost, "/wp-admin/install.php?step=2", a.install)
		succeeded(t, err)
	}
	a.await(t, "/?release", "first")
	succeeded(t, a.add(t))
	a.await(t, a.page, "note-0")
	says(t, a.engine.run(a.name, "logs", a.front), 0, "GET /?release")
	a.seen = a.observe(t)
	t.Log(a.seen)
}

func (a *runningApp) update(t *testing.T) {
	a.underLoad(t, func() {
		a.up(t, "RELEASE=second")
		a.await(t, "/?release", "second")
	})
	a.intact(t)
}

// nodesOf returns the nodes that have a database or a front.
func (e isonomiaEngine) nodesOf(t *testing.T, apps []*runningApp) []*Node {
	var used []*Node
	for _, a := range apps {
		used = append(used, a.nodes(t, e.c)...)
	}
	return slices.DeleteFunc(slices.Clone(e.c.Nodes()), func(n *Node) bool { return !slices.Contains(used, n) })
}

func (e isonomiaEngine) drain(t *testing.T, apps []*runningApp) []*runningApp {
	for _, n := range e.nodesOf(t, apps) {
		drained := sync.OnceValue(func() Result { return e.cli(nil, "drain", n.Name, "--yes") })
		apps = eachApp(t, "drain-"+n.Name, apps, func(a *runningApp, t *testing.T) {
			a.underLoad(t, func() { deployed(t, drained()) })
			if slices.Contains(a.nodes(t, e.c), n) {
				t.Errorf("still on %s", n.Name)
			}
			a.intact(t)
			Await(t, "no critical problem", smokeTimeout, func() error {
				if r := e.cli(nil, "status", "--system", a.name); strings.Contains(r.Stdout, "critical") {
					return errors.New(r.Stdout)
				}
				return nil
			})
		})
		deployed(t, e.cli(nil, "drain", n.Name, "--undo"))
	}
	return apps
}

// powerOff takes snapshots first, since a take-over goes back to the last one.
func (e isonomiaEngine) powerOff(t *testing.T, apps []*runningApp) []*runningApp {
	for _, n := range e.nodesOf(t, apps) {
		apps = eachApp(t, "snapshot", apps, func(a *runningApp, t *testing.T) {
			deployed(t, e.cli(nil, "snapshot", "--system", a.name))
			Await(t, "copies", smokeTimeout, func() error { return a.copied(t, n) })
		})
		n.PowerOff()
		apps = eachApp(t, "without-"+n.Name, apps, (*runningApp).intact)
		n.PowerOn()
		e.c.AwaitMembers(len(e.c.Nodes()))
	}
	return apps
}

// copied checks that the newest snapshot of each service is on two nodes.
func (a composeApp) copied(t *testing.T, n *Node) error {
	var list []api.Snapshot
	err := n.Query(t.Context(), &list, "snapshots", "--system", a.name)
	seen := map[string]bool{}
	for _, s := range list {
		if !seen[s.Service] && len(s.Holders) < 2 {
			return fmt.Errorf("%s is held by %v", s.Service, s.Holders)
		}
		seen[s.Service] = true
	}
	return err
}

// nodes returns where the database and the front run.
func (a composeApp) nodes(t *testing.T, c *Cluster) (nodes []*Node) {
	Await(t, "active instances", smokeTimeout, func() error {
		s, err := c.Up()[0].API().Status(t.Context(), a.name, false)
		nodes = nil
		for _, service := range []string{a.store, a.front} {
			i := slices.IndexFunc(s.Instances, func(i Instance) bool { return i.Service == service && i.Phase == phaseActive })
			if i < 0 {
				return errors.Join(err, errors.New(phases(s)))
			}
			nodes = append(nodes, c.NodeNamed(s.Instances[i].Node))
		}
		return nil
	})
	return slices.Compact(nodes)
}

// ask tries the published port of each node.
func (a *runningApp) ask(t *testing.T, method, path, form string) (string, error) {
	var failures error
	for _, n := range a.engine.cluster().Nodes() {
		request, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://%s:%d%s", n.Address(), a.port, path), strings.NewReader(form))
		if err != nil {
			return "", err
		}
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r, err := n.HTTP(time.Minute).Do(request)
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		body, err := io.ReadAll(r.Body)
		r.Body.Close()
		if r.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %.300s", r.Status, body)
		}
		return string(body), err
	}
	return "", failures
}

func (a *runningApp) await(t *testing.T, path string, texts ...string) (body string) {
	t.Helper()
	Await(t, path, 2*smokeTimeout, func() (err error) {
		body, err = a.ask(t, http.MethodGet, path, "")
		if i := slices.IndexFunc(texts, func(text string) bool { return !strings.Contains(body, text) }); err == nil && i >= 0 {
			return fmt.Errorf("no %q in %.1000q", texts[i], body)
		}
		return err
	})
	return body
}

func (a *runningApp) add(t *testing.T) error {
	note := fmt.Sprint("note-", a.sent)
	a.sent++
	_, err := a.ask(t, http.MethodPost, "/?add="+note, "")
	if err == nil {
		a.notes = append(a.notes, note+"\n")
	}
	return err
}

// underLoad adds notes during a change. Failed requests are only counted: Docker has them, and a database that stops ends its sessions.
func (a *runningApp) underLoad(t *testing.T, change func()) {
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		outcomes := map[string]int{}
		for pace := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-pace {
			if a.add(t) == nil {
				outcomes["confirmed"]++
			} else {
				outcomes["failed"]++
			}
		}
		t.Log("requests:", outcomes)
	})
	change()
}

func (a *runningApp) observe(t *testing.T) string {
	seen := []string{a.await(t, "/?facts") + "\n"}
	for service, script := range a.scripts {
		var r Result
		Await(t, "the script of "+service, smokeTimeout, func() error {
			r = a.engine.run(a.name, "exec", service, "sh", "-ec", firstProcess+script)
			return r.Failure()
		})
		seen = append(seen, service+": "+r.Stdout)
	}
	slices.Sort(seen)
	return strings.Join(seen, "")
}

// intact checks that the application takes a note, has all that it ever confirmed, and looks as it did at first.
func (a *runningApp) intact(t *testing.T) {
	t.Helper()
	Await(t, "a new note", 2*smokeTimeout, func() error { return a.add(t) })
	a.await(t, "/?notes", a.notes...)
	if now := a.observe(t); now != a.seen {
		t.Errorf("now:\n%s\nat first:\n%s", now, a.seen)
	}
}
