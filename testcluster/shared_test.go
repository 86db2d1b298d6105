//go:build linux

package testcluster

import (
	"bufio"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// askOn makes a request on a connection, and leaves that open.
func askOn(conn net.Conn) error {
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, "GET /who HTTP/1.1\r\nHost: web\r\n\r\n"); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func TestSharedPortBehavesLikeTCP_Long(t *testing.T) {
	c := real(t, 2)
	via, far := c.Node(0), c.Node(1)
	m := Model{Services: []Service{{Name: "web", Port: "shared", Exclusive: true, Pin: []string{far.Name}}}}
	deployed(t, via.Deploy(m))
	address := net.JoinHostPort(via.Address().String(), "3000")
	dial := func() net.Conn {
		conn, err := via.DialContext(t.Context(), "tcp", address)
		succeeded(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	answers := func(when string, conn net.Conn) {
		if err := askOn(conn); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}

	deployed(t, via.Deploy(m.WithVersion("2", "web"), "--no-wait"))
	Await(t, "the upgrade", smokeTimeout, func() error {
		conn := dial()
		answers("during a restart", conn)
		conn.Close()
		if s, err := via.Status(); err != nil || !s.Settled {
			return errors.Join(err, errors.New(phases(s)))
		}
		return nil
	})

	kept := dial()
	answers("at first", kept)
	c.Cut(via, far)
	Await(t, "the instance to be lost", smokeTimeout, func() error {
		if s, err := via.Status(); err != nil || !strings.Contains(phases(s), "lost") {
			return errors.Join(err, errors.New(phases(s)))
		}
		return nil
	})
	waiting := dial()
	c.Heal()
	answers("opened before a blip", kept)
	answers("opened during a blip", waiting)

	far.KillAgent()
	kept = dial() // without that agent it cannot take the mesh
	answers("opened without the instance's agent", kept)
	via.KillAgent()
	answers("opened before the other agent was killed", kept)
	answers("opened without agents", dial())
	via.Launch()
	far.Start()
	c.AwaitSettled(smokeTimeout, 2)
}

func TestPackageOverASlowLine_Long(t *testing.T) {
	c := real(t, 3)
	c.AwaitVoters(3)
	leader := c.WaitLeader()
	m := Model{Services: []Service{{Name: "web", Pin: []string{leader.Name}}}}
	deployed(t, leader.Deploy(m))
	c.ShapeAll(Path{Mbit: 2, Queue: 10 * time.Second})
	ballast := make([]byte, 2<<20)
	rand.Read(ballast)
	dir := m.Write(t)
	packages, _ := filepath.Glob(filepath.Join(dir, "package*"))
	succeeded(t, os.WriteFile(filepath.Join(packages[0], "ballast"), ballast, 0o644))
	r := leader.DeployDir(dir)
	deployed(t, r)
	if !strings.Contains(r.Stdout+r.Stderr, "copying a package to ") {
		t.Errorf("no progress was shown:\n%s", r.Stdout)
	}
	if now := c.WaitLeader(); now != leader {
		t.Errorf("%s leads instead of %s", now.Name, leader.Name)
	}
	events := cli(t, leader, "events", "--json", "--tail", "-1")
	if deployed(t, events); strings.Contains(events.Stdout, `"kind":"down"`) {
		t.Errorf("a node was taken for dead:\n%s", events.Stdout)
	}
	c.ShapeAll(Path{})
}
