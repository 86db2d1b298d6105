package testcluster

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// newProject is one of testdata/projects/make.sh, as a system of its own.
type newProject struct {
	*testing.T
	node      *Node
	kind, dir string
	env       []string // of its deploys
}

func generate(t *testing.T, n *Node, kind string) *newProject {
	t.Helper()
	p := &newProject{T: t, node: n, kind: kind, dir: filepath.Join(t.TempDir(), "web")}
	script, _ := filepath.Abs("testdata/projects/make.sh")
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", `mkdir "$0" && cd "$0" && sh "$@"`, p.dir, script, kind).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return p
}

func (p *newProject) url(path string) string { return "https://" + p.kind + ".localhost" + path }

func (p *newProject) cli(command string, args ...string) Result {
	ctx, cancel := context.WithTimeout(p.Context(), 10*time.Minute)
	defer cancel()
	n := p.node
	return n.machine.run(ctx, []space{spaceNet, spaceUTS}, n.program, append([]string{command, "--system", p.kind}, args...), append(p.env, "ISONOMIA_NODE="+n.Socket()))
}

func (p *newProject) deploy() Result { return p.cli("deploy", "--yes", p.dir) }

// publish runs init and deploy, with no edit between them, and awaits a text at a path.
func (p *newProject) publish(path, want string, flags ...string) {
	p.Helper()
	if p.kind != "compose" {
		flags = append(flags, "--host", p.kind+".localhost")
	}
	deployed(p.T, cli(p.T, p.node, append([]string{"init", p.dir}, flags...)...))
	deployed(p.T, p.deploy())
	awaitSite(p.T, p.node, p.url(path), want)
}

func (p *newProject) write(name, text string) {
	p.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o644); err != nil {
		p.Fatal(err)
	}
}

// nameNodes spares Python's simple server the wait for a name server, which it asks for its own name.
func nameNodes(c *Cluster) {
	names := map[string]netip.Addr{}
	for _, n := range c.Nodes() {
		names[n.Name] = n.Address()
	}
	c.SetHosts(names)
}

// TestFirstDeploy_Long has the projects that need no build, and nodes that differ in their programs.
func TestFirstDeploy_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 3)
	n := c.Node(0)
	n.Start()
	c.Node(1).Start()
	startWorker(t, c.Node(2), n)
	c.AwaitMembers(3)
	nameNodes(c)
	for kind, want := range map[string]string{"example": "Hello from n", "static": "Hello from a page", "executable": ">serve<", "script": ">app.py<"} {
		t.Run(kind, func(t *testing.T) { generate(t, n, kind).publish("/", want) })
	}
	t.Run("procfile", func(t *testing.T) {
		p := generate(t, n, "procfile")
		p.publish("/", ">Procfile<")
		says(t, p.cli("logs", "migrate"), 0, "released")
		says(t, p.cli("logs", "clock"), 0, "ticking")
	})
	t.Run("programs", func(t *testing.T) { unequalNodes(t, n, c.Node(1), c.Node(2)) })
}

func unequalNodes(t *testing.T, n1, n2, worker *Node) {
	install := func(n *Node, program, version string) {
		const script = `d=/usr/local/sbin; [ -e $d/own ] || mount -t tmpfs -o mode=755 none $d; touch $d/own; printf '#!/bin/sh\necho "$(uname -n) has version %s"\n' $1 >$d/$0; chmod 755 $d/$0`
		deployed(t, n.Exec(t.Context(), "/bin/sh", "-ec", script, program, version))
	}
	model := func(body, rest string) string {
		return writeModel(t, map[string]string{"src/README": "", "services.hcl": fmt.Sprintf(
			"service \"once\" {\ntype = \"job\"\npackage = \"./src\"\nrun { command = [\"true\"] }\n%s\n}\n%s\n", body, rest)}, nil)
	}
	build := func(program, body, rest string) Result {
		return cli(t, n1, "plan", "--rebuild", model(`build { command = ["sh", "-ec", "`+program+`; touch $out/a"] }`+"\n"+body, rest))
	}
	install(worker, "packer9", "3")
	says(t, build("packer9", "", ""), ExitFailed, "n1 lacks packer9, n2 lacks packer9", "--install PACKAGE n1")
	says(t, build("packer9", `requires = ["packer9"]`, ""), ExitFailed, "n1 lacks packer9") // a worker's own word does not count
	says(t, build("packer9", "", `distribution { pin = { once = ["n3"] } }`), 0, "n3 has version")
	install(n2, "packer9", "2")
	says(t, build("packer9", "", ""), 0, "n2 has version")
	install(n1, "packer9", "1")
	says(t, build("packer9", "", ""), 0, "n1 has version")
	says(t, build("packer9", `requires = ["packer9 >= 2"]`, ""), 0, "n2 has version")
	const pin = `distribution { pin = { once = ["n2"] } }`
	says(t, build("packer9", "", pin), 0, "n2 has version")

	dir := model(`requires = ["hugo >= 99"]`, pin)
	says(t, n1.DeployDir(dir), ExitRolledBack, "n2", "hugo")
	says(t, n1.DeployDir(dir), ExitFailed, "--install hugo n2")
	install(n2, "hugo", "99")
	deployed(t, n1.DeployDir(dir))

	const newer = `requires = ["hugo >= 100"]`
	says(t, n1.DeployDir(model(newer, pin), "--system", "newer"), ExitRolledBack, "hugo")
	dir = model("", "service \"web\" {\ntype = \"process\"\nrun { command = [\"hugo\"] }\n"+newer+"\n}\n"+`distribution { pin = { web = ["n1", "n2"] } }`)
	says(t, cli(t, n1, "plan", dir), 0, "web cannot fail over", "--install hugo n2")
	install(n2, "hugo", "100")
	if r := cli(t, n1, "plan", dir); r.Code != 0 || strings.Contains(r.Stdout+r.Stderr, "cannot fail over") {
		t.Errorf("right after the installation: %s%s", r.Stdout, r.Stderr)
	}
}

// TestGeneratedProjects deploys the projects that need a build. It downloads from npm's registry.
//
//soak:projects
func TestGeneratedProjects(t *testing.T) {
	soak.Only(t)
	const python = "/usr/lib/python3/dist-packages/"
	c := real(t, 2, WithoutInvariants())
	nameNodes(c)
	n := c.Node(0)
	for _, k := range []struct{ kind, needs, path, want string }{
		{"flask", python + "flask", "/", "Hello from Flask"},
		{"fastapi", python + "fastapi", "/items", "tea"},
		{"express", "/usr/bin/npm", "/", "Welcome to Express"},
		{"vite", "/usr/bin/npm", "/", "/assets/index-"},
		{"rust", "/usr/bin/cargo", "/", "Hello from Rust"},
		{"go", "/usr/local/go/bin/go", "/", "Hello from Go"},
	} {
		t.Run(k.kind, func(t *testing.T) {
			needs(t, k.needs)
			generate(t, n, k.kind).publish(k.path, k.want)
		})
	}
	for _, kind := range []string{"dockerfile", "compose", "without-init"} {
		t.Run(kind, func(t *testing.T) {
			needs(t, "/usr/bin/buildah", "/bin/busybox")
			p := generate(t, n, kind)
			builder := writeModel(t, map[string]string{"buildah": "#!/bin/sh\nexec /usr/bin/buildah --root $0.root --runroot $0.run --storage-driver vfs \"$@\"\n"}, nil)
			p.env = []string{"ISONOMIA_BUILDER=" + builder + "/buildah", "XDG_CACHE_HOME=" + builder}
			if kind == "without-init" {
				deployed(t, p.deploy())
				Await(t, "the exposed port", smokeTimeout, func() error {
					const script = `for node in n1 n2; do curl -sm 3 $node:3000; done | grep "Hello from an image"`
					return n.Exec(t.Context(), "/bin/sh", "-c", script).Failure()
				})
				return
			}
			p.publish("/", "Hello from an image")
			says(t, p.cli("plan", "--json", p.dir), 0, `"empty": true`)
			p.write("page", "Hello again")
			deployed(t, p.deploy())
			awaitSite(t, n, p.url("/"), "Hello again")
		})
	}
	t.Run("django", func(t *testing.T) {
		needs(t, python+"django", python+"whitenoise", python+"psycopg2", "/usr/lib/postgresql/*/bin/initdb")
		p := generate(t, n, "django")
		p.publish("/static/admin/css/base.css", "status 200", "--database", "postgresql")
		login := p.url("/admin/login/")
		token := regexp.MustCompile(`csrfmiddlewaretoken" value="(\w+)`).FindStringSubmatch(askSite(t, n, login, "-c", "/tmp/cookies"))
		if token == nil {
			t.Fatal("the page has no form")
		}
		// That answer takes the migrated table of users.
		awaitSite(t, n, login, "enter the correct username", "-b", "/tmp/cookies", "-e", login, "-d", "username=a&password=b&csrfmiddlewaretoken="+token[1])
		says(t, p.cli("status"), 0, "replica")

		p.write("shop/urls.py", "urlpatterns = []") // it starts, and only the health check can tell
		says(t, p.deploy(), ExitRolledBack, "404")
		awaitSite(t, n, login, "status 200")
	})
}
