package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Standing says what a cluster has of a shared volume.
type Standing string

// Standings.
const (
	VolumeNew      Standing = ""
	VolumeTried    Standing = "tried" // only deploys that failed have used its data
	VolumeKept     Standing = "kept"  // it was undeployed
	VolumeDeployed Standing = "deployed"
)

// ComingImport stands for the snapshot of data that are not sent yet. Apply refuses it.
const ComingImport = "coming"

// VolumeStandings returns those of a system's volumes that are not new, by service.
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
		case all[volume] != VolumeKept && wasOnlyTried(s, system, key, volume):
			all[volume] = VolumeTried
		default:
			all[volume] = VolumeKept
		}
	}
	return all
}

// wasOnlyTried is false where the history does not reach back to the beginning of the data.
func wasOnlyTried(s *state.State, system, component, volume string) bool {
	began := uint64(1)
	_, _ = fmt.Sscanf(s.Custody.At(component).Timeline, importTimeline, &began) // else they are as old as the system
	tried := false
	for number := s.Systems.At(system).Generation; number >= began; number-- {
		g, kept := s.Generation(system, number)
		in, _ := s.Intent(system, g.Intent)
		failed := in.Kind == state.KindDeploy && (in.Outcome == state.RolledBack || in.Outcome == state.Aborted)
		uses := slices.ContainsFunc(g.Added, func(key string) bool { return s.Specs.At(key).DataVolume() == volume })
		if !kept || uses && !failed || number == began && in.Kind != state.KindDeploy { // a recovery brings older data
			return false
		}
		tried = tried || uses
	}
	return tried
}

// importTimeline is the format of the timeline that begins with an import, in a generation.
const importTimeline = "import %d"

func isImport(r state.Return) bool {
	_, err := fmt.Sscanf(r.Timeline, importTimeline, new(uint64))
	return err == nil
}

// ImportReturns lets volumes of a model begin with snapshots, whose ids are by service.
func ImportReturns(s *state.State, system string, m *config.Model, imports map[string]string) (returns []state.Return, err error) {
	for _, name := range state.SortedKeys(imports) {
		holder := m.VolumeHolder(name)
		if holder == nil || !isManaged(holder) {
			return nil, fmt.Errorf("cannot import data: %.80q is not a volume of this project or model", name)
		}
		_, deployed := wantedOf(s, system, holder.Name)
		switch _, kept := s.SnapshotByID(state.CustodyKey(system, holder.Name, holder.Type), imports[name]); {
		case deployed || VolumeStandings(s, system)[name] == VolumeDeployed:
			return nil, fmt.Errorf("%s is already deployed, and an import cannot replace data that is in use", name)
		case !kept && imports[name] != ComingImport:
			return nil, fmt.Errorf("the imported data for %s no longer exists", name)
		}
		returns = append(returns, state.Return{Service: holder.Name, Container: holder.Type, Snapshot: imports[name],
			Timeline: fmt.Sprintf(importTimeline, s.Systems.At(system).Generation+1)})
	}
	return returns, nil
}

// describeBeginning says with which data a service starts that is not deployed now.
func (p *Plan) describeBeginning(s *state.State, r state.InstanceSpec) string {
	held, kept := s.Custody.Get(r.CustodyKey())
	isImport := r.Spec.Timeline == fmt.Sprintf(importTimeline, p.Base+1)
	returns := slices.ContainsFunc(p.Returns, func(x state.Return) bool { return x.Service == r.Service && x.Snapshot != "" })
	switch {
	case isImport && kept:
		return "the service starts with the imported data; its previous data is kept as a snapshot"
	case isImport:
		return "the service starts with the imported data"
	case returns:
		return describeReturn(s, r, p.Returns)
	case s.ConversionSource(r) != "":
		_, holder, _ := state.SplitCustodyKey(s.ConversionSource(r))
		return "it gets the data of " + holder + ", because replicas are being added or removed"
	case !r.Managed || !kept:
		return "it is new"
	case s.IsLost(r.CustodyKey()):
		return fmt.Sprintf("the service's data was lost with node %s, so the service waits until you run isonomia restore %s to restore a snapshot, or the same command with --empty to start without data", s.NodeName(held.LostWith), r.Service)
	}
	if snap, loads := s.SnapshotByID(r.CustodyKey(), cmp.Or(held.Wanted, held.Snapshot)); loads {
		return fmt.Sprintf("the service starts with the data of its snapshot %d, taken at %s", snap.Generation, snap.At.Format(time.RFC3339))
	}
	return "the service starts with its existing data on " + s.NodeName(held.Node)
}
