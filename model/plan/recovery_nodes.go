package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// mapBackupNodesToCluster returns the node names and attributes with which this cluster reads the recovered model. earlier is from a previous recovery, or
// nil.
func (r Recovery) mapBackupNodesToCluster(earlier *state.Transplant) state.Transplant {
	earlier = cmp.Or(earlier, &state.Transplant{})
	t := state.Transplant{Backup: r.Backup, Nodes: maps.Clone(r.Nodes), Attributes: map[string]map[string]string{}}
	for name, then := range earlier.Nodes {
		t.Nodes[name] = transplant.NodeMapping(r.Nodes).Lookup(then)
	}
	old := query.SortedValues(transplant.NodesByName(r.Old))
	for name, heir := range transplant.NodesByName(r.State) {
		given := map[string]string{}
		for _, n := range old {
			if r.Nodes[n.Name] == name {
				transplant.AddMissing(given, earlier.Attributes[n.Name])
				transplant.AddMissing(given, n.Attributes)
			}
		}
		maps.DeleteFunc(given, func(attribute, _ string) bool {
			return transplant.IsAnnounced(attribute) || heir.Attributes[attribute] != ""
		})
		if len(given) > 0 {
			t.Attributes[name] = given
		}
	}
	return t
}

// instancesOnNewNodes returns the backup's instances as if they had run on the replacement nodes, so that they keep their ports and ids.
func (r Recovery) instancesOnNewNodes(old []state.InstanceSpec) []state.InstanceSpec {
	out, seen, nodes := []state.InstanceSpec{}, map[serviceOn]bool{}, transplant.NodesByName(r.State)
	for _, spec := range old {
		heir, ok := nodes[r.Nodes[r.Old.NodeName(spec.Node)]]
		spec.Node, spec.Spec.Restarted, spec.Spec.IDs = heir.ID, 0, slices.Clone(spec.Spec.IDs)
		for i, id := range spec.Spec.IDs {
			if id.Node != "" {
				spec.Spec.IDs[i].Node = heir.ID
			}
		}
		taken := slices.ContainsFunc(instanceReservations(spec), func(n state.Reservation) bool {
			return n.Scope == state.PortFixed && len(r.State.NumberHolders(n.Resource, n.Number, n.Node)) > 0
		})
		if on := (serviceOn{spec.Service, spec.Node}); ok && !taken && !seen[on] {
			out, seen[on] = append(out, spec), true
		}
	}
	return out
}
