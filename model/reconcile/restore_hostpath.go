package reconcile

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// CheckHostPathRestore returns a *Refusal if a restore of r would change files of a backup remote, or files that another system mounts. That
// system's containers would not stop for it. A mount of a directory of the operating system, such as /, does not count.
func CheckHostPathRestore(s *state.State, r state.InstanceSpec) error {
	path := r.Spec.HostPath
	if path == "" {
		return nil
	}
	overlaps := func(m rights.Mount) bool {
		from, own := rights.CanonicalPath(m.From), rights.CanonicalPath(path)
		return rights.IsDataPath(from) && (rights.IsWithin(from, own) || rights.IsWithin(own, from))
	}
	isShared := s.PolicyOf(r.CustodyKey()).SharedPath
	if err := snapshots.CheckNoRemoteIn(s, path); err != nil {
		return &Refusal{Message: "a restore would delete backups, because " + err.Error()}
	}
	var users []*state.InstanceSpec
	for _, o := range s.Instances.Refs("") {
		if !o.Obsolete || o.Phase.Alive() {
			users = append(users, &o.InstanceSpec)
		}
	}
	for _, o := range s.OneOffs.Refs("") {
		users = append(users, &o.InstanceSpec)
	}
	for _, o := range users {
		if o.System != r.System && (o.Node == r.Node || isShared) && slices.ContainsFunc(rights.Mounts(o.Spec.Launch), overlaps) {
			return &Refusal{Message: fmt.Sprintf("%s cannot be restored, because the service %s of the system %s also uses it", path, o.Service, o.System),
				Hint: fmt.Sprintf("Take %s down until the restore has finished, or restore single files with --path.", o.System)}
		}
	}
	return nil
}
