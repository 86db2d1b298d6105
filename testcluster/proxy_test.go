//go:build linux

package testcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// awaitProxies returns the process ids of a node's proxies once there are so many.
func awaitProxies(t *testing.T, n *Node, want int) (pids []string) {
	t.Helper()
	Await(t, fmt.Sprintf("%d proxies on %s", want, n.Name), smokeTimeout, func() error {
		w, err := n.World()
		pids = nil
		for _, p := range w.Processes {
			if p.isProxy() {
				pids = append(pids, strconv.Itoa(p.PID))
			}
		}
		if len(pids) != want {
			return errors.Join(err, fmt.Errorf("%v", w.Processes))
		}
		return err
	})
	return pids
}

// repeatUntilDone returns the first error of try, or nil once ctx has ended.
func repeatUntilDone(ctx context.Context, try func() error) (err error) {
	for err == nil && ctx.Err() == nil {
		err = try()
		wait.For(ctx, 5*time.Millisecond)
	}
	return err
}

func listenOn(t *testing.T, n *Node, address string) (l net.Listener) {
	t.Helper()
	h, err := n.machine.running()
	if err == nil {
		err = inside(h.pid, []space{spaceNet}, func() (err error) { l, err = net.Listen("tcp4", address); return err })
	}
	succeeded(t, err)
	return l
}

// TestProxyOutlivesAgents_Long: behind an ingress, web calls services on another node by their names, through all that can happen to a proxy.
func TestProxyOutlivesAgents_Long(t *testing.T) {
	c := real(t, 2)
	far := c.WaitLeader()
	near := c.Node(1 - far.index)
	stranger := listenOn(t, near, ":80")
	ingress := fmt.Sprintf("ingress %q {\n  service = \"web\"\n  tls = \"off\"\n}\n", near.Address())
	deployed(t, far.Deploy(Model{Extra: ingress, Services: []Service{
		{Name: "web", Pin: []string{near.Name}},
		{Name: "local", Pin: []string{near.Name}},
		{Name: "db", Pin: []string{far.Name}, Port: "shared"},
		{Name: "nap", Pin: []string{far.Name}, Extra: sleepy},
	}}))
	s := c.AwaitSettled(smokeTimeout, 1)
	shared := strconv.Itoa(s.Instances[slices.IndexFunc(s.Instances, func(i Instance) bool { return i.Service == "db" })].Ports["http"])
	db := "db:" + shared
	call := func(address string) error {
		r, err := near.HTTP(smokeTimeout).Get("http://" + near.Address().String() + "/call?" + address)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		if r.StatusCode != http.StatusOK {
			return errors.Join(err, fmt.Errorf("%s answers %q", address, text))
		}
		return nil
	}
	must := func(when string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	awaitVerdict := func(taken bool) {
		t.Helper()
		Await(t, "the verdict on port 80", smokeTimeout, func() error {
			var status api.Status
			err := far.Query(t.Context(), &status, "status")
			if slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Code == "ingress_port_taken" }) != taken {
				return errors.Join(err, fmt.Errorf("%v", status.Problems))
			}
			return err
		})
	}
	awaitVerdict(true)
	awaitProxies(t, near, 0) // once the port is its own, the leader's knock may start one
	stranger.Close()
	awaitVerdict(false)
	awaitEnded(t, far, "nap")
	must("while it sleeps", call("nap:80"))
	must("at first", call(db))
	pid := awaitProxies(t, near, 1)[0]
	for _, line := range []string{fmt.Sprintf(`^Uid:(\s%d){4}$`, handoff.UID), fmt.Sprintf(`^Gid:(\s%d){4}$`, handoff.UID), `^Groups:\s*$`, `^CapPrm:\s0+$`} {
		deployed(t, near.Exec(t.Context(), "/bin/grep", "-Eq", line, "/proc/"+pid+"/status"))
	}

	far.KillAgent() // the only voter goes first, so that no node is marked down
	near.KillAgent()
	must("without agents", call(db))
	for _, n := range c.Nodes() {
		deployed(t, n.Exec(t.Context(), "/bin/kill", "-9", awaitProxies(t, n, 1)[0]))
	}
	must("after the proxies were killed", call(db))

	open, err := near.DialContext(t.Context(), "tcp", net.JoinHostPort(near.Address().String(), shared))
	must("at the shared port", err)
	defer open.Close()
	askOpen := func() error {
		_, _ = io.WriteString(open, "GET / HTTP/1.1\r\n\r\n") // reading fails, too
		r, err := http.ReadResponse(bufio.NewReader(open), nil)
		if err != nil {
			return err
		}
		return r.Body.Close()
	}
	must("before the upgrade", askOpen())
	// The service closes a connection that has been idle for 30 s, and an upgrade on a busy machine can take longer.
	inUse, stopAsking := context.WithCancel(t.Context())
	defer stopAsking()
	var asking errgroup.Group
	asking.Go(func() error { return repeatUntilDone(inUse, askOpen) })
	program := filepath.Join(t.TempDir(), "copy") // to a keeper, any other file is another release
	must("copying the program", exec.Command("cp", Build(t), program).Run())
	later := c.AddProgram(program, "isonomia-later")
	upgrading, upgraded := context.WithCancel(t.Context())
	defer upgraded()
	var calling errgroup.Group
	calling.Go(func() error { return repeatUntilDone(upgrading, func() error { return call(db) }) })
	near.Launch(WithProgram(later))
	far.Start(WithProgram(later))
	for _, n := range c.Nodes() {
		awaitProxies(t, n, 2)
	}
	stopAsking()
	must("on the open connection during the upgrade", asking.Wait())
	must("while the old proxies drain", askOpen())
	open.Close()
	for _, n := range c.Nodes() {
		awaitProxies(t, n, 1)
	}
	upgraded()
	must("during the upgrade", calling.Wait())

	c.AwaitSettled(smokeTimeout, 1)
	awaitJournals(t, c)
	far.KillAgent()
	near.PowerOff()
	near.switchOnUnready(t)
	awaitServes(t, near, s, "web")
	must("after a boot without a quorum", errors.Join(call("local:80"), call(db)))
	far.Revive()
	c.AwaitMembers(2)
}
