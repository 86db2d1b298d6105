//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	crowdFirstPort      = 8000
	crowdPollEvery      = 100 * time.Millisecond
	crowdCommandsAtOnce = 10

	// crowdCompose is a project with one nginx, which serves a page that it has written to its volume at its first start.
	crowdCompose = `
services:
  web:
    image: ${IMAGE}
    restart: always
    ports: ["%[1]d:80"]
    volumes: ["data:/data"]
    command:
      - /bin/sh
      - -ec
      - |
        [ -s /data/index.html ] || busybox cat /proc/sys/kernel/random/uuid >/data/index.html
        echo 'daemon off; master_process off; events {} http { access_log off; server { listen 80; root /data; } }' >/run/nginx.conf
        exec /usr/sbin/nginx -c /run/nginx.conf
volumes: {data: {}}
networks: {default: {ipam: {config: [{subnet: 172.20.%[2]d.0/24}]}}} # Docker's default pools have room for only 30 networks
x-isonomia: {copies: 3, backups: {every: 1h, take_over: 20s}}
`
)

var crowdSizes = []int{4, 40}

// crowdedProjects are a number of small Compose projects. Project i is published on port crowdFirstPort+i.
type crowdedProjects struct {
	b      *testing.B
	engine composeEngine
	pages  []string // of each project, once it has answered
}

func crowdProject(i int) string { return fmt.Sprintf("p%02d", i) }

// makeCrowdImage leaves nginx.tar, and its only layer in layer.tar, in the directory that the cluster shares with its nodes.
func makeCrowdImage(b *testing.B, c *Cluster) {
	testkit.NeedPrograms(b, "/bin/busybox", "/usr/sbin/nginx")
	testkit.WriteFiles(b, c.bin, map[string]string{"manifest.json": `[{"Config": "config.json", "Layers": ["layer.tar"]}]`})
	runHere(b, "sh", "-ec", nginxArchive, c.bin)
}

// growTo deploys further projects, until there are so many.
func (c *crowdedProjects) growTo(size int, image string) {
	var ups errgroup.Group
	ups.SetLimit(crowdCommandsAtOnce)
	for i := len(c.pages); i < size; i++ {
		file := crowdProject(i) + "/compose.yaml"
		dir := testkit.WriteFiles(c.b, c.engine.cluster().bin, map[string]string{file: fmt.Sprintf(crowdCompose, crowdFirstPort+i, i)})
		succeeded(c.b, os.Link(filepath.Join(dir, "nginx.tar"), filepath.Join(dir, crowdProject(i), "nginx.tar")))
		ups.Go(func() error { return c.engine.up(file, "IMAGE="+image).Failure() })
		c.pages = append(c.pages, "")
	}
	succeeded(c.b, ups.Wait())
	c.awaitAll(c.engine.cluster().Node(0))
}

// ask fetches a project's page from a node, and checks that it is the same as ever.
func (c *crowdedProjects) ask(ctx context.Context, client *http.Client, n *Node, project int) error {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%d/", n.Address(), crowdFirstPort+project), nil)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	switch {
	case err != nil || response.StatusCode != http.StatusOK:
		return errors.Join(err, errors.New(response.Status))
	case c.pages[project] == "":
		c.pages[project] = string(page)
	case c.pages[project] != string(page):
		c.b.Errorf("%s has lost its data", crowdProject(project))
	}
	return nil
}

func (c *crowdedProjects) awaitAll(n *Node) {
	for i := range c.pages {
		Await(c.b, crowdProject(i), appsTimeout, func() error { return c.ask(c.b.Context(), n.HTTP(time.Second), n, i) })
	}
}

// downtimes returns, in ascending order, each project's longest time without an answer while the first node's projects move to the other nodes.
func (c *crowdedProjects) downtimes(visitor *Node, nodes []*Node, move func()) []time.Duration {
	longest, moved := make([]time.Duration, len(c.pages)), make(chan struct{})
	var visits sync.WaitGroup
	for project := range c.pages {
		visits.Go(func() { longest[project] = c.visit(visitor, nodes, project, moved) })
	}
	move()
	close(moved)
	visits.Wait()
	slices.Sort(longest)
	return longest
}

// visit asks the first node for a project's page, and all nodes while that one does not answer. It returns the longest gap between two answers, once
// another node has answered.
func (c *crowdedProjects) visit(visitor *Node, nodes []*Node, project int, moved <-chan struct{}) (longest time.Duration) {
	ctx, arrived := context.WithTimeout(c.b.Context(), appsTimeout)
	defer arrived()
	var mu sync.Mutex // guards last and longest
	last := time.Now()
	isDue := func(n *Node) bool {
		mu.Lock()
		defer mu.Unlock()
		select {
		case <-moved:
			return true
		default:
			return n == nodes[0] || time.Since(last) > 2*crowdPollEvery
		}
	}
	var askers sync.WaitGroup
	for _, n := range nodes {
		askers.Go(func() {
			for client := visitor.HTTP(time.Second); ctx.Err() == nil; wait.For(ctx, crowdPollEvery) {
				if !isDue(n) || c.ask(ctx, client, n, project) != nil {
					continue
				}
				mu.Lock()
				longest, last = max(longest, time.Since(last)), time.Now()
				mu.Unlock()
				if n != nodes[0] {
					arrived()
				}
			}
		})
	}
	askers.Wait()
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c.b.Errorf("%s answers on no other node", crowdProject(project))
	}
	return longest
}

// BenchmarkCrowdedNode drains a node that has all projects, and later cuts its power. It measures for how long each project does not answer.
func BenchmarkCrowdedNode(b *testing.B) {
	Require(b)
	for _, size := range crowdSizes {
		b.Run(fmt.Sprint(size), func(b *testing.B) { benchmarkCrowdedNode(b, size) })
	}
}

func benchmarkCrowdedNode(b *testing.B, size int) {
	c := New(b, 4, WithoutInvariants())
	nodes, visitor := c.Nodes()[:3], c.Node(3)
	for _, n := range nodes {
		n.Start()
	}
	c.AwaitVoters(len(nodes))
	makeCrowdImage(b, c)
	e := isonomiaEngine{c}
	run := func(args ...string) { succeeded(b, e.cli(nil, args...).Failure()) }
	projects, m := &crowdedProjects{b: b, engine: e}, medians{}
	gather := func() { // on the first node
		run("drain", "--undo", "n1")
		run("drain", "--yes", "--no-wait", "n2")
		run("drain", "--yes", "n3")
		run("drain", "--yes", "n2")
		projects.growTo(size, "./nginx.tar")
		run("drain", "--undo", "n2")
		run("drain", "--undo", "n3")
	}
	measure := func(name string, move func()) {
		down := projects.downtimes(visitor, nodes, move)
		m.add(name+"-median-s", down[size/2].Seconds())
		m.add(name+"-longest-s", down[size-1].Seconds())
		b.Log(name, down)
		onSecond := 0
		for i := range size {
			status, err := nodes[1].API().Status(b.Context(), crowdProject(i), false)
			succeeded(b, err)
			if slices.ContainsFunc(status.Instances, func(in api.Instance) bool { return in.Node == nodes[1].Name }) {
				onSecond++
			}
		}
		m.add(name+"-most-on-a-node", float64(max(onSecond, size-onSecond)))
	}
	for range b.N {
		gather()
		measure("drain", func() {
			began := time.Now()
			run("drain", "--yes", "n1")
			m.add("drain-command-s", time.Since(began).Seconds())
		})
	}
	gather()
	var snapshots errgroup.Group
	snapshots.SetLimit(crowdCommandsAtOnce)
	for i := range size {
		snapshots.Go(func() error { return e.cli(nil, "snapshot", "--system", crowdProject(i)).Failure() })
	}
	succeeded(b, snapshots.Wait())
	for i := range size {
		Await(b, "copies", appsTimeout, func() error { return hasCopiesElsewhere(b.Context(), nodes[0], crowdProject(i)) })
	}
	measure("take-over", nodes[0].PowerOff)
	m.report(b)
}

// hasCopiesElsewhere checks that a system has a snapshot, and that all three nodes hold the newest one.
func hasCopiesElsewhere(ctx context.Context, n *Node, system string) error {
	all, err := n.API().Snapshots(ctx, system, "")
	if err == nil && (len(all) == 0 || len(all[0].Holders) < 3) {
		return fmt.Errorf("the snapshots are %+v", all)
	}
	return err
}

// BenchmarkCrowdedReboot compares with Docker the time from the start of the agent, or of dockerd, until all projects of a single machine answer.
func BenchmarkCrowdedReboot(b *testing.B) {
	Require(b)
	ours := New(b, 1, WithoutInvariants())
	ours.Node(0).Start()
	ours.AwaitMembers(1)
	docker := startDockerOn(b, New(b, 1, WithAgent("/bin/false"), WithoutInvariants()), http.NotFoundHandler())
	makeCrowdImage(b, ours)
	makeCrowdImage(b, docker.c)
	succeeded(b, docker.c.Node(0).Exec(b.Context(), "/usr/bin/docker", "--host", dockerSocket, "import", binDir+"/layer.tar", "crowd").Failure())
	machines := []struct {
		name, image    string
		projects       *crowdedProjects
		shutDown, boot func()
	}{
		{"ours", "./nginx.tar", &crowdedProjects{b: b, engine: isonomiaEngine{ours}}, ours.Node(0).PowerFails, func() { ours.Node(0).Launch() }},
		{"docker", "crowd", &crowdedProjects{b: b, engine: docker}, func() {
			succeeded(b, docker.daemon.cmd.Process.Signal(syscall.SIGTERM))
			<-docker.daemon.Exited()
		}, func() { docker.daemon = spawnDockerDaemon(b, docker.c.Node(0)) }},
	}
	m := medians{}
	for _, size := range crowdSizes {
		for _, machine := range machines {
			machine.projects.growTo(size, machine.image)
		}
		for range b.N {
			for _, how := range []string{"reboot", "power-cut"} {
				for _, machine := range machines {
					n := machine.projects.engine.cluster().Node(0)
					if how == "reboot" {
						machine.shutDown()
					}
					n.PowerOff()
					succeeded(b, n.machine.switchOn(n.Name))
					began := time.Now()
					machine.boot()
					machine.projects.awaitAll(n)
					m.add(fmt.Sprintf("%s-%d-%s-s", how, size, machine.name), time.Since(began).Seconds())
				}
			}
		}
	}
	m.report(b)
}
