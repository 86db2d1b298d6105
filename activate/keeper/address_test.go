package keeper

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// serve is a service that says its id to whoever connects, and waits for the other side to end.
func serve(at string) {
	l, err := net.Listen("tcp", at)
	if err != nil {
		panic(err)
	}
	_, id, _ := strings.Cut(os.Getenv(markName), ":")
	for {
		c, err := l.Accept()
		if err != nil {
			panic(err)
		}
		go func() {
			defer c.Close()
			fmt.Fprint(c, id)
			_, _ = io.Copy(io.Discard, c)
		}()
	}
}

var hostsTaken atomic.Int32

// ownHost is a loopback address that no other test has.
func ownHost() string {
	n := int(hostsTaken.Add(1)) + 100*os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 128+n>>16&0x7f, n>>8&0xff, n&0xff)
}

// server is the spec of a service that listens on an instance port.
func (b *bench) server(id, host string, port int) Spec {
	s := b.sh(id, "")
	s.Argv = []string{"/proc/self/exe", "serve", net.JoinHostPort(host, fmt.Sprint(port))}
	if exe, err := os.Executable(); err == nil {
		s.Argv[0] = exe
	}
	s.Env = append(s.Env, "GODEBUG=multipathtcp=0")
	s.Ports = map[string]int{"http": port}
	return s
}

// hear connects to an address and returns the connection and who answered.
func (b *bench) hear(at string) (net.Conn, string) {
	b.Helper()
	c, err := net.DialTimeout("tcp", at, 10*time.Second)
	if err != nil {
		b.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	buf := make([]byte, 100)
	n, err := c.Read(buf)
	if err != nil {
		b.Fatal(err)
	}
	return c, string(buf[:n])
}

func TestAddressStaysWhileInstancesAndAgentsChange(t *testing.T) {
	inEachMode(t, func(b *bench) {
		host := ownHost()
		at := net.JoinHostPort(host, "8000")
		set := func(targets ...Target) {
			b.Helper()
			if err := b.SetAddress(b.Context(), Address{Host: host, Port: 8000, Targets: targets}); err != nil {
				b.Fatal(err)
			}
		}
		set()
		early := make(chan string)
		go func() {
			c, err := net.Dial("tcp", at)
			if err != nil {
				early <- err.Error()
				return
			}
			defer c.Close()
			s := make([]byte, 2)
			_, err = io.ReadFull(c, s)
			early <- fmt.Sprint(string(s), err)
		}()
		b.await("held", func() string {
			if list, err := b.Addresses(b.Context()); err != nil || len(list) != 1 || list[0].Held != 1 {
				return fmt.Sprint(list, err)
			}
			return ""
		})
		b.start(b.server("v1", host, 20001))
		set(Target{ID: "v1", Port: 20001})
		if got := <-early; got != "v1<nil>" {
			b.Fatalf("the held connection got %q", got)
		}
		b.start(b.server("v2", host, 20002))
		b.Client.Close() // the agent goes; its successor finds all as it was
		b.await("v2 listens", func() string {
			c, err := net.Dial("tcp", net.JoinHostPort(host, "20002"))
			if err != nil {
				return err.Error()
			}
			c.Close()
			return ""
		})
		list, err := b.List(b.Context())
		if err != nil || len(list) != 2 || !maps.Equal(list[1].Ports, map[string]int{"http": 20002}) {
			b.Fatalf("%+v, %v", list, err)
		}
		old, who := b.hear(at)
		defer old.Close()
		if who != "v1" {
			b.Fatalf("%s answered", who)
		}
		set(Target{ID: "v2", Port: 20002}, Target{ID: "v1", Port: 20001})
		c, who := b.hear(at)
		defer c.Close()
		if who != "v2" {
			b.Fatalf("%s answered after the change", who)
		}
		b.await("v1 has one connection", func() string {
			if n, err := b.Connections(b.Context(), "v1"); err != nil || n != 1 {
				return fmt.Sprint(n, err)
			}
			return ""
		})
		if err := b.Stop(b.Context(), "v2", 0); err != nil {
			b.Fatal(err)
		}
		b.exited("v2")
		c, who = b.hear(at)
		defer c.Close()
		if who != "v1" {
			b.Fatalf("%s answered when v2 was dead", who)
		}
		if err := b.DropAddress(b.Context(), host, 8000); err != nil {
			b.Fatal(err)
		}
		if _, err := net.Dial("tcp", at); !errors.Is(err, syscall.ECONNREFUSED) {
			b.Fatalf("dropped, but %v", err)
		}
	})
}

func TestErrorsOfAddresses(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	l, err := net.Listen("tcp", ownHost()+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	at := l.Addr().(*net.TCPAddr)
	err = b.SetAddress(t.Context(), Address{Host: at.IP.String(), Port: at.Port})
	if !errors.Is(err, ErrAddressTaken) || !strings.Contains(err.Error(), fmt.Sprintf("pid %d", os.Getpid())) {
		t.Errorf("taken: %v", err)
	}
	if err := b.SetAddress(t.Context(), Address{Host: at.IP.String()}); !errors.Is(err, ErrBadRequest) {
		t.Errorf("no port: %v", err)
	}
	if _, err := b.Connections(t.Context(), "nobody"); !errors.Is(err, ErrUnknownID) {
		t.Errorf("connections of nobody: %v", err)
	}
}

// Addresses end with their keeper, and leave nothing behind that would be in the way of the next one.
func TestAddressesAreSetAnewAfterAKeepersDeath(t *testing.T) {
	inEachMode(t, func(b *bench) {
		host := ownHost()
		for round := range 2 {
			id := fmt.Sprint("v", round)
			b.start(b.server(id, host, 20001))
			err := b.SetAddress(b.Context(), Address{Host: host, Port: 8000, Targets: []Target{{ID: id, Port: 20001}}})
			if err != nil {
				b.Fatal(err)
			}
			for range 2 { // relayed, and led by the kernel where that is possible
				c, who := b.hear(net.JoinHostPort(host, "8000"))
				defer c.Close() // not before: the dead instance's side of it is still there
				if who != id {
					b.Fatalf("%s answered, not %s", who, id)
				}
			}
			if round == 0 {
				kill9(b, b.PID())
				b.ensure().Close()
				if list, err := b.Addresses(b.Context()); err != nil || len(list) != 0 {
					b.Fatalf("%+v, %v", list, err)
				}
			}
		}
	})
}
