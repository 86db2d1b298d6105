package testcluster

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
)

// useACME runs a CA on the bridge, and has the cluster order from it. The hosts get the addresses of all nodes.
func useACME(t testing.TB, c *Cluster, hosts ...string) *acmetest.CA {
	t.Helper()
	onBridge := func(f func() error) error { return inside(c.network.sw.pid, []space{spaceNet}, f) }
	ca := acmetest.Start(t, acmetest.Config{Host: ObserverHost, Inside: onBridge,
		Dial: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = onBridge(func() error { conn, err = new(net.Dialer).DialContext(ctx, network, address); return err })
			return conn, err
		}})
	var addresses []netip.Addr
	for _, n := range c.Nodes() {
		addresses = append(addresses, n.Address())
	}
	for _, host := range hosts {
		ca.SetHost(host, addresses...)
	}
	root := filepath.Join(t.TempDir(), "root.pem")
	testkit.Check(t, os.WriteFile(root, []byte(ca.DirectoryRoot), 0o600))
	testkit.Check(t, c.Node(0).CLI(t.Context(), "certificates", "settings", "--directory", ca.Directory, "--ca-file", root, "--resolver", ca.Resolver).Failure())
	return ca
}
