//go:build linux

package testcluster

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	clockYear  = 365 * 24 * time.Hour
	clockHost  = "old.test"
	clockHTTPS = 7443
)

// withClock returns a copy of a Go program whose wall clock is off by up to 50 years. It changes the constant by which time.Now
// converts from the Unix epoch. An overlay of package time would do the same, but recompile everything, for each release.
func withClock(t *testing.T, program string, offset time.Duration) string {
	t.Helper()
	const secondsFrom1885To1970 = 2682288000
	if runtime.GOARCH != "amd64" {
		t.Skip("a program's clock can be shifted only on amd64")
	}
	content, err := os.ReadFile(program)
	succeeded(t, err)
	file, err := elf.NewFile(bytes.NewReader(content))
	succeeded(t, err)
	symbols, err := file.Symbols()
	succeeded(t, err)
	i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "time.Now" })
	if i < 0 {
		t.Fatalf("%s has no time.Now", program)
	}
	text := file.Section(".text")
	code := content[symbols[i].Value-text.Addr+text.Offset:][:symbols[i].Size]
	constant := binary.LittleEndian.AppendUint32(nil, secondsFrom1885To1970)
	if bytes.Count(code, constant) != 1 {
		t.Fatal("this version of Go compiles time.Now in another way")
	}
	binary.LittleEndian.PutUint32(code[bytes.Index(code, constant):], uint32(secondsFrom1885To1970+offset/time.Second))
	shifted := filepath.Join(t.TempDir(), "isonomia")
	succeeded(t, writeProgram(shifted, content))
	return shifted
}

// A release has founded the cluster so long ago that all its certificates have ended, also those of its CAs.
//
//ci:releases
func TestClusterOutlivesItsAuthorities_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	returnToThePresent(t, release.Third.Program(t), -31*clockYear)
}

//soak:releases
func TestFoundedUnderAnotherClock(t *testing.T) {
	soak.Only(t)
	Require(t)
	t.Run("a release, ahead", func(t *testing.T) { returnToThePresent(t, release.Third.Program(t), clockYear) })
	t.Run("ahead", func(t *testing.T) { returnToThePresent(t, Build(t), clockYear) })
	t.Run("long ago", func(t *testing.T) { returnToThePresent(t, Build(t), -31*clockYear) })
}

// returnToThePresent founds a cluster under another clock, and goes on with this program under the right one. A worker and a
// laptop are off meanwhile. The laptop then meets a manager that it can only know by its certificate.
func returnToThePresent(t *testing.T, founder string, offset time.Duration) {
	c := New(t, 4, WithAgent(withClock(t, founder, offset)), WithAgentArgs("--https", fmt.Sprint(":", clockHTTPS)))
	first, worker, newcomer, laptop := c.Node(0), c.Node(1), c.Node(2), c.Node(3)
	onLaptop := func(line string) Result {
		return laptop.Exec(t.Context(), "/bin/sh", "-c", "PATH="+binDir+":$PATH; export HOME=/run/ann; mkdir -p $HOME; "+line)
	}
	first.Start()
	startWorker(t, worker, first)
	var invited api.TokenCreated
	Await(t, "an invitation", smokeTimeout, func() error { return first.Query(t.Context(), &invited, "people", "invite", "ann", "--role", "admin") })
	succeeded(t, laptop.WriteEtc("ann", invited.Token))
	deployed(t, onLaptop("isonomia login ann@"+first.Bind()+" --token-file "+etcDir+"/ann"))
	deployed(t, first.DeployDir(writeModel(t, map[string]string{"services.hcl": fmt.Sprintf("ingress %q {\n redirect = \"https://new.test\"\n}", clockHost)}, nil)))
	awaitTrusted(t, first, offset, clockHost, 443, "certificates", "root")
	worker.PowerOff()
	first.PowerOff()

	c.AddProgram(Build(t), "isonomia")
	first.PowerOn()
	c.WaitLeader()
	awaitTrusted(t, first, 0, clockHost, 443, "certificates", "root")
	awaitTrusted(t, first, 0, first.Name, clockHTTPS, "ca")
	awaitNodeCertificate(t, first)
	newcomer.Start()
	c.Cut(laptop, first)
	deployed(t, onLaptop("ISONOMIA_MANAGERS="+newcomer.Bind()+" isonomia members"))
	worker.PowerOn()
	c.AwaitMembers(3)
	awaitNodeCertificate(t, worker)
	worker.Restart() // it checks that certificate against the CA
}

// awaitTrusted awaits that a client with a clock that is off by so much accepts a port, if it trusts what a command prints.
func awaitTrusted(t *testing.T, n *Node, offset time.Duration, host string, port uint16, command ...string) {
	t.Helper()
	Await(t, "a valid certificate for "+host, smokeTimeout, func() error {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(cli(t, n, command...).Stdout))
		conn, err := n.DialContext(t.Context(), "tcp", netip.AddrPortFrom(n.Address(), port).String())
		if err != nil {
			return err
		}
		defer conn.Close()
		succeeded(t, conn.SetDeadline(time.Now().Add(smokeTimeout)))
		return tls.Client(conn, &tls.Config{ServerName: host, RootCAs: roots, Time: func() time.Time { return time.Now().Add(offset) }}).HandshakeContext(t.Context())
	})
}

func awaitNodeCertificate(t *testing.T, n *Node) {
	t.Helper()
	Await(t, "a valid certificate of "+n.Name, smokeTimeout, func() error {
		text, err := os.ReadFile(filepath.Join(n.DataDir(), "cluster.json"))
		var file struct{ Leaf []byte }
		succeeded(t, err, json.Unmarshal(text, &file))
		leaf, err := x509.ParseCertificate(file.Leaf)
		succeeded(t, err)
		if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
			return fmt.Errorf("it is valid from %s to %s", leaf.NotBefore, leaf.NotAfter)
		}
		return nil
	})
}
