package routing

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// HealthPath is the URL path at which a load balancer can check whether to send clients to a node.
const HealthPath = "/.well-known/isonomia/health"

// Entrance says whether outside clients should connect through a node. Its values are the response bodies at HealthPath.
type Entrance string

// The fixed responses to a load balancer's health check. Unhindered builds further responses from a node's current problems.
const (
	EntranceOpen    Entrance = "ok"
	EntranceDrained Entrance = "this node is drained"
	EntranceCutOff  Entrance = "this node does not reach the instances"
)

// Unhindered returns the sites that a node can serve despite its current problems (obstacles), for the given host name, or for any of their names if
// host is empty. If no site is left, verdict says why.
func Unhindered(sites []Site, host string, obstacles []state.Obstacle) (open []Site, verdict Entrance) {
	verdict = EntranceOpen
	for _, site := range sites {
		if slices.ContainsFunc(site.Hosts, func(name string) bool {
			if host != "" && name != host {
				return false
			}
			o, hindered := site.servingHost(name).Obstacle(obstacles)
			if hindered {
				port, _, _ := strings.Cut(o.Detail, ":") // use only the port, because the rest of the problem's detail must not be shown to the public
				verdict = Entrance("this node " + serving.Describe(state.Obstacle{Kind: o.Kind, Detail: port}))
			}
			return !hindered
		}) {
			open = append(open, site)
		}
	}
	if len(open) > 0 {
		verdict = EntranceOpen
	}
	return open, verdict
}

func (s Site) servingHost(name string) serving.Host {
	return serving.Host{Name: name, Ingress: s.Hosts[0], Plain: s.TLS == state.TLSOff || s.Plain[name] != ""}
}

// KeyObstacles returns a reason not to serve (an obstacle) for each host name whose TLS private key the node lacks.
func KeyObstacles(hosts []string) (obstacles []state.Obstacle) {
	for _, host := range hosts {
		obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleKey, Host: host})
	}
	return obstacles
}

// Entrance decides whether clients of the given sites should use this node. One site that the node can serve is enough. A service that runs nowhere
// is ignored, because no other node would do better. reachesAny reports whether any of the given node ids is reachable.
func (t Table) Entrance(sites []Site, reachesAny func(nodes []string) bool) Entrance {
	verdict := t.checkBackendsReachable(sites, reachesAny)
	if verdict == EntranceOpen && t.Draining { // a draining node still serves the clients that connect to it anyway
		return EntranceDrained
	}
	return verdict
}

func (t Table) checkBackendsReachable(sites []Site, reachesAny func(nodes []string) bool) Entrance {
	verdict := EntranceOpen
	for _, site := range sites {
		needed := t.backendNodesPerPath(site)
		if slices.ContainsFunc(needed, func(nodes []string) bool { return !slices.Contains(nodes, t.Node) && !reachesAny(nodes) }) {
			verdict = EntranceCutOff
		} else if len(needed) > 0 {
			return EntranceOpen
		}
	}
	return verdict
}

// backendNodesPerPath returns, for each of the site's paths that has instances, the nodes of those instances that are not down.
func (t Table) backendNodesPerPath(site Site) (all [][]string) {
	if site.Maintenance {
		return nil
	}
	for _, path := range site.Paths {
		var nodes []string
		for _, route := range t.Routes {
			if !slices.ContainsFunc(path.Backends, func(b Backend) bool { return b.Target == route.Target }) {
				continue
			}
			for _, u := range route.Upstreams {
				if !t.Peers[u.Node].Down {
					nodes = append(nodes, u.Node)
				}
			}
		}
		if len(nodes) > 0 {
			all = append(all, nodes)
		}
	}
	return all
}
