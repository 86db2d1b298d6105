package routing

import (
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// HealthPath tells a balancer whether to send visitors to a node.
const HealthPath = "/.well-known/isonomia/health"

// Entrance says whether visitors should come through a node. The values are the answers of the health path.
type Entrance string

// The states of an Entrance. Unhindered words further ones.
const (
	EntranceOpen    Entrance = "ok"
	EntranceDrained Entrance = "this node is drained"
	EntranceCutOff  Entrance = "this node does not reach the instances"
)

// Unhindered returns the sites that a node with these obstacles can serve: under host or, if that is "", under any of their hosts.
// If there is none, it says why.
func Unhindered(sites []Site, host string, obstacles []state.Obstacle) (open []Site, verdict Entrance) {
	verdict = EntranceOpen
	for _, site := range sites {
		if slices.ContainsFunc(site.Hosts, func(name string) bool {
			if host != "" && name != host {
				return false
			}
			o, hindered := site.host(name).Obstacle(obstacles)
			if hindered {
				port, _, _ := strings.Cut(o.Detail, ":") // the rest is not for strangers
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

func (s Site) host(name string) serving.Host {
	return serving.Host{Name: name, Ingress: s.Hosts[0], Plain: s.TLS == state.TLSOff || s.Plain[name] != ""}
}

// KeyObstacles returns the obstacles of a node that lacks the certificates of some hosts.
func KeyObstacles(hosts []string) (obstacles []state.Obstacle) {
	for _, host := range hosts {
		obstacles = append(obstacles, state.Obstacle{Kind: state.ObstacleKey, Host: host})
	}
	return obstacles
}

// Entrance judges this node as the way into some sites. One site that it can serve is enough. A service that runs nowhere does not
// count against it, since no other node would do better. reachesAny is asked about the ids of other nodes.
func (t Table) Entrance(sites []Site, reachesAny func(nodes []string) bool) Entrance {
	verdict := t.reach(sites, reachesAny)
	if verdict == EntranceOpen && t.Draining { // it still serves those who come
		return EntranceDrained
	}
	return verdict
}

func (t Table) reach(sites []Site, reachesAny func(nodes []string) bool) Entrance {
	verdict := EntranceOpen
	for _, site := range sites {
		needed := t.nodesOfPaths(site)
		if slices.ContainsFunc(needed, func(nodes []string) bool { return !slices.Contains(nodes, t.Node) && !reachesAny(nodes) }) {
			verdict = EntranceCutOff
		} else if len(needed) > 0 {
			return EntranceOpen
		}
	}
	return verdict
}

// nodesOfPaths returns, for each path that has instances, their nodes that are not down.
func (t Table) nodesOfPaths(site Site) (all [][]string) {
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
