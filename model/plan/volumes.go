package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// volumeUses returns a service's uses of shared volumes.
func volumeUses(named map[string]*config.Service, s *config.Service) (out []localUse) {
	for _, b := range s.Binds() {
		if v := named[b.Shared]; v != nil && !slices.ContainsFunc(out, func(u localUse) bool { return u.target == v }) {
			out = append(out, localUse{service: s, target: v, at: s.Range, reads: !slices.Contains(s.Run.Launch.Writes(), v.Name)})
		}
	}
	return out
}

// resolveVolumes refuses volumes in a cluster that is being upgraded. It leaves a volume its first package: another one
// would change no data, yet restart its users.
func (c *composer) resolveVolumes(s *config.Service, sp *state.Spec) {
	if (s.Type == types.Volume || sp.Launch.Binds != "") && c.in.State.Version < state.VolumesVersion {
		c.fail(s.Range, fmt.Sprintf("service %q has a volume or a mount block, which not all nodes support yet", s.Name), upgradeHint)
	}
	if s.Type != types.Volume {
		return
	}
	for _, old := range c.in.State.ServiceInstances(c.in.System, s.Name) {
		if !old.Obsolete && old.Managed && old.Spec.Type == s.Type && old.Spec.Package != sp.Package {
			if sp.Package = old.Spec.Package; !c.in.Adapt {
				c.warn("volume %s keeps its data: its package has changed, but fills only a new volume", s.Name)
			}
		}
	}
}

// SnapshotGroup returns the active volumes that are copied at the same instant as r, because programs write to several
// of them. It includes r, and is sorted by key.
func SnapshotGroup(s *state.State, r state.Instance) []state.Instance {
	group := []state.Instance{r}
	if r.Spec.Type != types.Volume || r.Phase != state.Active {
		return group
	}
	seen := map[string]bool{r.Key: true}
	for i := 0; i < len(group); i++ {
		for _, key := range s.UsersOf(group[i].InstanceSpec) {
			user := s.Instances.At(key)
			writes := user.Spec.Launch.Writes()
			for _, on := range user.DependsOn {
				v := s.Instances.At(on)
				if !seen[on] && v.Managed && !v.Obsolete && v.Phase == state.Active && slices.Contains(writes, v.Service) && slices.Contains(writes, group[i].Service) {
					seen[on], group = true, append(group, v)
				}
			}
		}
	}
	slices.SortFunc(group, func(a, b state.Instance) int { return strings.Compare(a.Key, b.Key) })
	return group
}

// CountsAsScheduled reports whether a snapshot that r gets with its group stands for one of its own schedule. The others
// are incidental, so that they do not displace its history.
func CountsAsScheduled(s *state.State, r state.Instance, now time.Time) bool {
	every := SnapshotInterval(s, r.System, r.Service)
	last, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !x.Incidental })
	return every > 0 && (!ok || now.Sub(last.At) >= every*9/10)
}
