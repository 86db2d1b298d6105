package address

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

// BenchmarkWays compares an address whose connections the kernel leads, and one that is relayed, with a direct connection to the
// instance, and with HAProxy where that is installed. They alternate, so that a busy machine slows all; a ratio of 1 is as fast as direct.
func BenchmarkWays(b *testing.B) {
	bench, relay := newBench(b), newBench(b)
	target := bench.start("v1", 20001)
	bench.set(0, target)
	bench.expect("v1")
	if s := bench.List()[0]; s.Way != Kernel {
		b.Skip(s.Why)
	}
	relay.kernel.err, relay.kernel.retry = errors.New("refused for comparison"), time.Now().Add(time.Hour)
	relay.starts["v1"] = bench.starts["v1"]
	defer delete(relay.starts, "v1")
	if err := relay.Set(Spec{Host: bench.host, Port: 8001, Targets: []Target{target}}); err != nil {
		b.Fatal(err)
	}
	ways := []string{"20001", "8000", "8001"}
	if haproxy(bench, "8002", "20001") {
		ways = append(ways, "8002")
	}
	for i, port := range ways {
		ways[i] = net.JoinHostPort(bench.host, port)
	}
	b.Run("round-trip", func(b *testing.B) {
		clients := map[string]*client{}
		for _, at := range ways {
			clients[at] = bench.dialTo(at)
			_ = clients[at].SetDeadline(time.Time{})
		}
		compare(b, ways, 20, func(at string) { clients[at].ask("who") })
	})
	b.Run("connect", func(b *testing.B) {
		compare(b, ways, 10, func(at string) {
			c := bench.dialTo(at)
			c.ask("who")
			c.Close()
		})
	})
	b.Run("throughput", func(b *testing.B) {
		compare(b, ways, 1, func(at string) {
			c := bench.dialTo(at)
			fmt.Fprintln(c, "send")
			if n, err := io.Copy(io.Discard, c.TCPConn); n != much || err != nil {
				b.Fatal(n, err)
			}
			c.Close()
		})
	})
}

// haproxy runs HAProxy as people would in front of one server, and reports whether it is there.
func haproxy(b *bench, port, to string) bool {
	program, err := exec.LookPath("haproxy")
	if err != nil {
		return false
	}
	file := filepath.Join(b.TempDir(), "haproxy.cfg")
	config := fmt.Sprintf("defaults\n mode tcp\n timeout connect 5s\n timeout client 1h\n timeout server 1h\nlisten web\n bind %s\n server one %s\n",
		net.JoinHostPort(b.host, port), net.JoinHostPort(b.host, to))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		b.Fatal(err)
	}
	cmd := exec.Command(program, "-db", "-f", file)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	b.await("HAProxy", func() string {
		c, err := net.Dial("tcp", net.JoinHostPort(b.host, port))
		if err != nil {
			return err.Error()
		}
		c.Close()
		return ""
	})
	return true
}

// compare reports medians of what times calls of f take, for each way.
func compare(b *testing.B, ways []string, times int, f func(at string)) {
	took := make([][]time.Duration, len(ways))
	for b.Loop() {
		for n := range 3 * 10 {
			for i := range ways {
				if n%2 == 1 { // backwards: who was before costs, too
					i = len(ways) - 1 - i
				}
				began := time.Now()
				for range times {
					f(ways[i])
				}
				took[i] = append(took[i], time.Since(began))
			}
		}
	}
	median := make([]float64, len(ways))
	for i := range took {
		slices.Sort(took[i])
		median[i] = float64(took[i][len(took[i])/2].Nanoseconds()) / float64(times) / 1000
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median[0], "direct-us")
	b.ReportMetric(median[0]/median[1], "kernel-ratio")
	b.ReportMetric(median[0]/median[2], "relay-ratio")
	if len(ways) > 3 {
		b.ReportMetric(median[0]/median[3], "haproxy-ratio")
	}
}
