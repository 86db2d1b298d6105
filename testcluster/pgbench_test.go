package testcluster

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// The agent streams dumps, so its memory does not grow with a database.
//
//soak:large
func TestAgentMemoryUnderPgbench(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/lib/postgresql/*/bin/pgbench")
	const mostMB = 150
	c := real(t, 1, WithAgent(must(t, agentOnce))) // the race detector would multiply its memory
	n := c.Node(0)
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(adoptModel, postgresServer) + fmt.Sprintf(verifiedDatabase, "24h")}, nil)))
	pgbench := fmt.Sprintf("pgbench -h /tmp/server -p %d -U postgres books ", where(t, c, "server").Ports["sql"])
	shell := func(script string) string {
		t.Helper()
		r := n.Exec(t.Context(), "/bin/sh", "-ec", script)
		deployed(t, r)
		return strings.TrimSpace(r.Stdout)
	}
	for _, scale := range []string{"5", soak.Pick("", "20", "50")} {
		shell(pgbench + "-iq -s " + scale + "; " + pgbench + "-T 3600 -R 50 >/dev/null 2>&1 &") // it writes until the restore
		for _, command := range [][]string{{"snapshot", "books"}, {"check", "--restore"}, {"restore", "books", "--yes"}} {
			began := time.Now()
			r := n.CLI(t.Context(), command...)
			deployed(t, r)
			t.Logf("scale %s: %s took %.1f s: %s", scale, command[0], time.Since(began).Seconds(), r.Stdout)
		}
		kB, err := strconv.Atoi(shell(`awk '/^VmHWM/ {print $2}' /proc/$(pgrep -of '^[^ ]*isonomia agent')/status`))
		peak := kB << 10 / 1e6
		t.Logf("scale %s: the agent's peak is %d MB", scale, peak)
		if err != nil || peak >= mostMB {
			t.Errorf("not under %d MB: %v", mostMB, err)
		}
	}
}
