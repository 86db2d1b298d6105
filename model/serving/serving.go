// Package serving decides which nodes can serve an ingress host name, and whether clients are served at the nodes that the name resolves to. It also
// decides which nodes the cluster's DNS records and floating IP addresses should point to.
package serving

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Kinds of fault that are derived from State, rather than reported by a node.
const (
	Gone        state.ObstacleKind = "gone"        // the node is down, has left, or was removed
	Uncertified state.ObstacleKind = "uncertified" // the cluster has no certificate for the host
	Drained     state.ObstacleKind = "drained"
)

// Host is one host name of an ingress.
type Host struct {
	Name    string
	Ingress string // name of the ingress, which is its first host name
	Plain   bool   // clients are served by plain HTTP
}

// HostOf describes a host of one of a system's ingresses.
func HostOf(sys state.System, in state.Ingress, name string) Host {
	return Host{Name: name, Ingress: in.Name(), Plain: in.TLS.Mode == state.TLSOff || sys.PlainAccess(name) != ""}
}

// Obstacle returns the first of a node's faults that prevents it from serving the host. The cluster applies it to the nodes' reports, and each proxy
// to answer its own health check.
func (h Host) Obstacle(all []state.Obstacle) (state.Obstacle, bool) {
	for _, o := range all {
		concerned := false
		switch o.Kind {
		case state.ObstacleProxy:
			concerned = true
		case state.ObstacleHTTPPort: // for an HTTPS host, losing the HTTP port loses only the redirect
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
	Node           string // node id
	state.Obstacle        // the node's fault; zero if the node can serve the host name, or if that is unknown
	// Unknown is set if no fault is known, but the node has not confirmed that there is none. Nodes of earlier releases never confirm it.
	Unknown bool
}

// Serves reports whether clients should be sent to the node.
func (v Verdict) Serves() bool { return v.Kind == "" && !v.Unknown }

// Fails reports whether the node itself fails the clients that reach it. A drained node does not, because it still serves them.
func (v Verdict) Fails() bool { return v.Kind != "" && v.Kind != Drained && v.Kind != Uncertified }

// Why describes the node's fault as a sentence, such as "n1 is down".
func (v Verdict) Why(s *state.State) string {
	name := s.NodeName(v.Node)
	if n, member := s.Nodes.Get(v.Node); v.Kind == Gone && (!member || n.Removed || n.Left) {
		return name + " is no longer a member of the cluster"
	}
	return name + " " + Describe(v.Obstacle)
}

// Describe describes a fault as a phrase to follow the node's name, such as "is down".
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

// Nodes returns, sorted by node name, whether each node that should serve an ingress host name is able to.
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
