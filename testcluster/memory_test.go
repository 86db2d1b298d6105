//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// crowdedServices reserve nothing. The worker becomes the script that it finds in /data/task, once.
const crowdedServices = `
  db:
    <<: &quick {restart: always, stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}}, x-isonomia: {placement: {nodes: %s}}}
    image: ./db.tar
    command: [--save, ""]
  worker:
    <<: *quick
    image: ./image.tar
    tmpfs: ["/data:size=4g"]
    command: ["busybox mkfifo /data/task; read -r task </data/task; eval \"$$task\""]
  web:
    <<: *quick
    image: ./image.tar
    tmpfs: ["/data:exec"]
    mem_limit: 64m
    ports: ["7001:80"]
    command:
      - |
        cd /data; cat /proc/sys/kernel/random/uuid >start; busybox mkdir cgi-bin
        printf '#!/bin/sh\nexec busybox dd if=/dev/zero of=/dev/null bs=200M count=1\n' >cgi-bin/export; busybox chmod +x cgi-bin/export
        exec httpd -f
`

const (
	// leakInOne keeps reading what it has, as a garbage collector does. So with swap it thrashes.
	leakInOne  = `exec busybox awk 'BEGIN { s = "x"; for (i = 0; i < 22; i++) s = s s; for (;;) { kept[n++] = s n; if (n % 16 == 0) for (k in kept) length(kept[k]) } }'`
	leakInMany = `while sleep 0.1 || :; do busybox dd if=/dev/zero bs=12M count=1 | sleep 9999 & done`
	// leakInFiles writes random bytes, because on a fast machine zeros come at 2 GB a second, which outruns the keeper.
	leakInFiles = `exec busybox dd if=/dev/urandom of=/data/file bs=1M`

	greedyBuild = `mkdir -p /tmp/greedy/app; cd /tmp/greedy; date +%N >app/version; cat >services.hcl <<END
service "assets" {
  type    = "process"
  package = "./app"
  build { command = ["perl", "-e", "push @kept, 'x' x 4e6 for 1..750"] }
  run { command = ["/bin/true"] }
}
distribution { pin = { assets = ["$0"] } }
END`
)

// crowdedNode has a database that is its largest consumer, and must outlive whatever its neighbours do.
type crowdedNode struct {
	shop     volumeProject
	node     *Node
	dataSize int
}

func newCrowdedNode(t *testing.T, c *Cluster, n *Node, dataSize int) crowdedNode {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/bin/perl", redisImage.needs)
	shop := newComposeProject(t, c.Node(0), "shop")
	makeImage(t, `cd "$0"; `+redisImage.image+"\n"+databaseImage, shop.dir)
	deployed(t, shop.up(fmt.Sprintf(crowdedServices, n.Name)))
	return crowdedNode{shop, n, dataSize}
}

// withstands runs a fault, which may cost only the culprit's processes.
func (c crowdedNode) withstands(name, culprit string, fault func(crowdedNode)) {
	c.shop.Run(name, func(t *testing.T) {
		c.shop.T = t
		Await(t, "the database", smokeTimeout, func() error {
			return c.shop.cli("exec", "db", "--", "redis-cli", "SETRANGE", "data", fmt.Sprint(c.dataSize-1), "x").Failure()
		})
		before := events(c.shop.T, c.shop.node)
		defer func() {
			for _, e := range c.eventsSince(before) {
				t.Log(e.At.Format(time.TimeOnly), e.Kind, e.Service, e.Message)
				if e.Kind == "down" || e.Kind == "died" && e.Service != culprit {
					t.Error("that is not the culprit")
				}
			}
		}()
		fault(c)
		c.shop.prints("db", "redis-cli STRLEN data", fmt.Sprint(c.dataSize))
	})
}

// eventsSince compares no times, because a guest has its own clock.
func (c crowdedNode) eventsSince(before []api.Event) []api.Event {
	return slices.DeleteFunc(events(c.shop.T, c.shop.node), func(e api.Event) bool {
		return slices.ContainsFunc(before, func(old api.Event) bool { return old.At.Equal(e.At) && old.Message == e.Message })
	})
}

// awaitKill returns the message of the next event that tells of a service's memory.
func (c crowdedNode) awaitKill(before []api.Event, kind, service string) (message string) {
	pace := time.Tick(time.Second) // a guest has no time for more
	Await(c.shop.T, "a kill in "+service, smokeTimeout, func() error {
		<-pace
		for _, e := range c.eventsSince(before) {
			if e.Kind == kind && e.Service == service && strings.Contains(e.Message, "memory") {
				message = e.Message
				return nil
			}
		}
		return errors.New("no event")
	})
	return message
}

func leak(script string) func(crowdedNode) {
	return func(c crowdedNode) {
		before := events(c.shop.T, c.shop.node)
		Await(c.shop.T, "the worker", smokeTimeout, func() error {
			return c.shop.cli("exec", "worker", "--", "sh", "-ec", `test -p /data/task; echo "$0" >/data/task`, "sleep 1; "+script).Failure()
		})
		if message := c.awaitKill(before, "died", "worker"); !strings.Contains(message, "largest consumer: shop/worker") {
			c.shop.Errorf("the culprit is not named: %s", message)
		}
	}
}

func (c crowdedNode) greedyBuild() {
	deployed(c.shop.T, c.node.Exec(c.shop.Context(), "/bin/sh", "-ec", greedyBuild, c.node.Name))
	says(c.shop.T, c.node.Exec(c.shop.Context(), "/usr/bin/env", "ISONOMIA_NODE="+dataDir+"/api.sock", binDir+"/isonomia", "deploy", "--yes", "/tmp/greedy"), ExitFailed, "memory")
}

func (c crowdedNode) largeRequest() {
	get := func(path string) Result {
		return c.shop.node.Exec(c.shop.Context(), "/bin/busybox", "wget", "-Y", "off", "-qO-", fmt.Sprintf("http://%s:7001/%s", c.node.Address(), path))
	}
	before := events(c.shop.T, c.shop.node)
	start := get("start")
	deployed(c.shop.T, start)
	get("cgi-bin/export")
	if message := c.awaitKill(before, "out-of-memory", "web"); !strings.Contains(message, "64 MiB") {
		c.shop.Errorf("the limit is not named: %s", message)
	}
	says(c.shop.T, get("start"), 0, start.Stdout)
}

//soak:kernel
func TestMemoryCeiling_Long(t *testing.T) {
	Require(t)
	withoutRace := WithAgent(must(t, agentOnce)) // the detector multiplies the agent's memory
	c := real(t, 1, withoutRace)
	limitMemory(t, c.Node(0), 640<<20)
	n := newCrowdedNode(t, c, c.Node(0), 280<<20)
	n.withstands("large request", "", crowdedNode.largeRequest)
	n.withstands("build", "", crowdedNode.greedyBuild)
	n.withstands("leak", "worker", leak(leakInOne))
	if soak.On() { // on an overloaded machine these may outrun the keeper
		n.withstands("files", "worker", leak(leakInFiles))
		n.withstands("many", "worker", leak(leakInMany))
	}
}

// TestMemoryOfAGuest has control groups of version 2, systemd, and a machine that really runs out of memory.
//
//soak:kernel
func TestMemoryOfAGuest(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "") // emulation is slow enough
	c := Start(t, 2, WithGuests(1, 1024))
	guest := newCrowdedNode(t, c, c.Node(1), 420<<20)
	for _, swap := range []string{"no swap", "swap"} {
		if swap == "swap" {
			deployed(t, guest.node.Exec(t.Context(), "/bin/sh", "-ec", "fallocate -l 512M /swap; chmod 600 /swap; mkswap /swap; swapon /swap"))
		}
		guest.withstands(swap+", large request", "", crowdedNode.largeRequest)
		guest.withstands(swap+", build", "", crowdedNode.greedyBuild)
		guest.withstands(swap+", leak", "worker", leak(leakInOne))
	}
}
