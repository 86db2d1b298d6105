package process

import (
	"os"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const nscdSocket = "/var/run/nscd/socket"

// systemForHostsFile returns the system whose service names go into the instance's /etc/hosts, or "" if it uses the machine's file. An own file needs a
// mount namespace, which is not created just for that if the program may change the machine's mounts or hosts file.
func systemForHostsFile(in activate.Instance, id identity) string {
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
	if in.Spec.Launch.Image || systemForHostsFile(in, id) == "" {
		return
	}
	if _, err := os.Stat(nscdSocket); err == nil {
		conf, _ := os.ReadFile("/etc/resolv.conf") // glibc also tolerates a missing resolv.conf or host name
		hostname, _ := os.Hostname()
		env["LOCALDOMAIN"] = hosts.SearchDomains(string(conf), hostname)
	}
}
