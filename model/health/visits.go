package health

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// UsualFirewall is the firewall program used in example commands if a node's own is unknown.
const UsualFirewall = "ufw"

// OpenPortCommand returns the shell command that opens a port, such as 443/tcp, with the named firewall program. It returns "" for unknown programs.
func OpenPortCommand(firewall, port string) string {
	switch firewall {
	case "ufw":
		return "sudo ufw allow " + port
	case "firewall-cmd":
		return "sudo firewall-cmd --permanent --add-port=" + port + " && sudo firewall-cmd --reload"
	}
	return ""
}

func (e *problemChecker) checkHostProbeResults(system string, in state.Ingress) {
	for _, host := range in.Hosts {
		if found := e.seen.Visits.Loops[host]; found.Lasts {
			e.addProblem(Problem{Code: RedirectLoop, System: system, Subject: host, Since: found.Since, Hint: "isonomia ingress", Message: host + " " + serving.LoopAdvice})
		}
		for ip, door := range serving.DoorsOf(e.s, system, in, host) {
			isWanted := in.KeepsRecords() && len(in.Floating) == 0 || e.s.Arrivals.At(host).Nodes[ip] != ""
			if isWanted {
				e.checkPublicPort(system, host, door)
			}
		}
	}
}

func (e *problemChecker) checkPublicPort(system, host string, door serving.Door) {
	subject, node := door.Address.String(), e.s.NodeName(door.Node)
	found := e.seen.Visits.Doors[subject]
	if !found.Lasts || slices.ContainsFunc(e.problems, func(p Problem) bool { return p.Code == PortClosed && p.System == system && p.Subject == subject }) {
		return
	}
	message := fmt.Sprintf("other nodes cannot connect to %s at %s, so clients of %s may be blocked too; open port %d in the firewall of your hosting provider and in the firewall of %s",
		node, subject, host, door.Address.Port(), node)
	if command := OpenPortCommand(e.seen.Proxies[door.Node].Firewall, fmt.Sprintf("%d/tcp", door.Address.Port())); command != "" {
		message += ": " + command
	}
	e.addProblem(Problem{Code: PortClosed, System: system, Node: node, Subject: subject, Since: found.Since, Hint: "isonomia ingress", Message: message})
}
