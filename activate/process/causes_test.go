package process

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestListensElsewhere(t *testing.T) {
	t.Parallel()
	spec := activate.Spec{Host: "10.0.0.1", Ports: map[string]int{"http": 8000}}
	for listens, want := range map[string]string{
		"":                            "",
		"10.0.0.1:8000":               "",
		"0.0.0.0:8000":                "",
		"[::]:8000 127.0.0.1:9000":    "",
		"[::1]:8000":                  "the program listens on [::1]:8000 only: configure it to listen on self.host, or on all addresses",
		"127.0.0.1:8000 0.0.0.0:9000": "the program listens on 127.0.0.1:8000 only: configure it to listen on self.host, or on all addresses",
		"0.0.0.0:3000":                "the program listens on 0.0.0.0:3000 instead: configure it to listen on self.port.http",
	} {
		var found []netip.AddrPort
		for _, a := range strings.Fields(listens) {
			found = append(found, netip.MustParseAddrPort(a))
		}
		if got := listensElsewhere(spec, found); got != want {
			t.Errorf("%q: %q, want %q", listens, got, want)
		}
	}
}

// TestCausesAreNamed starts what people try first, and cannot work.
func TestCausesAreNamed(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.write("no-interpreter", "#!/opt/none/python3 -u\n")
	r.write("from-windows", "#!/bin/sh\r\nexit 0\r\n")
	r.write("daemon", "#!/bin/sh\n(trap '' HUP; exec sleep 1000) &\n")
	elsewhere := r.server("serve")
	elsewhere.Service, elsewhere.ID = "elsewhere", "elsewhere"
	elsewhere.Spec.Ports = map[string]int{"http": freePort()}
	elsewhere.Spec.StartDeadline = 500 * time.Millisecond
	silent := r.sh("silent", "exec sleep 1000")
	silent.Spec.Ports, silent.Spec.StartDeadline = map[string]int{"http": freePort()}, 500*time.Millisecond
	for _, c := range []struct {
		in   activate.Instance
		want string
	}{
		{r.instance("a", r.dir+"/no-interpreter"), "/opt/none/python3, is not on this node"},
		{r.instance("b", r.dir+"/from-windows"), "carriage return"},
		{r.instance("c", r.dir+"/daemon"), "as a daemon does"},
		{r.sh("d", "cat"), "its standard input is empty"},
		{r.sh("e", "echo 'open app.log: Permission denied'; exit 1"), "$STATE_DIRECTORY"},
		{silent, "start_deadline"},
		{elsewhere, "instead: configure it to listen on self.port.http"},
	} {
		c.in.Spec.Grace = time.Second
		err := r.Start(t.Context(), c.in)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.in.Service, err, c.want)
		}
	}
}

// TestMoreTimeToStart: who says that it needs more time is waited for; who stops saying so is not.
func TestMoreTimeToStart(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for mode, ready := range map[string]bool{"converts": true, "converts-for-ever": false} {
		in := r.instance(mode, "/proc/self/exe", mode, r.dir)
		in.Spec.StartDeadline = 300 * time.Millisecond
		err := r.Start(t.Context(), in)
		var late *activate.NotReadyError
		if ready && err != nil || !ready && !errors.As(err, &late) {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

// TestKnownNumber: what is said of a port names the number that the model has, not the one that stands for it on this node.
func TestKnownNumber(t *testing.T) {
	t.Parallel()
	in := activate.Instance{Service: "web", Spec: activate.Spec{Host: ownHost(), Ports: map[string]int{"http": freePort()}, Launch: state.Launch{Own: "http=80"}}}
	for want, health := range map[string]*activate.Health{"port 80 (http): ": nil, "GET http://" + ownHost() + ":80/well: ": {HTTP: "/well"}} {
		in.Spec.Health = health
		r, err := newReadiness(in)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.probeOnce(t.Context()); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%v, not %s", err, want)
		}
	}
}
