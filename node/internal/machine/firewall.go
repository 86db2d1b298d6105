package machine

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"github.com/isonomia-mesh/isonomia/internal/doctor"
)

// firewallProbes are commands that change nothing, each with what it prints if the firewall keeps strangers from the machine's ports.
var firewallProbes = []struct {
	firewall, program string
	args              []string
	active            *regexp.Regexp
}{
	{"ufw", "ufw", []string{"status"}, regexp.MustCompile(`(?m)^Status: active`)},
	{"firewalld", "firewall-cmd", []string{"--state"}, regexp.MustCompile(`(?m)^running`)},
	{"iptables", "iptables", []string{"-S", "INPUT"}, regexp.MustCompile(`(?m)^-P INPUT DROP|^-A INPUT -j (DROP|REJECT)`)},
	{"nftables", "nft", []string{"--stateless", "--terse", "list", "ruleset"},
		regexp.MustCompile(`hook input [^\n]*(policy drop|(\n\t\t[^\n]*)*\n\t\t(counter )?(drop|reject))`)},
}

// ActiveFirewall returns the name of a firewall that drops incoming connections by default, or "". Only root can see most firewalls.
func ActiveFirewall(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	for _, probe := range firewallProbes {
		program, err := exec.LookPath(probe.program)
		if err != nil {
			program = filepath.Join("/usr/sbin", probe.program)
		}
		cmd := exec.CommandContext(ctx, program, probe.args...)
		cmd.Env = append(os.Environ(), "LC_ALL=C")
		if out, err := cmd.Output(); err == nil && probe.active.Match(out) {
			return probe.firewall
		}
	}
	return ""
}
