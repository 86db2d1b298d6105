package health

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Proxy is a node's report about its proxy process.
type Proxy struct {
	// HTTP and HTTPS are the ports on which the ingress listens, or 0 if it does not listen.
	HTTP  int `json:"http,omitempty"`
	HTTPS int `json:"https,omitempty"`
	// Unbound says why the ingress cannot listen, by port and protocol, such as "443/udp".
	Unbound   map[string]string `json:"unbound,omitempty"`
	Fault     string            `json:"fault,omitempty"` // why the proxy could not load the newest routes
	Crashes   int               `json:"crashes,omitempty"`
	LastCrash string            `json:"last_crash,omitempty"`
	// Obstacles lists the failures from Unbound and Fault that keep clients from reaching the ingress.
	Obstacles []state.Obstacle `json:"obstacles,omitempty"`
	// Firewall names the program that manages the machine's firewall, such as ufw. It is "" if unknown.
	Firewall string `json:"firewall,omitempty"`
	// Alone is set by the observing node if this node's agent does not answer, but its proxy still serves.
	Alone bool `json:"-"`
}

// KeepsCrashing reports whether the proxy is in a crash loop.
func (p Proxy) KeepsCrashing() bool { return p.Crashes >= proxyCrashLoopThreshold }

const proxyCrashLoopThreshold = 3

func (e *problemChecker) checkProxy(n state.Node) {
	p := e.seen.Proxies[n.ID]
	for port, why := range p.Unbound {
		e.addProblem(Problem{Code: IngressPortTaken, Node: n.Name, Subject: port, Hint: "isonomia ports",
			Message: fmt.Sprintf("the ingress cannot listen on port %.20s of %s: %.500s; free the port, or choose other ports with the agent's --ingress-http-port and --ingress-https-port", port, n.Name, why)})
	}
	switch {
	case p.KeepsCrashing():
		e.addProblem(Problem{Code: ProxyFailing, Node: n.Name, Hint: "isonomia doctor",
			Message: fmt.Sprintf("the proxy of %s keeps failing: %.500s; see proxy.log in the node's data directory", n.Name, p.LastCrash)})
	case p.Fault != "":
		e.addProblem(Problem{Code: ProxyFailing, Node: n.Name, Hint: "isonomia doctor",
			Message: fmt.Sprintf("%s cannot update the routes that its proxy uses for connections between services: %.500s", n.Name, p.Fault)})
	}
}

func (e *problemChecker) checkIngresses() {
	visited := e.stateAsClientsSee()
	for system := range e.seen.Systems {
		for _, in := range e.s.Systems.At(system).Ingresses() {
			e.checkPublishedHosts(visited, system, in)
			e.checkDNSAndFloatingIPs(system, in)
			e.checkHostProbeResults(system, in)
			e.checkIngressHasNode(system, in)
		}
	}
}

func (e *problemChecker) checkIngressHasNode(system string, in state.Ingress) {
	p := Problem{Code: IngressUnserved, System: system, Subject: in.Name(), Hint: "isonomia members",
		Message: "no node serves " + in.Name() + ": none of the nodes listed in its ingress is a member of the cluster"}
	for _, n := range e.s.Nodes.All() {
		if !n.Serves(system, in) || n.Left {
			continue
		}
		why := serving.WhyForbidden(e.s, n, system, in)
		if why == "" {
			return
		}
		p.Hint = "isonomia ingress"
		p.Message = fmt.Sprintf("no node serves all paths of %s; on %s, %s", in.Name(), n.Name, why)
	}
	e.addProblem(p)
}
