package process

import (
	"os"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/net/hosts"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const nscdSocket = "/var/run/nscd/socket"

// namesOf returns the system whose names are in the instance's /etc/hosts; "": it has the machine's file. Names need a mount
// namespace. A program that may mount for the machine, or edit its hosts file, gets none for their sake alone.
func namesOf(in activate.Instance, id identity) string {
	l := in.Spec.Launch
	switch {
	case id.user == nil:
		return ""
	case l.Image || l.Tmp == state.TmpPrivate:
		return in.System
	case id.user.UID == 0 || slices.Contains(strings.Fields(l.Capabilities), "SYS_ADMIN"):
		return ""
	}
	return in.System
}

// bypassNSCD keeps glibc from asking nscd for hosts, which would answer from the machine's file. glibc does not ask while
// LOCALDOMAIN is set. Hiding the socket would also take away the users that only nscd knows.
func bypassNSCD(env map[string]string, in activate.Instance, id identity) {
	if in.Spec.Launch.Image || namesOf(in, id) == "" {
		return
	}
	if _, err := os.Stat(nscdSocket); err == nil {
		conf, _ := os.ReadFile("/etc/resolv.conf") // glibc does without both
		hostname, _ := os.Hostname()
		env["LOCALDOMAIN"] = hosts.SearchDomains(string(conf), hostname)
	}
}
