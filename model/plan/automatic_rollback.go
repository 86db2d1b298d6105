package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A person's rollback is refused if it hides data from a service. The leader's rollback after a failure or an abort can ask nobody, so it gives the
// earlier version of such a service the mounts that the new version has written to. Where that cannot be done, it leaves the choice to a person.

// AutomaticRollback is what replaces a deployment that has failed.
type AutomaticRollback struct {
	Manifest diff.Manifest
	Target   state.Intent // the last successful deployment, with the mounts that stay
	Kept     []string     // a sentence for each of those mounts
}

// ComposeAutomaticRollback returns the rollback of a system's newest deployment. culprit is the service that has failed, or "".
func ComposeAutomaticRollback(s *state.State, system, culprit string) (back AutomaticRollback, diags config.Diagnostics) {
	sys := s.Systems.At(system)
	back.Target, _ = s.Intent(system, sys.Settled)
	specs, _ := query.IntentInstances(s, back.Target)
	returns := timelines.UndoReturns(s, specs)
	if back.Manifest, diags = ComposeRollback(s, system, sys.Settled, returns); diags.HasErrors() {
		return back, diags
	}
	if user, database := databaseHiddenBy(s, back.Manifest, system); user != "" {
		return back, cannotHide(user, database, "isonomia rollback")
	}
	failed, _ := s.Intent(system, sys.Intent)
	failedModel, _ := StoredModel(config.ParseKnown, s, failed)
	hidden := mountsHiddenBy(s, cmp.Or(failedModel, &config.Model{}), back.Manifest, system, culprit)
	if len(hidden) == 0 {
		return back, diags
	}
	refusal := cannotHide(hidden[0].Service, hidden[0].describe(s), "isonomia rollback --abandon-volumes")
	earlierModel, _ := StoredModel(config.ParseKnown, s, back.Target) // ComposeRollback has parsed it
	back.Target = withMountsOf(back.Target, earlierModel, failed, failedModel, hidden)
	m, diags := StoredModel(config.ParseKnown, s, back.Target)
	if diags.HasErrors() {
		return back, refusal
	}
	again := composeParsed(s, back.Target, m)
	again.RollsBack, again.Returns, again.Jobs = true, returns, JobsGone
	again.Prefer = slices.DeleteFunc(besideStrandedData(s, withoutJobs(specs)), func(r state.InstanceSpec) bool {
		return slices.ContainsFunc(hidden, func(h dataMount) bool { return h.Service == r.Service })
	})
	for r := range s.SystemRefs(system) {
		if !r.Obsolete && !slices.ContainsFunc(again.Prefer, func(o state.InstanceSpec) bool { return o.Service == r.Service }) {
			again.Prefer = append(again.Prefer, r.InstanceSpec)
		}
	}
	if back.Manifest, diags = again.Run(); diags.HasErrors() || len(mountsHiddenBy(s, failedModel, back.Manifest, system, culprit)) > 0 || hasFormerMount(earlierModel, failedModel, hidden) {
		return back, refusal
	}
	for _, h := range hidden {
		back.Kept = append(back.Kept, fmt.Sprintf("%s keeps its data at %s in %s", h.Service, h.At, h.describe(s)))
	}
	back.Kept = slices.Compact(back.Kept)
	return back, diags
}

func cannotHide(service, data, command string) config.Diagnostics {
	return config.Diagnostics{config.Problem(config.NoRange, fmt.Sprintf("%s may have written to %s, which its earlier version would not see", service, data),
		"Deploy a version that works. To go back without those writes: "+command)}
}

// databaseHiddenBy returns a service that serves on a new database, and that the manifest back would return to the one which that has replaced.
func databaseHiddenBy(s *state.State, back diff.Manifest, system string) (user, database string) {
	earlier := map[string]state.InstanceSpec{}
	for _, r := range back.Instances {
		earlier[r.Service] = r
	}
	isDatabase := func(r state.InstanceSpec) bool { return r.HasSnapshots() && r.Spec.Type != types.Volume }
	wasRemoved := func(on string) bool {
		name := query.DependencyService(on, s.Specs.Ref(on))
		_, stays := query.WantedInstance(s, system, name)
		return isDatabase(earlier[name]) && !stays
	}
	for r := range s.SystemRefs(system) {
		if r.Obsolete || r.Phase != state.Active || !slices.ContainsFunc(earlier[r.Service].DependsOn, wasRemoved) {
			continue
		}
		for _, on := range r.DependsOn {
			if d, _ := s.Dependency(on); isDatabase(d.InstanceSpec) && earlier[d.Service].Key == "" {
				return r.Service, d.Service
			}
		}
	}
	return "", ""
}

// dataMount is a volume or host path that a service mounts.
type dataMount struct {
	Service, At  string
	Volume, Path string // Both are empty for a volume of the service's own, which its node finds again by itself.
	Subpath      string
	Node         string // the node of a Path that only that node has
	ReadOnly     bool
}

func (m dataMount) hasSourceOf(other dataMount) bool {
	return m.Volume == other.Volume && m.Subpath == other.Subpath && m.Path == other.Path && m.Node == other.Node
}

func (m dataMount) isOwn() bool { return m.Volume+m.Path == "" }

func (m dataMount) describe(s *state.State) string {
	if m.Node != "" {
		return m.Path + " on " + s.NodeName(m.Node)
	}
	return cmp.Or(m.Volume, m.Path, "a volume of its own")
}

func dataMountsOf(service *config.Service, l state.Launch, node string) (all []dataMount) {
	for _, b := range l.Binds.List() {
		if b.IsAnonymous() || b.Own != "" {
			all = append(all, dataMount{Service: service.Name, At: b.At, ReadOnly: b.ReadOnly})
		} else if b.Shared != "" {
			all = append(all, dataMount{Service: service.Name, At: b.At, Volume: b.Shared, Subpath: b.Subpath, ReadOnly: b.ReadOnly})
		}
	}
	for _, m := range rights.Mounts(l) {
		mount := dataMount{Service: service.Name, At: m.At, Path: m.From, Node: node, ReadOnly: m.ReadOnly}
		if m.Within(service.Run.SharedPaths...) {
			mount.Node = ""
		}
		if rights.IsDataPath(m.From) {
			all = append(all, mount)
		}
	}
	return all
}

func declaredDataMounts(service *config.Service) []dataMount {
	if service == nil || service.Run == nil {
		return nil
	}
	return dataMountsOf(service, service.Run.Launch, "")
}

// mountsHiddenBy returns the mounts that may have confirmed writes of a deployment, and that their services would not have in the manifest back. If
// the culprit has never served, its new mounts may be why it fails, and do not count.
func mountsHiddenBy(s *state.State, deployed *config.Model, back diff.Manifest, system, culprit string) (hidden []dataMount) {
	for r := range s.SystemRefs(system) {
		service := deployed.Service(r.Service)
		mayHaveWritten := r.HasServed || r.Claim != 0 && r.Service != culprit
		if r.Obsolete || !mayHaveWritten || service == nil || service.Run == nil {
			continue
		}
		var then []dataMount
		stays := false
		for _, o := range back.Instances {
			if o.Service != r.Service {
				continue
			}
			keepsItsNode := slices.ContainsFunc(s.ServiceInstances(system, r.Service), func(now state.Instance) bool { return !now.Obsolete && now.Node == o.Node })
			if keepsItsNode { // then r is one more instance, which a person's rollback would remove too
				o.Node = r.Node
			}
			then, stays = append(then, dataMountsOf(service, o.Spec.Launch, o.Node)...), true
		}
		for _, m := range dataMountsOf(service, r.Spec.Launch, r.Node) {
			isSeen := slices.ContainsFunc(then, m.hasSourceOf)
			if m.isOwn() {
				isSeen = !slices.ContainsFunc(then, func(o dataMount) bool { return o.At == m.At && !o.isOwn() })
			}
			if stays && !isSeen && !m.ReadOnly && !s.IsUnchangedMount(state.CustodyKey(system, m.Volume, types.Volume)) {
				hidden = append(hidden, m)
			}
		}
	}
	return hidden
}

// hasFormerMount reports whether a service's earlier version writes at a path that its new version has given up. It would go on with the old data there.
func hasFormerMount(earlier, failed *config.Model, hidden []dataMount) bool {
	return slices.ContainsFunc(hidden, func(h dataMount) bool {
		now := declaredDataMounts(failed.Service(h.Service))
		return slices.ContainsFunc(declaredDataMounts(earlier.Service(h.Service)), func(m dataMount) bool {
			return !m.ReadOnly && !m.isOwn() && !slices.ContainsFunc(now, func(o dataMount) bool { return o.At == m.At || o.hasSourceOf(m) })
		})
	})
}

// withMountsOf returns the deployment target with the hidden mounts of the deployment failed. The other services that share them get them too.
func withMountsOf(target state.Intent, earlier *config.Model, failed state.Intent, failedModel *config.Model, hidden []dataMount) state.Intent {
	isHidden := func(m dataMount) bool {
		return slices.ContainsFunc(hidden, func(h dataMount) bool {
			isSame := h.Service == m.Service && h.At == m.At
			return isSame || !h.isOwn() && h.Volume == m.Volume && (h.Path == m.Path || rights.IsWithin(m.Path, h.Path))
		})
	}
	paths := map[string][]string{}
	for _, service := range earlier.Services {
		for _, m := range declaredDataMounts(failedModel.Service(service.Name)) {
			if isHidden(m) {
				paths[service.Name] = append(paths[service.Name], m.At)
			}
		}
	}
	var added []string
	target.Source.Files, added = config.CopyMounts(target.Source.Files, earlier, failed.Source.Files, failedModel, paths)
	target.Excluded = slices.DeleteFunc(slices.Clone(target.Excluded), func(name string) bool { return slices.Contains(added, name) })
	if target.Source.Declared != nil {
		target.Source.Declared = slices.Compact(slices.Sorted(slices.Values(slices.Concat(target.Source.Declared, added))))
	}
	target.Packages = withEntriesOf(target.Packages, failed.Packages, added)
	target.Source.Labels = withEntriesOf(target.Source.Labels, failed.Source.Labels, added)
	target.Source.VolumeNames = withEntriesOf(target.Source.VolumeNames, failed.Source.VolumeNames, added)
	return target
}

// withEntriesOf returns a copy of own with what other has for some volumes.
func withEntriesOf[M ~map[string]V, V any](own, other M, volumes []string) M {
	all := M{}
	maps.Copy(all, own)
	for _, name := range volumes {
		for _, key := range []string{name, state.ListingKey(name)} {
			if value, has := other[key]; has {
				all[key] = value
			}
		}
	}
	return all
}
