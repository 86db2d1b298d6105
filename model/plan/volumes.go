package plan

import (
	"cmp"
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
	if s.Mirrored {
		sp.Launch.Binds = mirroredBinds(sp.Launch.Binds)
	}
	if s.Type != types.Volume {
		return
	}
	for _, old := range c.in.State.ServiceInstances(c.in.System, s.Name) {
		if !old.Obsolete && old.Managed && old.Spec.Type == s.Type && old.Spec.Package != sp.Package {
			if sp.Package = old.Spec.Package; !c.in.Adapt && len(s.Packages) > 0 {
				c.warn("volume %s keeps its data: the files in its package have changed, but they are copied only into a new volume", s.Name)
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
	every := AskedInterval(s, r.System, r.Service)
	last, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return !isIncidental(x) })
	return every > 0 && (!ok || now.Sub(last.At) >= every*9/10)
}

// ImageChange is a service that gets another image, or other mounts, and keeps its data.
type ImageChange struct {
	Old, New state.InstanceSpec
	Node     string // id of the node with the data; "" = they are in a snapshot
}

// ImageChanges returns the changes that may take a volume from a program.
func (p *Plan) ImageChanges(s *state.State) (changes []ImageChange) {
	seen := map[string]bool{}
	for _, r := range p.Returns { // it gets the data that it had with that image
		seen[r.Service] = !r.Stays
	}
	for _, r := range p.Added {
		if !r.Spec.Launch.Image || r.Spec.Package == "" || seen[r.Service] {
			continue
		}
		seen[r.Service] = true
		for _, old := range lastDeployed(s, r.System, r.Service) {
			if !old.Spec.Launch.Image || old.Spec.Package == "" || old.Index > 0 || old.Spec.Package == r.Spec.Package && old.Spec.Launch == r.Spec.Launch {
				continue
			}
			c := ImageChange{old, r, old.Node}
			if held, ok := s.Custody.Get(old.CustodyKey()); ok {
				c.Node = cmp.Or(held.Node, held.From)
			} else if !s.Nodes.Has(old.Node) {
				continue // the data went with their node
			}
			changes = append(changes, c)
		}
	}
	return changes
}

// HadImages reports whether a generation of the system that is kept has an image. If not, no plan has ImageChanges.
func HadImages(s *state.State, system string) bool {
	for _, r := range s.Instances.Refs("") {
		if r.System == system && r.Spec.Launch.Image {
			return true
		}
	}
	for _, r := range s.Specs.Refs("") {
		if r.System == system && r.Spec.Launch.Image {
			return true
		}
	}
	return false
}

// lastDeployed returns the instances of a service in the newest generation that had any.
func lastDeployed(s *state.State, system, service string) (all []state.InstanceSpec) {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete {
			all = append(all, r.InstanceSpec)
		}
	}
	for n := s.Systems.At(system).Generation; len(all) == 0; n-- {
		g, ok := s.Generation(system, n)
		if !ok {
			break
		}
		for _, key := range g.Gone {
			if r := s.Specs.Ref(key); r != nil && r.Service == service {
				all = append(all, *r)
			}
		}
	}
	return all
}

// MountedVolumes returns the shared volumes that some service mounts once the plan is carried out.
func (p *Plan) MountedVolumes(s *state.State) []string {
	mounted := map[string]bool{}
	for _, binds := range p.SharedMounts(s) {
		for _, b := range binds {
			mounted[b.Shared] = true
		}
	}
	return state.SortedKeys(mounted)
}

// SharedMounts returns the mounts of shared volumes once the plan is carried out, by service.
func (p *Plan) SharedMounts(s *state.State) map[string][]state.Bind {
	mounts := map[string][]state.Bind{}
	add := func(r state.InstanceSpec) {
		mounts[r.Service] = slices.DeleteFunc(r.Spec.Launch.Binds.List(), func(b state.Bind) bool { return b.Shared == "" })
	}
	for r := range s.SystemRefs(p.System) {
		if r.Spec.Launch.Binds != "" && !r.Obsolete && !slices.Contains(p.Gone, r.Key) {
			add(r.InstanceSpec)
		}
	}
	for _, r := range p.Added {
		add(r)
	}
	return mounts
}

// drillWriter returns the program that a drill starts on a shared volume: of those that write to it, the one that needs
// the fewest others.
func drillWriter(s *state.State, volume state.InstanceSpec) (writer state.InstanceSpec, found bool) {
	for r := range s.SystemRefs(volume.System) {
		if !r.Obsolete && !r.Job && !r.IsJob() && slices.Contains(r.Spec.Launch.Writes(), volume.Service) && (!found || len(r.DependsOn) < len(writer.DependsOn)) {
			writer, found = r.InstanceSpec, true
		}
	}
	return writer, found
}
