// Package dnstest runs DNS providers for tests: Knot DNS, and a stand-in for Cloudflare's API.
package dnstest

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// The DNS zone that both test providers serve, and Knot's TSIG keys. ReadOnlyKeyName has the same secret, but may only transfer the zone.
const (
	Zone            = "site.test"
	KeyName         = "writer"
	ReadOnlyKeyName = "reader"
	Key             = "dGVzdC1rZXktb2YtdGhpcnR5LXR3by1ieXRlcy0xMjM="
)

const (
	knotd        = "/usr/sbin/knotd"
	queryTimeout = 5 * time.Second
	knotConfig   = `server:
  rundir: %[1]s
  listen: %[2]s
  udp-workers: 1
  tcp-workers: 1
  background-workers: 1
log:
  - target: stderr
    any: warning
database:
  storage: %[1]s
key:
  - id: ` + KeyName + `
    algorithm: hmac-sha256
    secret: ` + Key + `
  - id: ` + ReadOnlyKeyName + `
    algorithm: hmac-sha256
    secret: ` + Key + `
acl:
  - id: write
    key: ` + KeyName + `
    action: update
  - id: read
    key: ` + ReadOnlyKeyName + `
    action: transfer
zone:
  - domain: ` + Zone + `
    storage: %[1]s
    file: zone
    acl: [write, read]
`
	zoneHead = "$ORIGIN " + Zone + ".\n@ 60 SOA ns admin 1 3600 600 86400 1\n@ 60 NS ns\nns 60 A 192.0.2.53\n"
)

// KnotConfig describes a name server. All of it is optional.
type KnotConfig struct {
	Host    string                   // the address to listen on; the default is loopback
	Inside  func(func() error) error // runs a function in the network namespace of Host
	Records []string                 // DNS records, in zone file syntax
}

// Knot is a running name server that takes dynamic updates.
type Knot struct {
	Server string // the name server's address, as HOST:PORT

	t   testing.TB
	cfg KnotConfig
	dir string
	cmd *exec.Cmd
}

// StartKnot runs a name server until the test ends.
func StartKnot(t testing.TB, cfg KnotConfig) *Knot {
	t.Helper()
	if _, err := os.Stat(knotd); err != nil {
		testkit.Missing(t, "no %s (make deps)", knotd)
	}
	if cfg.Inside == nil {
		cfg.Inside = func(f func() error) error { return f() }
	}
	k := &Knot{t: t, cfg: cfg, dir: testkit.OpenDir(t)}
	k.failOnError(cfg.Inside(func() error {
		l, err := net.Listen("tcp4", cmp.Or(cfg.Host, "127.0.0.1")+":0")
		if err != nil {
			return err
		}
		k.Server = l.Addr().String()
		return l.Close()
	}))
	k.failOnError(os.WriteFile(filepath.Join(k.dir, "knot.conf"), fmt.Appendf(nil, knotConfig, k.dir, strings.Replace(k.Server, ":", "@", 1)), 0o600))
	k.failOnError(os.WriteFile(filepath.Join(k.dir, "zone"), []byte(zoneHead+strings.Join(cfg.Records, "\n")+"\n"), 0o600))
	t.Cleanup(k.Stop)
	k.Start()
	return k
}

func (k *Knot) failOnError(err error) {
	if k.t.Helper(); err != nil {
		k.t.Fatal(err)
	}
}

// Start starts a server that was stopped.
func (k *Knot) Start() {
	k.t.Helper()
	// The server exits when its standard input closes, so it also ends when the test is killed.
	k.cmd = exec.CommandContext(context.Background(), "/bin/sh", "-c", `"$0" -c "$1" </dev/null & read -r _; kill $!; wait`, knotd, filepath.Join(k.dir, "knot.conf"))
	k.cmd.Stderr, k.cmd.SysProcAttr = k.t.Output(), &syscall.SysProcAttr{Setpgid: true}
	input, err := k.cmd.StdinPipe()
	k.failOnError(err)
	k.cmd.Cancel = input.Close
	k.failOnError(k.cfg.Inside(k.cmd.Start))
	testkit.Await(k.t, time.Minute, "the name server", func() string {
		if answer, err := k.queryRecords(Zone, dns.TypeSOA); err != nil || len(answer) == 0 {
			return fmt.Sprint("no SOA: ", err)
		}
		return ""
	})
}

// Stop ends the server. It keeps its zone.
func (k *Knot) Stop() {
	if k.cmd != nil && k.cmd.Process != nil {
		_ = k.cmd.Cancel()
		_ = k.cmd.Wait()
	}
	k.cmd = nil
}

func (k *Knot) queryRecords(name string, kind uint16) (records []dns.RR, err error) {
	err = k.cfg.Inside(func() error {
		answer, _, err := (&dns.Client{Net: "tcp", Timeout: queryTimeout}).Exchange(new(dns.Msg).SetQuestion(dns.Fqdn(name), kind), k.Server)
		if err == nil {
			records = answer.Answer
		}
		return err
	})
	return records, err
}

// Records returns the records that clients and CAs get for a name, as sorted lines of "TTL TYPE VALUE".
func (k *Knot) Records(name string) (lines []string) {
	for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT} {
		records, err := k.queryRecords(name, kind)
		if err != nil {
			return []string{err.Error()}
		}
		for _, r := range records {
			value := strings.Trim(strings.TrimPrefix(r.String(), r.Header().String()), `".`)
			lines = append(lines, fmt.Sprint(r.Header().Ttl, " ", dns.TypeToString[r.Header().Rrtype], " ", value))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}
