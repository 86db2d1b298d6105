package plan

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Data is stored under its service's name, so a renamed service would start empty. No model says that a service was renamed. This file therefore
// only finds the deployments about which the user has to be asked; it never moves data.

// Declared returns state.Source.Declared for a model. inFiles has the names that a Compose project has besides.
func Declared(m *config.Model, inFiles []string) []string {
	names := slices.Clone(inFiles)
	for _, s := range m.Services {
		names = append(names, s.Name, cmp.Or(s.DataVolume(), s.Name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Rename is a service that the files have lost, and a new one that seems to take its place without its data.
type Rename struct {
	ImageChange
	// InVolumes says that the data is in the volumes of a container, which may be empty or go on to the new service.
	InVolumes bool
}

// Renames returns the renames in the plan of a deploy. inFiles has the services that the user's files name, which lacks the orphans that the model
// of a Compose project keeps running.
func Renames(parse config.Parser, s *state.State, p *diff.Plan, m *config.Model, d diff.Draft, inFiles []string) (renames []Rename) {
	leaving := leavingWithData(s, p.System, inFiles)
	added := arriving(s, p)
	if len(leaving) == 0 || len(added) == 0 {
		return nil
	}
	last, _ := query.LastModel(s, p.System)
	lastModel, diags := StoredModel(parse, s, last)
	if diags.HasErrors() {
		lastModel = &config.Model{}
	}
	planned := state.Intent{System: p.System, Source: d.Source, Packages: d.Packages}
	c := modelComparison{before: describeModel(parse, s, lastModel, last), after: describeModel(parse, s, m, planned)}
	for _, next := range added {
		isFirstDeployment := s.LastInstances(p.System, next.Service) == nil
		for _, old := range leaving {
			// A deployment of only some services may have brought the new name, and dropped the old one, without deploying either.
			record, _ := s.DataRecordOf(p.System, old.Service)
			isPending := record.Dropped == 0 || isFirstDeployment && slices.Contains(last.Source.Declared, next.Service)
			if isPending && c.takesPlaceOf(old, next) {
				held := s.Custody.At(old.CustodyKey())
				change := ImageChange{Old: old, New: next, Node: cmp.Or(held.Node, held.From, old.Node)}
				renames = append(renames, Rename{change, old.Spec.Launch.Image && !old.Replicates})
			}
		}
	}
	return renames
}

// leavingWithData returns an instance of each service that may have data, and that inFiles lacks.
func leavingWithData(s *state.State, system string, inFiles []string) (leaving []state.InstanceSpec) {
	isNamed, last := map[string]bool{}, map[string]state.InstanceSpec{}
	for _, name := range inFiles {
		isNamed[name] = true
	}
	for service, record := range s.DataRecordsOf(system) {
		if len(record.Last) > 0 && !isNamed[service] {
			last[service] = record.Last[0]
		}
	}
	for r := range s.SystemRefs(system) {
		if !r.Obsolete && r.Index == 0 && !isNamed[r.Service] {
			last[r.Service] = r.InstanceSpec
		}
	}
	return slices.DeleteFunc(query.SortedValues(last), func(r state.InstanceSpec) bool {
		isUnmanaged := !r.Managed && types.Of(r.Spec.Type).Stateful && r.Spec.Type != types.Fileset
		mayHaveData := s.Custody.Has(r.CustodyKey()) || isUnmanaged || r.Spec.Launch.Image && !r.Replicates
		// The files of a host path stay where they are, and the databases in a server move by themselves.
		return !mayHaveData || r.Spec.HostPath != "" || r.IsMirror() || len(s.Carried(r.CustodyKey())) > 0
	})
}

// arriving returns an instance of each service that is new or was dropped, and whose data the plan does not import.
func arriving(s *state.State, p *diff.Plan) (added []state.InstanceSpec) {
	seen := map[string]bool{}
	for _, r := range p.Returns {
		seen[r.Service] = !r.Stays
	}
	for _, r := range p.Added {
		record, _ := s.DataRecordOf(p.System, r.Service)
		if !seen[r.Service] && (record.Dropped != 0 || s.LastInstances(p.System, r.Service) == nil) {
			added = append(added, r)
		}
		seen[r.Service] = true
	}
	return added
}

type deployedModel struct {
	*config.Model
	packages map[string]string
	images   map[string]state.ImageVersion
	users    map[string][]*config.Service // by the service that they depend on, or connect to
}

func describeModel(parse config.Parser, s *state.State, m *config.Model, in state.Intent) deployedModel {
	users := map[string][]*config.Service{}
	for _, user := range m.Services {
		for _, name := range slices.Concat(slices.Collect(maps.Values(user.DependsOn)), slices.Collect(maps.Values(user.ConnectsTo)), user.ActivatesAfter) {
			users[name] = append(users[name], user)
		}
	}
	return deployedModel{m, in.Packages, ImagesOf(parse, s, in), users}
}

// originOf returns what stays the same from one version of a service to the next: the repository of its image, or the place of its package. It is
// empty for a service without a package, and for an image that is in no registry.
func (m deployedModel) originOf(s *config.Service) string {
	if len(s.Packages) == 0 {
		return ""
	}
	if !s.HasImage() {
		return s.Packages[0].Location
	}
	name := ""
	for _, platform := range append(s.Systems(m.packages), "") {
		name = cmp.Or(name, m.images[config.PackageKey(s.Name, platform)].Name)
	}
	name, _, _ = strings.Cut(name, "@")
	if tag := strings.LastIndex(name, ":"); tag > strings.LastIndex(name, "/") {
		return name[:tag]
	}
	return name
}

type modelComparison struct{ before, after deployedModel }

// takesPlaceOf reports whether next is the same kind of service as old, and has either its users or its program.
func (c modelComparison) takesPlaceOf(old, next state.InstanceSpec) bool {
	isImage := old.Spec.Launch.Image
	keepsVolume := func(b state.Bind) bool { return b.Shared != "" && b.Shared == old.DataVolume() }
	switch {
	case isImage != next.Spec.Launch.Image, !isImage && (old.Spec.Type != next.Spec.Type || old.Managed && !next.Managed):
		return false
	case old.Replicates && slices.ContainsFunc(next.Spec.Launch.Binds.List(), keepsVolume), old.IsImageServer() && next.Spec.Launch.Binds == "" && !next.Managed:
		return false
	}
	oldUsers, newUsers := c.before.users[old.Service], c.after.users[next.Service]
	isSwitched := slices.ContainsFunc(oldUsers, func(u *config.Service) bool {
		return slices.ContainsFunc(newUsers, func(v *config.Service) bool {
			isRenamedToo := c.after.Service(u.Name) == nil && c.before.Service(v.Name) == nil && c.haveSameOrigin(u, v)
			return isRenamedToo || u.Name == v.Name && !slices.Contains(c.after.users[old.Service], v)
		})
	})
	if old.Spec.Type == types.Volume { // a container's own check tells whether it would lose files
		return isSwitched && !slices.ContainsFunc(oldUsers, (*config.Service).HasImage)
	}
	// Unrelated databases share an image, or have no package at all. Then their different users tell them apart.
	if isGeneric := isImage || old.Spec.Package == ""; isSwitched || isGeneric && len(oldUsers) > 0 && len(newUsers) > 0 {
		return isSwitched
	}
	return old.Spec.Package == next.Spec.Package || c.haveSameOrigin(c.before.Service(old.Service), c.after.Service(next.Service))
}

func (c modelComparison) haveSameOrigin(old, next *config.Service) bool {
	return old != nil && next != nil && old.HasImage() == next.HasImage() && c.before.originOf(old) == c.after.originOf(next)
}
