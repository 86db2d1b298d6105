package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// stateAsClientsSee returns a copy of State in which exactly the nodes that clients cannot reach are marked down. A node without its agent counts as
// up if its proxy still serves.
func (e *problemChecker) stateAsClientsSee() *state.State {
	var differing []string
	for id, n := range e.s.Nodes.Refs("") {
		gone := n.Down
		if e.seen.Leader == "" { // without a leader nobody updates n.Down, so use what this node observes
			gone = n.Left || n.Removed || e.seen.Nodes[id].Silent
		}
		if (gone && !e.seen.Proxies[id].Alone) != n.Down {
			differing = append(differing, id)
		}
	}
	return plan.WithNodes(e.s, func(n state.Node) state.Node { n.Down = !n.Down; return n }, differing...)
}

// Losses returns a message for each host of the ingress that some clients cannot reach because of its nodes, even if its services are up.
func Losses(s *state.State, seen Observations, system string, in state.Ingress) (messages []string) {
	e := &problemChecker{s: s, seen: seen}
	e.checkPublishedHosts(e.stateAsClientsSee(), system, in)
	for _, p := range e.problems {
		messages = append(messages, p.Message)
	}
	return messages
}

// checkPublishedHosts reports published hosts that clients cannot reach. It must run after checkSystem, so it can skip an ingress whose services are all down.
func (e *problemChecker) checkPublishedHosts(visited *state.State, system string, in state.Ingress) {
	down := 0
	for _, b := range in.Backends() {
		if slices.ContainsFunc(e.problems, func(p Problem) bool {
			return (p.Code == ServiceUnavailable || p.Code == ServiceWaiting) && p.System == system && p.Service == b.Service
		}) {
			down++
		}
	}
	if down > 0 && down == len(in.Backends()) {
		return
	}
	for _, host := range in.Hosts {
		loss := serving.LossOf(visited, system, in, host)
		if len(loss.Nodes) == 0 {
			continue
		}
		p := Problem{Code: HostUnreachable, System: system, Subject: host, Hint: "isonomia ingress", Since: e.ingressNodesDownSince(loss),
			Message: describeUnreachableHost(visited, system, in, host, loss)}
		if !loss.Total {
			p.Severity = Warning
		}
		if len(loss.Nodes) == 1 {
			p.Node = e.s.NodeName(loss.Nodes[0].Node)
		}
		e.addProblem(p)
	}
}

// ingressNodesDownSince returns when the last of the unreachable ingress nodes went down, or zero if that is unknown.
func (e *problemChecker) ingressNodesDownSince(loss serving.Loss) (last time.Time) {
	for _, v := range loss.Nodes {
		since := e.seen.Nodes[v.Node].GoneSince
		if v.Kind != serving.Gone || since.IsZero() {
			return time.Time{}
		}
		if since.After(last) {
			last = since
		}
	}
	return last
}

// describeUnreachableHost explains why clients cannot reach a host, and names a node to which its DNS records could point instead.
func describeUnreachableHost(s *state.State, system string, in state.Ingress, host string, loss serving.Loss) string {
	var all []shortfall
	for _, v := range loss.Nodes {
		all = append(all, shortfall{why: v.Why(s)})
	}
	what := host + " does not serve any of its clients"
	if !loss.Total {
		what = host + " serves only some of its clients"
	}
	if !loss.ByDNS {
		return what + ": " + joinReasons(all)
	}
	way := "its DNS records lead"
	if len(in.Floating) > 0 {
		way = "its floating address leads"
	}
	text := fmt.Sprintf("%s: %s to %s, and %s", what, way, joinNodeNames(s, loss.Nodes), joinReasons(all))
	for _, v := range serving.Nodes(s, system, in, host) {
		if n := s.Nodes.At(v.Node); v.Kind == "" {
			return fmt.Sprintf("%s; %s (%s) could serve the host instead", text, n.Name, n.Host)
		}
	}
	return text
}

func joinNodeNames(s *state.State, verdicts []serving.Verdict) string {
	var names []string
	for _, v := range verdicts {
		names = append(names, s.NodeName(v.Node))
	}
	return joinTruncated(names)
}
