package health

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the problem from which another one follows. In doubt it finds none: a wrong cause sends a person the wrong way.

// Kinds of problem that can be a cause.
var (
	nodeAbsent     = []Code{NodeDown, NodeUnreachable}
	instanceBroken = []Code{InstanceFailed, InstanceCrashing, InstanceUnhealthy}
	serviceOut     = []Code{FailoverBlocked, PrimaryFailing, WritesBlocked, ServiceUnavailable, ServiceWaiting}
)

// topic is what a problem is about.
type topic struct {
	code                  Code
	system, service, node string
}

// inquiry looks for causes among the problems of an examination.
type inquiry struct {
	*examination
	about map[topic][]*Problem
}

// attribute sets the Cause of each problem to the beginning of its chain.
func (e *examination) attribute() {
	q, direct := inquiry{e, map[topic][]*Problem{}}, map[*Problem]*Problem{}
	for i := range e.found {
		p := &e.found[i]
		t := topic{p.Code, p.System, p.Service, p.Node}
		q.about[t] = append(q.about[t], p)
	}
	root := func(p *Problem) *Problem {
		for direct[p] != nil {
			p = direct[p]
		}
		return p
	}
	for i := range e.found {
		if p, cause := &e.found[i], q.causeOf(e.found[i]); cause != nil && root(cause) != p { // services may connect to each other
			direct[p] = cause
		}
	}
	for p := range direct {
		cause := root(p)
		if cause.Code == NodeStarved { // now somebody suffers from it
			cause.Severity = Warning
		}
		p.Cause = new(*cause)
	}
}

// causeOf returns the problem from which p follows directly; nil if there is none.
func (q inquiry) causeOf(p Problem) *Problem {
	switch p.Code {
	case NodeDown:
		return q.starvation(p.Node, Memory, Processor)
	case QuorumAtRisk:
		return first(slices.Sorted(slices.Values(q.seen.Voters)), q.absence)
	case ServiceUnavailable, ServiceWaiting, InstancesMissing:
		if lost := q.find(topic{system: p.System, service: p.Service}, DataLost); lost != nil {
			return lost
		}
		_, gaps := q.count(p.System, p.Service, q.seen.Systems[p.System])
		return causeOfGaps(gaps, func(g gap) *Problem { return q.causeOfGap(p, g) })
	case InstanceFailed, InstanceCrashing, InstanceUnhealthy:
		return cmp.Or(q.find(topic{system: p.System, service: p.Service}, PrimaryFailing), q.killer(p), q.outage(p.System, q.needs(p.System, p.Service)), q.brake(p))
	case RequestsFailing, SiteSlow:
		return cmp.Or(q.outage(p.System, []string{p.Service}), q.killer(p), q.brake(p))
	case HostUnreachable:
		return cmp.Or(q.find(topic{node: p.Node}, nodeAbsent...), q.causeOfHost(p))
	case DeploymentStuck:
		return q.causeOfStuck(p.System)
	case FailoverBlocked:
		_, all := q.server(p)
		return q.absence(all.Primary)
	case WritesBlocked, Unprotected, ReplicasMissing:
		return q.causeOfShortage(p)
	case PrimaryFailing:
		_, all := q.server(p)
		node := q.s.NodeName(all.Primary)
		return cmp.Or(q.find(topic{node: node}, NodeSick), q.starvation(node, Memory))
	case ReplicaFailing, SnapshotFailing, ArchiveStuck:
		return cmp.Or(q.find(topic{node: p.Node}, NodeDown, NodeUnreachable, NodeSick), q.killer(p))
	case SnapshotOverdue, PortUnanswered:
		return q.find(topic{node: p.Node}, nodeAbsent...)
	case CopiesMissing:
		return q.causeOfFewHolders(p)
	case BackupTooOld:
		return cmp.Or(q.findSubject("", p.Subject, BackupFailing), q.find(topic{system: p.System, service: p.Service}, ServiceUnavailable, ServiceWaiting))
	case CertificateMissing, CertificateFailing:
		return q.findSubject(p.System, p.Subject, DNSRecordWrong, DNSUpdateFailing)
	case DNSUpdateFailing:
		return q.sameRefusal(p)
	case DNSRecordWrong:
		return q.findSubject(p.System, p.Subject, DNSUpdateFailing, DNSRecordsForeign)
	case CertificateExpired, CertificateExpiring:
		return q.findSubject(p.System, p.Subject, CertificateFailing)
	}
	return nil
}

// first returns the first problem that is found for one of the items.
func first[T any](items []T, find func(T) *Problem) *Problem {
	for _, item := range items {
		if p := find(item); p != nil {
			return p
		}
	}
	return nil
}

// find returns a problem about t with the earliest of the codes that has one.
func (q inquiry) find(t topic, codes ...Code) *Problem {
	return first(codes, func(code Code) *Problem {
		t.code = code
		return cmp.Or(q.about[t]...)
	})
}

// findSubject is find for the problems of a remote or a host.
func (q inquiry) findSubject(system, subject string, codes ...Code) *Problem {
	for _, code := range codes {
		for _, p := range q.about[topic{code: code, system: system}] {
			if p.Subject == subject {
				return p
			}
		}
	}
	return nil
}

// sameRefusal returns the problem of the first host that a provider fails in the same words. A wrong key is one fault.
func (q inquiry) sameRefusal(p Problem) *Problem {
	reason := q.s.DNSRecords.At(p.Subject).Fault.Reason
	for _, other := range q.about[topic{code: DNSUpdateFailing, system: p.System}] {
		if reason != "" && q.s.DNSRecords.At(other.Subject).Fault.Reason == reason {
			return other
		}
	}
	return nil
}

// absence returns the problem that says that a node is not there.
func (q inquiry) absence(id string) *Problem {
	return q.find(topic{node: q.s.Nodes.At(id).Name}, nodeAbsent...)
}

// starvation returns the problem that says that a node lacks one of the resources.
func (q inquiry) starvation(node string, resources ...Resource) *Problem {
	for _, r := range resources {
		for _, p := range q.about[topic{code: NodeStarved, node: node}] {
			if p.Subject == string(r) {
				return p
			}
		}
	}
	return nil
}

// killer returns the problem for which processes of p's service have just been killed.
func (q inquiry) killer(p Problem) *Problem {
	return first(state.SortedKeys(q.seen.Pressures), func(id string) *Problem {
		node := q.s.NodeName(id)
		for _, k := range q.seen.Pressures[id].Kills {
			switch {
			case p.Node != "" && p.Node != node, !k.Victim.is(p.System, p.Service), k.Age > killMatters:
			case k.Limit > 0:
				return q.find(topic{system: p.System, service: p.Service, node: node}, MemoryLimitHit)
			default:
				return q.starvation(node, Memory)
			}
		}
		return nil
	})
}

// brake returns the starvation of a node for which p's service waits.
func (q inquiry) brake(p Problem) *Problem {
	if !p.timesOut {
		return nil
	}
	return first(q.nodesBehind(p), func(id string) *Problem { return q.starvation(q.s.NodeName(id), Memory, Processor, Disk) })
}

// nodesBehind returns the ids of the nodes of p's service, and then of those that it depends on.
func (e *examination) nodesBehind(p Problem) (ids []string) {
	for _, service := range append([]string{p.Service}, e.needs(p.System, p.Service)...) {
		for _, r := range e.s.ServiceInstances(p.System, service) {
			isOtherInstance := service == p.Service && p.Node != "" && e.s.NodeName(r.Node) != p.Node
			if !isOtherInstance && r.Phase == state.Active && !slices.Contains(ids, r.Node) {
				ids = append(ids, r.Node)
			}
		}
	}
	return ids
}

// needs returns the services that the instances of a service depend on.
func (e *examination) needs(system, service string) (services []string) {
	for _, r := range e.s.ServiceInstances(system, service) {
		services = append(services, dependencies(e.s, r)...)
	}
	slices.Sort(services)
	return slices.Compact(services)
}

// outage returns why one of the services is out, or else one that they depend on, however indirectly.
func (q inquiry) outage(system string, services []string) *Problem {
	visited := map[string]bool{}
	for queue := slices.Clone(services); len(queue) > 0; queue = queue[1:] {
		if visited[queue[0]] {
			continue
		}
		if p := q.find(topic{system: system, service: queue[0]}, serviceOut...); p != nil {
			return p
		}
		visited[queue[0]], queue = true, append(queue, q.needs(system, queue[0])...)
	}
	return nil
}

// causeOfGaps returns the cause of the first gap, if each has one. Else there is more to the problem than its cause says.
func causeOfGaps(gaps []gap, causeOf func(gap) *Problem) (cause *Problem) {
	for _, g := range gaps {
		p := causeOf(g)
		if p == nil {
			return nil
		}
		cause = cmp.Or(cause, p)
	}
	return cause
}

func (q inquiry) causeOfGap(p Problem, g gap) *Problem {
	own := topic{system: p.System, service: p.Service, node: q.s.Nodes.At(g.node).Name}
	return cmp.Or(q.absence(g.node), q.find(own, instanceBroken...), q.outage(p.System, g.needs), q.find(topic{}, NoQuorum))
}

// causeOfStuck looks at the instances that keep a system from settling.
func (q inquiry) causeOfStuck(system string) *Problem {
	unsettled := slices.DeleteFunc(q.s.SystemInstances(system), func(r state.Instance) bool {
		return r.Obsolete || r.Serves() || r.Halted != "" || r.Phase == state.Done
	})
	failed := first(unsettled, func(r state.Instance) *Problem {
		return q.find(topic{system: system, service: r.Service, node: q.s.NodeName(r.Node)}, InstanceFailed)
	})
	waiting := first(unsettled, func(r state.Instance) *Problem {
		return q.find(topic{system: system, service: r.Service}, serviceOut...)
	})
	return cmp.Or(failed, waiting, q.find(topic{}, NoQuorum))
}

// server returns the instance of the server that a problem is about, and its replicas.
func (q inquiry) server(p Problem) (state.Instance, state.Replication) {
	for _, r := range q.s.ServiceInstances(p.System, p.Service) {
		if r.Replicates && !r.Obsolete {
			return r, q.s.Replication.At(r.CustodyKey())
		}
	}
	return state.Instance{}, state.Replication{}
}

// causeOfShortage returns why a server lacks replicas.
func (q inquiry) causeOfShortage(p Problem) *Problem {
	r, all := q.server(p)
	wanted, up := q.s.PolicyOf(r.CustodyKey()).Replicas, 0
	var down *Problem
	for id, n := range q.s.Nodes.All() {
		if down = cmp.Or(down, q.absence(id)); !n.Down && !n.Left && !n.Removed {
			up++
		}
	}
	if up <= wanted && wanted < q.members() { // a dead node's replica may have left the record already
		return down
	}
	_, gaps := q.replicaGaps(r, all, wanted)
	return causeOfGaps(gaps, func(g gap) *Problem {
		return cmp.Or(q.absence(g.node), q.find(topic{system: p.System, service: p.Service, node: q.s.Nodes.At(g.node).Name}, ReplicaFailing))
	})
}

// causeOfHost follows a visitor's way: to a node, through its proxy, to a service.
func (q inquiry) causeOfHost(p Problem) *Problem {
	for _, in := range q.s.Systems.At(p.System).Ingresses() {
		if !slices.Contains(in.Hosts, p.Subject) {
			continue
		}
		var nodes []gap
		for id, n := range q.s.Nodes.All() {
			if n.Serves(p.System, in) && !n.Left {
				nodes = append(nodes, gap{node: id})
			}
		}
		closed := causeOfGaps(nodes, func(g gap) *Problem {
			return cmp.Or(q.absence(g.node), q.find(topic{node: q.s.NodeName(g.node)}, ProxyFailing, IngressPortTaken))
		})
		return cmp.Or(q.outage(p.System, published(in)), closed, q.findSubject(p.System, p.Subject, CertificateMissing, CertificateExpired))
	}
	return nil
}

// published returns the services behind ingresses.
func published(ingresses ...state.Ingress) (services []string) {
	for _, in := range ingresses {
		for _, b := range in.Backends() {
			services = append(services, b.Service)
		}
	}
	return services
}
