// Package serving says which nodes can serve a host, and what its visitors meet at the nodes to which its name leads.
// It also decides where the DNS records and the floating addresses lead that the cluster keeps.
package serving

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// The obstacles that State shows without a report.
const (
	Gone        state.ObstacleKind = "gone"        // the node is down, has left, or was removed
	Uncertified state.ObstacleKind = "uncertified" // the cluster has no certificate for the host
	Drained     state.ObstacleKind = "drained"
)

// Host is one host of an ingress.
type Host struct {
	Name    string
	Ingress string // its first host
	Plain   bool   // visitors are served by plain HTTP
}

// HostOf describes a host of one of a system's ingresses.
func HostOf(sys state.System, in state.Ingress, name string) Host {
	return Host{Name: name, Ingress: in.Name(), Plain: in.TLS.Mode == state.TLSOff || sys.PlainAccess(name) != ""}
}

// Obstacle returns the first of a node's obstacles that keeps it from serving the host. The cluster judges the nodes' reports by
// it, and each proxy its health path.
func (h Host) Obstacle(all []state.Obstacle) (state.Obstacle, bool) {
	for _, o := range all {
		concerned := false
		switch o.Kind {
		case state.ObstacleProxy:
			concerned = true
		case state.ObstacleHTTPPort: // with HTTPS, only the redirect is missing
			concerned = h.Plain
		case state.ObstacleHTTPSPort:
			concerned = !h.Plain
		case state.ObstacleKey:
			concerned = !h.Plain && o.Host == h.Name
		case state.ObstacleCutOff:
			concerned = o.Host == h.Ingress
		}
		if concerned {
			return o, true
		}
	}
	return state.Obstacle{}, false
}

// Verdict says whether a node can serve a host.
type Verdict struct {
	Node           string // id
	state.Obstacle        // zero if it can, or if that is unknown
	// Unknown says that no obstacle is known, and that the node has not ruled one out. Nodes of earlier releases never do.
	Unknown bool
}

// Serves reports whether visitors should be sent to the node.
func (v Verdict) Serves() bool { return v.Kind == "" && !v.Unknown }

// Fails reports whether the node is to blame for visitors who are not served. A drained one serves those who still come.
func (v Verdict) Fails() bool { return v.Kind != "" && v.Kind != Drained && v.Kind != Uncertified }

// Why words the obstacle as a sentence about the node.
func (v Verdict) Why(s *state.State) string {
	name := s.NodeName(v.Node)
	if n, member := s.Nodes.Get(v.Node); v.Kind == Gone && (!member || n.Removed || n.Left) {
		return name + " is no longer a member of the cluster"
	}
	return name + " " + Describe(v.Obstacle)
}

// Describe words an obstacle. The sentence lacks its subject, the node.
func Describe(o state.Obstacle) string {
	switch o.Kind {
	case Gone:
		return "is down"
	case Drained:
		return "is drained"
	case Uncertified, state.ObstacleKey:
		return "has no certificate"
	case state.ObstacleHTTPPort, state.ObstacleHTTPSPort:
		return "cannot listen on port " + o.Detail
	case state.ObstacleCutOff:
		return "cannot reach the service's instances"
	}
	return "has no working proxy: " + o.Detail
}

// Nodes returns a verdict on each member that should serve a host of an ingress, in the order of their names.
func Nodes(s *state.State, system string, in state.Ingress, name string) (verdicts []Verdict) {
	host := HostOf(s.Systems.At(system), in, name)
	certified := host.Plain || s.Certificates.At(name).Issued.Chain != ""
	for id, n := range s.Nodes.Refs("") {
		if n.Left || !n.Serves(system, in) {
			continue
		}
		v := Verdict{Node: id}
		report, reported := s.Entrances.Get(id)
		switch o, hindered := host.Obstacle(report.Obstacles); {
		case n.Down:
			v.Kind = Gone
		case hindered:
			v.Obstacle = o
		case !certified:
			v.Kind = Uncertified
		case n.Draining:
			v.Kind = Drained
		default:
			v.Unknown = !reported || report.Incomplete
		}
		verdicts = append(verdicts, v)
	}
	sortByName(s, verdicts)
	return verdicts
}

func sortByName(s *state.State, verdicts []Verdict) {
	slices.SortFunc(verdicts, func(a, b Verdict) int {
		return cmp.Or(cmp.Compare(s.NodeName(a.Node), s.NodeName(b.Node)), cmp.Compare(a.Node, b.Node))
	})
}
