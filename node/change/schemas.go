package change

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/migration"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

// DeployedPackageTimeout is how long a plan waits for a database's currently deployed package. The nodes that store it may be gone.
const DeployedPackageTimeout = 5 * time.Second

// readSQLPackages reads the SQL packages of the databases in a deploy. It returns their schemas by service, and the SQL files that will run.
func (n *Deployer) readSQLPackages(ctx context.Context, s *state.State, req api.PlanRequest) (schemas map[string]state.Schema, plans []api.SQLPlan, err error) {
	if len(req.Packages) == 0 {
		return nil, nil, nil
	}
	if err := checkModelFitsMemory(req.Files, confine.AvailableMemory); err != nil {
		return nil, nil, err
	}
	source := state.Source{Files: req.Files, Format: state.SourceFormat{Language: state.SourceLanguage(req.Language)}}
	model, diags := parsed.Model(source)
	if diags.HasErrors() {
		return nil, nil, nil // the errors are reported when the model is composed
	}
	if err := n.fetchPlanPackages(ctx, cluster.SystemOf(req.System), req.Packages); err != nil {
		return nil, nil, err
	}
	schemas = map[string]state.Schema{}
	for _, db := range query.Databases(s, cluster.SystemOf(req.System), model, req.Packages) {
		rules := state.Schema{Layout: migration.ToolLayout, Skipped: db.Schema.Skipped}
		f, err := n.forecastMigrations(ctx, db, rules)
		if err != nil {
			return nil, nil, fmt.Errorf("the package of %s: %w", db.Service, err)
		}
		schemas[db.Service], plans = f.Schema, appendSQLPlan(plans, db.Service, f)
	}
	return schemas, plans, nil
}

// fetchPlanPackages makes sure that this node has the packages that a plan needs.
func (n *Deployer) fetchPlanPackages(ctx context.Context, system string, packages map[string]string) error {
	here := map[string]bool{} // many services may share one package
	for _, service := range state.SortedKeys(packages) {
		if here[packages[service]] {
			continue
		}
		fetching, cancel := context.WithTimeout(ctx, 10*time.Second+n.Cluster.Raft.Slack())
		_, err := n.Content.FetchToDeploy(fetching, system, packages[service])
		cancel()
		if err != nil {
			return fmt.Errorf("the package of %s: %w", service, err)
		}
		here[packages[service]] = true
	}
	return nil
}

func skippedMigrationWarnings(plans []api.SQLPlan) (warnings []string) {
	for _, p := range plans {
		if i := slices.IndexFunc(p.LeftOut, func(f api.SQLFile) bool { return f.Note == string(migration.TooEarly) }); i >= 0 {
			warnings = append(warnings, fmt.Sprintf("%s does not get %s: it %s", p.Service, p.LeftOut[i].Path, migration.TooEarly))
		}
	}
	return warnings
}

// schemasToDeploy returns the schemas of the plan that the request is based on.
func (n *Deployer) schemasToDeploy(ctx context.Context, req api.DeployRequest) (schemas map[string]state.Schema, err error) {
	s := n.Cluster.Raft.State()
	if s.Systems.At(cluster.SystemOf(req.System)).Generation < req.Base { // this node's State is older than the plan, which another node has made
		reading, cancel := context.WithTimeout(ctx, n.Cluster.Raft.CommitTimeout(10*time.Second))
		defer cancel()
		if s, err = n.Cluster.Raft.Read(reading); err != nil {
			return nil, err
		}
	}
	schemas, _, err = n.readSQLPackages(ctx, s, req.PlanRequest)
	return schemas, err
}

// sqlPlansForRollback returns the SQL that a rollback runs on the databases that keep their data. No error here may prevent the rollback.
func (n *Deployer) sqlPlansForRollback(ctx context.Context, s *state.State, u change) (plans []api.SQLPlan) {
	target, _ := s.Intent(u.plan.System, u.draft.Target)
	model, diags := plan.StoredModel(parsed.Model, s, target)
	if diags.HasErrors() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, DeployedPackageTimeout)
	defer cancel()
	for _, db := range query.Databases(s, u.plan.System, model, target.Packages) {
		restored := slices.ContainsFunc(u.plan.Returns, func(r state.Return) bool { return r.Service == db.Service && !r.Stays })
		if restored || slices.Contains(target.Excluded, db.Service) {
			continue
		}
		if f, err := n.forecastMigrations(ctx, db, target.Schemas[db.Service]); err == nil && len(f.Run) > 0 {
			plans = appendSQLPlan(plans, db.Service, f)
		}
	}
	return plans
}

func (n *Deployer) forecastMigrations(ctx context.Context, db query.Database, rules state.Schema) (f migration.Forecast, err error) {
	pkg := migration.Package{Dialect: migration.Dialect(db.Type)}
	if pkg.Files, err = n.Content.Files(ctx, db.Package); err != nil {
		return f, err
	}
	had := n.deployedSQLPackage(ctx, db)
	if had != nil && db.Deployed == db.Package {
		if f.Schema = db.Schema; db.Schema.Layout == migration.PlainLayout {
			f.Left, err = had.Waiting()
		}
		return f, err
	}
	if had == nil && db.Exists {
		return pkg.Guess(db.Schema, rules)
	}
	return pkg.Forecast(had, rules)
}

// deployedSQLPackage returns the SQL package that is currently deployed for a database, or nil if there is none or it is unavailable.
func (n *Deployer) deployedSQLPackage(ctx context.Context, db query.Database) *migration.Deployed {
	fetching, cancel := context.WithTimeout(ctx, DeployedPackageTimeout)
	defer cancel()
	if !db.Known || db.Deployed != "" && n.Content.Fetch(fetching, db.Deployed) != nil {
		return nil
	}
	files, err := n.Content.Files(ctx, db.Deployed)
	if err != nil {
		return nil
	}
	return &migration.Deployed{Package: migration.Package{Files: files, Dialect: migration.Dialect(db.Type)}, Schema: db.Schema}
}

func appendSQLPlan(plans []api.SQLPlan, service string, f migration.Forecast) []api.SQLPlan {
	if len(f.Run)+len(f.Left) == 0 {
		return plans
	}
	p := api.SQLPlan{Service: service, Run: []api.SQLFile{}, LeftOut: []api.SQLFile{}}
	for _, r := range f.Run {
		p.Run = append(p.Run, api.SQLFile{Path: r.Path, Note: strings.Join(r.Notes, "; ")})
	}
	for _, o := range f.Left {
		p.LeftOut = append(p.LeftOut, api.SQLFile{Path: o.Path, Note: string(o.Reason)})
	}
	return append(plans, p)
}
