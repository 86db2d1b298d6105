package forward

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// haproxyPair starts both ends of a tunnel with mutual TLS, in one process as the two nodes are, and returns its entrance.
func haproxyPair(b *testing.B, instance string) string {
	if _, err := exec.LookPath("haproxy"); err != nil {
		testkit.Missing(b, "haproxy: %v", err)
	}
	dir, entrance, middle := b.TempDir(), listen(b, "127.0.0.1"), listen(b, "127.0.0.1")
	public, key, _ := ed25519.GenerateKey(nil)
	self := &x509.Certificate{Subject: pkix.Name{CommonName: "tunnel"}, NotAfter: time.Now().Add(time.Hour), NotBefore: time.Now().Add(-time.Hour)}
	os.WriteFile(filepath.Join(dir, "pem"), append(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, self, self, public, key))}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})...), 0o600)
	os.WriteFile(filepath.Join(dir, "cfg"), fmt.Appendf(nil, `global
  maxconn 1000
defaults
  timeout connect 1m
  timeout client 1m
  timeout server 1m
listen near
  bind fd@3
  server far %s ssl crt pem ca-file pem verify required
listen far
  bind fd@4 ssl crt pem ca-file pem verify required
  server instance %s
`, middle.Addr(), instance), 0o600)
	cmd := exec.CommandContext(b.Context(), "haproxy", "-db", "-f", "cfg")
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	cmd.ExtraFiles = []*os.File{must(entrance.(*net.TCPListener).File()), must(middle.(*net.TCPListener).File())}
	testkit.Check(b, cmd.Start())
	b.Cleanup(func() { cmd.Wait() })
	return entrance.Addr().String()
}

func echo(c net.Conn, buf []byte) {
	must(c.Write(buf))
	must(io.ReadFull(c, buf))
}

// BenchmarkBetweenNodes gives the same work to two proxies and to a pair of haproxy tunnels, in turns.
func BenchmarkBetweenNodes(b *testing.B) {
	near, far := newNode(b), newNode(b)
	u := far.runs(func(c *net.TCPConn) { copyFromSocket(c, c) })
	setAll(to(u), near, far)
	entrances := []string{near.front.Addr().String(), haproxyPair(b, u.Address)}
	for _, load := range []struct {
		name, unit                         string
		clients, connections, echoes, size int
		worth                              float64 // of one echo, in units
	}{
		{"bulk", "MB/s", 4, 1, 100, 125_000, 0.25},
		{"requests", "requests/s", 16, 1, 300, 200, 1},
		{"connections", "connections/s", 8, 20, 1, 200, 1},
	} {
		b.Run(load.name, func(b *testing.B) {
			var took [2]float64
			for b.Loop() {
				for i, entrance := range entrances {
					var clients sync.WaitGroup
					began := time.Now()
					for range load.clients {
						clients.Go(func() {
							for range load.connections {
								c, buf := must(net.Dial("tcp", entrance)), make([]byte, load.size)
								c.SetDeadline(time.Now().Add(time.Minute))
								for range load.echoes {
									echo(c, buf)
								}
								c.Close()
							}
						})
					}
					clients.Wait()
					took[i] += time.Since(began).Seconds()
				}
			}
			b.ReportMetric(load.worth*float64(b.N*load.clients*load.connections*load.echoes)/took[0], load.unit)
			b.ReportMetric(took[1]/took[0], "of-haproxy")
		})
	}
}
