package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// changeSchemas adds a Return for each database that needs migrations. So its dependents stop and its data are saved first; the
// data continue on a new timeline. It refuses a package that was made for an earlier schema and does not work with the present one.
func (in *Compose) changeSchemas(services []*config.Service) (warnings []string, diags config.Diagnostics) {
	for _, s := range services {
		held, there := in.State.Custody.Get(state.CustodyKey(in.System, s.Name, s.Type))
		if !there || !types.Of(s.Type).Migrates || s.State == nil || !s.State.Managed {
			continue
		}
		if in.firstChanged(s.Name) {
			warnings = append(warnings, fmt.Sprintf("the *.sql files of %s changed, but they run only in a new database, and the database already exists: put the change into a file in %s/ of the service's package", s.Name, migration.Dir))
		}
		if slices.ContainsFunc(in.Returns, func(r state.Return) bool { return r.Service == s.Name }) {
			continue // the snapshot brings its own schema
		}
		now := schemaNow(in.State, in.System, s.Name)
		switch migration.Between(now, in.Schemas[s.Name]) {
		case migration.Back:
			diags = append(diags, config.Problem(s.Range, fmt.Sprintf("the database of %q has had migration %s applied, and this version of the service does not work with that migration", s.Name, now.Last),
				"Deploy a version that works with the migration, or restore the old data with isonomia rollback --with-state. The current data is then kept as a snapshot."))
		case migration.Forward:
			if held.Next == "" {
				in.Returns = append(slices.Clip(in.Returns), state.Return{Service: s.Name, Container: s.Type, Stays: true,
					Timeline: state.SchemaTimeline(in.State.Systems.At(in.System).Generation + 1)})
			}
		}
	}
	return warnings, diags
}

// firstChanged reports whether the files that initialize a new database have changed.
func (in Compose) firstChanged(service string) bool {
	deployed, _ := in.State.Intent(in.System, in.State.Systems.At(in.System).Intent)
	was, is := deployed.Schemas[service].First, in.Schemas[service].First
	return !in.Adapt && was != "" && is != "" && was != is
}

// schemaNow returns the schema that a service's data have, or are about to get.
func schemaNow(s *state.State, system, service string) state.Schema {
	for _, r := range s.ServiceInstances(system, service) {
		if !r.Obsolete && r.Spec.Schema != nil {
			return *r.Spec.Schema
		}
	}
	return state.Schema{}
}

// schema returns the schema of a service's package; nil if it has no migrations.
func (in Compose) schema(s *config.Service) *state.Schema {
	schema, ok := in.Schemas[s.Name]
	if !ok || schema.Count == 0 && schema.Layout == migration.PlainLayout || !types.Of(s.Type).Migrates {
		return nil
	}
	schema.First = ""
	return &schema
}
