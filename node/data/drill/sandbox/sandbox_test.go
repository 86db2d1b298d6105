package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// production is what the test has set up outside.
type production struct {
	Dir, Address string
	Hosts        []string
}

func TestMain(m *testing.M) {
	runner.Work("meddle", meddle)
	m.Run()
}

func meddle([]string) error {
	var p production
	if err := errors.Join(json.NewDecoder(os.Stdin).Decode(&p), os.Chdir(p.Dir)); err != nil {
		return err
	}
	for network, address := range map[string]string{"tcp": p.Address, "unix": "socket"} {
		if _, err := net.Dial(network, address); !errors.Is(err, unix.ECONNREFUSED) {
			return errors.Join(fmt.Errorf("%s was not refused", address), err)
		}
	}
	if _, err := os.OpenFile("pipe", os.O_WRONLY|unix.O_NONBLOCK, 0); !errors.Is(err, unix.ENXIO) {
		return errors.Join(errors.New("the pipe has a reader"), err)
	}
	if all, err := net.Interfaces(); err != nil || all[0].Name != "lo" || len(all) > 1 && all[1].Flags&net.FlagUp != 0 {
		return errors.Join(fmt.Errorf("interfaces: %v", all), err)
	}
	for _, host := range p.Hosts {
		if _, err := net.Listen("tcp", net.JoinHostPort(host, "8000")); err != nil {
			return err
		}
	}
	seen, err := os.ReadFile("file")
	return errors.Join(err, os.WriteFile("file", []byte("changed"), 0o600), os.WriteFile("/elsewhere/seen", seen, 0o600))
}

func TestNothingLeadsOut(t *testing.T) {
	t.Parallel()
	if err := Available(); err != nil {
		testkit.Missing(t, "%v", err)
	}
	must := func(err error) {
		t.Helper()
		testkit.Check(t, err)
	}
	dir, shared := t.TempDir(), t.TempDir()
	must(errors.Join(os.WriteFile(filepath.Join(dir, "file"), []byte("orders"), 0o600), unix.Mkfifo(filepath.Join(dir, "pipe"), 0o600)))
	pipe, err := os.OpenFile(filepath.Join(dir, "pipe"), os.O_RDWR, 0)
	must(err)
	defer pipe.Close()
	socket, err := net.Listen("unix", filepath.Join(dir, "socket"))
	must(err)
	defer socket.Close()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer port.Close()
	hosts := []string{"192.0.2.7", "192.0.2.8", "n1.invalid"}
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
		hosts = append(hosts, "2001:db8::7")
	}
	input, err := json.Marshal(production{dir, port.Addr().String(), hosts})
	must(err)

	spec := Spec{Work: "meddle", Timeout: time.Minute, Dir: t.TempDir(), Shared: []Shared{{From: shared, At: "/elsewhere"}}, Hosts: hosts}
	must(Run(t.Context(), spec, strings.NewReader(string(input)), nil))
	for _, path := range []string{filepath.Join(dir, "file"), filepath.Join(shared, "seen")} {
		if text, err := os.ReadFile(path); string(text) != "orders" {
			t.Errorf("%s has %q: %v", path, text, err)
		}
	}
}
