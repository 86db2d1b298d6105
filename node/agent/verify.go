package agent

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/data/drill/inside"
	"github.com/isonomia-mesh/isonomia/node/data/verify"
)

// This file connects the agent to the packages verify and inside, which test whether snapshots and backups can be restored.

func init() { inside.Register(newDrillAgent) }

func (a *Agent) newVerifier() *verify.Verifier {
	c, i := a.cfg, a.instances
	return verify.New(verify.Config{
		Node: c.Node, Dir: c.Dir, Allowed: c.Allowed, Cluster: c.Replica, Scratch: i.scratch, Chores: c.Chores, States: c.States, Objects: c.Objects, Keys: c.Keys,
		Emit: c.emit, Record: a.Catalogue.recordVerification, EachManaged: a.eachManaged, ScratchTarget: i.scratchTarget, Redact: redact,
		Secrets: func(s *state.State, r state.InstanceSpec) (map[string][]byte, error) { return c.Secrets.Open(s, r) },
		CheckRights: func(spec state.Spec) error {
			return cmp.Or(refusal(c.Name, c.Allowed.Now(), rights.Of(spec)), checkAccounts(c.Allowed.Now(), spec))
		},
		Module: func(typ string) (activate.Module, error) {
			m, err := i.modules.get(typ)
			if err != nil {
				return nil, err
			}
			return m.Module, nil
		},
		Databases: func(s *state.State, r state.InstanceSpec) (all []verify.Database) {
			for _, db := range i.databasesUsingDataOf(s, r) {
				all = append(all, verify.Database{Server: db.Server, Spec: db.spec, DataService: db.serviceOwningDataFiles()})
			}
			return all
		},
	})
}

// scratchTarget returns a temporary instance like r in the emptied scratch directory. It gets its own module, whose records are in that directory
// too.
func (i *instances) scratchTarget(ctx context.Context, s *state.State, r state.Instance) (data.Target, error) {
	dir := i.dir.scratch()
	in := i.of(s, r.InstanceSpec, 0)
	in.ID, in.StateDir, in.RunDir, in.Known = in.ID+".scratch", filepath.Join(dir, "restored"), filepath.Join(dir, "run"), false
	in.HostPath = ""
	m, err := i.host.openModules(paths(dir)).stateful(r.Spec.Type)
	if err != nil {
		return data.Target{}, err
	}
	if err := i.checkRights(ctx, s, r); err != nil {
		return data.Target{}, err
	}
	return data.Target{Spec: r.InstanceSpec, Instance: in, Module: m, Stage: data.Stage(dir)}, i.scratch.Reset()
}

// newDrillAgent creates the agent that works inside a drill's sandbox. Its loops never run.
func newDrillAgent(n inside.Node) inside.Agent {
	a := New(Config{Dir: n.Dir, Packages: n.Packages, Node: inside.NodeID, Allowed: func() rights.Allowed { return n.Allowed }, Keeper: n.Keeper, Secrets: n.Secrets, States: n.States,
		Replica: fixedReplica{state: n.State}, Log: slog.New(slog.DiscardHandler), Emit: func(api.Event) {}})
	i := a.instances
	return inside.Agent{
		Instance: i.of, Logins: i.loginsTo, Target: i.target, LastOutput: i.lastWords, FindSQLite: findSQLiteDatabases, RewriteSQLite: rewriteSQLiteDatabases,
		Module: func(typ string) activate.Module { return i.modules.of(typ).Module },
		Shell:  func(r state.Instance) (runner.Command, error) { return Shell(a, r, true) },
		Dirs:   func(system, id string) (string, string) { return i.dir.state(system, id), i.dir.run(id) },
		Database: func(s *state.State, r state.InstanceSpec) (database.Server, string, bool) {
			db, ok := i.databaseOf(s, r)
			return db.Server, db.serviceOwningDataFiles(), ok
		},
		Prepare: func(ctx context.Context, s *state.State, r state.Instance) error {
			if r.OnMirror() { // a plain directory takes the place of the mirror's mount point
				if err := os.MkdirAll(i.dir.mirroredDataDir(r.System, ""), 0o755); err != nil {
					return err
				}
			}
			return a.runHooks(ctx, []hook{{"read secrets", i.readSecrets}, {"check rights", i.checkRights}, {"check", i.check}}, s, r)
		},
	}
}

// fixedReplica is a Replica that only returns one fixed State. Only an Agent's loops need the other methods.
type fixedReplica struct {
	Replica
	state *state.State
}

func (f fixedReplica) State() *state.State { return f.state }
