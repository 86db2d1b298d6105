//go:build linux

package testcluster

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// The first site has room for its snapshots, and the second streams them. ISONOMIA_BENCH_MB sets the size of the files.
//
//soak:large
func TestAgentMemoryDuringBackups(t *testing.T) {
	soak.Only(t)
	const mostMB = 150
	agent := WithAgent(must(t, agentOnce)) // the race detector would multiply its memory
	site := real(t, 1, agent)
	size, s3, key := remotetest.SampleSize(t), remotetest.SeaweedFS(t), filepath.Join(t.TempDir(), "key")
	n, bucket := site.Node(0), startBucket(t, site, s3)
	checkPeak := func(what string) {
		t.Helper()
		peak, mapped := agentPeak(t, n)
		t.Logf("%s: the agent's peak is %d MB, with %d of mapped files", what, peak/1e6, mapped/1e6)
		if peak/1e6 >= mostMB {
			t.Errorf("not under %d MB", mostMB)
		}
	}
	measure := func(what string, args ...string) {
		t.Helper()
		deployed(t, cliWithEnv(t, n, bucket.Env, args...))
		checkPeak(what)
	}
	deployed(t, n.DeployDir(photoProgram(t, "1")))
	remotetest.WriteSample(t, filepath.Join(n.DataDir(), "state/default/photos"), size)
	deployed(t, cli(t, n, "recovery-key", key))
	measure("before", "backup", "remote", "add", "far", bucket.URL.String())
	measure("backup", "backup", "run")
	measure("drill", "drill", "photos")

	n.PowerOff()
	site = Start(t, 1, agent, WithDisk(int64(size)*3/2))
	n, bucket = site.Node(0), startBucket(t, site, s3)
	measure("streamed recovery", "recover", "--from", bucket.URL.String(), "--recovery-key-file", key, "--yes")
	// The node begins this by itself. Its buffers would add to those of a backup that happens to run then.
	Await(t, "the verification", 10*time.Minute, func() error {
		if all := snapshots(t, n, "photos"); len(all) == 0 || all[0].Verification.Verdict != api.VerdictVerified {
			return fmt.Errorf("the snapshots are %+v", all)
		}
		return nil
	})
	checkPeak("streamed verification")
	deployed(t, cli(t, n, "backup", "remote", "set", "far", "--writable"))
	measure("streamed backup", "backup", "run")
}

// agentPeak returns the most bytes that an agent has had in memory since the last call, and those of mapped files now.
func agentPeak(t *testing.T, n *Node) (peak, mapped int64) {
	t.Helper()
	r := n.Exec(t.Context(), "/bin/sh", "-ec", `cd /proc/$(pgrep -of '^[^ ]*isonomia agent'); awk '/^(VmHWM|RssFile)/ {print $2}' status; echo 5 >clear_refs`)
	_, err := fmt.Sscan(r.Stdout, &peak, &mapped)
	succeeded(t, r.Failure(), err)
	return peak << 10, mapped << 10
}
