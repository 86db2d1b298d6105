package testcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A laptop that reaches only a worker, and a person on that worker, deploy as anywhere else.
func TestDeployThroughAWorker_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 3)
	manager, worker, laptop := c.Node(0), c.Node(1), c.Node(2)
	manager.Start()
	startWorker(t, worker, manager)
	c.AwaitMembers(2)
	c.Cut(laptop, manager)

	model := func(version string) string {
		return Model{Services: []Service{{Name: "web", Version: version, Package: version}}}.Write(t)
	}
	says := func(r Result, code int, text string) {
		t.Helper()
		if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, text) {
			t.Fatalf("want exit code %d and %q, got %+v", code, text, r)
		}
	}
	logIn := func(name string, on *Node, node func(config string) string) func(...string) Result {
		var invited api.TokenCreated
		Await(t, "an invitation", smokeTimeout, func() error {
			return manager.Query(t.Context(), &invited, "people", "invite", name, "--role", "deployer")
		})
		config := t.TempDir()
		env := []string{"XDG_CONFIG_HOME=" + config, "ISONOMIA_TOKEN=" + invited.Token, "ISONOMIA_NODE=" + node(config)}
		run := func(args ...string) Result {
			return on.machine.run(t.Context(), []space{spaceNet}, on.program, args, env)
		}
		says(run("login", name+"@"+worker.Bind()), ExitDone, "You are "+name)
		dashboardActsAs(t, on, env, name)
		return run
	}

	says(worker.DeployDir(model("0")), ExitFailed, "isonomia login NAME@"+worker.Bind())
	ann := logIn("ann", laptop, func(config string) string { return filepath.Join(config, "isonomia") })
	deployed(t, ann("deploy", "--yes", model("1")))
	answers(t, c, c.AwaitSettled(smokeTimeout, 1), "1")
	says(ann("exec", "web", "--", "/bin/echo", "carried"), ExitDone, "carried")

	bob := logIn("bob", worker, func(string) string { return worker.Socket() })
	deployed(t, bob("deploy", "--yes", model("2")))
	answers(t, c, c.AwaitSettled(smokeTimeout, 2), "2")
	says(bob("exec", "web", "--", "/bin/echo", "beside"), ExitDone, "beside")
	says(bob("audit"), ExitFailed, "bob is deployer")
	says(bob("recover", "--yes"), ExitFailed, "n2 is a worker")
	says(worker.DeployDir(model("0")), ExitFailed, "n2 is a worker")

	for _, name := range []string{"ann", "bob"} {
		says(cli(t, manager, "audit", "--json"), ExitDone, fmt.Sprintf(`"by":%q`, name))
		deployed(t, cli(t, manager, "people", "revoke", name))
	}
	says(ann("status"), ExitFailed, "revoked")
	says(bob("deploy", "--yes", model("3")), ExitFailed, "revoked")
	says(bob("status"), ExitDone, "web")
	deployed(t, bob("events"))
}

// dashboardActsAs runs isonomia ui on a machine, and asks it who its user is.
func dashboardActsAs(t *testing.T, on *Node, env []string, name string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	printed, done := filepath.Join(t.TempDir(), "url"), make(chan Result)
	go func() {
		done <- on.machine.run(ctx, []space{spaceNet}, "/bin/sh", []string{"-c", `exec "$0" ui > "$1"`, on.program, printed}, env)
	}()
	defer func() { cancel(); <-done }()
	Await(t, "the dashboard of "+name, smokeTimeout, func() error {
		line, _ := os.ReadFile(printed)
		url, token, ok := strings.Cut(strings.TrimSpace(string(line)), "#token=")
		if !ok {
			return fmt.Errorf("it printed %q", line)
		}
		r := on.Exec(ctx, "/usr/bin/curl", "-sS", "-H", "Authorization: Bearer "+token, url+"v1/entrance")
		var e api.Entrance
		if json.Unmarshal([]byte(r.Stdout), &e) != nil || e.Name != name || !e.Caller.MayDeploy {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
}
