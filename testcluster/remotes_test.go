package testcluster

import (
	"bytes"
	"crypto/rand"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

// forwardToLoopback lets the nodes reach a server of the test at a port of the observer's address, which it returns.
func forwardToLoopback(t *testing.T, c *Cluster, port int, server func() string) string {
	t.Helper()
	l, err := c.network.listen(port)
	succeeded(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			if far, err := net.Dial("tcp", server()); err == nil {
				go splice.Join(t.Context(), near, far)
			} else {
				near.Close()
			}
		}
	}()
	return l.Addr().String()
}

func cliWithEnv(t *testing.T, n *Node, env []string, args ...string) Result {
	return n.machine.run(t.Context(), []space{spaceNet, spaceUTS}, n.program, args, slices.Concat(env, []string{"ISONOMIA_NODE=" + n.Socket(), "HOME=" + t.TempDir()}))
}

const ledgerOffsiteModel = `
service "ledger" {
  type = "process"
  run { command = ["sleep", "1000000"] }
  state { freeze = true }
}`

// A site comes back from a locked bucket that was wiped with its own login, and from an SFTP server.
func TestRecoverFromServers_Long(t *testing.T) {
	c := real(t, 1)
	s3, sftp, replaced := remotetest.SeaweedFS(t), remotetest.SSHD(t), remotetest.SSHD(t)
	var sshd atomic.Value
	sshd.Store(sftp.URL.Host)
	bucket, box := s3.URL, sftp.URL
	connect := func() {
		bucket.Endpoint = "http://" + forwardToLoopback(t, c, 9000, func() string { return strings.TrimPrefix(s3.URL.Endpoint, "http://") })
		box.Host = forwardToLoopback(t, c, 2222, func() string { return sshd.Load().(string) })
	}
	run := func(args ...string) Result { return cliWithEnv(t, c.Node(0), s3.Env, args...) }
	entries := func() string { return filepath.Join(c.Node(0).DataDir(), "state/books/ledger/entries") }
	key, data := filepath.Join(t.TempDir(), "recovery.key"), make([]byte, 3<<20)
	rand.Read(data)

	connect()
	deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": ledgerOffsiteModel}, nil), "--system", "books"))
	succeeded(t, os.WriteFile(entries(), data, 0o644))
	deployed(t, run("recovery-key", key))
	wrong := []string{"AWS_ACCESS_KEY_ID=" + s3.Login.AccessKey, "AWS_SECRET_ACCESS_KEY=wrong"}
	says(t, cliWithEnv(t, c.Node(0), wrong, "backup", "remote", "add", "bucket", bucket.String()), ExitFailed, "wrong login")
	deployed(t, run("backup", "remote", "add", "bucket", bucket.String(), "--lock", "7d"))
	says(t, run(append([]string{"backup", "remote", "add", "box", box.String()}, sftp.Flags...)...), 0, sftp.Login.HostKeys[0])
	deployed(t, run("backup", "run"))

	// A new login does not make another server trusted.
	sshd.Store(replaced.URL.Host)
	says(t, run(append([]string{"backup", "remote", "set", "box"}, replaced.Flags...)...), ExitFailed, "not the pinned one")
	sshd.Store(sftp.URL.Host)

	c.Node(0).PowerOff()
	if s3.Wipe(t) == 0 {
		t.Fatal("the bucket was empty")
	}
	for name, from := range map[string][]string{"bucket": {bucket.String()}, "box": append([]string{box.String()}, sftp.Flags...)} {
		c = Start(t, 1)
		connect()
		says(t, run(append([]string{"recover", "--yes", "--recovery-key-file", key, "--from"}, from...)...), 0, "Recovered 1 system")
		if got, err := os.ReadFile(entries()); !bytes.Equal(got, data) {
			t.Fatalf("from the %s: %d other bytes: %v", name, len(got), err)
		}
		deployed(t, run("backup", "remote", "set", name, "--writable"))
		deployed(t, run("backup", "run"))
		deployed(t, run("backup", "check", "--remote", name, "--read-data"))
		c.Node(0).PowerOff()
	}
}
