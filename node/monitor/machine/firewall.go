package machine

import (
	"bytes"
	"context"
	"regexp"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// firewallProbes are read-only commands, each with a pattern for its output if the firewall blocks incoming connections.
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
func ActiveFirewall(ctx context.Context) string { return activeFirewall(ctx, nil) }

// activeFirewall is ActiveFirewall with an optional hook that enters another namespace first, as in runner.Command.Enter.
func activeFirewall(ctx context.Context, enter func() error) string {
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	for _, probe := range firewallProbes {
		c := runner.Command{Program: probe.program, Dirs: []string{"/usr/sbin"}, Args: probe.args, Env: []string{"LC_ALL=C"}, Timeout: doctor.Timeout, Enter: enter}
		var out bytes.Buffer
		c.Stdout = &out
		if runner.Run(ctx, c) == nil && probe.active.Match(out.Bytes()) {
			return probe.firewall
		}
	}
	return ""
}
