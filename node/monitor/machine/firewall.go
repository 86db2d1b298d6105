package machine

import (
	"bytes"
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// firewallProbes are read-only commands, each with a test of its output that is true if the firewall blocks incoming connections.
var firewallProbes = []struct {
	firewall, program string
	args              []string
	blocks            func(output string) bool
}{
	{"ufw", "ufw", []string{"status"}, func(out string) bool { return strings.Contains(out, "Status: active") }},
	{"firewalld", "firewall-cmd", []string{"--state"}, func(out string) bool { return strings.HasPrefix(out, "running") }},
	{"iptables", "iptables", []string{"-S"}, iptablesBlocks},
	{"nftables", "nft", []string{"--stateless", "--terse", "list", "ruleset"}, nftablesBlocks},
}

// ActiveFirewall returns the name of a firewall that blocks some ports for incoming connections, or "". Only root can see most firewalls.
func ActiveFirewall(ctx context.Context) string {
	name, _ := activeFirewall(ctx, nil)
	return name
}

// activeFirewall is ActiveFirewall with an optional hook that enters another namespace first, as in runner.Command.Enter. It fails if time ran out.
func activeFirewall(ctx context.Context, enter func() error) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, doctor.Timeout)
	defer cancel()
	for _, probe := range firewallProbes {
		c := runner.Command{Program: probe.program, Dirs: []string{"/usr/sbin"}, Args: probe.args, Env: []string{"LC_ALL=C"}, Timeout: doctor.Timeout, Enter: enter}
		var out bytes.Buffer
		c.Stdout = &out
		if runner.Run(ctx, c) == nil && probe.blocks(out.String()) {
			return probe.firewall, nil
		}
	}
	return "", ctx.Err()
}

// filterChains holds the rules of a packet filter, by the name of their chain.
type filterChains map[string][]string

// ruleSyntax has patterns for the rules of one packet filter.
type ruleSyntax struct {
	blocks *regexp.Regexp
	jumps  *regexp.Regexp // its last group is the target chain
	// narrow matches the rules for certain senders, interfaces or odd packets, such as the bans of fail2ban. They would not stop Docker's containers either.
	narrow *regexp.Regexp
}

// blocks reports whether a chain, or one that it jumps to, blocks connections. It removes the chains that it has visited.
func (chains filterChains) blocks(syntax ruleSyntax, name string) bool {
	rules := chains[name]
	delete(chains, name)
	return slices.ContainsFunc(rules, func(rule string) bool {
		jump := syntax.jumps.FindStringSubmatch(rule)
		return !syntax.narrow.MatchString(rule) && (syntax.blocks.MatchString(rule) || jump != nil && chains.blocks(syntax, jump[len(jump)-1]))
	})
}

func iptablesBlocks(listing string) bool {
	chains := filterChains{}
	for rule := range strings.Lines(listing) {
		if words := strings.Fields(rule); len(words) > 2 {
			chains[words[1]] = append(chains[words[1]], rule)
		}
	}
	return chains.blocks(ruleSyntax{blocks: regexp.MustCompile(`^-P INPUT DROP| -j (DROP|REJECT)\b`), jumps: regexp.MustCompile(` -[jg] (\S+)`),
		narrow: regexp.MustCompile(`[^!] (-[sid]|--match-set|--mark|--tcp-flags) |INVALID| -p icmp| -m (recent|connlimit|hashlimit)`)}, "INPUT")
}

func nftablesBlocks(listing string) bool {
	syntax := ruleSyntax{blocks: regexp.MustCompile(`\s(drop|reject)\b`), jumps: regexp.MustCompile(`\s(jump|goto) (\S+)`),
		narrow: regexp.MustCompile(`\s([sd]addr|iif|iifname|mark|flags) [^!]|invalid|\sicmp(v6)? type|(protocol|l4proto) (ipv6-)?icmp|\sover\s|\sxt match`)}
	for table := range strings.SplitSeq(listing, "\ntable ") {
		chains, chain := filterChains{}, ""
		var inputs []string
		for line := range strings.Lines(table) {
			if name, ok := strings.CutPrefix(line, "\tchain "); ok {
				chain, _, _ = strings.Cut(name, " ")
			}
			if strings.Contains(line, " hook input ") {
				inputs = append(inputs, chain)
			}
			chains[chain] = append(chains[chain], line)
		}
		if slices.ContainsFunc(inputs, func(chain string) bool { return chains.blocks(syntax, chain) }) {
			return true
		}
	}
	return false
}

const (
	firewallSettleTime = 200 * time.Millisecond // a firewall is loaded in many steps
	firewallRestFactor = 20                     // after a probe, wait this many times as long as it took, so that frequent changes cost little
	maxFirewallRest    = 5 * time.Second
	firewallPollPeriod = 10 * time.Second
)

// WatchFirewall calls report with the result of ActiveFirewall, at once and whenever the machine's packet filter may have changed, until ctx ends.
// Probes that run out of time count as a firewall, so that a busy machine opens nothing.
func WatchFirewall(ctx context.Context, report func(active bool)) {
	changed := make(chan struct{}, 1)
	isNotified := notifyOfNftables(ctx, changed) == nil
	for {
		began := time.Now()
		name, err := activeFirewall(ctx, nil)
		if ctx.Err() != nil {
			return
		}
		report(name != "" || err != nil)
		wait.For(ctx, min(firewallRestFactor*time.Since(began), maxFirewallRest))
		for mustProbe := false; !mustProbe; {
			select {
			case <-ctx.Done():
				return
			case <-changed:
				mustProbe = true
			case <-time.After(firewallPollPeriod):
				legacy, _ := os.ReadFile("/proc/net/ip_tables_names") // the older iptables announces no change; the file is missing while that is unused
				mustProbe = !isNotified || err != nil || len(legacy) > 0
			}
		}
		wait.For(ctx, firewallSettleTime)
	}
}

// notifyOfNftables signals each change of nftables, on which ufw, firewalld and today's iptables are built, until ctx ends.
func notifyOfNftables(ctx context.Context, changed chan<- struct{}) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return err
	}
	events := os.NewFile(uintptr(fd), "nftables")
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)}); err != nil {
		events.Close()
		return err
	}
	context.AfterFunc(ctx, func() { events.Close() })
	go func() {
		for ctx.Err() == nil {
			_, _ = events.Read(make([]byte, 1)) // an error means that events were lost, which is a change too
			wait.Wake(changed)
		}
	}()
	return nil
}
