package timelines

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Standing says whether a shared volume is new to the cluster, is deployed, or has data left from earlier deployments.
type Standing string

// The possible states of a shared volume before a deployment.
const (
	VolumeNew      Standing = ""
	VolumeTried    Standing = "tried" // only failed deployments have used the volume's data
	VolumeKept     Standing = "kept"  // the volume was undeployed, and its data was kept
	VolumeDeployed Standing = "deployed"
)

// HasData reports whether the cluster has data of the volume that a successful deployment has used.
func (s Standing) HasData() bool { return s == VolumeDeployed || s == VolumeKept }

// ComingImport is a placeholder for the snapshot id of imported data that is not uploaded yet. State.Apply rejects it.
const ComingImport = "coming"

// VolumeStandings reports, by volume name, whether each existing volume of a system is deployed, or only has data left from earlier deployments.
func VolumeStandings(s *state.State, system string) map[string]Standing {
	all := map[string]Standing{}
	for r := range s.SystemRefs(system) {
		if r.DataVolume() != "" && !r.Obsolete {
			all[r.DataVolume()] = VolumeDeployed
		}
	}
	for key := range s.Custody.Prefix(system + "/") {
		_, volume, container := state.SplitCustodyKey(key)
		if container != types.Volume {
			volume = s.Replication.At(key).Volume
		}
		switch {
		case volume == "" || all[volume] == VolumeDeployed:
		case all[volume] != VolumeKept && wasOnlyUsedByFailedDeploys(s, system, key, volume):
			all[volume] = VolumeTried
		default:
			all[volume] = VolumeKept
		}
	}
	return all
}

// HasData reports whether a volume, or a service with anonymous volumes, has data that a successful deployment has used.
func HasData(s *state.State, system, name string) bool {
	if standing, isVolume := VolumeStandings(s, system)[name]; isVolume {
		return standing.HasData()
	}
	for range s.Custody.Refs(system + "/" + name + "/") {
		return true
	}
	_, isDeployed := query.WantedInstance(s, system, name)
	return isDeployed
}

// wasOnlyUsedByFailedDeploys returns false if the stored deployment history does not reach back to the creation of the volume's data.
func wasOnlyUsedByFailedDeploys(s *state.State, system, component, volume string) bool {
	began := uint64(1)
	_, _ = fmt.Sscanf(s.Custody.At(component).Timeline, ImportTimelineFormat, &began) // without an import, the data is as old as the system
	tried := false
	for number := s.Systems.At(system).Generation; number >= began; number-- {
		g, kept := s.Generation(system, number)
		in, _ := s.Intent(system, g.Intent)
		failed := in.Kind == state.KindDeploy && (in.Outcome == state.RolledBack || in.Outcome == state.Aborted)
		uses := slices.ContainsFunc(g.Added, func(key string) bool { return s.Specs.At(key).DataVolume() == volume })
		if !kept || uses && !failed || number == began && in.Kind != state.KindDeploy { // data that was recovered from a backup is older than the deployment history
			return false
		}
		tried = tried || uses
	}
	return tried
}

// ImportTimelineFormat formats the name of the data timeline that an import begins. Its argument is the number of the generation.
const ImportTimelineFormat = "import %d"

// ImportedVolumes returns the names of a system's deployed volumes whose current data began with an import, sorted.
func ImportedVolumes(s *state.State, system string) (names []string) {
	for r := range s.SystemRefs(system) {
		var generation uint64
		if _, err := fmt.Sscanf(r.Spec.Timeline, ImportTimelineFormat, &generation); err == nil && r.DataVolume() != "" && !r.Obsolete {
			names = append(names, r.DataVolume())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ImportReturns returns the restores that fill a model's volumes with imported data. imports has the snapshot ids by volume name.
func ImportReturns(s *state.State, system string, m *config.Model, imports map[string]string) (returns []state.Return, err error) {
	for _, name := range state.SortedKeys(imports) {
		holder := cmp.Or(m.VolumeHolder(name), m.Service(name)) // a copy of a system also fills the anonymous volumes of its services
		if holder == nil || !query.IsManaged(holder) {
			return nil, fmt.Errorf("cannot import data: %.80q is not a volume of this project or model", name)
		}
		_, deployed := query.WantedInstance(s, system, holder.Name)
		switch _, kept := s.SnapshotByID(state.CustodyKey(system, holder.Name, holder.Type), imports[name]); {
		case deployed || VolumeStandings(s, system)[name] == VolumeDeployed:
			return nil, fmt.Errorf("%s is already deployed, and an import cannot replace data that is in use", name)
		case !kept && imports[name] != ComingImport:
			return nil, fmt.Errorf("the imported data for %s no longer exists", name)
		}
		returns = append(returns, state.Return{Service: holder.Name, Container: holder.Type, Snapshot: imports[name],
			Timeline: fmt.Sprintf(ImportTimelineFormat, s.Systems.At(system).Generation+1)})
	}
	return returns, nil
}
