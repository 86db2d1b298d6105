//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// BenchmarkManyNodes joins real agents, ten at a time, deploys a service to all of them, and watches the followers idle.
// No node fails, so every election after the first and every death is a false one.
func BenchmarkManyNodes(b *testing.B) {
	b.Run("20-earlier", func(b *testing.B) { // with 100 agents on two cores, that release may never finish the deployment
		measureManyNodes(b, New(b, 20, WithoutInvariants(), WithAgent(release.Latest.Program(b))))
	})
	for _, size := range []int{20, 100} {
		b.Run(strconv.Itoa(size), func(b *testing.B) { measureManyNodes(b, New(b, size, WithoutInvariants())) })
	}
}

func measureManyNodes(b *testing.B, c *Cluster) {
	b.Helper()
	const settle, watch = 20 * time.Second, time.Minute // of 100 nodes, each exchanges its gossip state once a minute
	if err := c.each(c.Nodes(), pinNeighbours); err != nil {
		b.Fatal(err)
	}
	began := time.Now()
	joinInTens(b, c)
	b.ReportMetric(time.Since(began).Seconds(), "join-s")
	b.ReportMetric(float64(spentBy(b, c.Node(len(c.Nodes())-1)).cpu.Milliseconds()), "last-join-cpu-ms")
	began = time.Now()
	if err := c.Node(0).DeployDir(sleeperOnAll(b)).Failure(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(time.Since(began).Seconds(), "deploy-s")
	time.Sleep(settle)
	percent, kB := idleFollower(b, c, watch)
	b.ReportMetric(percent, "follower-%cpu")
	b.ReportMetric(kB, "follower-kB/s")
	elections, deaths := upheavals(b, c)
	b.ReportMetric(float64(elections-1), "elections")
	b.ReportMetric(float64(deaths), "false-deaths")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkMemory deploys 100 small servers to one node, of this build and of the latest release. After a minute it reports the resident
// memory of the agent and the keeper together. The pages of their common executable file count once.
func BenchmarkMemory(b *testing.B) {
	model := Model{}
	for i := range 100 {
		model.Services = append(model.Services, Service{Name: fmt.Sprintf("s%03d", i), Env: map[string]string{"JOURNAL": ""}})
	}
	earlier := WithAgent(release.Latest.Program(b))
	must(b, agentOnce)
	// A file that was just written is cached in large pieces, and a process that touches one page of a piece maps all of it.
	syscall.Sync()
	succeeded(b, os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0))
	clusters := map[string]*Cluster{"earlier": Start(b, 1, WithoutInvariants(), earlier), "now": Start(b, 1, WithoutInvariants())}
	for _, c := range clusters {
		if err := c.Node(0).DeployDir(model.Write(b)).Failure(); err != nil {
			b.Fatal(err)
		}
	}
	time.Sleep(time.Minute)
	for name, c := range clusters {
		kiB, _ := agentCost(b, c)
		b.ReportMetric(float64(kiB)/1024, name+"-MiB")
	}
	b.ReportMetric(0, "ns/op")
}

// sleeperOnAll writes a model with a tiny package, so that a deployment measures the cluster and not the copying.
func sleeperOnAll(b *testing.B) string {
	b.Helper()
	const model = `service "all" {
  type      = "process"
  package   = "./all"
  instances = "all"
  run { command = ["bin/all"] }
}
`
	dir := filepath.Join(b.TempDir(), "model")
	files := fstest.MapFS{"model.hcl": {Data: []byte(model)}, "all/bin/all": {Data: []byte("#!/bin/sh\nexec sleep 1000000\n"), Mode: 0o755}}
	succeeded(b, os.CopyFS(dir, files))
	return dir
}

// pinNeighbours spares a node ARP: by default the kernel learns 1,024 neighbours, for all namespaces together.
func pinNeighbours(n *Node) error {
	h, err := n.machine.running()
	if err != nil {
		return err
	}
	var script strings.Builder
	for i, o := range n.c.Nodes() {
		if o != n {
			fmt.Fprintf(&script, "neigh replace %s lladdr 02:20:00:00:00:%02x dev eth0 nud permanent\n", o.Address(), i+1)
		}
	}
	return h.batch(script.String())
}

func joinInTens(b *testing.B, c *Cluster) {
	b.Helper()
	c.Node(0).Start()
	var joins errgroup.Group
	joins.SetLimit(10)
	for _, n := range c.Nodes()[1:] {
		joins.Go(func() error { return n.startAgent() })
	}
	succeeded(b, joins.Wait())
	Await(b, "all nodes alive", ReadyTimeout, func() error {
		members, err := c.Node(0).Members()
		if err != nil {
			return err
		}
		return countAlive(members, len(c.Nodes()))
	})
}

// idleFollower returns the followers' mean share of a core, for agent and keeper together, and the kB that one sends a second.
func idleFollower(b *testing.B, c *Cluster, watch time.Duration) (percent, kB float64) {
	b.Helper()
	members, err := c.Node(0).Members()
	succeeded(b, err)
	before := map[*Node]spending{}
	for _, m := range members {
		if n := c.NodeNamed(m.Name); m.Role == "follower" {
			before[n] = spentBy(b, n)
		}
	}
	time.Sleep(watch)
	for n, was := range before {
		now := spentBy(b, n)
		seconds := now.at.Sub(was.at).Seconds() * float64(len(before))
		percent += 100 * (now.cpu - was.cpu).Seconds() / seconds
		kB += float64(now.sent-was.sent) / 1000 / seconds
	}
	return percent, kB
}

// spending is what a node has used until some time.
type spending struct {
	at   time.Time
	cpu  time.Duration
	sent int // bytes
}

func spentBy(b *testing.B, n *Node) spending {
	b.Helper()
	w, err := n.World()
	succeeded(b, err)
	s := spending{at: time.Now()}
	for _, p := range w.Processes {
		if p.isAgent() || p.isKeeper() {
			_, _, cpu := procCost(n, p.PID)
			s.cpu += cpu
		}
	}
	const sentColumn = 8
	_, counters, found := strings.Cut(n.Exec(b.Context(), "/bin/cat", "/proc/net/dev").Stdout, "eth0:")
	if !found {
		b.Fatalf("%s has no counters of eth0", n.Name)
	}
	if s.sent, err = strconv.Atoi(strings.Fields(counters)[sentColumn]); err != nil {
		b.Fatal(err)
	}
	return s
}

// upheavals counts the elections that were won, and the nodes that were marked as down.
func upheavals(b *testing.B, c *Cluster) (elections, deaths int) {
	b.Helper()
	for _, n := range c.Nodes() {
		log, err := os.ReadFile(n.LogFile())
		succeeded(b, err)
		elections += strings.Count(string(log), "entering leader state")
	}
	for e, err := range c.Node(0).API().Events(b.Context(), api.EventQuery{Tail: -1}) {
		succeeded(b, err)
		if e.Kind == "down" {
			deaths++
		}
	}
	return elections, deaths
}
