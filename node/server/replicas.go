package server

import (
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// replicaObstacles returns why other nodes cannot hold a replica. That needs the model, so it covers only servers that have too few replicas.
func replicaObstacles(s *state.State) map[string][]string {
	found := map[string][]string{}
	for component, all := range s.Replication.All() {
		if len(all.Replicas) >= s.PolicyOf(component).Replicas {
			continue
		}
		for _, o := range plan.ReplicaObstacles(ParseModel, s, component) {
			if _, has := all.Replica(o.Node); !has && s.IsMember(o.Node) {
				found[component] = append(found[component], s.NodeName(o.Node)+" can have none ("+o.Why+")")
			}
		}
	}
	return found
}

func misplacedReplicas(s *state.State) map[string][]string {
	found, trust := map[string][]string{}, plan.TrustIn(ParseModel, s)
	for component := range s.Replication.All() {
		found[component] = trust.MisplacedReplicas(component)
	}
	return found
}
