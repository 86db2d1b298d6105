package keeper

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// standInProxy tells each client its pid. It drains for ever, and fails at once while the file "broken" exists.
func standInProxy(dir string) {
	if _, err := os.Stat(filepath.Join(dir, "broken")); err == nil {
		os.Exit(3)
	}
	_ = os.NewFile(handoff.ControlFD, "control").Close() // else it seems to hang
	channel, _ := handoff.Open(handoff.ChannelFD)
	held := map[string]handoff.Socket{}
	for s, err := handoff.Receive(channel); err == nil; s, err = handoff.Receive(channel) {
		held[s.Name].Close()
		if held[s.Name] = s; s.TCP == nil {
			continue
		}
		go func() {
			for c, err := s.TCP.Accept(); err == nil; c, err = s.TCP.Accept() {
				_, _ = io.WriteString(c, fmt.Sprintln(os.Getpid()))
				c.Close()
			}
		}()
	}
	for _, s := range held {
		s.Close()
	}
	time.Sleep(time.Hour)
}

func TestProxyRunsOnDemand(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	must := func(err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	dial := func(address string) net.Conn {
		c, err := net.Dial("tcp", address)
		must(err)
		return c
	}
	servedBy := func(c net.Conn) (pid int) {
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		_, err := fmt.Fscan(c, &pid)
		must(err)
		return pid
	}
	must(os.Mkdir(handoff.Dir(b.dir), 0o700))
	stranger, err := net.Listen("tcp", ownHost()+":0")
	must(err)
	taken := stranger.Addr().(*net.TCPAddr)
	sockets := map[string]ProxySocket{"front": {TCP: true, UDP: true, Loopback: true}, "web": {Host: taken.IP.String(), Port: taken.Port, TCP: true}}
	st, err := b.SetProxy(t.Context(), sockets)
	if must(err); st.PID != 0 || !strings.Contains(st.Failed["web"], "in use") {
		t.Fatalf("before the first client: %+v", st)
	}
	front := strings.Replace(st.Listening["front"], "0.0.0.0", "127.128.0.1", 1)
	first := servedBy(dial(front))

	stranger.Close()
	b.await("the freed port", func() string {
		st, err = b.SetProxy(t.Context(), sockets)
		must(err)
		return st.Failed["web"]
	})
	if pid := servedBy(dial(taken.String())); pid != first {
		t.Errorf("a further socket is served by %d, not by %d", pid, first)
	}

	broken := filepath.Join(b.dir, "broken")
	must(os.WriteFile(broken, nil, 0o600))
	kill9(t, first)
	b.await("its end", func() string { return alive(first) })
	waiting := dial(front)
	b.await("three crashes", func() string {
		if st, err = b.Proxy(t.Context()); st.Crashes < 3 {
			return fmt.Sprint(st, err)
		}
		return ""
	})
	must(os.Remove(broken))
	second := servedBy(waiting)

	must(b.Replace(t.Context(), b.newProgram("later")))
	third := second
	b.await("the proxy of the new program", func() string {
		if third = servedBy(dial(front)); third == second {
			return "the old one answers"
		}
		return ""
	})
	if controls := handoff.Controls(b.dir); alive(second) == "" || len(controls) != 2 {
		t.Errorf("the old proxy does not drain beside the new one: %q", controls)
	}

	must(b.Shutdown(t.Context(), 0))
	b.await("the end of both", func() string { return alive(second) + alive(third) + strings.Join(handoff.Controls(b.dir), " ") })
}

func TestOnlyASilentProxyHangs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := net.Listen("unix", filepath.Join(dir, "silent"))
	testkit.Check(t, err)
	defer l.Close()
	for control, limit := range map[string]time.Duration{"silent": time.Minute, "missing": 50 * time.Millisecond} {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		if hangs := awaitProxyHang(ctx, dir, control, time.Millisecond); hangs != (control == "silent") {
			t.Errorf("with a %s socket, it hangs: %t", control, hangs)
		}
		cancel()
	}
}
