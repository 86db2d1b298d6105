package testcluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// countingModel has a client that counts in a closed Redis, and logs each number that was acknowledged.
const countingModel = `
expose = "cluster"
service "cache" {
  type = "redis"
  port "main" {}
}
service "counter" {
  type       = "process"
  depends_on = ["cache"]
  run {
    command = ["sh", "-c", "while sleep 0.05; do redis-cli -u $CACHE incr n 2>/dev/null | grep -x '[0-9][0-9]*' >> $STATE_DIRECTORY/acks; done"]
    env     = { CACHE = dep.cache.url }
  }
}
distribution {
  pin = { counter = ["n1"], cache = ["n2", "n3"] }
}`

func TestAClosedRedisMovesUnderItsClient_Long(t *testing.T) {
	needs(t, "/usr/bin/redis-server")
	c := real(t, 3)
	n := c.Node(0)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": countingModel}, nil)))
	instances := func() map[string]Instance {
		all := map[string]Instance{}
		for _, in := range c.AwaitSettled(smokeTimeout, 0).Instances {
			all[in.Service] = in
		}
		return all
	}
	acks := func() []string {
		r := cli(t, n, "exec", "counter", "--", "sh", "-c", "touch $STATE_DIRECTORY/acks; cat $STATE_DIRECTORY/acks")
		deployed(t, r)
		return strings.Fields(r.Stdout)
	}
	awaitWrites := func() {
		had := len(acks())
		Await(t, "more writes", smokeTimeout, func() error {
			if has := len(acks()); has < had+3 {
				return fmt.Errorf("%d after %d", has, had)
			}
			return nil
		})
	}
	awaitWrites()
	before := instances()
	says(t, cli(t, n, "ports"), 0, "cache:6379", "services of default")
	says(t, cli(t, n, "status"), 0, "(cluster)")

	deployed(t, cli(t, n, "drain", before["cache"].Node, "--yes"))
	after := instances()
	awaitWrites()
	if pid := before["counter"].PID; after["cache"].Node == before["cache"].Node || pid == 0 || after["counter"].PID != pid {
		t.Errorf("before the drain: %+v\nafter it: %+v", before, after)
	}
	last := 0
	for _, ack := range acks() {
		number, _ := strconv.Atoi(ack)
		if number <= last {
			t.Fatalf("%s follows %d: an acknowledged write was lost", ack, last)
		}
		last = number
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if conn, err := n.DialContext(ctx, "tcp", fmt.Sprintf("%s:%d", after["cache"].Address, after["cache"].Ports["main"])); err == nil {
		_ = conn.Close()
		t.Error("a program that is no service has connected from another machine")
	}
}
