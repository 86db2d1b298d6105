package health

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// SteeringProblems returns the problems of an ingress's floating IP addresses, and of the DNS records that the cluster manages for it.
func SteeringProblems(s *state.State, system string, in state.Ingress) []Problem {
	e := &problemChecker{s: s}
	e.checkDNSAndFloatingIPs(system, in)
	return e.problems
}

func (e *problemChecker) checkDNSAndFloatingIPs(system string, in state.Ingress) {
	for _, ip := range in.Floating {
		if p := floatingIPProblem(e.s, system, in, ip); p.Message != "" {
			p.Code, p.System, p.Subject = FloatingAddressFailing, system, in.Name()+" "+ip
			p.Message = fmt.Sprintf("the floating address %s of %s %s", ip, in.Name(), p.Message)
			e.addProblem(p)
		}
	}
	for _, host := range in.Hosts {
		if in.KeepsRecords() {
			e.checkDNSRecords(serving.Kept{Host: host, System: system, Ingress: in})
		}
	}
}

// floatingIPProblem returns the problem of a floating IP address, if any; the caller puts the address in front of its Message. If the address's node
// cannot serve clients, checkPublishedHosts reports that instead.
func floatingIPProblem(s *state.State, system string, in state.Ingress, ip string) Problem {
	a := s.Addresses.At(ip)
	if !a.FloatsFor(system) {
		return Problem{Message: "is not in use: an admin has not allowed it for this system", Hint: "isonomia addresses add " + ip + " --floating"}
	}
	if o, taken := serving.AddressObstacle(s, a.Node, ip, state.ObstacleAddressTaken); taken {
		return Problem{Message: "is in use by another machine: " + o.Detail + " answers for that address", Hint: "isonomia addresses"}
	}
	if a.Fault.Reason != "" {
		p := Problem{Message: fmt.Sprintf("cannot be moved to %s: %s", s.NodeName(a.Node), a.Fault.Reason), Since: a.Fault.Since, Hint: "isonomia events"}
		if former := s.Nodes.At(a.Routed); s.IsMember(a.Routed) && !former.Down && !former.Left {
			p.Severity = Warning
		}
		return p
	}
	var unable []shortfall
	for _, v := range serving.Nodes(s, system, in, in.Name()) {
		if o, is := serving.AddressObstacle(s, v.Node, ip, state.ObstacleAddress); is {
			unable = append(unable, shortfall{why: "on " + s.NodeName(v.Node) + ", " + o.Detail})
		} else if v.Node == a.Node && !v.Fails() || a.Node == "" && !v.Fails() {
			return Problem{}
		}
	}
	if len(unable) == 0 {
		return Problem{}
	}
	return Problem{Message: "is not assigned to any node that can serve clients: " + joinReasons(unable), Hint: "isonomia addresses"}
}

func (e *problemChecker) checkDNSRecords(k serving.Kept) {
	records := e.s.DNSRecords.At(k.Host)
	p := Problem{Code: DNSUpdateFailing, System: k.System, Subject: k.Host, Hint: "isonomia ingress"}
	own, foreign := k.Divide(e.s, records.Live)
	unstated, node := k.Unstated(e.s, foreign)
	irreplaceable := k.Irreplaceable(e.s, foreign)
	switch {
	case len(k.Eligible(e.s)) == 0 && len(k.Ingress.Floating) == 0:
		p.Message, p.Hint = fmt.Sprintf("%s gets no DNS records: none of its nodes has an IP address that may be published", k.Host), "isonomia addresses add --help"
	case records.Fault.Reason != "":
		p.Message, p.Since = fmt.Sprintf("the DNS records of %s cannot be updated to point to its nodes: %s", k.Host, records.Fault.Reason), records.Fault.Since
	case len(foreign) == 0, k.FollowsKeptHost(e.s):
		return
	case unstated != "":
		p.Code = DNSRecordsForeign
		p.Hint = fmt.Sprintf("isonomia addresses add %s --on %s", unstated, e.s.NodeName(node))
		p.Message = fmt.Sprintf("%s leads to %s, where node %s answers; the cluster will manage that DNS record once an admin has confirmed that the address belongs to the node", k.Host, unstated, e.s.NodeName(node))
	case len(irreplaceable) > 0:
		p.Code = DNSRecordsForeign
		p.Hint = "isonomia addresses add --help"
		p.Message = fmt.Sprintf("%s leads to %s, and the cluster knows no public address of that IP version for its nodes: add the nodes' public addresses before you let the cluster manage (adopt) the host's DNS records", k.Host, joinTruncated(irreplaceable))
	case len(own) == 0:
		p.Code, p.Hint = DNSRecordsForeign, "isonomia ingress adopt "+k.Host
		p.Message = fmt.Sprintf("%s leads to %s and not to the cluster; Isonomia replaces DNS records that it did not create only when you ask it to", k.Host, joinTruncated(foreign))
	default:
		p.Code, p.Hint = DNSRecordsForeign, "isonomia ingress adopt "+k.Host
		p.Message = fmt.Sprintf("%s also leads to %s, which is not the address of a known node, so the cluster cannot check whether clients are served there", k.Host, joinTruncated(foreign))
	}
	e.addProblem(p)
}

func joinTruncated(values []string) string { return query.ListAtMost(values, maxItemsInMessage) }
