package query

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Database describes a database service whose package may contain schema migrations.
type Database struct {
	Service, Type string
	Package       string // id of the package's file tree
	Exists        bool   // the database already has data
	// Known reports that Deployed and Schema are valid: the package (empty if none) and the schema that the database last ran with.
	Known    bool
	Deployed string
	Schema   state.Schema
}

// Databases returns the databases of a model that have a package, with what State knows of their data.
func Databases(s *state.State, system string, m *config.Model, packages map[string]string) (all []Database) {
	for _, svc := range m.Services {
		if !types.Of(svc.Type).Migrates || packageOfFirstPlatform(svc, packages) == "" {
			continue
		}
		db := Database{Service: svc.Name, Type: svc.Type, Package: packageOfFirstPlatform(svc, packages)}
		_, db.Exists = s.Custody.Get(state.CustodyKey(system, svc.Name, svc.Type))
		in, found := s.Intent(system, s.Systems.At(system).Intent)
		for _, r := range s.ServiceInstances(system, svc.Name) {
			if !r.Obsolete && r.Spec.Type == svc.Type {
				db.Exists, db.Known = true, true
			}
		}
		for found && db.Exists && !db.Known { // The service was undeployed or waits for a node, so search the earlier deployments.
			db.Known = in.Outcome == state.Settled && packageOfFirstPlatform(svc, in.Packages) != "" && !slices.Contains(in.Excluded, svc.Name)
			if !db.Known {
				in, found = s.Intent(system, in.Number-1)
			}
		}
		if db.Known {
			db.Deployed, db.Schema = packageOfFirstPlatform(svc, in.Packages), in.Schemas[svc.Name]
		}
		all = append(all, db)
	}
	return all
}

// packageOfFirstPlatform returns a service's package. If there is one per platform, any will do, because they contain the same SQL.
func packageOfFirstPlatform(svc *config.Service, packages map[string]string) string {
	if systems := svc.Systems(packages); len(systems) > 0 {
		return packages[config.PackageKey(svc.Name, systems[0])]
	}
	return packages[svc.Name]
}

// OpensDataAsTheyAre reports whether a deployment or rollback starts a different image directly on the data that a volume has on r's node now. It is
// false if the data must first be moved or restored, or if a job may convert it first.
func OpensDataAsTheyAre(s *state.State, r state.InstanceSpec, volume state.Bind) bool {
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	holder := r
	if volume.Shared != "" {
		holder, _ = WantedInstance(s, r.System, volume.Shared)
	}
	held := s.Custody.At(holder.CustodyKey())
	if g.Kind != state.KindDeploy && g.Kind != state.KindRollback || holder.Managed && (held.Node != r.Node || held.Wanted != "") {
		return false
	}
	for o := range s.SystemRefs(r.System) {
		hasOpenedThem := o.Service == r.Service && o.Phase == state.Active && o.Spec.Package == r.Spec.Package && o.Spec.Launch.Binds == r.Spec.Launch.Binds
		mayConvert := o.Job && !o.Obsolete && o.WritesTo(holder)
		if hasOpenedThem || mayConvert {
			return false
		}
	}
	return true
}

// WithVolumes returns the shared volumes that the container instance r mounts, followed by r itself.
func WithVolumes(s *state.State, r state.InstanceSpec) (all []state.InstanceSpec) {
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok && d.Spec.Type == types.Volume {
			all = append(all, d.InstanceSpec)
		}
	}
	return append(all, r)
}

// SnapshotBeside returns the snapshot of a component that is most consistent with snap: the first that is not older, or else the newest. (Unchanged
// data keeps its snapshot, whose time is updated.) It returns the zero value if the component has none.
func SnapshotBeside(s *state.State, component string, snap state.Snapshot) (best state.Snapshot) {
	if component == snap.CustodyKey() {
		return snap
	}
	for _, x := range s.ComponentSnapshots(component) {
		if !x.Kind().IsStray() && best.At.Before(snap.At) {
			best = x
		}
	}
	return best
}
