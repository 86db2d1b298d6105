package plan

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Database is a service whose package may have migrations.
type Database struct {
	Service, Type string
	Package       string // tree id
	Exists        bool   // it has data
	// Known says that Deployed and Schema are the package ("" = none) and the schema that the data had last.
	Known    bool
	Deployed string
	Schema   state.Schema
}

// Databases returns the databases of a model that have a package, with what State knows of their data.
func Databases(s *state.State, system string, m *config.Model, packages map[string]string) (all []Database) {
	for _, svc := range m.Services {
		if !types.Of(svc.Type).Migrates || anyPackage(svc, packages) == "" {
			continue
		}
		db := Database{Service: svc.Name, Type: svc.Type, Package: anyPackage(svc, packages)}
		_, db.Exists = s.Custody.Get(state.CustodyKey(system, svc.Name, svc.Type))
		in, found := s.Intent(system, s.Systems.At(system).Intent)
		for _, r := range s.ServiceInstances(system, svc.Name) {
			if !r.Obsolete && r.Spec.Type == svc.Type {
				db.Exists, db.Known = true, true
			}
		}
		for found && db.Exists && !db.Known { // it was undeployed, or waits for a node
			db.Known = in.Outcome == state.Settled && anyPackage(svc, in.Packages) != "" && !slices.Contains(in.Excluded, svc.Name)
			if !db.Known {
				in, found = s.Intent(system, in.Number-1)
			}
		}
		if db.Known {
			db.Deployed, db.Schema = anyPackage(svc, in.Packages), in.Schemas[svc.Name]
		}
		all = append(all, db)
	}
	return all
}

// anyPackage returns a service's package, for its first platform if it has several: their SQL is the same.
func anyPackage(svc *config.Service, packages map[string]string) string {
	if systems := svc.Systems(packages); len(systems) > 0 {
		return packages[config.PackageKey(svc.Name, systems[0])]
	}
	return packages[svc.Name]
}
