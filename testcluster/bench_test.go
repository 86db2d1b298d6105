//go:build linux

package testcluster

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// These run whole clusters; one iteration is a whole run (-benchtime 1x).

// percentile of sorted values; p from 0 to 1.
func percentile(sorted []time.Duration, p float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[min(len(sorted)-1, int(p*float64(len(sorted))))]
}

// witness is the idle process beside a measurement.
type witness struct {
	in  io.WriteCloser
	out *bufio.Scanner
}

func startWitness(t testing.TB) *witness {
	path, err := build("witness", "./testcluster/witness", false)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
	return &witness{in, bufio.NewScanner(out)}
}

// worst is how late the witness was woken at the worst since it was asked last.
func (w *witness) worst() time.Duration {
	fmt.Fprintln(w.in)
	if !w.out.Scan() {
		return time.Hour
	}
	us, err := strconv.Atoi(w.out.Text())
	if err != nil {
		return time.Hour
	}
	return time.Duration(us) * time.Microsecond
}

// BenchmarkFailover kills the leader's agent and measures until the next write is committed through another node.
func BenchmarkFailover(b *testing.B) {
	kills := 50
	if v, err := strconv.Atoi(os.Getenv("ISONOMIA_KILLS")); err == nil {
		kills = v
	}
	for range b.N {
		c := Start(b, 3)
		w := startWitness(b)
		var calm, late []time.Duration
		for range kills {
			if took, disturbed := failOver(b, c, w); disturbed {
				late = append(late, took)
			} else {
				calm = append(calm, took)
			}
		}
		slices.Sort(calm)
		b.ReportMetric(percentile(calm, 0.5).Seconds(), "p50-s")
		b.ReportMetric(percentile(calm, 0.99).Seconds(), "p99-s")
		b.ReportMetric(float64(len(calm)), "rounds")
		b.ReportMetric(float64(len(late)), "rounds-witness-late")
		if len(late) > 0 {
			slices.Sort(late)
			b.ReportMetric(percentile(late, 0.99).Seconds(), "late-p99-s")
		}
		b.ReportMetric(0, "ns/op")
	}
}

// failOver kills the leader of three nodes, and brings it back. It returns how long no write was committed, and whether the machine stalled meanwhile.
func failOver(t testing.TB, c *Cluster, w *witness) (took time.Duration, disturbed bool) {
	leader := c.WaitLeader()
	w.worst()
	start := time.Now()
	leader.KillAgent()
	Await(t, "a committed write", smokeTimeout, func() error {
		_, err := c.Node((leader.index + 1) % 3).CreateToken()
		return err
	})
	took, disturbed = time.Since(start), w.worst() > 100*time.Millisecond
	leader.Revive()
	c.AwaitMembers(3)
	c.AwaitVoters(3)
	return took, disturbed
}

// BenchmarkEarlierRelease has a cluster of this build and one of the latest release take turns. Elections wait for random times, so failover needs many rounds.
func BenchmarkEarlierRelease(b *testing.B) {
	clusters := [2]*Cluster{Start(b, 3, WithoutInvariants(), WithAgent(release.Latest.Program(b))), Start(b, 3, WithoutInvariants())}
	compare := func(name string, rounds int, measure func(*testing.B, *Cluster) float64) {
		b.Run(name, func(b *testing.B) {
			m := medians{}
			for i := range 2 * rounds {
				which := (i + 1) / 2 % 2 // each is the first as often as the other
				m.add([]string{"earlier", "now"}[which], measure(b, clusters[which]))
			}
			m.add("ratio", m.of("now")/m.of("earlier"))
			m.report(b)
		})
	}
	compare("idle-%cpu", 5, func(b *testing.B, c *Cluster) float64 {
		c.AwaitVoters(3)
		_, percent := idleCost(b, c, 5*time.Second)
		return percent
	})
	for _, services := range []int{10, 100} {
		dir := Independent(services).Write(b)
		compare(fmt.Sprintf("deploy-%d-ms", services), 15, func(b *testing.B, c *Cluster) float64 {
			return deployOnce(b, c.Node((c.WaitLeader().index+1)%3), dir)
		})
	}
	w := startWitness(b)
	compare("failover-ms", 61, func(b *testing.B, c *Cluster) float64 {
		took, _ := failOver(b, c, w)
		return took.Seconds() * 1000
	})
}

// deployOnce deploys a model and undeploys it. It returns the milliseconds of the first.
func deployOnce(t testing.TB, n *Node, dir string) float64 {
	ctx, cancel := context.WithTimeout(t.Context(), deployTimeout)
	defer cancel()
	var err error
	took := milliseconds(func() { err = n.DeployDir(dir).Failure() })
	if err := errors.Join(err, n.CLI(ctx, "undeploy", "--yes", "--json").Failure()); err != nil {
		t.Fatal(err)
	}
	return took
}

// idleCost lets some time pass. It returns the resident KiB of a node, and its percent of one processor meanwhile.
func idleCost(t testing.TB, c *Cluster, watch time.Duration) (kb int, percent float64) {
	_, before := agentCost(t, c)
	began := time.Now()
	time.Sleep(watch)
	kb, after := agentCost(t, c)
	return kb, (after - before).Seconds() / time.Since(began).Seconds() * 100
}

// BenchmarkPlannedStop stops the leader in good order: it hands over first.
func BenchmarkPlannedStop(b *testing.B) {
	for range b.N {
		c := Start(b, 3)
		var took []time.Duration
		for range 10 {
			leader := c.WaitLeader()
			other := c.Up()[0]
			if other == leader {
				other = c.Up()[1]
			}
			gap := writeGap(b, other, leader.StopGracefully)
			took = append(took, gap)
			leader.Start()
			c.AwaitMembers(3)
			c.AwaitVoters(3)
		}
		slices.Sort(took)
		b.ReportMetric(float64(percentile(took, 0.5).Milliseconds()), "p50-ms")
		b.ReportMetric(float64(took[len(took)-1].Milliseconds()), "max-ms")
		b.ReportMetric(0, "ns/op")
	}
}

// writeGap is the longest time between two committed writes while f runs and for a second after.
func writeGap(t testing.TB, n *Node, f func()) time.Duration {
	stop := make(chan struct{})
	gap := make(chan time.Duration)
	go func() {
		var worst time.Duration
		last := time.Now()
		committed := func() { worst, last = max(worst, time.Since(last)), time.Now() }
		for {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			tok, err := n.API().CreateToken(ctx, api.TokenRequest{By: "bench", TTL: time.Minute})
			if err == nil {
				committed()
				if n.API().RevokeToken(ctx, tok.ID) == nil {
					committed()
				}
			}
			cancel()
			select {
			case <-stop:
				gap <- worst
				return
			default:
			}
		}
	}()
	f()
	time.Sleep(time.Second)
	close(stop)
	return <-gap
}

// trivial is a model of n services that only sleep.
func trivial(t testing.TB, n int, version string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "service \"s%04d\" {\n  type = \"process\"\n  run {\n    command = [\"sleep\", \"1000000\"]\n    env     = { VERSION = %q }\n  }\n  update {\n    steady = \"1s\"\n  }\n}\n", i, version)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "services.hcl"), []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// trivialEnv is the part of a service's environment that sleep reads. Loading the locale is a third of its start, so the
// comparisons need it, too.
var trivialEnv = []string{"LANG=C.UTF-8", "VERSION=1"}

// medians collects figures of several rounds.
type medians map[string][]float64

func (m medians) add(name string, value float64) { m[name] = append(m[name], value) }

func (m medians) of(name string) float64 {
	v := slices.Sorted(slices.Values(m[name]))
	return v[len(v)/2]
}

func (m medians) report(b *testing.B) {
	for name := range m {
		b.ReportMetric(m.of(name), name)
	}
	b.ReportMetric(0, "ns/op")
}

const benchRounds = 3

// BenchmarkThousandServices deploys, upgrades and undeploys 1,000 trivial services on 5 nodes, next to the time that
// starting the same processes takes a plain loop, and five keepers without agents. A service without port and health check is
// ready when it lived for a second: that second is in every figure but the loop's.
func BenchmarkThousandServices(b *testing.B) {
	services := 1000
	if v, err := strconv.Atoi(os.Getenv("ISONOMIA_SERVICES")); err == nil {
		services = v
	}
	for range b.N {
		m := medians{}
		c := Start(b, 5, WithoutInvariants())
		n := c.Node(1)
		busyBefore, stolenBefore := processorTime()
		for round := range benchRounds {
			first, second := trivial(b, services, fmt.Sprint(round, "a")), trivial(b, services, fmt.Sprint(round, "b")) // no node has parsed these
			m.add("plain-loop/s", float64(services)/plainLoop(b, services).Seconds())
			deploy, upgrade := keepersAlone(b, services, 5)
			m.add("keepers-deploy/s", float64(services)/deploy.Seconds())
			m.add("keepers-upgrade/s", float64(services)/upgrade.Seconds())
			run := func(what string, f func() Result) {
				before := index(b, n)
				awaitIdleMachine(b)
				start := time.Now()
				if err := f().Failure(); err != nil {
					b.Fatal(err)
				}
				took := time.Since(start).Seconds()
				m.add(what+"/s", float64(services)/took)
				m.add(what+"-entries", float64(index(b, n)-before))
			}
			run("deploy", func() Result { return n.DeployDir(first) })
			rss, _ := agentCost(b, c)
			m.add("unchanged-ms", milliseconds(func() { _ = n.DeployDir(first) }))
			m.add("unchanged-node-ms", planUnchanged(b, n, first))
			m.add("agent+keeper-MB", float64(rss)/1024)
			run("upgrade", func() Result { return n.DeployDir(second) })
			run("undeploy", func() Result {
				ctx, cancel := context.WithTimeout(context.Background(), deployTimeout)
				defer cancel()
				return n.CLI(ctx, "undeploy", "--yes", "--json")
			})
		}
		busy, stolen := processorTime()
		m.add("stolen-%", 100*float64(stolen-stolenBefore)/float64(busy-busyBefore)) // the figures mean little unless this is near 0
		for _, what := range []string{"deploy", "upgrade"} {
			b.ReportMetric(m.of(what+"/s")/m.of("plain-loop/s"), what+"/loop")
			b.ReportMetric(m.of(what+"/s")/m.of("keepers-"+what+"/s"), what+"/keepers")
		}
		m.report(b)
	}
}

// planUnchanged returns the milliseconds that a node takes to find a model of trivial deployed already, and to tell how its services are.
func planUnchanged(t testing.TB, n *Node, dir string) float64 {
	text, err := os.ReadFile(filepath.Join(dir, "services.hcl"))
	if err != nil {
		t.Fatal(err)
	}
	return milliseconds(func() {
		if p, err := n.API().Plan(t.Context(), api.PlanRequest{Files: map[string][]byte{"services.hcl": text}}); err != nil || p.Settled == nil {
			t.Fatalf("the model is not the deployed one: %v", err)
		}
		if _, err := n.API().Status(t.Context(), "", false); err != nil {
			t.Fatal(err)
		}
	})
}

// awaitIdleMachine waits until the processors are mostly idle. The kernel cleans up after a thousand processes for a while, and
// the next measurement must not pay for that.
func awaitIdleMachine(t testing.TB) {
	const look = 200 * time.Millisecond
	Await(t, "an idle machine", deployTimeout, func() error {
		before, _ := processorTime()
		time.Sleep(look)
		if after, _ := processorTime(); after-before > look/4 {
			return fmt.Errorf("its processors worked %v in %v", after-before, look)
		}
		return nil
	})
}

// processorTime returns how long all processors have worked, and how long the host of this virtual machine has kept them from working.
func processorTime() (busy, stolen time.Duration) {
	const tick = 10 * time.Millisecond
	stat, _ := os.ReadFile("/proc/stat")
	var user, nice, system, idle, iowait, irq, softirq, steal time.Duration
	fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal)
	return (user + nice + system + iowait + irq + softirq) * tick, steal * tick
}

func milliseconds(f func()) float64 {
	start := time.Now()
	f()
	return float64(time.Since(start).Microseconds()) / 1000
}

// keepersAlone has so many keepers start the same processes as plainLoop, with the limits and the view of every service, and waits until each lived for a second: what a
// deploy costs without anything to decide, to agree on or to remember. Then they upgrade as trivial's model asks: a new process starts beside the old one,
// which is stopped when the new one has been ready for a second.
func keepersAlone(t testing.TB, n, keepers int) (deploy, upgrade time.Duration) {
	exe, tmp := Build(t), t.TempDir()
	var clients []*keeper.Client
	for range keepers {
		dir := t.TempDir()
		k, err := keeper.Ensure(t.Context(), dir, exe, []string{"keeper", dir})
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, k)
	}
	id := func(service, version int) string { return fmt.Sprint("process:s", service, "#", version) }
	start := func(k *keeper.Client, service, version int, lives time.Duration) error {
		id := id(service, version)
		st, err := k.Start(t.Context(), keeper.Spec{ID: id, Argv: []string{"/usr/bin/sleep", "1000000"}, Env: trivialEnv, Dir: "/", User: &keeper.User{UID: 30000, GID: 30000},
			LogDir: k.Home(), LogName: fmt.Sprint("s", service), Notify: k.NotifyPath(id), Grace: time.Second,
			Limits: confine.Limits{Tasks: types.Tasks}, Tmp: tmp})
		time.Sleep(lives - st.Age)
		return err
	}
	forAll := func(do func(k *keeper.Client, service int) error) time.Duration {
		awaitIdleMachine(t)
		began := time.Now()
		var all errgroup.Group
		for service := range n {
			all.Go(func() error { return do(clients[service%keepers], service) })
		}
		if err := all.Wait(); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	deploy = forAll(func(k *keeper.Client, service int) error { return start(k, service, 1, time.Second) })
	upgrade = forAll(func(k *keeper.Client, service int) error {
		old := id(service, 1)
		if err := errors.Join(start(k, service, 2, 2*time.Second), k.Stop(t.Context(), old, time.Second)); err != nil {
			return err
		}
		_, err := k.Await(t.Context(), old)
		return errors.Join(err, k.Forget(t.Context(), old))
	})
	for _, k := range clients {
		if err := errors.Join(k.Shutdown(t.Context(), 0), k.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return deploy, upgrade
}

// BenchmarkHealthyServices deploys, upgrades and undeploys 100 services with a package, a port and a health check. A cluster of
// this build and one of the latest release take turns. The loop starts the same programs without Isonomia, and sees each answer.
func BenchmarkHealthyServices(b *testing.B) {
	const services, rounds = 100, 5
	model := Model{}
	for i := range services {
		model.Services = append(model.Services, Service{Name: fmt.Sprintf("s%03d", i), Env: map[string]string{"JOURNAL": ""}}) // as in the loop, they tell the test nothing
	}
	for _, nodes := range []int{1, 5} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			m, names := medians{}, [2]string{"release", "now"}
			clusters := [2]*Cluster{Start(b, nodes, WithoutInvariants(), WithAgent(release.Latest.Program(b))), Start(b, nodes, WithoutInvariants())}
			for i := range 2 * rounds {
				which := (i + 1) / 2 % 2
				timed := func(what string, args ...string) {
					awaitIdleMachine(b)
					m.add(what+"-"+names[which]+"-ms", milliseconds(func() {
						if err := clusters[which].Node(nodes-1).CLI(b.Context(), append(args, "--yes", "--json")...).Failure(); err != nil {
							b.Fatal(err)
						}
					}))
				}
				timed("deploy", "deploy", model.WithVersion(fmt.Sprint(i, "a")).Write(b))
				timed("upgrade", "deploy", model.WithVersion(fmt.Sprint(i, "b")).Write(b))
				timed("undeploy", "undeploy")
				awaitIdleMachine(b)
				m.add("loop-ms", healthyLoop(b, services).Seconds()*1000)
			}
			m.report(b)
		})
	}
}

func healthyLoop(t testing.TB, n int) time.Duration {
	program := TestService(t)
	start := time.Now()
	var cmds []*exec.Cmd
	for i := range n {
		cmd := exec.Command(program)
		cmd.Env = []string{"HOST=127.0.0.1", fmt.Sprint("PORT=", 21000+i)}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		cmds = append(cmds, cmd)
	}
	for i := range n {
		Await(t, "an answer", smokeTimeout, func() error {
			r, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/healthz", 21000+i))
			if err == nil {
				r.Body.Close()
			}
			return err
		})
	}
	took := time.Since(start)
	for _, cmd := range cmds {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	return took
}

func index(t testing.TB, n *Node) uint64 {
	s, err := n.Status()
	if err != nil {
		t.Fatal(err)
	}
	return s.Index
}

// plainLoop starts the same processes one after the other and ends them.
func plainLoop(t testing.TB, n int) time.Duration {
	awaitIdleMachine(t)
	start := time.Now()
	var cmds []*exec.Cmd
	for range n {
		cmd := exec.Command("sleep", "1000000")
		cmd.Env = trivialEnv
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		cmds = append(cmds, cmd)
	}
	took := time.Since(start)
	for _, cmd := range cmds {
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_ = cmd.Wait()
	}
	return took
}

// agentCost is the largest resident set of agent and keeper together in KiB, and the mean CPU time of both. Both map
// the same binary: its pages are counted once, with whichever has more of them.
func agentCost(t testing.TB, c *Cluster) (rss int, cpu time.Duration) {
	for _, n := range c.Up() {
		sum, file := 0, 0
		w, err := n.World()
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range w.Processes {
			if p.isAgent() || p.isKeeper() {
				own, mapped, used := procCost(n, p.PID)
				sum += own
				file = max(file, mapped)
				cpu += used / time.Duration(len(c.Up()))
			}
		}
		rss = max(rss, sum+file)
	}
	return rss, cpu
}

// procCost reads the resident KiB of a process of the node, its own ones and those of files that it maps, and its CPU time.
func procCost(n *Node, pid int) (own, mapped int, cpu time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	r := n.Exec(ctx, "/bin/sh", "-c", fmt.Sprintf("cd /proc/%d && cat status task/*/schedstat", pid))
	for line := range strings.Lines(r.Stdout) {
		if v, ok := strings.CutPrefix(line, "RssAnon:"); ok {
			fmt.Sscan(v, &own)
		}
		if v, ok := strings.CutPrefix(line, "RssFile:"); ok {
			fmt.Sscan(v, &mapped)
		}
		cpu += timeRun(line)
	}
	return own, mapped, cpu
}

// timeRun returns how long a thread has run, by its line in schedstat; 0 for another line. The ticks in stat are too coarse for an idle process.
func timeRun(line string) time.Duration {
	first, _, _ := strings.Cut(line, " ")
	ns, _ := strconv.ParseInt(first, 10, 64)
	return time.Duration(ns)
}

// BenchmarkIdle measures a cluster that does nothing, next to bare raft and serf with the same timers and with lazier ones.
func BenchmarkIdle(b *testing.B) {
	const watch = 20 * time.Second
	for range b.N {
		c := Start(b, 3)
		c.AwaitVoters(3)
		rss, own := idleCost(b, c, watch)
		b.ReportMetric(float64(rss)/1024, "agent+keeper-MB")
		b.ReportMetric(own, "agent+keeper-%cpu")
		c.StopGracefully()
		mb, cpu := bareCost(b, watch, "250ms", "200ms")
		b.ReportMetric(mb, "bare-MB")
		b.ReportMetric(cpu, "bare-%cpu")
		_, lazy := bareCost(b, watch, "1s", "500ms")
		b.ReportMetric(lazy, "bare-1s-%cpu")
		b.ReportMetric(own/cpu, "cpu-ratio")
		b.ReportMetric(0, "ns/op")
	}
}

// bareCost runs three bare programs on loopback addresses.
func bareCost(t testing.TB, watch time.Duration, heartbeat, lease string) (mb, cpu float64) {
	path, err := build("bare", "./testcluster/bare", false)
	if err != nil {
		t.Fatal(err)
	}
	peers := []string{"b1=127.9.0.1", "b2=127.9.0.2", "b3=127.9.0.3"}
	var cmds []*exec.Cmd
	for i, p := range peers {
		name, ip, _ := strings.Cut(p, "=")
		args := append([]string{filepath.Join(t.TempDir(), name), ip, p}, slices.Delete(slices.Clone(peers), i, i+1)...)
		cmd := exec.Command(path, args...)
		cmd.Env = append(os.Environ(), "HEARTBEAT="+heartbeat, "LEASE="+lease)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		cmds = append(cmds, cmd)
	}
	defer func() {
		for _, cmd := range cmds {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}
	}()
	time.Sleep(5 * time.Second) // they elect and converge
	before := cpuOf(cmds)
	time.Sleep(watch)
	for _, cmd := range cmds {
		raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		for line := range strings.Lines(string(raw)) {
			if v, ok := strings.CutPrefix(line, "VmRSS:"); ok {
				var kb float64
				fmt.Sscan(v, &kb)
				mb = max(mb, kb/1024)
			}
		}
	}
	return mb, (cpuOf(cmds) - before).Seconds() / float64(len(cmds)) / watch.Seconds() * 100
}

func cpuOf(cmds []*exec.Cmd) (sum time.Duration) {
	for _, cmd := range cmds {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", cmd.Process.Pid))
		for _, path := range threads {
			line, _ := os.ReadFile(path)
			sum += timeRun(string(line))
		}
	}
	return sum
}

// TestUnusedMethodsAreDropped: one executed template has the linker keep every exported method, which is 4 MB of each node's memory.
func TestUnusedMethodsAreDropped(t *testing.T) {
	t.Parallel()
	program, err := os.ReadFile(Build(t))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(program, []byte("text/template.(*state).evalField\x00")) {
		t.Error("the program executes a template; go build -ldflags=-dumpdep shows where")
	}
}
