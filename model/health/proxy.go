package health

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Proxy is what a node says about its proxy.
type Proxy struct {
	// HTTP and HTTPS are the ports on which the ingress listens; 0 = it does not.
	HTTP  int `json:"http,omitempty"`
	HTTPS int `json:"https,omitempty"`
	// Unbound says why the ingress cannot listen, by port and protocol, such as "443/udp".
	Unbound   map[string]string `json:"unbound,omitempty"`
	Fault     string            `json:"fault,omitempty"` // why the newest routes are not in force
	Crashes   int               `json:"crashes,omitempty"`
	LastCrash string            `json:"last_crash,omitempty"`
	// Obstacles are those of Unbound and Fault that keep visitors out.
	Obstacles []state.Obstacle `json:"obstacles,omitempty"`
	// Firewall is the program that manages that of the machine; "" if unknown.
	Firewall string `json:"firewall,omitempty"`
	// Alone is the observer's finding about a node whose agent is gone: its proxy still serves.
	Alone bool `json:"-"`
}

// KeepsCrashing reports whether the proxy is in a crash loop.
func (p Proxy) KeepsCrashing() bool { return p.Crashes >= proxyCrashLoop }

// proxyCrashLoop is the number of crashes in quick succession that is a problem.
const proxyCrashLoop = 3

func (e *examination) checkProxy(n state.Node) {
	p := e.seen.Proxies[n.ID]
	for port, why := range p.Unbound {
		e.add(Problem{Code: IngressPortTaken, Node: n.Name, Subject: port, Hint: "isonomia ports",
			Message: fmt.Sprintf("the ingress cannot listen on port %.20s of %s: %.500s; free the port, or choose other ports with the agent's --ingress-http-port and --ingress-https-port", port, n.Name, why)})
	}
	switch {
	case p.KeepsCrashing():
		e.add(Problem{Code: ProxyFailing, Node: n.Name, Hint: "isonomia doctor",
			Message: fmt.Sprintf("the proxy of %s keeps failing: %.500s; see proxy.log in the node's data directory", n.Name, p.LastCrash)})
	case p.Fault != "":
		e.add(Problem{Code: ProxyFailing, Node: n.Name, Hint: "isonomia doctor",
			Message: fmt.Sprintf("%s cannot update the routes that its proxy uses for connections between services: %.500s", n.Name, p.Fault)})
	}
}

func (e *examination) checkIngresses() {
	visited := e.asVisited()
	for system := range e.seen.Systems {
		for _, in := range e.s.Systems.At(system).Ingresses() {
			e.checkHosts(visited, system, in)
			e.checkSteering(system, in)
			e.checkVisits(system, in)
			e.checkServed(system, in)
		}
	}
}

func (e *examination) checkServed(system string, in state.Ingress) {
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
	e.add(p)
}
