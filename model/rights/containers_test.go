package rights

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhatANodeAllowsContainers(t *testing.T) {
	t.Parallel()
	flagged := Allowed{Devices: []string{"/dev/ttyUSB0", "/dev/dri/", "/dev/sda"}, HostNetwork: true, Privileged: true}
	withRoot := flagged
	withRoot.Root = true
	for _, c := range []struct {
		allowed   Allowed
		container state.Container
		flag      string // that the refusal names; "": there is none
	}{
		{Allowed{}, state.Container{Devices: TunDevice, NetworkOf: "vpn"}, ""},
		{Allowed{Root: true, Paths: []string{"/dev"}}, state.Container{Devices: "/dev/fuse"}, "--allow-device /dev/fuse"},
		{Allowed{Root: true}, state.Container{Devices: "/dev/sda"}, "--allow-device /dev/sda"},
		{Allowed{Root: true}, state.Container{HostNetwork: true}, "--allow-host-network"},
		{Allowed{Root: true}, state.Container{Privileged: true}, "--allow-privileged"},
		{Allowed{Root: true}, state.Container{NoSeccomp: true}, "--allow-privileged"},
		{flagged, state.Container{Devices: "/dev/dri\n/dev/dri/card0\n/dev/ttyUSB0:/dev/x:r", HostNetwork: true, Privileged: true}, ""},
		{flagged, state.Container{Devices: "/dev/ttyUSB01"}, "--allow-device /dev/ttyUSB01"},
		{flagged, state.Container{Devices: "/dev/dri/../fuse:/dev/net/tun"}, "--allow-device /dev/fuse"},
		{flagged, state.Container{Devices: "/dev/sda"}, "--allow-root"},
		{withRoot, state.Container{Devices: "/dev/sda"}, ""},
	} {
		attributes := map[string]string{}
		c.allowed.Announce(attributes)
		for _, allowed := range []Allowed{c.allowed, Announced(attributes)} {
			checkRefusal(t, allowed, Of(state.Spec{Launch: state.Launch{Container: c.container}}), c.flag)
		}
	}
	if old := Announced(nil); old.HostNetwork || old.Privileged || len(old.Devices) > 0 {
		t.Errorf("a node that announces nothing allows %+v", old)
	}
	for _, name := range []string{"/dev", "/dev/", "dri", "/dev/tty*", "/dev/shm/link", "/srv/link"} {
		if (Allowed{Devices: []string{name}}).Check() == nil {
			t.Errorf("--allow-device takes %q", name)
		}
	}
}

func TestParseDevice(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"/dev/dri/":          "/dev/dri:/dev/dri:rw",
		"/dev/a:r":           "/dev/a:/dev/a:r",
		"/dev/a:/dev/b:rwm":  "/dev/a:/dev/b:rw",
		"/dev/a:/dev/b:x":    "",
		"/dev/a:/dev":        "",
		"/dev/a:/b:/c":       "",
		"/dev/../etc/shadow": "",
		"":                   "",
	} {
		if d, ok := ParseDevice(text); ok != (want != "") || ok && d.String() != want {
			t.Errorf("%q is %v, %v; want %q", text, d, ok, want)
		}
	}
}
