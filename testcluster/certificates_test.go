package testcluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	certifiedHost  = "shop.example.org"
	certifiedModel = `
service "web" {
  type = "process"
  run { command = ["sleep", "1000000"] }
}
ingress "shop.example.org" { redirect = "https://elsewhere.test" }`
)

// awaitCertificate returns the serial number of a trusted certificate, once the cluster lists it and all these nodes show it.
func awaitCertificate(t *testing.T, ca *acmetest.CA, nodes ...*Node) (serial string) {
	t.Helper()
	Await(t, "the certificate on all nodes", smokeTimeout, func() error {
		listed, err := nodes[0].API().Certificates(t.Context())
		if len(listed) != 1 || listed[0].State != api.CertificateValid || listed[0].Renewing {
			return fmt.Errorf("%+v: %w", listed, err)
		}
		for _, n := range nodes {
			if serial, err = shownSerial(t.Context(), ca, n); serial != listed[0].Serial {
				return fmt.Errorf("%s shows %q: %w", n.Name, serial, err)
			}
		}
		return nil
	})
	return serial
}

func shownSerial(ctx context.Context, ca *acmetest.CA, n *Node) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, smokeTimeout)
	defer cancel()
	conn, err := n.DialContext(ctx, "tcp", netip.AddrPortFrom(n.Address(), 443).String())
	if err != nil {
		return "", err
	}
	client := tls.Client(conn, &tls.Config{ServerName: certifiedHost, RootCAs: ca.Roots})
	defer client.Close()
	if err := client.HandshakeContext(ctx); err != nil {
		return "", err
	}
	return client.ConnectionState().PeerCertificates[0].SerialNumber.Text(16), nil
}

// orderAndKillLeader cuts the leader's power at the worst moment: the CA has the order, and nobody knows its URL.
func orderAndKillLeader(t *testing.T, c *Cluster, ca *acmetest.CA) (dead *Node) {
	t.Helper()
	var ordered atomic.Bool
	ca.Intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if r.URL.Path != acmetest.PathNewOrder || ordered.Load() {
			pebble.ServeHTTP(w, r)
			return
		}
		pebble.ServeHTTP(httptest.NewRecorder(), r)
		ordered.Store(true)
		<-t.Context().Done()
	})
	deployed(t, c.Node(0).DeployDir(writeModel(t, map[string]string{"services.hcl": certifiedModel}, nil)))
	Await(t, "an order", smokeTimeout, func() error {
		if !ordered.Load() {
			return errors.New("none yet")
		}
		return nil
	})
	dead = c.WaitLeader()
	ca.SetHost(certifiedHost, slices.DeleteFunc([]netip.Addr{c.Node(0).Address(), c.Node(1).Address(), c.Node(2).Address()},
		func(a netip.Addr) bool { return a == dead.Address() })...) // spares two timeouts
	dead.PowerOff()
	return dead
}

// TestCertificateSurvives_Long follows one certificate through the loss of a leader, all logs, a manager and all machines.
func TestCertificateSurvives_Long(t *testing.T) {
	c := real(t, 3)
	c.AwaitVoters(3)
	ca := useACME(t, c, certifiedHost)
	n := orderAndKillLeader(t, c, ca)
	managers := c.Up()
	first := awaitCertificate(t, ca, managers...)
	settings := cli(t, managers[0], "certificates", "settings", "--json").Stdout
	unchanged := func(when string) {
		t.Helper()
		if serial := awaitCertificate(t, ca, n); serial != first || ca.Orders() != 1 {
			t.Fatalf("%s: certificate %s after %s, and %d orders", when, serial, first, ca.Orders())
		}
		says(t, cli(t, n, "certificates", "settings", "--json"), 0, settings, `"account"`)
	}

	for _, m := range managers {
		Await(t, "the certificate in the journal", smokeTimeout, func() error {
			if journal, err := os.ReadFile(filepath.Join(m.DataDir(), "journal.state")); !bytes.Contains(journal, []byte(first)) {
				return fmt.Errorf("not on %s: %w", m.Name, err)
			}
			return nil
		})
		m.PowerOff()
	}
	for _, each := range c.Nodes() {
		succeeded(t, os.RemoveAll(filepath.Join(each.DataDir(), "raft")))
		each.switchOnUnready(t)
	}
	Await(t, "HTTPS after a boot without a quorum", smokeTimeout, func() error { _, err := shownSerial(t.Context(), ca, managers[0]); return err })
	awaitSurveyed(t, managers[0])
	deployed(t, cli(t, managers[0], "reconstruct", "--yes"))
	c.AwaitVoters(3)
	unchanged("after reconstruct")

	n.PowerOff()
	deployed(t, cli(t, managers[0], "remove", n.Name, "--yes"))
	n.Wipe()
	succeeded(t, n.machine.switchOn(n.Name))
	n.Name = "w1"
	startWorker(t, n, managers[0])
	unchanged("on a worker, after the managers' key was replaced")

	ca.SetHost(certifiedHost, managers[0].Address(), managers[1].Address(), n.Address())
	deployed(t, cli(t, managers[0], "certificates", "renew", certifiedHost))
	second := awaitCertificate(t, ca, managers[0], managers[1], n)
	if second == first || ca.Orders() != 2 || ca.Replacements() != 1 || ca.Accounts() != 1 {
		t.Errorf("after a renewal: %d orders, %d replacements, %d accounts", ca.Orders(), ca.Replacements(), ca.Accounts())
	}

	key := addSiteRemote(t, managers[0])
	deployed(t, cli(t, managers[0], "backup", "run"))
	n = replaceSite(t, c, 1).Node(0)
	deployed(t, cli(t, n, "recover", "--from", siteRemote, "--recovery-key-file", key, "--yes"))
	if awaitCertificate(t, ca, n) != second {
		t.Error("the recovered cluster has another certificate than its backup")
	}
	says(t, cli(t, n, "certificates", "settings", "--json"), 0, settings)
}
