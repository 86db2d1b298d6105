//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const dailyModel = `
service "plain" {
  type = "process"
  port "http" { expose = "cluster" }
  run {
    command = ["sh", "-c", "echo plain has $A$B; exec busybox httpd -f -p ${self.port.http} -h $HOME"]
    env     = { A = secret.A, B = secret.B }
  }
  state { freeze = true }
}
service "image" {
  type  = "image"
  image = "./image.tar"
  run { command = ["echo image is up; exec busybox sleep 9999"] }
  volume "data" {
    from = "shared"
    path = "/data"
  }
}
service "shared" { type = "volume" }
service "box" {
  type      = "image"
  image     = "./image.tar"
  isolation = "container"
  run { command = ["echo box is up; trap exit TERM; httpd -f -p 81 -h /data & wait"] }
}
distribution {
  pin = { plain = ["n2"], image = ["n1"], box = ["n2"] }
}
`

// workplace is a machine from which people have logged in.
type workplace struct {
	t       *testing.T
	machine *Node
}

const atWorkplace = "set -e; PATH=" + binDir + ":$PATH; export HOME=/run/ann; mkdir -p $HOME; cd; "

func (w workplace) sh(script string) Result {
	ctx, cancel := context.WithTimeout(w.t.Context(), docTimeout)
	defer cancel()
	return w.machine.Exec(ctx, "/bin/sh", "-c", atWorkplace+script)
}

func (w workplace) says(script string, code int, texts ...string) {
	w.t.Helper()
	says(w.t, w.sh(script), code, texts...)
}

// logIn makes a context that has the name of its role, and uses it.
func (w workplace) logIn(manager *Node, role string) {
	var invited api.TokenCreated
	Await(w.t, "an invitation", smokeTimeout, func() error { return manager.Query(w.t.Context(), &invited, "people", "invite", role, "--role", role) })
	succeeded(w.t, w.machine.WriteEtc(role, invited.Token))
	deployed(w.t, w.sh(fmt.Sprintf("isonomia login %s@%s --context %[1]s --token-file %[3]s/%[1]s; isonomia context use %[1]s", role, manager.Bind(), etcDir)))
}

// spawn starts a command, and awaits a text in its output.
func (w workplace) spawn(command, text string) *Task {
	w.t.Helper()
	task, err := w.machine.Spawn(nil, "/bin/sh", "-c", atWorkplace+"exec "+command)
	succeeded(w.t, err)
	w.t.Cleanup(func() { task.Stop() })
	w.await(task, text)
	return task
}

func (w workplace) await(task *Task, text string) {
	w.t.Helper()
	Await(w.t, text, smokeTimeout, func() error {
		if !strings.Contains(task.Output(), text) {
			return fmt.Errorf("the output is %q", task.Output())
		}
		return nil
	})
}

// TestDailyCommands_Long works from a laptop on a process, an image and a container. The image has neither tar nor sleep.
func TestDailyCommands_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	Require(t)
	t.Parallel()
	c, dir := New(t, 3), writeModel(t, map[string]string{"services.hcl": dailyModel}, nil)
	n, w := c.Node(0), workplace{t, c.Node(2)}
	n.Start()
	c.Node(1).Start()
	c.AwaitMembers(2)
	image := isolationImage
	if os.Getenv(RaceEnv) != "1" { // that build needs libraries, and cannot stand in
		image = strings.Replace(image, " sleep ", " ", 1)
	}
	makeImage(t, image, dir)
	w.logIn(n, "reader")
	w.logIn(n, "deployer")
	w.says(`printf 'A=1\nB="2"\n' > .env; isonomia secret import .env`, 0, "A is set", "B is set")
	deployed(t, n.DeployDir(dir))
	w.says("isonomia config show", 0, "generation 1", dailyModel)
	w.says("isonomia logs --context reader", 0, "plain@n2 plain has 12", "image@n1 image is up", "box@n2 box is up")
	w.says("isonomia logs image box --grep 'is up|has' | wc -l", 0, "2\n")

	w.says("isonomia exec -u app box -- sh -c 'echo $(id -G) $HOME'", 0, "1000 50 /home/app")
	w.says("isonomia exec -u root image -- id", ExitFailed, "--allow-root")
	w.copies()
	w.forwards()
	w.runs(c.Node(1))

	logs := w.spawn("isonomia logs -f", "box is up")
	w.says(`isonomia start plain; printf 'A=3\nB=4' | isonomia secret import`, 0, "restart: plain")
	if w.await(logs, "plain has 34"); strings.Contains(logs.Output(), "plain has 32") {
		t.Error("a start had only one of the imported secrets")
	}
	for _, command := range []string{"cp box:/data x", "run box -- id", "exec -u app box", "port-forward plain", "config show", "secret import .env"} {
		w.says("isonomia --context reader "+command, ExitFailed, "may not deploy")
	}
	says(t, cli(t, n, "audit", "--tail=-1"), 0, "deployer: cp to box:/data", "exec box as app: done", "run a command in plain", "port-forward box 81, a connection", "reader: cp from box:/data: refused")
}

func (w workplace) copies() {
	w.says(`mkdir -p site/empty; echo hello > site/index.html; head -c 3000000 /dev/urandom > site/large; ln -s ../.. site/out
		for place in plain:~ image:/data box:/data; do
			isonomia cp site $place; isonomia cp $place/site back; diff -r --no-dereference site back; rm -r back
		done`, 0)
	w.says("isonomia cp .env plain:~/site/out/x", ExitFailed, "leads out")
	w.says("isonomia cp box:/data/site/out link; readlink link", 0, "../..")
	w.says("isonomia cp box:/data/site/out/etc/hostname - | tar xO", 0, "box")
	w.says("isonomia cp plain:~/../box x", ExitFailed, "leads out")
	w.says("isonomia cp plain:$(isonomia exec plain -- sh -c 'dirname $HOME')/box x", ExitFailed, "permission denied")
	w.says("isonomia cp -u app site/large box:/etc", ExitFailed, "permission denied")
	w.says("chmod 600 .env; tar c .env | isonomia cp -u app - box:~; isonomia exec box -- stat -c %U:%a /home/app/.env; isonomia cp box:/home/app/.env x; cmp x .env", 0, "app:600")
}

func (w workplace) forwards() {
	w.spawn("isonomia port-forward plain 8001:http", "127.0.0.1:8001")
	box := w.spawn("isonomia port-forward box 8002:81 8003:82", "127.0.0.1:8003")
	w.says("busybox wget -q 127.0.0.1:8003", 1)
	w.await(box, "connection refused")
	w.says("for port in 8001 8002; do busybox wget -qO- 127.0.0.1:$port/site/large | cmp - site/large; done", 0)
	w.says("isonomia port-forward plain 8002", ExitFailed, "no TCP port 8002", "It has http")
}

// runs leaves the service plain stopped.
func (w workplace) runs(node *Node) {
	for _, service := range []string{"image", "box"} { // the entry point is a shell
		w.says(fmt.Sprintf(`isonomia exec %s -- touch /tmp/used; echo typed | isonomia run %[1]s -- 'test ! -e /tmp/used; cat - /data/site/index.html; exit 7'`, service), 7, "typed\nhello")
	}
	w.says("isonomia run --no-entrypoint -u app box -- sh -c 'id -un; busybox wget -qO- box:81/site/'", 0, "app\nhello")
	w.says("isonomia snapshot plain; isonomia stop plain; isonomia run plain -- sh -c 'echo $A$B; cat ~/site/index.html'; isonomia start plain", 0, "12\nhello")

	// Files that keep changing can be saved only if their writer is paused.
	busy := w.spawn("isonomia run image -- 'echo writes; until test -e /data/end; do echo >> /data/site/large; done; echo goes on; busybox sleep 9999'", "writes")
	w.says("isonomia snapshot shared; isonomia cp .env image:/data/end", 0)
	w.await(busy, "goes on")
	w.says("isonomia restore shared --yes", 0)
	w.await(busy, "or moved") // by the restore itself, or by the new instance that it brings

	const waiting = "isonomia run plain -- sh -c 'echo waits; sleep 4321 & wait'"
	awaitNone := func() {
		w.t.Helper()
		Await(w.t, "the end of the instance", smokeTimeout, func() error {
			return node.Exec(w.t.Context(), "/bin/sh", "-c", "! grep -sa 'sleep.[42][31][24]' /proc/[0-9]*/cmdline | grep -a .").Failure()
		})
	}
	w.spawn(waiting, "waits").Stop()
	awaitNone()
	writer := w.spawn(waiting, "waits")
	w.says("isonomia restore plain --yes; isonomia stop plain", 0)
	w.await(writer, "or moved")
	awaitNone()
	w.spawn(waiting, "waits")
	node.Restart()
	awaitNone()
}

// TestPortForwardFollowsAFailover cuts the power of a primary, whose node is also the one at which the laptop has logged in.
//
//soak:failovers
func TestPortForwardFollowsAFailover(t *testing.T) {
	soak.Only(t)
	needs(t, postgresPrograms)
	Require(t)
	t.Parallel()
	c := New(t, 4, WithoutInvariants())
	primary, replica, w := c.Node(0), c.Node(1), workplace{t, c.Node(3)}
	for i := range 3 {
		c.Node(i).Start()
	}
	c.AwaitVoters(3)
	deployed(t, cli(t, primary, "drain", "n3", "--yes"))
	deployed(t, primary.DeployDir(carriedModel(t, carrierService("replicas = 1\nstate { take_over = \"1s\" }")+carriedClient+
		"distribution {\n  pin = { postgres = [\"n1\"], client = [\"n2\"] }\n}\n")))
	awaitReplica(t, c, replica)
	w.logIn(primary, "deployer")
	w.spawn("isonomia port-forward db", "127.0.0.1:5432")
	w.says(`isonomia run client -- printenv URL | sed 's/@[^/]*/@127.0.0.1/' > url; isonomia run db -- psql -Atc 'SELECT count(*) FROM item'`, 0, "1000")
	w.says(`echo 'SELECT 6 * 7' > q.sql; isonomia cp q.sql postgres:/tmp; isonomia exec postgres -- psql -Atf /tmp/q.sql`, 0, "42")
	const insert = `psql "$(cat url)" -XAt -c "INSERT INTO item (name) VALUES ('x')" -c 'SELECT count(*) FROM item'`
	w.says(insert, 0, "1001")
	open := w.spawn(insert+" -c 'SELECT pg_sleep(9999)'", "1002")
	primary.PowerOff()
	w.says(insert, 0, "1003")
	w.await(open, "connection to server was lost")
}
