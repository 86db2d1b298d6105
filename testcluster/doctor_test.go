package testcluster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

const doctorCommand = binDir + "/isonomia doctor --json "

// awaitFindings repeats a script on n until it reports findings that begin as wanted: "STATUS CODE PEER". No others may be failures.
func awaitFindings(t *testing.T, n *Node, script string, want ...string) {
	t.Helper()
	Await(t, script, smokeTimeout, func() error {
		got := n.Exec(t.Context(), "/bin/sh", "-ec", script)
		var r doctor.Report
		if err := json.Unmarshal([]byte(got.Stdout), &r); err != nil || got.Code != min(r.Failures, 1) {
			t.Fatalf("%s: %+v", script, got)
		}
		missing := slices.Clone(want)
		for _, f := range r.Findings {
			matches := func(w string) bool { return strings.HasPrefix(fmt.Sprint(f.Status, " ", f.Code, " ", f.Peer), w) }
			if missing = slices.DeleteFunc(missing, matches); f.Status == doctor.Failure && !slices.ContainsFunc(want, matches) {
				return fmt.Errorf("unexpected: %+v", f)
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("no %q in %s", missing, got.Stdout)
		}
		return nil
	})
}

func TestDoctor_Long(t *testing.T) {
	c := real(t, 2, WithAgentArgs("--attribute", "note=canary-attribute"))
	n1, n2 := c.Node(0), c.Node(1)
	const member = doctorCommand + "--data " + dataDir
	t.Run("sound", func(t *testing.T) {
		awaitFindings(t, n2, member, "ok agent", "ok keeper", "ok port ", "ok bpf", "ok peer_udp n1", "ok peer_mtu n1", "ok peer_clock n1")
		if left, _ := filepath.Glob(n2.DataDir() + "/.isonomia*"); left != nil {
			t.Errorf("left behind: %v", left)
		}
	})
	t.Run("machine", func(t *testing.T) {
		const other = doctorCommand + "--data /mnt/data --bind :7879"
		mounted := func(options, script string) string {
			return "unshare -m sh -ec 'mount -t tmpfs -o " + options + " none /mnt; " + script + "'"
		}
		awaitFindings(t, n2, mounted("ro", other+" --bind "+n2.Bind()), "failure data_write", "failure port ")
		awaitFindings(t, n2, mounted("noexec", other+" --config /mnt/none.hcl"), "failure data_exec", "failure config")
		awaitFindings(t, n2, mounted("size=1m", "fallocate -l 1M /mnt/f; "+other), "failure data_write", "failure data_space")
		awaitFindings(t, n2, mounted("rw", "mount -t tmpfs -o ro none /sys/fs/cgroup; "+other), "warning cgroups", "warning limits")
		awaitFindings(t, n2, mounted("rw", "setpriv --reuid 65534 "+other), "warning user", "warning bpf", "ok data_write")
	})
	t.Run("login", func(t *testing.T) {
		var invited struct{ Token string }
		succeeded(t, n1.Query(t.Context(), &invited, "people", "invite", "ann"))
		deployed(t, n2.Exec(t.Context(), "/usr/bin/env", "XDG_CONFIG_HOME=/run/ann", "ISONOMIA_TOKEN="+invited.Token, binDir+"/isonomia", "login", "ann@"+n1.Bind()))
		awaitFindings(t, n2, doctorCommand+"--node /run/ann/isonomia", "ok login", "ok peer_mtu n1")
		deployed(t, cli(t, n1, "people", "revoke", "ann"))
		awaitFindings(t, n2, doctorCommand+"--node /run/ann/isonomia", "failure login", "ok peer_udp")
	})
	t.Run("bundle", func(t *testing.T) { wantCleanBundle(t, c) })
	t.Run("network", func(t *testing.T) {
		n2.StopGracefully()
		awaitFindings(t, n2, member, "warning agent", "ok port ", "ok peer_clock n1")
		dropping := func(rule string) string {
			return "nft 'add table inet d; flush table inet d; add chain inet d in { type filter hook input priority 0; }; add rule inet d in " + rule + " drop'; " +
				doctorCommand + "--data " + dataDir + "/new --peer " + n1.Bind()
		}
		awaitFindings(t, n2, dropping("udp sport 7878"), "failure peer_udp")
		awaitFindings(t, n2, dropping("udp dport 7878"), "failure peer_udp", "ok peer_mtu")
		awaitFindings(t, n2, dropping("meta length gt 1200"), "ok peer_udp", "failure peer_mtu")
		awaitFindings(t, n2, "nft flush table inet d; ip link set eth0 mtu 1200; "+member, "ok peer_udp", "failure peer_mtu")
	})
}

const leakyDoctorModel = `
service "leaky" {
  type = "process"
  run {
    command = ["/bin/sh", "-c", "echo canary-output $A $B; exec sleep 1000000", "canary-argument"]
    env     = { A = "canary-env", B = secret.word }
  }
}`

func wantCleanBundle(t *testing.T, c *Cluster) {
	n, dir := c.Node(0), writeModel(t, map[string]string{"word": "canary-secret"}, nil)
	deployed(t, cli(t, n, "secret", "set", "word", "--file", dir+"/word"))
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"system.hcl": leakyDoctorModel}, nil)))
	broken := strings.Replace(leakyDoctorModel, "/bin/sh", "/canary-program", 1)
	says(t, n.DeployDir(writeModel(t, map[string]string{"system.hcl": broken}, nil)), ExitRolledBack, "canary-program")
	deployed(t, cli(t, n, "recovery-key", dir+"/key"))
	s3 := remotetest.MemoryS3(t)
	deployed(t, n.Exec(t.Context(), "/usr/bin/env", "AWS_ACCESS_KEY_ID=canary-id", "AWS_SECRET_ACCESS_KEY=canary-key", binDir+"/isonomia",
		"--node", dataDir, "backup", "remote", "add", "s3", startBucket(t, c, s3).URL.String()))
	newInbox(t, c).add(n, "ops", "webhook", 404)
	says(t, cli(t, n, "alerts", "test"), ExitFailed, "404")
	token, err := n.CreateToken()
	succeeded(t, err)
	secrets := []string{"canary", inboxSecret, token}
	for _, file := range []string{dir + "/key", n.DataDir() + "/node.key", n.DataDir() + "/cluster.json"} {
		text, _ := os.ReadFile(file)
		keys := regexp.MustCompile(`[A-Za-z0-9+/-]{40,}`).FindAllString(string(text), -1)
		if secrets = append(secrets, keys...); keys == nil {
			t.Errorf("no key in %s", file)
		}
	}
	got := cli(t, n, "doctor", "--bundle", dir+"/bundle.json", "--log", n.LogFile())
	text, _ := os.ReadFile(dir + "/bundle.json")
	var b doctor.Bundle
	if err := json.Unmarshal(text, &b); err != nil || b.Missing != nil || !strings.Contains(string(text), "leaky") || !strings.Contains(string(text), "agent started") {
		t.Fatalf("%v: %+v\n%s", err, got, text)
	}
	for _, secret := range secrets {
		if secret != b.Agent.ID && secret != b.Systems[0].Cluster && strings.Contains(string(text), secret) {
			t.Errorf("the bundle has %q:\n%s", secret, text)
		}
	}
}
