package health

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the root cause of each problem. When in doubt it reports no cause, because a wrong cause would mislead the user.

// Groups of problem codes that can be the cause of other problems.
var (
	nodeAbsentCodes     = []Code{NodeDown, NodeUnreachable}
	instanceBrokenCodes = []Code{InstanceFailed, InstanceCrashing, InstanceUnhealthy}
	serviceOutageCodes  = []Code{FailoverBlocked, PrimaryFailing, WritesBlocked, ServiceUnavailable, ServiceWaiting}
)

type problemKey struct {
	code                  Code
	system, service, node string
}

type causeFinder struct {
	*problemChecker
	byKey map[problemKey][]*Problem
}

func (e *problemChecker) assignRootCauses() {
	q, direct := causeFinder{e, map[problemKey][]*Problem{}}, map[*Problem]*Problem{}
	for i := range e.problems {
		p := &e.problems[i]
		t := problemKey{p.Code, p.System, p.Service, p.Node}
		q.byKey[t] = append(q.byKey[t], p)
	}
	root := func(p *Problem) *Problem {
		for direct[p] != nil {
			p = direct[p]
		}
		return p
	}
	for i := range e.problems {
		if p, cause := &e.problems[i], q.causeOf(e.problems[i]); cause != nil && root(cause) != p { // avoid a cycle of causes: services may depend on each other
			direct[p] = cause
		}
	}
	for p := range direct {
		cause := root(p)
		if cause.Code == NodeStarved { // raise the severity, because the overloaded node now affects a service
			cause.Severity = Warning
		}
		p.Cause = new(*cause)
	}
}

// causeOf returns the direct cause of p, or nil if none is known.
func (q causeFinder) causeOf(p Problem) *Problem {
	switch p.Code {
	case NodeStarved: // the shortage may have brought the node down, but the user has to deal with the dead node first
		return q.findProblem(problemKey{node: p.Node}, NodeDown)
	case QuorumAtRisk:
		return firstProblem(slices.Sorted(slices.Values(q.seen.Voters)), q.findNodeDownProblem)
	case ServiceUnavailable, ServiceWaiting, InstancesMissing:
		if lost := q.findProblem(problemKey{system: p.System, service: p.Service}, DataLost); lost != nil {
			return lost
		}
		_, gaps := q.countInstances(p.System, p.Service, q.seen.Systems[p.System])
		return causeOfShortfalls(gaps, func(g shortfall) *Problem { return q.causeOfShortfall(p, g) })
	case InstanceFailed, InstanceCrashing, InstanceUnhealthy:
		return cmp.Or(q.findProblem(problemKey{system: p.System, service: p.Service}, PrimaryFailing), q.findOOMCause(p), q.findServiceOutage(p.System, q.dependenciesOfService(p.System, p.Service)), q.findTimeoutCause(p))
	case RequestsFailing, SiteSlow:
		return cmp.Or(q.findServiceOutage(p.System, []string{p.Service}), q.findOOMCause(p), q.findTimeoutCause(p))
	case HostUnreachable:
		return cmp.Or(q.findProblem(problemKey{node: p.Node}, nodeAbsentCodes...), q.causeOfUnreachableHost(p))
	case DeploymentStuck:
		return q.causeOfStuckDeployment(p.System)
	case FailoverBlocked:
		_, all := q.replicatedServerOf(p)
		return q.findNodeDownProblem(all.Primary)
	case WritesBlocked, Unprotected, ReplicasMissing:
		return q.causeOfMissingReplicas(p)
	case PrimaryFailing:
		_, all := q.replicatedServerOf(p)
		node := q.s.NodeName(all.Primary)
		return cmp.Or(q.findProblem(problemKey{node: node}, NodeSick), q.findResourceShortage(node, Memory))
	case ReplicaFailing, SnapshotFailing, ArchiveStuck:
		return cmp.Or(q.findProblem(problemKey{node: p.Node}, NodeDown, NodeUnreachable, NodeSick), q.findOOMCause(p))
	case SnapshotOverdue, PortUnanswered:
		return q.findProblem(problemKey{node: p.Node}, nodeAbsentCodes...)
	case CopiesMissing:
		return q.causeOfMissingCopies(p)
	case BackupTooOld:
		return cmp.Or(q.findProblemBySubject("", p.Subject, BackupFailing), q.findProblem(problemKey{system: p.System, service: p.Service}, ServiceUnavailable, ServiceWaiting))
	case CertificateMissing, CertificateFailing:
		return q.findProblemBySubject(p.System, p.Subject, DNSRecordWrong, DNSUpdateFailing)
	case DNSUpdateFailing:
		return q.findSameDNSError(p)
	case DNSRecordWrong:
		return q.findProblemBySubject(p.System, p.Subject, DNSUpdateFailing, DNSRecordsForeign)
	case CertificateExpired, CertificateExpiring:
		return q.findProblemBySubject(p.System, p.Subject, CertificateFailing)
	}
	return nil
}

// firstProblem calls find for each item, and returns the first problem that is not nil.
func firstProblem[T any](items []T, find func(T) *Problem) *Problem {
	for _, item := range items {
		if p := find(item); p != nil {
			return p
		}
	}
	return nil
}

// findProblem returns a problem that matches t and has one of the codes. It tries the codes in order.
func (q causeFinder) findProblem(t problemKey, codes ...Code) *Problem {
	return firstProblem(codes, func(code Code) *Problem {
		t.code = code
		return cmp.Or(q.byKey[t]...)
	})
}

// findProblemBySubject returns a problem with one of the codes whose Subject, such as a backup remote or a host name, is subject.
func (q causeFinder) findProblemBySubject(system, subject string, codes ...Code) *Problem {
	for _, code := range codes {
		for _, p := range q.byKey[problemKey{code: code, system: system}] {
			if p.Subject == subject {
				return p
			}
		}
	}
	return nil
}

// findSameDNSError returns the problem of the first host whose DNS update failed with the same error as p's, so a wrong API key is reported once.
func (q causeFinder) findSameDNSError(p Problem) *Problem {
	reason := q.s.DNSRecords.At(p.Subject).Fault.Reason
	for _, other := range q.byKey[problemKey{code: DNSUpdateFailing, system: p.System}] {
		if reason != "" && q.s.DNSRecords.At(other.Subject).Fault.Reason == reason {
			return other
		}
	}
	return nil
}

// findNodeDownProblem returns the problem that reports the node as down or unreachable, or nil.
func (q causeFinder) findNodeDownProblem(id string) *Problem {
	return q.findProblem(problemKey{node: q.s.Nodes.At(id).Name}, nodeAbsentCodes...)
}

// findResourceShortage returns the problem that reports the named node as short of one of the resources, or nil.
func (q causeFinder) findResourceShortage(node string, resources ...Resource) *Problem {
	for _, r := range resources {
		for _, p := range q.byKey[problemKey{code: NodeStarved, node: node}] {
			if p.Subject == string(r) {
				return p
			}
		}
	}
	return nil
}

// findOOMCause returns the memory problem that explains why processes of p's service were recently killed, or nil.
func (q causeFinder) findOOMCause(p Problem) *Problem {
	return firstProblem(state.SortedKeys(q.seen.Pressures), func(id string) *Problem {
		node := q.s.NodeName(id)
		for _, k := range q.seen.Pressures[id].Kills {
			switch {
			case p.Node != "" && p.Node != node, !k.Victim.isService(p.System, p.Service), k.Age > oomKillReportDuration:
			case k.Limit > 0:
				return q.findProblem(problemKey{system: p.System, service: p.Service, node: node}, MemoryLimitHit)
			default:
				return q.findResourceShortage(node, Memory)
			}
		}
		return nil
	})
}

// findTimeoutCause returns the problem of an overloaded node that slows down p's service or its dependencies, if p is a timeout.
func (q causeFinder) findTimeoutCause(p Problem) *Problem {
	if !p.timesOut {
		return nil
	}
	return firstProblem(q.nodesOfServiceAndDependencies(p), func(id string) *Problem { return q.findResourceShortage(q.s.NodeName(id), Memory, Processor, Disk) })
}

func (e *problemChecker) nodesOfServiceAndDependencies(p Problem) (ids []string) {
	for _, service := range append([]string{p.Service}, e.dependenciesOfService(p.System, p.Service)...) {
		for _, r := range e.s.ServiceInstances(p.System, service) {
			isOtherInstance := service == p.Service && p.Node != "" && e.s.NodeName(r.Node) != p.Node
			if !isOtherInstance && r.Phase == state.Active && !slices.Contains(ids, r.Node) {
				ids = append(ids, r.Node)
			}
		}
	}
	return ids
}

func (e *problemChecker) dependenciesOfService(system, service string) (services []string) {
	for _, r := range e.s.ServiceInstances(system, service) {
		services = append(services, dependencies(e.s, r)...)
	}
	slices.Sort(services)
	return slices.Compact(services)
}

// findServiceOutage returns the problem that makes one of the services, or one of their direct or indirect dependencies, unavailable.
func (q causeFinder) findServiceOutage(system string, services []string) *Problem {
	visited := map[string]bool{}
	for queue := slices.Clone(services); len(queue) > 0; queue = queue[1:] {
		if visited[queue[0]] {
			continue
		}
		if p := q.findProblem(problemKey{system: system, service: queue[0]}, serviceOutageCodes...); p != nil {
			return p
		}
		visited[queue[0]], queue = true, append(queue, q.dependenciesOfService(system, queue[0])...)
	}
	return nil
}

// causeOfShortfalls returns the cause of the first missing instance or copy, but only if all have a cause. Otherwise one cause would not explain the
// whole problem.
func causeOfShortfalls(gaps []shortfall, causeOf func(shortfall) *Problem) (cause *Problem) {
	for _, g := range gaps {
		p := causeOf(g)
		if p == nil {
			return nil
		}
		cause = cmp.Or(cause, p)
	}
	return cause
}

func (q causeFinder) causeOfShortfall(p Problem, g shortfall) *Problem {
	own := problemKey{system: p.System, service: p.Service, node: q.s.Nodes.At(g.node).Name}
	return cmp.Or(q.findNodeDownProblem(g.node), q.findProblem(own, instanceBrokenCodes...), q.findServiceOutage(p.System, g.needs), q.findProblem(problemKey{}, NoQuorum))
}

func (q causeFinder) causeOfStuckDeployment(system string) *Problem {
	unsettled := slices.DeleteFunc(q.s.SystemInstances(system), func(r state.Instance) bool {
		return r.Obsolete || r.Serves() || r.Halted != "" || r.Phase == state.Done
	})
	failed := firstProblem(unsettled, func(r state.Instance) *Problem {
		return q.findProblem(problemKey{system: system, service: r.Service, node: q.s.NodeName(r.Node)}, InstanceFailed)
	})
	waiting := firstProblem(unsettled, func(r state.Instance) *Problem {
		return q.findProblem(problemKey{system: system, service: r.Service}, serviceOutageCodes...)
	})
	return cmp.Or(failed, waiting, q.findProblem(problemKey{}, NoQuorum))
}

func (q causeFinder) replicatedServerOf(p Problem) (state.Instance, state.Replication) {
	for _, r := range q.s.ServiceInstances(p.System, p.Service) {
		if r.Replicates && !r.Obsolete {
			return r, q.s.Replication.At(r.CustodyKey())
		}
	}
	return state.Instance{}, state.Replication{}
}

func (q causeFinder) causeOfMissingReplicas(p Problem) *Problem {
	r, all := q.replicatedServerOf(p)
	wanted, up := q.s.PolicyOf(r.CustodyKey()).Replicas, 0
	var down *Problem
	for id, n := range q.s.Nodes.All() {
		if down = cmp.Or(down, q.findNodeDownProblem(id)); !n.Down && !n.Left && !n.Removed {
			up++
		}
	}
	if up <= wanted && wanted < q.countMembers() { // a dead node's replica may already have been removed from State
		return down
	}
	_, gaps := q.explainMissingReplicas(r, all, wanted)
	return causeOfShortfalls(gaps, func(g shortfall) *Problem {
		return cmp.Or(q.findNodeDownProblem(g.node), q.findProblem(problemKey{system: p.System, service: p.Service, node: q.s.Nodes.At(g.node).Name}, ReplicaFailing))
	})
}

// causeOfUnreachableHost returns the problem that makes a published host unreachable: a service that is down, failing ingress nodes, or the certificate.
func (q causeFinder) causeOfUnreachableHost(p Problem) *Problem {
	for _, in := range q.s.Systems.At(p.System).Ingresses() {
		if !slices.Contains(in.Hosts, p.Subject) {
			continue
		}
		var nodes []shortfall
		for id, n := range q.s.Nodes.All() {
			if n.Serves(p.System, in) && !n.Left {
				nodes = append(nodes, shortfall{node: id})
			}
		}
		closed := causeOfShortfalls(nodes, func(g shortfall) *Problem {
			return cmp.Or(q.findNodeDownProblem(g.node), q.findProblem(problemKey{node: q.s.NodeName(g.node)}, ProxyFailing, IngressPortTaken))
		})
		return cmp.Or(q.findServiceOutage(p.System, backendServices(in)), closed, q.findProblemBySubject(p.System, p.Subject, CertificateMissing, CertificateExpired))
	}
	return nil
}

func backendServices(ingresses ...state.Ingress) (services []string) {
	for _, in := range ingresses {
		for _, b := range in.Backends() {
			services = append(services, b.Service)
		}
	}
	return services
}
