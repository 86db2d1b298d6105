package plan

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file has the rules for containers that mount a Compose project's files: see state.Mount.

// writesOnlyUnchangedMounts reports whether all that an instance may write to are volumes that have only the project's files, or are about to get
// them. Its node looks at the files again before it lets two versions run at once.
func (c *composer) writesOnlyUnchangedMounts(s *config.Service, r state.InstanceSpec) bool {
	isData := func(volume string) bool {
		component := state.CustodyKey(c.in.System, volume, types.Volume)
		return !c.hasListing(volume) || c.in.State.Custody.Has(component) && !c.in.State.IsUnchangedMount(component)
	}
	writes := r.Spec.Launch.Writes()
	return (s.Exclusive == nil || !*s.Exclusive) && len(writes) > 0 && !slices.ContainsFunc(writes, isData)
}

func (c *composer) hasListing(volume string) bool {
	return c.in.Packages[state.ListingKey(volume)] != ""
}

// withMountsOf returns a new instance with those of an old one's mounts that are no reason for a new container. Edits in a volume are none, as under
// Docker, unless the new instance is to run beside the old one. Neither is the step from an ordinary package to a listed one, or to a volume,
// nor that of an anonymous volume from the service's own data to a volume service.
func (c *composer) withMountsOf(old *state.InstanceSpec, r state.InstanceSpec) state.InstanceSpec {
	binds, earlier := r.Spec.Launch.Binds.List(), old.Spec.Launch.Binds.List()
	uses := map[string]string{}
	maps.Copy(uses, r.Spec.Uses)
	for i, b := range binds {
		at := slices.IndexFunc(earlier, func(o state.Bind) bool { return o.At == b.At })
		switch {
		case at < 0 && b.IsAnonymous() && old.Managed: // a volume of the image, which the node has mounted without a bind
			binds[i] = state.Bind{}
		case at < 0:
		case b.IsAnonymous() && earlier[at].Own != "":
			binds[i].Own, binds[i].Shared = earlier[at].Own, ""
		case earlier[at].Package != "" && !earlier[at].Listed && (b.Listed || c.hasListing(b.Shared)):
			delete(uses, b.Package)
			binds[i], uses[earlier[at].Package] = earlier[at], old.Spec.Uses[earlier[at].Package]
		case c.in.Adapt && b.Listed && b.Package == earlier[at].Package: // the edits that a restart or a start brings
			uses[b.Package] = old.Spec.Uses[b.Package]
		case r.Managed || r.Update == nil || !r.Update.Overlaps:
			binds[i].Revision = earlier[at].Revision
		}
	}
	binds = slices.DeleteFunc(binds, func(b state.Bind) bool { return b.At == "" })
	if r.Spec.Launch.Binds = state.BindsOf(binds); len(uses) > 0 {
		r.Spec.Uses = uses
	}
	return r
}
