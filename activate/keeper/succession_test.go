package keeper

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

// newProgram copies this one: another release, as far as the keeper sees.
func (b *bench) newProgram(name string) string {
	b.Helper()
	exe, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	from, err := os.Open(exe)
	if err != nil {
		b.Fatal(err)
	}
	defer from.Close()
	path := filepath.Join(b.dir, name)
	to, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o755)
	if err == nil {
		_, err = io.Copy(to, from)
	}
	if err == nil {
		err = to.Close()
	}
	if err != nil {
		b.Fatal(err)
	}
	return path
}

// TestKeeperIsReplacedInPlace: twice, for the second successor did not fork the children itself.
func TestKeeperIsReplacedInPlace(t *testing.T) {
	inEachMode(t, func(b *bench) {
		host := ownHost()
		talker := b.start(b.sh("talker", `printf "first half, "; while [ ! -e go ]; do sleep 0.01; done; echo second half; while [ ! -e end ]; do sleep 0.01; done; exit 7`))
		server := b.start(b.server("server", host, 20001))
		b.start(b.sh("done", "exit 3"))
		b.exited("done")
		if err := b.SetAddress(b.Context(), Address{Host: host, Port: 8000, Targets: []Target{{ID: "server", Port: 20001}}}); err != nil {
			b.Fatal(err)
		}
		b.await("the server listens", func() string {
			if list, err := b.Addresses(b.Context()); err != nil || list[0].Leading != "server" {
				return fmt.Sprint(list, err)
			}
			return ""
		})
		open, _ := b.hear(net.JoinHostPort(host, "8000"))
		defer open.Close()
		kernel := b.ways() == "kernel"
		if !kernel { // its connections are the keeper's
			open.Close()
		}
		var asked, failed atomic.Int32
		stop, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			for kernel {
				select {
				case <-stop:
					return
				default:
				}
				asked.Add(1)
				c, err := net.DialTimeout("tcp", net.JoinHostPort(host, "8000"), 5*time.Second)
				if err == nil {
					_ = c.SetDeadline(time.Now().Add(5 * time.Second))
					_, err = io.ReadFull(c, make([]byte, 6))
					c.Close()
				}
				if err != nil {
					b.Logf("a client: %v", err)
					failed.Add(1)
				}
			}
		}()
		if err := b.Arm(b.Context(), b.server("zz", host, 20002)); err != nil {
			b.Fatal(err)
		}
		boot, pid := b.Boot(), b.PID()
		for _, name := range []string{"second", "third"} {
			program := b.newProgram(name)
			if !b.Outdated(program) {
				b.Fatalf("the keeper runs %s already", name)
			}
			b.await("replaced", func() string {
				if err := b.Replace(b.Context(), program); err != nil {
					return err.Error()
				}
				return ""
			})
			if b.Outdated(program) || b.Boot() != boot || b.PID() != pid {
				b.Fatalf("outdated %t, life %s after %s, pid %d after %d", b.Outdated(program), b.Boot(), boot, b.PID(), pid)
			}
		}
		close(stop)
		<-stopped
		b.Logf("%d connections, %d failed", asked.Load(), failed.Load())
		if failed.Load() > 0 || kernel && asked.Load() == 0 {
			b.Errorf("%d of %d clients failed", failed.Load(), asked.Load())
		}
		list, err := b.List(b.Context())
		if err != nil || len(list) != 4 || list[3].State != Armed || list[0].ID != "done" || list[0].Exit == nil || list[0].Exit.Code != 3 || list[1].PID != server.PID || list[2].PID != talker.PID {
			b.Fatalf("%+v, %v", list, err)
		}
		if err := b.SetAddress(b.Context(), Address{Host: host, Port: 8001, Targets: []Target{{ID: "zz", Port: 20002}}}); err != nil {
			b.Fatal(err)
		}
		if woken, who := b.hear(net.JoinHostPort(host, "8001")); who != "zz" {
			b.Errorf("%q answers in the place of what was armed", who)
		} else {
			woken.Close()
		}
		if kernel {
			_ = open.SetDeadline(time.Now().Add(time.Minute)) // that of hear has passed on an emulated machine
			if _, err := open.Write([]byte("still there?")); err != nil {
				b.Errorf("a connection that was open: %v", err)
			}
		}
		for _, name := range []string{"go", "end"} {
			if err := os.WriteFile(filepath.Join(b.dir, name), nil, 0o600); err != nil {
				b.Fatal(err)
			}
		}
		if st := b.exited("talker"); st.Exit == nil || st.Exit.Code != 7 {
			b.Errorf("the exit status came to nobody: %+v", st)
		}
		var got []string // a half is written by itself after a second
		for l, err := range logs.Whole(logs.Read(b.Context(), b.dir, "talker", 0), false) {
			if err != nil {
				b.Fatal(err)
			} else if l.Stream == 'o' {
				got = append(got, l.Text)
			}
		}
		if !slices.Equal(got, []string{"first half, second half"}) {
			b.Errorf("stdout %q", got)
		}
		if err := syscall.Kill(server.PID, 0); err != nil {
			b.Errorf("the server: %v", err)
		}
	})
}

// ways is how the one address of a keeper leads to its instance.
func (b *bench) ways() string {
	b.Helper()
	list, err := b.Addresses(b.Context())
	if err != nil || len(list) != 1 {
		b.Fatal(list, err)
	}
	return string(list[0].Way)
}

func TestKeeperRefusesABadSuccessor(t *testing.T) {
	inEachMode(t, func(b *bench) {
		st := b.start(b.sh("a", "exec sleep 1000"))
		script := filepath.Join(b.dir, "old-release")
		if err := os.WriteFile(script, []byte("#!/bin/sh\nexit 2\n"), 0o755); err != nil {
			b.Fatal(err)
		}
		for program, want := range map[string]string{script: "cannot take over", "/no/such/program": "no such file", "relative": "bad request"} {
			if err := b.Replace(b.Context(), program); err == nil || !strings.Contains(err.Error(), want) {
				b.Errorf("%s: %v", program, err)
			}
		}
		if list, err := b.List(b.Context()); err != nil || len(list) != 1 || list[0].PID != st.PID || list[0].State != Running {
			b.Errorf("%+v, %v", list, err)
		}
	})
}
