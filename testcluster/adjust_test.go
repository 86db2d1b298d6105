//go:build linux

package testcluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// stoppedBy are the services that somebody stopped.
func stoppedBy(s Status) (services []string) {
	for _, i := range s.Instances {
		if i.StoppedBy != "" && i.Phase == "stopped" && i.PID == 0 {
			services = append(services, i.Service)
		}
	}
	return services
}

// TestStopAndStart_Long: what is stopped stays so through a new leader, a dead machine and another deployment, and starts when it is told to.
func TestStopAndStart_Long(t *testing.T) {
	c := real(t, 3)
	m := Model{Services: []Service{{Name: "db"}, {Name: "web", DependsOn: []string{"db"}}, {Name: "other"}}}
	deployed(t, c.Node(0).Deploy(m))
	first := c.AwaitSettled(smokeTimeout, 1)
	if r := cli(t, c.Node(0), "stop", "db"); r.Code != 2 || !strings.Contains(r.Stdout+r.Stderr, "web") {
		t.Errorf("nobody was asked about web: %d %s %s", r.Code, r.Stdout, r.Stderr)
	}
	deployed(t, cli(t, c.Node(1), "stop", "db", "--yes"))
	if s := c.AwaitSettled(smokeTimeout, 2); !slices.Equal(stoppedBy(s), []string{"db", "web"}) {
		t.Errorf("stopped are %v: %+v", stoppedBy(s), s.Instances)
	}
	leader := c.WaitLeader()
	leader.PowerOff()
	deployed(t, c.Up()[0].Deploy(m.WithVersion("2", "other")))
	leader.Revive()
	c.AwaitMembers(3)
	if s := c.AwaitSettled(smokeTimeout, 3); !slices.Equal(stoppedBy(s), []string{"db", "web"}) {
		t.Errorf("after a death and a deployment stopped are %v: %+v", stoppedBy(s), s.Instances)
	}
	deployed(t, cli(t, c.Node(0), "start", "web"))
	after := c.AwaitSettled(smokeTimeout, 4)
	if len(stoppedBy(after)) > 0 || len(stays(first, after)) > 1 {
		t.Errorf("after a start: %s", phases(after))
	}
	deployed(t, cli(t, c.Node(0), "scale", "other", "3"))
	if got := len(c.AwaitSettled(smokeTimeout, 5).Instances); got != 5 {
		t.Errorf("there are %d instances", got)
	}
}

// TestExec: a command runs as its service does, on whichever node that is.
func TestExec(t *testing.T) {
	c := real(t, 2)
	deployed(t, c.Node(0).Deploy(Model{Services: []Service{{Name: "web", Pin: []string{"n2"}, Env: map[string]string{"COLOUR": "blue"}}}}))
	c.AwaitSettled(smokeTimeout, 1)
	for _, n := range c.Nodes() {
		r := cli(t, n, "exec", "web", "--", "sh", "-c", "id -u; pwd; echo $COLOUR $ISONOMIA_NODE; echo oh >&2; exit 7")
		lines := strings.Fields(r.Stdout)
		if r.Code != 7 || len(lines) != 4 || lines[0] == "0" || !strings.Contains(lines[1], "/packages/") || lines[2] != "blue" || lines[3] != "n2" || strings.TrimSpace(r.Stderr) != "oh" {
			t.Errorf("from %s: exit %d, %q, %q", n.Name, r.Code, r.Stdout, r.Stderr)
		}
	}
	says(t, cli(t, c.Node(0), "exec", "-e", "COLOUR=pink", "-w", "/usr", "web", "sh", "-c", "echo $COLOUR $PWD"), 0, "pink /usr")
	if r := cli(t, c.Node(0), "exec", "web@n1", "--", "true"); r.Code != ExitFailed || !strings.Contains(r.Stderr, "does not run on n1") {
		t.Errorf("where it does not run: %d %s", r.Code, r.Stderr)
	}
	if got := eventsOf(t, c, "exec"); len(got) != 3 {
		t.Errorf("the events are %v", got)
	}
	const size = 1 << 20
	for range 10 { // n1 passes the session on, and the caller still sends when the command ends
		var out strings.Builder
		code, err := c.Node(0).API().Exec(t.Context(), api.ExecRequest{Service: "web", Command: []string{"head", "-c", fmt.Sprint(size)}},
			api.ExecStreams{In: rand.Reader, Out: &out, Errors: &out})
		if code != 0 || err != nil || out.Len() != size {
			t.Fatalf("with endless input: exit %d, %d of %d bytes, %v", code, out.Len(), size, err)
		}
	}
}

// TestExecOutlastsSilence_Long: the agent of a slow machine may not run for longer than other links between nodes last.
func TestExecOutlastsSilence_Long(t *testing.T) {
	c := real(t, 2)
	deployed(t, c.Node(0).Deploy(Model{Services: []Service{{Name: "web", Pin: []string{"n2"}}}}))
	input, typed := io.Pipe()
	var out strings.Builder
	ended := make(chan error, 1)
	go func() {
		_, err := c.Node(0).API().Exec(t.Context(), api.ExecRequest{Service: "web", Command: []string{"cat"}}, api.ExecStreams{In: input, Out: &out, Errors: &out})
		ended <- errors.Join(err, input.Close())
	}()
	fmt.Fprint(typed, "before ")
	c.Node(1).FreezeAgent()
	Await(t, "the fencing of n2, which comes after its other links have closed", smokeTimeout, func() error {
		if events := eventsOf(t, c, "fenced"); len(events) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
	c.Node(1).Thaw()
	fmt.Fprint(typed, "after")
	succeeded(t, typed.Close())
	if err := <-ended; err != nil || out.String() != "before after" {
		t.Errorf("%q, %v", out.String(), err)
	}
}

// TestExecFollowsAFailover_Long: a command that is typed before the cluster has noticed a power cut runs on the service's new node.
func TestExecFollowsAFailover_Long(t *testing.T) {
	c := real(t, 3)
	from := c.Node(0)
	deployed(t, from.Deploy(Model{Services: []Service{{Name: "web", Pin: []string{"n2", "n3"}}}}))
	c.AwaitSettled(smokeTimeout, 1)
	victim, err := nodeOf(from, "web")
	succeeded(t, err)
	input, typed := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := from.API().Exec(t.Context(), api.ExecRequest{Service: "web", Command: []string{"cat"}}, api.ExecStreams{In: input, Out: io.Discard, Errors: io.Discard})
		ended <- errors.Join(err, input.Close())
	}()
	fmt.Fprint(typed, "the session is open")
	victim.PowerOff()
	says(t, cli(t, from, "exec", "web", "--", "sh", "-c", "echo on $ISONOMIA_NODE"), ExitDone, "on "+map[string]string{"n2": "n3", "n3": "n2"}[victim.Name])
	select {
	case err := <-ended:
		if err == nil {
			t.Error("the session on the dead node has succeeded")
		}
	case <-time.After(30 * time.Second):
		t.Error("the session on the dead node still waits")
	}
}

// TestWrongSystem_Long: a model that has nothing to do with what runs does not take its place by accident, nor is another system changed.
func TestWrongSystem_Long(t *testing.T) {
	c := real(t, 1)
	shop := Model{Services: []Service{{Name: "web"}, {Name: "mailer"}}}
	site := Model{Services: []Service{{Name: "web", Package: "another", Run: "    dir = \"/\"\n"}}}
	deployed(t, c.Node(0).Deploy(shop))
	site.Extra = "system = \"shop\"\n"
	deployed(t, c.Node(0).Deploy(site))
	for _, args := range [][]string{{"undeploy", "--yes"}, {"rollback", "--yes"}, {"stop", "web"}, {"undeploy", "web", "--yes"}} {
		if r := cli(t, c.Node(0), args...); r.Code != 2 || !strings.Contains(r.Stderr, "default, shop") {
			t.Errorf("%v: %d %s", args, r.Code, r.Stderr)
		}
	}
	strange := Model{Services: []Service{{Name: "pages"}}}
	r := c.Node(0).Deploy(strange)
	if r.Code != ExitFailed || !strings.Contains(r.Stderr+r.Stdout, "nothing to do with") {
		t.Errorf("a strange model: %d %s", r.Code, r.Stderr)
	}
	if r := c.Node(0).Deploy(Model{Extra: "# what made this file has failed\n"}); r.Code != ExitFailed || !strings.Contains(r.Stderr+r.Stdout, "nothing to do with") {
		t.Errorf("a model without services: %d %s", r.Code, r.Stderr)
	}
	if s, err := c.Node(0).Status(); err != nil || len(s.Instances) != 2 {
		t.Errorf("what runs is now %s, %v", phases(s), err)
	}
	deployed(t, c.Node(0).Deploy(strange, "--replace"))
}

// TestHandedSockets_Long: a program that is handed its socket is replaced as any other, and nobody notices.
func TestHandedSockets_Long(t *testing.T) {
	c := real(t, 2, WithSystems("web"))
	v := visit(t, c.Node(0), Model{Services: []Service{{Name: "web", Listen: "fds", Pin: []string{"n2"}, Extra: quick}}})
	deployed(t, cli(t, c.Node(0), "restart", "web", "--system", "web"))
	v.undisturbed()
}

const lockedModel = `
service "shop" {
  type = "process"
  run {
    command = ["sh", "-c", "exec sleep 1000000"]
    env     = { VERSION = %q }
  }
  update {
    lock   = ["sh", "-c", "echo locked >> $STATE_DIRECTORY/said; [ ! -e $STATE_DIRECTORY/slow ] || sleep 1000; [ ! -e $STATE_DIRECTORY/busy ] || { echo an order is open; exit 1; }"]
    unlock = ["sh", "-c", "echo unlocked >> $STATE_DIRECTORY/said"]

    lock_deadline = "5s"
  }
}
%s`

// TestLockedUpgrade_Long: a service refuses to be replaced, then lets it happen, and hears when it stays after all.
func TestLockedUpgrade_Long(t *testing.T) {
	c := real(t, 2)
	n, place := c.Node(0), "n1"
	model := func(version, more string) string {
		more += fmt.Sprintf("distribution { pin = { shop = [%q] } }", place)
		return writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(lockedModel, version, more)}, nil)
	}
	in := func(script, want string) {
		t.Helper()
		Await(t, "the service", smokeTimeout, func() error {
			if r := cli(t, n, "exec", "shop", "--", "sh", "-c", script); r.Code != 0 || strings.Join(strings.Fields(r.Stdout), " ") != want {
				return fmt.Errorf("%s: %q, not %q; %w", script, r.Stdout, want, r.Failure())
			}
			return nil
		})
	}
	deployed(t, n.DeployDir(model("1", "")))
	in("touch $STATE_DIRECTORY/busy", "")
	if r := n.DeployDir(model("2", "")); r.Code != ExitRolledBack || !strings.Contains(r.Stderr, "an order is open") {
		t.Errorf("it was replaced all the same, or it is not said why not: %d %s", r.Code, r.Stderr)
	}
	in("echo $VERSION; rm $STATE_DIRECTORY/busy $STATE_DIRECTORY/said", "1")
	if r := n.DeployDir(model("2", "service \"other\" {\n type = \"process\"\n run { command = [\"/nowhere\"] }\n}\n")); r.Code != ExitRolledBack {
		t.Errorf("a program that is not there runs: %d %s", r.Code, r.Stderr)
	}
	in("cat $STATE_DIRECTORY/said", "locked unlocked")
	deployed(t, n.DeployDir(model("2", "")))
	in("echo $VERSION; rm $STATE_DIRECTORY/said; touch $STATE_DIRECTORY/slow", "2")

	place = "n2" // the node that it leaves asks it, once
	says(t, n.DeployDir(model("3", "")), ExitRolledBack, "has not ended within 5s")
	in("cat $STATE_DIRECTORY/said; rm -f $STATE_DIRECTORY/slow", "locked unlocked")
	deployed(t, n.DeployDir(model("3", "")))
	in("echo $VERSION", "3")
}
