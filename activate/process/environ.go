package process

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

const tempName = "tmp" // of TMPDIR in the run directory

func tempDir(in activate.Instance) string { return filepath.Join(in.RunDir, tempName) }

// environ returns the sorted environment of the instance, without the keeper's mark. notify is the path of its notify socket, or "".
func environ(in activate.Instance, id identity, notify string) ([]string, error) {
	env := map[string]string{
		"PATH": defaultPath, "HOME": id.home, "USER": id.name, "LANG": "C.UTF-8",
		"TMPDIR": tempDir(in),
	}
	bypassNSCD(env, in, id)
	trustIngress(env, in)
	for name, v := range in.Spec.Env {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.ContainsRune(v, 0) || !utf8.ValidString(v) {
			return nil, fmt.Errorf("environment variable %q: the name or the value is not valid in a program's environment", name)
		}
		env[name] = v
	}
	for _, name := range slices.Backward(strings.Fields(in.Spec.Launch.Path)) {
		env["PATH"] = filepath.Join(in.Uses[name], "bin") + ":" + env["PATH"]
	}
	env["STATE_DIRECTORY"] = in.StateDir
	env["ISONOMIA_SERVICE"] = in.Service
	env["ISONOMIA_NODE"] = in.Node
	env["ISONOMIA_EPOCH"] = strconv.FormatUint(in.Epoch, 10)
	if len(in.Secrets) > 0 {
		env["CREDENTIALS_DIRECTORY"] = in.CredentialsDir()
	}
	delete(env, "ISONOMIA_INSTANCE")
	delete(env, "NOTIFY_SOCKET")
	if notify != "" {
		env["NOTIFY_SOCKET"] = notify
		if in.Spec.Watchdog > 0 {
			env["WATCHDOG_USEC"] = strconv.FormatInt(in.Spec.Watchdog.Microseconds(), 10)
		}
	}
	list := make([]string, 0, len(env))
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list, nil
}

// trustIngress has gunicorn and uvicorn believe X-Forwarded-Proto. By default they do so only from the loopback address, and the
// ingress connects from the node's.
func trustIngress(env map[string]string, in activate.Instance) {
	host, err := netip.ParseAddr(in.Spec.Host)
	if err != nil || !in.Spec.Published { // gunicorn refuses a name
		return
	}
	if usesNetworkGateway(in) && (!host.Is4() || !host.IsGlobalUnicast()) {
		host = routing.GatewayAddress
	}
	sources := []string{"127.0.0.1", "::1", host.String()}
	if host.Is4() { // as a dual-stack socket shows it
		sources = append(sources, "::ffff:"+host.String())
	}
	env["FORWARDED_ALLOW_IPS"] = strings.Join(sources, ",")
}

// lookup returns the value of name in an environment.
func lookup(env []string, name string) string {
	for _, e := range env {
		if v, ok := strings.CutPrefix(e, name+"="); ok {
			return v
		}
	}
	return ""
}
