package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// siteRemote lies in the one directory that all nodes of a cluster share.
const siteRemote = "file://" + binDir + "/remote"

func siteRemoteDir(c *Cluster) string { return filepath.Join(c.bin, "remote") }

// addSiteRemote returns the file with the recovery key.
func addSiteRemote(t *testing.T, n *Node) string {
	t.Helper()
	key := filepath.Join(t.TempDir(), "recovery.key")
	deployed(t, cli(t, n, "recovery-key", key))
	deployed(t, cli(t, n, "backup", "remote", "add", "vault", siteRemote))
	return key
}

// replaceSite destroys a cluster, and returns a new one with the nodes m1, m2 ... that sees its remote.
func replaceSite(t *testing.T, old *Cluster, nodes int, options ...Option) *Cluster {
	t.Helper()
	for _, n := range old.Nodes() {
		n.PowerOff()
		n.Wipe()
	}
	c := New(t, nodes, options...)
	for i, n := range c.Nodes() {
		n.Name = fmt.Sprint("m", i+1)
	}
	succeeded(t, os.Rename(siteRemoteDir(old), siteRemoteDir(c)))
	c.Start()
	c.AwaitMembers(nodes)
	return c
}

func siteRemoteFiles(t *testing.T, c *Cluster) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	err := filepath.WalkDir(siteRemoteDir(c), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	})
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files on the remote: %v", len(files), err)
	}
	return files
}

func setSiteSecret(t *testing.T, n *Node, system, value string) {
	t.Helper()
	deployed(t, cli(t, n, "secret", "set", "token", "--system", system, "--file", filepath.Join(writeModel(t, map[string]string{"value": value}, nil), "value")))
}

const siteModel = `
service "notes" {
  type    = "process"
  package = "./app"
  run {
    command = ["./notes"]
    env     = { TOKEN = secret.token }
  }
  state { freeze = true }
}
service "once" {
  type = "job"
  run { command = ["sh", "-c", "touch $STATE_DIRECTORY/ran"] }
}
service "idle" {
  type = "process"
  run { command = ["sleep", "1000000"] }
}
distribution { pin = { notes = [%q] } }`

//ci:core
func TestRecoverSite_Long(t *testing.T) {
	old := real(t, 1)
	n := old.Node(0)
	deploy := func(system string) {
		setSiteSecret(t, n, system, "of-"+system)
		deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(siteModel, n.Name),
			"app/notes": "#!/bin/sh\necho $TOKEN >> $STATE_DIRECTORY/starts\nexec sleep 1000000\n"}, nil), "--system", system))
	}
	holds := func(path, want string) {
		t.Helper()
		Await(t, path, smokeTimeout, func() error {
			if got, err := os.ReadFile(path); string(got) != want {
				return fmt.Errorf("%.100q, not %.100q: %w", got, want, err)
			}
			return nil
		})
	}
	file := func(name string) string { return filepath.Join(n.DataDir(), "state", name) }
	deploy("prod")
	holds(file("prod/notes/starts"), "of-prod\n")
	deployed(t, cli(t, n, "stop", "idle", "--system", "prod"))
	deployed(t, cli(t, n, "snapshot", "notes", "--system", "prod"))
	says(t, cli(t, n, "check", "--restore"), 0, "1 snapshot verified")
	deployed(t, cli(t, n, "alerts", "receiver", "add", "ops", "command", "--", "/bin/true"))
	key := addSiteRemote(t, n)
	deployed(t, cli(t, n, "backup", "run"))
	late := make([]byte, 1<<20)
	_, _ = rand.Read(late)
	succeeded(t, os.WriteFile(file("prod/notes/late"), late, 0o644))
	deployed(t, cli(t, n, "backup", "run"))
	recoverSite := func(more ...string) Result {
		return cli(t, n, append([]string{"recover", "--from", siteRemote, "--recovery-key-file", key}, more...)...)
	}
	says(t, recoverSite("--yes"), ExitFailed, "a backup of this cluster")

	c := replaceSite(t, old, 1)
	n = c.Node(0)
	written, out := siteRemoteFiles(t, c), filepath.Join(t.TempDir(), "notes")
	fetch := []string{"backup", "fetch", "--node", filepath.Join(out, "no.sock"), "--from", "file://" + siteRemoteDir(c), "--recovery-key-file", key}
	says(t, cli(t, n, fetch...), 0, "notes", "verified", "untried")
	deployed(t, cli(t, n, append(fetch, "notes", out)...))
	deployed(t, cli(t, n, append(fetch, "notes@1", "-o", out+".tar")...))
	holds(filepath.Join(out, "late"), string(late))

	says(t, recoverSite("--dry-run"), 0, "n1=m1", "m1 (stopped)", "untried", "read-only, so this cluster does not write backups to them yet: vault", "muted: ops")
	says(t, cli(t, n, "recovery-key", "--confirm", key), ExitUsage, "not this cluster's")
	pack := slices.MaxFunc(slices.Collect(maps.Keys(written)), func(a, b string) int { return cmp.Compare(len(written[a]), len(written[b])) })
	succeeded(t, os.Remove(pack))
	first := recoverSite("--yes")
	deployed(t, first)
	says(t, first, 0, "left out: snapshot 2 of notes", "Recovered 1 system")
	says(t, recoverSite("--yes", "--json"), 0, `"resume"`, `"failures": []`)
	holds(file("prod/notes/starts"), "of-prod\nof-prod\n")
	says(t, cli(t, n, "status", "--system", "prod"), 0, "done", "stopped")
	if _, err := os.Stat(file("prod/once/ran")); err == nil {
		t.Error("the job ran again")
	}
	deployed(t, cli(t, n, "recovery-key", "--confirm", key))
	says(t, cli(t, n, "backup", "run"), ExitFailed, "read-only")
	says(t, cli(t, n, "alerts", "receiver", "list", "--json"), 0, `"muted": true`)
	succeeded(t, os.WriteFile(pack, written[pack], 0o600))
	deployed(t, cli(t, n, "restore", "notes", "--system", "prod", "--from-backup", "latest", "--yes"))
	holds(file("prod/notes/late"), string(late))
	if !maps.EqualFunc(written, siteRemoteFiles(t, c), bytes.Equal) {
		t.Error("the new cluster has changed the remote")
	}

	deploy("staging")
	if _, err := os.Stat(file("staging/once/ran")); err != nil {
		t.Error(err)
	}
	deployed(t, cli(t, n, "restore", "--system", "staging", "--from-system", "prod", "--yes"))
	holds(file("staging/notes/starts"), "of-prod\nof-staging\n")
	holds(file("prod/notes/starts"), "of-prod\nof-prod\n")
	deployed(t, cli(t, n, "snapshots", "import", "notes", out+".tar", "--system", "staging"))
}

// TestRecoveredSiteCannotCommit_Long brings a strict server back on one node, where all its services start.
func TestRecoveredSiteCannotCommit_Long(t *testing.T) {
	t.Parallel()
	needs(t, postgresPrograms)
	c := Start(t, 2)
	n := c.Node(0)
	deployed(t, n.DeployDir(carriedModel(t, carrierService("replicas = 1\nstrict = true"))))
	key := addSiteRemote(t, n)
	deployed(t, cli(t, n, "backup", "run"))

	n = replaceSite(t, c, 1).Node(0)
	for _, flag := range []string{"--dry-run", "--yes"} {
		cliSays(t, n, false, "default/postgres cannot commit transactions: the setting strict", "recover", "--from", siteRemote, "--recovery-key-file", key, flag)
	}
	cliSays(t, n, true, ", down, ", "status")
}

// canary is in data, a secret, an environment, a package, and the names of a system, a service and files.
const canary = "canary7f3a"

const canaryModel = `
service "canary7f3a" {
  type    = "process"
  package = "./app"
  run {
    command = ["sh", "-c", "echo $TOKEN $PLAIN $(cat canary7f3a) >> $STATE_DIRECTORY/canary7f3a; exec sleep 1000000"]
    env     = { TOKEN = secret.token, PLAIN = "canary7f3a-env" }
  }
  state {
    copies = 3
    freeze = true
  }
}
distribution { pin = { canary7f3a = ["n3"] } }`

func TestRecoverShop_Long(t *testing.T) {
	needs(t, "/usr/bin/gunicorn", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/python3/dist-packages/flask", "/usr/lib/python3/dist-packages/psycopg2", "/usr/lib/python3/dist-packages/redis")
	c := real(t, 3)
	n := c.Node(0)
	order := func(url, want string) {
		t.Helper()
		awaitSite(t, n, url+"/order/2", "status 30", "-XPOST")
		awaitSite(t, n, url, want)
	}
	password := func() string {
		r := cli(t, n, "secret", "show", "db.web.password", "--reveal", "--system", "shop")
		deployed(t, r)
		return r.Stdout
	}
	setSiteSecret(t, n, canary, canary+"-secret")
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"services.hcl": canaryModel, "app/" + canary: canary + "-package"}, nil), "--system", canary))
	deployed(t, n.DeployDir("../examples/shop"))
	order(shopURL, "1 sent")
	key, generated := addSiteRemote(t, n), password()
	deployed(t, cli(t, n, "backup", "run"))

	c = replaceSite(t, c, 2)
	n = c.Node(0)
	for path, data := range siteRemoteFiles(t, c) {
		for _, text := range []string{canary, strings.TrimSpace(generated), "purchase", "Tea and more"} {
			if strings.Contains(path, text) || bytes.Contains(data, []byte(text)) {
				t.Errorf("%s shows %q", path, text)
			}
		}
	}
	killDuringRecovery(t, c.WaitLeader(), key, "shop/")
	c.WaitLeader()
	c.AwaitMembers(2)
	again := cli(t, c.Node(1), "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes")
	deployed(t, again)
	says(t, again, 0, "from this backup already", "Recovered 2 systems")
	awaitSite(t, n, shopURL, "1 sent")
	order(shopURL, "2 sent")
	if password() != generated {
		t.Error("the generated password is another")
	}
	line := fmt.Sprintf("%[1]s-secret %[1]s-env %[1]s-package\n", canary)
	awaitOutput(t, n, line+line, "exec", canary, "--system", canary, "--", "sh", "-c", "cat $STATE_DIRECTORY/"+canary)

	deployed(t, cli(t, n, "backup", "remote", "set", "vault", "--writable"))
	deployed(t, cli(t, n, "backup", "run"))
	deployed(t, n.DeployDir("../examples/shop", "--system", "staging", "--var", "host=staging.localhost"))
	deployed(t, cli(t, n, "restore", "--system", "staging", "--from-system", "shop", "--from-backup", "latest", "--yes"))
	order("https://staging.localhost", "3 sent")
	awaitSite(t, n, shopURL, "2 sent")
}

// killDuringRecovery kills the node's agent when it begins to fetch something, and starts it again.
func killDuringRecovery(t *testing.T, n *Node, keyFile, fetching string) {
	t.Helper()
	key, err := os.ReadFile(keyFile)
	succeeded(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	for ev, err := range n.API().RecoverSite(ctx, api.SiteRecoveryRequest{URL: siteRemote, RecoveryKey: string(key)}) {
		succeeded(t, err)
		if strings.Contains(ev.Fetching, fetching) {
			n.KillAgent()
			n.Start()
			return
		}
	}
	t.Fatalf("%s was never fetched", fetching)
}
