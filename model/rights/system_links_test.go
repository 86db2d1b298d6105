package rights

import "testing"

func TestMountsThroughSystemLinks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		allowed, mounted string
		want             bool
	}{
		{"/lib/modules", "/lib/modules", true}, {"/usr/lib/modules", "/lib/modules/6.1", true}, {"/lib/modules", "/usr/lib/modules", true},
		{"/run/dbus", "/var/run/dbus", true}, {"/var/run/dbus", "/var/run/dbus", true}, {"/etc", "/etc/os-release", true}, {"/", "/var/run", true},
		{"/var", "/var/run/isonomia", false}, {"/var", "/var/lock", false}, {"/lib/modules", "/lib", false}, {"/usr/lib", "/library", false},
	} {
		if why := (Allowed{Paths: []string{c.allowed}}).Refusal(Asked{Mounts: []Mount{{From: c.mounted}}}); (why == "") != c.want {
			t.Errorf("%+v: %q", c, why)
		}
	}
}
