//go:build linux

package testcluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// tap returns the IPv4 packets between two nodes while something happens.
func tap(t *testing.T, at, other *Node, during func()) (packets [][]byte) {
	t.Helper()
	h, err := at.machine.running()
	succeeded(t, err)
	var fd int
	if err := inside(h.pid, []space{spaceNet}, func() (err error) {
		all := binary.NativeEndian.Uint16([]byte{0, syscall.ETH_P_ALL})
		fd, err = syscall.Socket(syscall.AF_PACKET, syscall.SOCK_DGRAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, int(all))
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_RCVBUFFORCE, 32<<20)
	during()
	for buf := make([]byte, 1<<16); ; {
		n, err := syscall.Read(fd, buf)
		if err != nil {
			return packets
		}
		if n > 20 && bytes.Contains(buf[12:20], other.Address().AsSlice()) {
			packets = append(packets, bytes.Clone(buf[:n]))
		}
	}
}

func TestTrafficBetweenNodes_Long(t *testing.T) {
	c := real(t, 2, WithoutRule("start-order")) // web gives db one second, most of which it takes to find TCP blocked
	near, far := c.Node(0), c.Node(1)
	configureNetwork(t, far, fmt.Sprintf("nft 'table ip wall { chain in { type filter hook input priority 0; ip saddr %s ip protocol tcp drop; }; }'", near.Address()))
	deployed(t, near.Deploy(Model{Services: []Service{
		{Name: "db", Port: "5000", Pin: []string{far.Name}},
		{Name: "cache", Port: "shared", Pin: []string{far.Name}},
		{Name: "web", Port: "5001", Pin: []string{near.Name}, DependsOn: []string{"db"}},
	}}))
	readable := func(on *Node, path string) bool {
		t.Helper()
		packets := tap(t, near, far, func() {
			Await(t, path, smokeTimeout, func() error {
				resp, err := near.HTTP(time.Minute).Get("http://" + on.Address().String() + path)
				if err != nil {
					return err
				}
				if resp.Body.Close(); resp.StatusCode != http.StatusOK {
					return errors.New(resp.Status)
				}
				return nil
			})
		})
		return slices.ContainsFunc(packets, func(p []byte) bool { return bytes.Contains(p, []byte("HTTP/1.")) })
	}
	call := fmt.Sprintf(":5001/call?%s:5000/from/%s", far.Address(), near.Address()) // db checks its client's address
	if readable(near, call) || readable(near, ":3000/who") {
		t.Error("plain text with only UDP open")
	}

	configureNetwork(t, far, "nft delete table ip wall")
	if !readable(far, ":5000/who") {
		t.Fatal("the tap does not see a direct request")
	}
	far.KillAgent()
	near.StopGracefully()
	if readable(near, call) || readable(near, ":3000/who") {
		t.Error("plain text without agents")
	}
	near.Launch()
	far.Start()
	c.AwaitSettled(smokeTimeout, 1)
}

// proxyMB returns the resident memory of a node's proxy.
func proxyMB(b *testing.B, n *Node) float64 {
	w, err := n.World()
	h, err2 := n.machine.running()
	i := slices.IndexFunc(w.Processes, func(p Process) bool { return len(p.Args) > 1 && p.Args[1] == "proxy" })
	if err != nil || err2 != nil || i < 0 {
		b.Fatal("no proxy: ", err, err2)
	}
	statm, err := os.ReadFile(fmt.Sprintf("/proc/%d/root/proc/%d/statm", h.pid, w.Processes[i].PID))
	succeeded(b, err)
	pages, _ := strconv.Atoi(strings.Fields(string(statm))[1])
	return float64(pages*os.Getpagesize()) / 1e6
}

// BenchmarkIdleConnections reports the memory of two proxies with 10,000 connections between them, each of which has carried 20 kB
// both ways. If the limit of descriptors allows fewer, their cost is scaled up.
func BenchmarkIdleConnections(b *testing.B) {
	const aim = 10_000
	c := Start(b, 2)
	near := c.Node(0)
	succeeded(b, near.Deploy(Model{Services: []Service{{Name: "web", Port: "shared", Pin: []string{c.Node(1).Name}}}}).Failure())
	line := append(make([]byte, 20_000), '\n')
	open := func(count int) {
		for range count {
			conn, err := near.DialContext(b.Context(), "tcp", net.JoinHostPort(near.Address().String(), "3000"))
			succeeded(b, err)
			b.Cleanup(func() { conn.Close() })
			fmt.Fprintf(conn, "GET /stay HTTP/1.1\r\nHost: web\r\n\r\n%s", line)
			if _, err := io.CopyN(io.Discard, conn, int64(len(line))); err != nil {
				b.Fatal(err)
			}
		}
	}
	var limit syscall.Rlimit
	syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	count := int(min(aim, limit.Cur/7))
	first := count / 10
	open(first)
	before := []float64{proxyMB(b, near), proxyMB(b, c.Node(1))}
	open(count - first)
	for i, unit := range []string{"sender-MB", "receiver-MB"} {
		b.ReportMetric(before[i]+(proxyMB(b, c.Node(i))-before[i])*float64(aim-first)/float64(count-first), unit)
	}
	b.ReportMetric(float64(count), "opened")
}
