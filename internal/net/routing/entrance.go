package routing

import "slices"

// Entrance says whether visitors should come through a node. The values are the answers of the health path.
type Entrance string

// The states of an Entrance.
const (
	EntranceOpen    Entrance = "ok"
	EntranceDrained Entrance = "this node is drained"
	EntranceCutOff  Entrance = "this node does not reach the instances"
)

// Entrance judges this node as the way into some sites. One site that it can serve is enough. A service that runs nowhere does not
// count against it, since no other node would do better. reachesAny is asked about the ids of other nodes.
func (t Table) Entrance(sites []Site, reachesAny func(nodes []string) bool) Entrance {
	if t.Draining {
		return EntranceDrained
	}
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
