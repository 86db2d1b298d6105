//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestClosedPorts_Long tries every port of a node from a machine that is no member, and from services, sessions and builds of two systems.
func TestClosedPorts_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 3, WithSystems("shop", "other"))
	home, stranger := c.Node(0), c.Node(2)
	home.Start()
	c.Node(1).Start()
	first, second := []string{"n1"}, []string{"n2"}
	shop := Model{Extra: "system = \"shop\"\nexpose = \"cluster\"\n" + notesService, Shared: "3000-3000", Services: []Service{
		{Name: "steered", Port: "7001", Pin: first},
		{Name: "bound", Port: "7002", Listen: "service", Pin: first},
		{Name: "relayed", Port: "7003", Env: map[string]string{"GODEBUG": "multipathtcp=1"}, Pin: first},
		{Name: "far", Port: "shared", Pin: second},
	}}
	const public = 7004
	closed := []uint16{3000, 7001, 7002, 7003}
	deployed(t, home.Deploy(shop))
	deployed(t, home.Deploy(Model{Extra: "system = \"other\"\n" + notesService, Services: []Service{{Name: "web", Port: fmt.Sprint(public), Pin: first}}}))
	expect := func(from *Node, want ...uint16) {
		t.Helper()
		Await(t, fmt.Sprint(from.Name, " reaches just ", want), smokeTimeout, func() error {
			if open, err := openPorts(t.Context(), from, home); err != nil || !slices.Equal(open, want) {
				return errors.Join(err, fmt.Errorf("it reaches %v", open))
			}
			return nil
		})
	}
	expect(stranger, public)

	get := func(system, service string, port uint16) Result {
		return cli(t, home, "exec", "--system", system, service, "--", "bash", "-c", fetchScript(home, port))
	}
	for _, port := range closed {
		Await(t, "an answer within the system", smokeTimeout, func() error { return get("shop", "bound", port).Failure() })
		if r := get("other", "web", port); !strings.Contains(r.Stderr, "not permitted") {
			t.Errorf("another system at port %d: %+v", port, r)
		}
	}
	Await(t, "an answer to another node", smokeTimeout, func() error { return get("shop", "far", 7002).Failure() })

	// A database's session and a build have no process of a service beside which they could run.
	for _, port := range closed {
		says(t, get("shop", "notes", port), 0, " 200 ")
	}
	const timedOut = "exit status 124"
	probe := fmt.Sprintf(`%s; timeout 1 bash -c "$0"; echo exit status $?; exit 1`, fetchScript(home, public))
	says(t, cli(t, home, "exec", "--system", "other", "notes", "--", "bash", "-c", probe, fetchScript(home, 7002)), 1, " 200 ", timedOut)
	build := func(system string) Result {
		model := fmt.Sprintf(probingBuild, system, probe, fetchScript(home, 7002))
		return home.DeployDir(writeModel(t, map[string]string{"services.hcl": model, "source/README": ""}, nil))
	}
	says(t, build("other"), ExitFailed, " 200 ", timedOut)
	says(t, build("shop"), ExitFailed, "exit status 0")

	shop.Extra = "system = \"shop\"\n" + notesService
	deployed(t, home.Deploy(shop))
	expect(stranger, append(closed, public)...)
	checkSessionStaysInside(t, home, "other")
}

const notesService = `
service "notes" {
  type = "sqlite-database"
  constraint { expression = node.name == "n1" }
}
`

// probingBuild fails, so that the deployment shows what the build has printed and changes nothing.
const probingBuild = `
system = %q
service "probe" {
  type    = "package"
  package = "./source"
  build {
    command = ["bash", "-c", %q, %q]
    network = true
  }
}`

// fetchScript returns a script for bash that prints the status line of a test service.
func fetchScript(n *Node, port uint16) string {
	return fmt.Sprintf(`exec 3<>/dev/tcp/%s/%d && printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3 && grep -m1 ' 200 ' <&3`, n.Address(), port)
}

// checkSessionStaysInside runs commands for a system's notesService, and undeploys the system.
func checkSessionStaysInside(t *testing.T, n *Node, system string) {
	t.Helper()
	session := func(script string) Result {
		return cli(t, n, "exec", "--system", system, "notes", "--", "sh", "-c", script)
	}
	const findSleep = `grep -qa '^sleep.4321' /proc/[0-9]*/cmdline`
	sleeps := func() bool { return n.Exec(t.Context(), "/bin/sh", "-c", findSleep).Code == 0 }
	says(t, session(`grep -la 'testservic[e]' /proc/[0-9]*/cmdline`), 1)
	says(t, cli(t, n, "cp", "--system", system, "notes:database.sqlite", "-"), ExitDone, "database.sqlite")
	says(t, session(`setsid sleep 4321 </dev/null >/dev/null 2>&1 & until `+findSleep+`; do :; done`), 0)
	if sleeps() {
		t.Error("a background process has outlived its session")
	}
	if t.Failed() { // the last session might never begin or end
		return
	}
	ended := make(chan Result, 1)
	go func() { ended <- session(`trap "" HUP; sleep 4321`) }()
	Await(t, "the session", smokeTimeout, func() error { return n.Exec(t.Context(), "/bin/sh", "-c", findSleep).Failure() })
	deployed(t, cli(t, n, "undeploy", "--system", system, "--yes"))
	says(t, <-ended, ExitFailed, "interrupted")
	if sleeps() {
		t.Error("a session has outlived its service")
	}
}

// openPorts returns the ports of a node, beside the mesh's, to which a machine can connect.
func openPorts(ctx context.Context, from, to *Node) (open []uint16, err error) {
	w, err := to.World()
	for _, l := range w.Listeners {
		try, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if c, err := from.DialContext(try, "tcp", netip.AddrPortFrom(to.Address(), l.Address.Port()).String()); err == nil {
			open = append(open, l.Address.Port())
			c.Close()
		}
		cancel()
	}
	slices.Sort(open)
	return slices.DeleteFunc(slices.Compact(open), func(port uint16) bool { return port == meshPort }), err
}
