//go:build linux

package testcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// sleepy has a service fall asleep as soon as nobody uses it.
const sleepy = "  on_demand {\n    idle = \"200ms\"\n  }\n" + quick

// urlOf is where a service is asked for path.
func urlOf(s Status, service, path string) string {
	for _, i := range s.Instances {
		if i.Service == service && !i.Obsolete {
			return "http://" + net.JoinHostPort(i.Address, strconv.Itoa(i.Ports["http"])) + path
		}
	}
	return ""
}

// asleep awaits that a generation is settled and that all of it sleeps.
func asleep(t testing.TB, c *Cluster, generation uint64) (s Status) {
	t.Helper()
	Await(t, "everything to fall asleep", smokeTimeout, func() (err error) {
		if s, err = c.settled(generation); err != nil {
			return err
		}
		for _, i := range s.Instances {
			if i.Phase != phaseSleeping || i.PID != 0 {
				return fmt.Errorf("%s on %s is %s, pid %d", i.Service, i.Node, i.Phase, i.PID)
			}
		}
		return nil
	})
	return s
}

// carriage counts what clients sent and received.
type carriage struct{ connections, said, heard atomic.Uint64 }

// carried is a connection of a client.
type carried struct {
	net.Conn
	by *carriage
}

func (c carried) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.by.heard.Add(uint64(n))
	return n, err
}

func (c carried) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.by.said.Add(uint64(n))
	return n, err
}

// trafficOf returns what the nodes have counted, by service.
func trafficOf(t *testing.T, c *Cluster) map[string]api.Traffic {
	t.Helper()
	ports, err := c.Up()[0].api.Ports(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]api.Traffic{}
	for _, r := range ports {
		for _, w := range r.Ways {
			if sum := out[r.Service]; w.Traffic != nil {
				out[r.Service] = api.Traffic{Connections: sum.Connections + w.Traffic.Connections, Received: sum.Received + w.Traffic.Received, Sent: sum.Sent + w.Traffic.Sent}
			}
		}
	}
	return out
}

// askAll asks so many times at once, each time over a new connection. by counts what they carry.
func askAll(from *Node, n int, url string, by *carriage) error {
	var all sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		all.Go(func() {
			client := from.HTTP(ReadyTimeout + visitTimeout) // a call may wait for an agent that starts
			client.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := from.DialContext(ctx, network, address)
				if err == nil {
					by.connections.Add(1)
					conn = carried{conn, by}
				}
				return conn, err
			}
			text := []byte(nil)
			r, err := client.Get(url)
			if err == nil {
				text, err = io.ReadAll(r.Body)
				r.Body.Close()
			}
			if err == nil && len(text) == 0 {
				err = errors.New("an empty answer")
			}
			errs[i] = err
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// startsOf counts the processes that a service has had.
func startsOf(c *Cluster, service string) (n int) {
	for _, e := range c.Observer().Events() {
		if e.Kind == EventStart && (service == "" || e.Service == service) {
			n++
		}
	}
	return n
}

// TestOnDemand_Long: services on three machines sleep, and one call wakes all that are needed for its answer. They do so too while their agent is away, after
// they have moved, and in another version.
func TestOnDemand_Long(t *testing.T) {
	c := real(t, 3)
	m := Chain(3)
	for i := range m.Services {
		m.Services[i].Extra = sleepy
	}
	deployed(t, c.Node(0).Deploy(m))
	s := asleep(t, c, 1)
	wake := func(what string) {
		t.Helper()
		before := startsOf(c, "s1")
		if err := askAll(c.Up()[0], 40, urlOf(s, "s3", "/deps"), new(carriage)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if n := startsOf(c, "s1") - before; n != 1 {
			t.Errorf("%s: s1, on which all depends, was started %d times", what, n)
		}
		s = asleep(t, c, s.Generation)
	}
	wake("all asleep")

	home := c.NodeNamed(s.Instances[2].Node)
	home.KillAgent()
	answered := make(chan error)
	go func() { answered <- askAll(home, 1, urlOf(s, "s3", "/who"), new(carriage)) }()
	home.Revive()
	if err := <-answered; err != nil {
		t.Errorf("called while the agent was away: %v", err)
	}

	deployed(t, c.Node(1).Deploy(m.WithVersion("2", "s2", "s3")))
	s = asleep(t, c, 2)
	wake("another version")

	before := startsOf(c, "")
	home = c.NodeNamed(s.Instances[0].Node)
	home.PowerOff()
	Await(t, "s1 to be elsewhere", smokeTimeout, func() error {
		if s = asleep(t, c, 3); s.Instances[0].Node == home.Name {
			return errors.New(phases(s))
		}
		return nil
	})
	if n := startsOf(c, ""); n != before {
		t.Errorf("%d processes were started to move what sleeps", n-before)
	}
	wake("after a death")
	home.Revive()
	c.AwaitMembers(3)
	s = asleep(t, c, s.Generation)
	deployed(t, cli(t, c.Node(0), "drain", s.Instances[2].Node, "--yes"))
	s = asleep(t, c, s.Generation)
	wake("after a drain")
}

// TestSleepCycles: services fall asleep and are woken over and over, while agents die, the leader changes and a keeper is upgraded. Every call is answered, and nothing is
// left over. The soak has 10,000 cycles.
//
//soak:sleep
func TestSleepCycles(t *testing.T) {
	soak.Only(t)
	cycles, services := soak.Count(t, 200, 200, 10_000), soak.Pick(24, 24, 40)
	c := real(t, 3)
	m, later := Independent(services), c.AddProgram(LaterBuild(t), "isonomia-later")
	for i := range m.Services {
		m.Services[i].Extra, m.Services[i].NoHealth = "  on_demand {\n    idle = \"100ms\"\n  }\n"+quick, i%2 == 0
	}
	deployed(t, c.Node(0).Deploy(m))
	s := asleep(t, c, 1)
	first, before := startsOf(c, ""), remains(t, c)
	var over, quiet atomic.Bool
	var asked atomic.Int64
	var clients sync.WaitGroup
	defer clients.Wait()
	defer over.Store(true)
	counted := trafficOf(t, c)
	sent := map[string]*carriage{}
	for _, service := range m.Services {
		url, carried := urlOf(s, service.Name, "/who"), &carriage{}
		sent[service.Name] = carried
		clients.Go(func() {
			from := c.Node(rand.IntN(3))
			for !over.Load() {
				if !quiet.Load() {
					if err := askAll(from, 1+rand.IntN(3), url, carried); err != nil {
						t.Errorf("%s: %v", service.Name, err)
					}
					asked.Add(1)
				}
				time.Sleep(time.Duration(rand.IntN(800)) * time.Millisecond) // the pause of a visitor, into which the sleep falls or not
			}
		})
	}
	await := func(n int) {
		Await(t, "cycles", time.Duration(1+n/200)*smokeTimeout, func() error {
			if have := startsOf(c, "") - first; have < n && !soak.Late(t) {
				return fmt.Errorf("%d of %d, with %d calls", have, n, asked.Load())
			}
			return nil
		})
	}
	await(cycles / 2)
	leader := c.WaitLeader()
	leader.KillAgent()
	leader.Revive()
	c.AwaitMembers(3)
	upgraded := c.Node((leader.index + 1) % 3)
	upgraded.Restart(WithProgram(later))
	Await(t, "a try to replace the keeper", smokeTimeout, func() error {
		if log := upgraded.LogTail(1000); !strings.Contains(log, keeperUpgraded) && !strings.Contains(log, "the keeper is busy") {
			return errors.New("its agent tells of none")
		}
		return nil
	})
	quiet.Store(true) // a keeper needs a moment in which no caller waits, and a slow machine may have had none
	awaitNewKeeper(t, upgraded)
	quiet.Store(false)
	await(cycles)
	over.Store(true)
	clients.Wait()
	asleep(t, c, 1)
	t.Logf("%d calls, %d cycles", asked.Load(), startsOf(c, "")-first)
	Await(t, "all that was carried to be counted", smokeTimeout, func() error {
		for service, now := range trafficOf(t, c) {
			was, by := counted[service], sent[service]
			got := api.Traffic{Connections: now.Connections - was.Connections, Received: now.Received - was.Received, Sent: now.Sent - was.Sent}
			if want := (api.Traffic{Connections: by.connections.Load(), Received: by.said.Load(), Sent: by.heard.Load()}); got != want {
				return fmt.Errorf("%s: %+v was counted, and its clients had %+v", service, got, want)
			}
		}
		return nil
	})
	var now api.Status
	r := cli(t, c.Node(1), "status", "--json")
	if err := json.Unmarshal([]byte(r.Stdout), &now); err != nil {
		t.Fatalf("status --json: %v: %s", err, r.Stdout)
	}
	ports := trafficOf(t, c)
	for _, inst := range now.Instances {
		if got := inst.Traffic["http"]; got != ports[inst.Service] {
			t.Errorf("status has %+v for %s, and ports %+v", got, inst.Service, ports[inst.Service])
		}
	}
	Await(t, "nothing to be left over", smokeTimeout, func() error {
		for name, now := range remains(t, c) {
			was := before[name]
			if len(now.open) > len(was.open)+40 { // some pipes are kept for the next connections
				return fmt.Errorf("the keeper of %s has %d descriptors open, and had %d:\n%v\n%v", name, len(now.open), len(was.open), now.open, was.open)
			}
			if len(now.services) > 0 || now.groups > was.groups {
				return fmt.Errorf("%s has %d control groups, and had %d; these run: %v", name, now.groups, was.groups, now.services)
			}
		}
		return nil
	})
}

// remain is what a node has while all of its services sleep.
type remain struct {
	open     []string // descriptors of its keeper; BPF programs and maps are such, too
	services []Process
	groups   int // control groups
}

func remains(t *testing.T, c *Cluster) map[string]remain {
	t.Helper()
	all := map[string]remain{}
	for _, n := range c.Up() {
		w, err := n.World()
		if err != nil {
			t.Fatal(err)
		}
		h, err := n.machine.running()
		if err != nil {
			t.Fatal(err)
		}
		has := remain{groups: h.group.count()}
		// An upgraded keeper has one shell that launches its containers.
		launcher := slices.IndexFunc(w.Processes, func(p Process) bool { return p.Service == "" && slices.Contains(p.Args, "isonomia-launcher") })
		for i, p := range w.Processes {
			if !p.isIsonomia() && i != launcher {
				has.services = append(has.services, p)
			}
			if !p.isKeeper() {
				continue
			}
			dir := h.path("/proc/" + strconv.Itoa(p.PID) + "/fd")
			entries, _ := os.ReadDir(dir) // it lives
			for _, e := range entries {
				link, _ := os.Readlink(filepath.Join(dir, e.Name()))
				has.open = append(has.open, link)
			}
		}
		all[n.Name] = has
	}
	return all
}

// TestWokenOtherwise_Long: a program for inetd serves each connection by a process of its own, and a job runs at its times, one run after the other.
func TestWokenOtherwise_Long(t *testing.T) {
	c := real(t, 2)
	m := Model{Services: []Service{{Name: "web"}}, Extra: `
service "shout" {
  type = "process"
  port "main" {
    accept  = "nowait"
    at_once = 3
  }
  run {
    command = ["sh", "-c", "read line; sleep 0.1; echo $line from $REMOTE_ADDR"]
  }
  on_demand {
    idle = "200ms"
  }
}

service "job" {
  type = "process"
  run {
    command = ["sh", "-c", "echo began; sleep 0.2; test $(date +%s | tail -c 2) -lt 5"]
  }
  on_demand {
    every = "1s"
  }
}
`}
	deployed(t, c.Node(0).DeployDir("../examples/ondemand"))
	for _, n := range c.Nodes() {
		if conn, err := n.DialContext(t.Context(), "tcp", net.JoinHostPort(n.Address().String(), "3000")); err != nil {
			t.Errorf("the example does not answer on %s: %v", n.Name, err)
		} else if line, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(line), "it is ") {
			t.Errorf("the example says %q on %s, %v", line, n.Name, err)
		}
	}
	deployed(t, c.Node(0).Deploy(m, "--replace"))
	s := c.AwaitSettled(smokeTimeout, 2)
	at := ""
	for _, i := range s.Instances {
		if i.Service == "shout" {
			at = net.JoinHostPort(i.Address, strconv.Itoa(i.Ports["main"]))
		}
	}
	var all sync.WaitGroup
	for n := range 10 {
		all.Go(func() {
			conn, err := c.Node(1).DialContext(t.Context(), "tcp", at)
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(smokeTimeout))
			fmt.Fprintf(conn, "call %d\n", n)
			answer, err := io.ReadAll(conn)
			if want := fmt.Sprintf("call %d from ", n); err != nil || !strings.HasPrefix(string(answer), want) {
				t.Errorf("%q, %v, not %q", answer, err, want)
			}
		})
	}
	all.Wait()
	Await(t, "runs that succeed and one that fails", smokeTimeout, func() error {
		runs, failed := len(eventsOf(t, c, "run")), len(eventsOf(t, c, "failed"))
		if runs < 4 || failed == 0 {
			return fmt.Errorf("%d runs, of which %d failed", runs, failed)
		}
		return nil
	})
	Await(t, "both to sleep", smokeTimeout, func() error {
		s, err := c.Node(1).Status()
		for _, i := range s.Instances {
			if i.Service == "shout" && i.Phase != phaseSleeping || i.Service == "job" && i.NextRun == nil {
				return fmt.Errorf("%s is %s", i.Service, i.Phase)
			}
		}
		return err
	})
	deployed(t, c.Node(0).Deploy(Model{Services: m.Services}))
}

// BenchmarkFirstAnswer asks a service that sleeps, beside the same program under systemd's socket activation, under inetd, and started by hand.
func BenchmarkFirstAnswer(b *testing.B) {
	const activator, inetd, rounds = "/usr/bin/systemd-socket-activate", "/usr/sbin/inetd", 15
	m := Model{Services: []Service{{Name: "web", NoHealth: true, Env: map[string]string{"JOURNAL": ""}, Extra: "  on_demand {\n    idle = \"100ms\"\n  }\n"}}}
	for range b.N {
		c := Start(b, 1)
		n, took := c.Node(0), medians{}
		if err := n.Deploy(m).Failure(); err != nil {
			b.Fatal(err)
		}
		program := c.AddProgram(TestService(b), "testservice")
		for range rounds {
			url := urlOf(asleep(b, c, 1), "web", "/who")
			time.Sleep(200 * time.Millisecond) // nothing is under way any more when somebody comes
			took.add("isonomia-ms", milliseconds(func() { mustAsk(b, n, url) }))
			if _, err := os.Stat(activator); err == nil {
				at := net.JoinHostPort(n.Address().String(), "7001")
				task := spawn(b, n, nil, activator, "--fdname=http", "--setenv=PORT=7001", "-l", at, program)
				awaitListener(b, n, 7001)
				took.add("systemd-ms", milliseconds(func() { mustAsk(b, n, "http://"+at+"/who") }))
				task.Stop()
			}
			if _, err := os.Stat(inetd); err == nil {
				at := net.JoinHostPort(n.Address().String(), "7003")
				if err := n.WriteEtc("inetd", fmt.Sprintf("%s stream tcp wait root %s testservice\n", at, program)); err != nil {
					b.Fatal(err)
				}
				task := spawn(b, n, []string{"PORT=7003"}, inetd, "-i", "-E", filepath.Join(etcDir, "inetd"))
				awaitListener(b, n, 7003)
				took.add("inetd-ms", milliseconds(func() { mustAsk(b, n, "http://"+at+"/who") }))
				task.Stop()
				endAll(b, n, program)
			}
			took.add("plain-ms", milliseconds(func() {
				defer spawn(b, n, []string{"HOST=" + n.Address().String(), "PORT=7002"}, program).Stop()
				Await(b, "an answer", smokeTimeout, func() error {
					_, err := fetch(n, "http://"+net.JoinHostPort(n.Address().String(), "7002")+"/who")
					return err
				})
			}))
		}
		for _, other := range []string{"systemd", "inetd", "plain"} {
			if len(took[other+"-ms"]) > 0 {
				took.add("of-"+other, took.of("isonomia-ms")/took.of(other+"-ms"))
			}
		}
		took.report(b)
	}
}

// endAll kills what runs a program, but as a service.
func endAll(t testing.TB, n *Node, program string) {
	t.Helper()
	w, err := n.World()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range w.Processes {
		if p.Program == program && p.Service == "" {
			if r := n.Exec(context.Background(), "/bin/kill", "-9", strconv.Itoa(p.PID)); r.Failure() != nil {
				t.Fatal(r.Failure())
			}
		}
	}
}

// BenchmarkSleeping measures what services cost that sleep: the memory of agent and keeper for each, and their processor time, before and with them.
func BenchmarkSleeping(b *testing.B) {
	const services, watch = 1000, 30 * time.Second
	for range b.N {
		c := Start(b, 1)
		had, alone := idleCost(b, c, watch)
		m := Independent(services)
		for i := range m.Services {
			m.Services[i].NoHealth, m.Services[i].Env, m.Services[i].Extra = true, map[string]string{"JOURNAL": ""}, "  on_demand {\n    idle = \"100ms\"\n  }\n"
		}
		if err := c.Node(0).Deploy(m).Failure(); err != nil {
			b.Fatal(err)
		}
		asleep(b, c, 1)
		time.Sleep(watch) // until what deploying took is given back
		has, with := idleCost(b, c, watch)
		b.ReportMetric(float64(has-had)/services, "kB-each")
		b.ReportMetric(alone, "without-%cpu")
		b.ReportMetric(with, "with-%cpu")
		b.ReportMetric(0, "ns/op")
	}
}

func mustAsk(t testing.TB, from *Node, url string) {
	t.Helper()
	if _, err := fetch(from, url); err != nil {
		t.Fatal(err)
	}
}

func spawn(t testing.TB, n *Node, env []string, program string, args ...string) *Task {
	t.Helper()
	task, err := n.Spawn(env, program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return task
}

func awaitListener(t testing.TB, n *Node, port int) {
	t.Helper()
	Await(t, "a listener", smokeTimeout, func() error {
		w, err := n.World()
		if err == nil && len(w.listening(port)) == 0 {
			err = errors.New("nobody listens")
		}
		return err
	})
}

// TestStoredWhileAsleep_Long: the state of a service that sleeps is a snapshot. Its node has no files of it any more, may be gone, and the next call finds
// everything.
func TestStoredWhileAsleep_Long(t *testing.T) {
	c := real(t, 3)
	m := Model{Services: []Service{{Name: "notes", Exclusive: true, Port: "shared", Extra: "  on_demand {\n    idle    = \"300ms\"\n    on_idle = \"snapshot\"\n  }\n"}}}
	deployed(t, c.Node(0).Deploy(m))
	written := 0
	write := func(from *Node) {
		t.Helper()
		s := asleep(t, c, 1)
		written++
		url := "http://" + net.JoinHostPort(from.Address().String(), strconv.Itoa(s.Instances[0].Ports["http"])) + "/state"
		Await(t, "a write", smokeTimeout, func() error { return post(t.Context(), from.HTTP(smokeTimeout), url, strconv.Itoa(written)) })
		text, err := fetch(from, url)
		if want := strings.Count(text, "\n"); err != nil || want != written {
			t.Fatalf("there are %d lines, and %d were written: %v\n%s", want, written, err, text)
		}
	}
	freed := func() *Node {
		t.Helper()
		home := c.NodeNamed(asleep(t, c, 1).Instances[0].Node)
		Await(t, "its node to have no files of it", smokeTimeout, func() error {
			if s := asleep(t, c, 1); !strings.Contains(s.Instances[0].Reason, "its data is in snapshot") {
				return errors.New(s.Instances[0].Reason)
			}
			if r := home.Exec(t.Context(), "/bin/ls", dataDir+"/state/default/notes"); r.Failure() == nil {
				return fmt.Errorf("there is %s", r.Stdout)
			}
			return nil
		})
		return home
	}
	write(c.Node(1))
	home := freed()
	write(c.Node(2))
	freed()
	if r := cli(t, home, "snapshot", "notes"); r.Code != 0 {
		t.Errorf("a snapshot of what is one: %s", r.Stderr)
	}
	home.PowerOff()
	other := c.Up()[0]
	Await(t, "it to be elsewhere", smokeTimeout, func() error {
		if s := asleep(t, c, 1); s.Instances[0].Node == home.Name {
			return errors.New("it is not")
		}
		return nil
	})
	write(other)
	home.Revive()
	c.AwaitMembers(3)
	if r := cli(t, home, "restore", "notes@1", "--yes"); r.Code != 0 {
		t.Errorf("restore what sleeps in the store: %s", r.Stderr)
	}

	freed()
	m.Services[0].Extra = "" // it is to run always, and its state is in the store alone
	deployed(t, other.Deploy(m))
}

// An operator cannot know when a service wakes or falls asleep, so a snapshot or a restore waits for that.
func TestRequestsMeetSleepCycles_Long(t *testing.T) {
	c := real(t, 1)
	n := c.Node(0)
	deployed(t, n.Deploy(Model{Services: []Service{{Name: "notes", Exclusive: true, Extra: "  on_demand {\n    idle    = \"100ms\"\n    on_idle = \"snapshot\"\n  }\n"}}}))
	url := "http://" + net.JoinHostPort(n.Address().String(), strconv.Itoa(asleep(t, c, 1).Instances[0].Ports["http"])) + "/state"
	for round := range 3 {
		for _, request := range [][]string{{"snapshot", "notes"}, {"restore", "notes@1", "--yes"}} {
			Await(t, "a write", smokeTimeout, func() error { return post(t.Context(), n.HTTP(smokeTimeout), url, strconv.Itoa(round)) })
			Await(t, "the end of its time awake", smokeTimeout, func() error {
				if s, err := n.Status(); err != nil || s.Instances[0].Phase == phaseActive {
					return errors.Join(err, errors.New("it is active"))
				}
				return nil
			})
			deployed(t, cli(t, n, request...))
		}
	}
}
