// Package inside is the part of a restore drill that runs in the sandbox: it restores, starts and tests the drill's members (services).
//
// It uses the usual modules, through an agent that runs no loops, and a keeper (process supervisor) of its own. The members keep their
// production addresses and paths, which in the sandbox lead to each other. Nothing is stopped: everything ends with this process.
package inside

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/image/rootfs"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	// Work is the subcommand with which this program runs a restore drill in a sandbox.
	Work = "drill"
	// NodeID is the id of the only node in the sandbox.
	NodeID             = "drill"
	keeperWork         = "drill-keeper"
	drillLogin         = "_drill" // the database login of the verify command; no service can have this name
	keeperStartTimeout = time.Minute
	// drillDeadlineMultiplier multiplies the services' deadlines, because a drill runs at a lower priority than all other work.
	drillDeadlineMultiplier = 2

	packagesDir = "packages"
	// PackagesMode is the mode of the directory PackagesIn.
	PackagesMode = 0o711
)

// PackagesIn returns the directory of the unpacked packages in a sandbox's data directory.
func PackagesIn(dir string) string { return filepath.Join(dir, packagesDir) }

// Agent has the operations on instances that a drill borrows from package agent.
type Agent struct {
	Instance   func(s *state.State, r state.InstanceSpec, claim uint64) activate.Instance
	Logins     func(*state.State, state.InstanceSpec) (passwords map[string][]byte, err error)
	Module     func(typ string) activate.Module
	Target     func(state.InstanceSpec, activate.Instance) (data.Target, error)
	Prepare    func(context.Context, *state.State, state.Instance) error
	Shell      func(state.Instance) (runner.Command, error)
	LastOutput func(context.Context, activate.Instance) string
	Dirs       func(system, id string) (stateDir, runDir string)
	// Database recognises a database server in an image. dataService is the service that owns the server's data.
	Database func(*state.State, state.InstanceSpec) (db database.Server, dataService string, ok bool)
	// FindSQLite returns the paths of the SQLite databases below dir, relative to it.
	FindSQLite func(dir string) ([]string, error)
	// RewriteSQLite rewrites results of FindSQLite without their old rows. scratch must not exist.
	RewriteSQLite func(ctx context.Context, dir string, names []string, scratch string) error
}

// Node describes the only node in the sandbox, for which an Agent is created.
type Node struct {
	Dir, Packages string
	Allowed       rights.Allowed
	Keeper        *keeper.Client
	States        *data.Store
	Secrets       drillSecrets
	State         *state.State
}

// Register lets this program act as a drill's sandbox process and as its keeper. Call it from an init function.
func Register(newAgent func(Node) Agent) {
	runner.Work(Work, func([]string) error { return runDrill(newAgent) })
	runner.Work(keeperWork, func(args []string) error { return keeper.ScratchMain(args[0]) })
}

type sandboxDrill struct {
	Input
	newAgent    func(Node) Agent
	node        Node
	agent       Agent
	state       *state.State
	store       *snapshotstore.Store
	password    string // the password of drillLogin, and of the administrator of a database in an image
	out         *json.Encoder
	report      drill.Report
	members     []*drilledService      // the drill's services, in the order of Input.Members
	unknownHost atomic.Pointer[string] // the last unknown host name that a service looked up
}

func runDrill(newAgent func(Node) Agent) error {
	site := &sandboxDrill{newAgent: newAgent, out: json.NewEncoder(os.Stdout), password: rand.Text(), report: drill.Report{OtherAmounts: map[string]state.Amounts{}}}
	if err := json.NewDecoder(os.Stdin).Decode(&site.Input); err != nil {
		return fmt.Errorf("read the order: %w", err)
	}
	err := site.run(context.Background())
	site.report.Outside = site.attemptedOutsideAccess()
	site.report.Verdict, site.report.Reason = Judge(err)
	return site.out.Encode(drill.Message{Report: &site.report})
}

func (c *sandboxDrill) run(ctx context.Context) error {
	if !c.Whole {
		c.Members = c.InSequence()
	}
	for _, m := range c.Members {
		c.members = append(c.members, &drilledService{Member: m})
	}
	if err := c.setUp(ctx); err != nil {
		return activate.Untried(err)
	}
	if err := c.prepareAllServices(ctx); err != nil {
		return err
	}
	var pages []error
	for again := true; again; again = c.restartExitedPrograms(ctx) {
		if err := c.startAll(ctx); err != nil {
			return err
		}
		pages = c.requestAllPages(ctx)
	}
	if c.HandsOver {
		return c.handOver(ctx)
	}
	if err := c.verifyAllData(ctx); err != nil {
		return err
	}
	for i, m := range c.members {
		if err := c.checkFinalStatus(ctx, m, pages[i]); err != nil {
			return err
		}
	}
	return nil
}

func (c *sandboxDrill) prepareAllServices(ctx context.Context) error {
	for _, m := range c.members {
		err := c.prepareService(ctx, m.Member)
		if err != nil {
			m.phase = serviceDown
			err = activate.Untried(fmt.Errorf("%s: %w", m.Spec.Service, err))
		}
		_, isDatabase := c.databaseServerOf(m.Member)
		m.isProgram = m.Spec.Spec.Type == types.Process && !isDatabase
		if err := c.recordFault(m.Spec.Service, m, drills.DrillHindered, err); err != nil {
			return err
		}
	}
	return nil
}

// checkFinalStatus records a fault for a service that never started, has exited, or failed its HTTP test request. page is that request's error.
func (c *sandboxDrill) checkFinalStatus(ctx context.Context, m *drilledService, page error) error {
	switch {
	case m.phase == serviceWaiting:
		return c.recordFault(m.Spec.Service, m, drills.DrillHindered, errors.New("it needs "+c.missingDependency(m)))
	case m.phase == serviceUp && c.Whole:
		return c.recordFault(m.Spec.Service, m, drills.DrillNotServing, cmp.Or(c.exitError(ctx, m), page))
	}
	return nil
}

func (c *sandboxDrill) serviceByName(service string) *drilledService {
	return c.members[c.serviceIndexOf(service)]
}

func (c *sandboxDrill) databaseServerOf(m drill.Member) (database.Server, bool) {
	r, _ := c.instanceOf(m)
	db, _, ok := c.agent.Database(c.state, r.InstanceSpec)
	return db, ok
}

func (c *sandboxDrill) recordDataAmounts(m drill.Member, amounts state.Amounts) {
	if m.Spec.Key == c.Subject().Spec.Key {
		c.report.Amounts = amounts
	} else {
		c.report.OtherAmounts[m.Spec.Service] = amounts
	}
}

func instanceKeyInDrill(m drill.Member) string {
	return state.InstanceKey(NodeID, filepath.Base(m.Spec.Key))
}

func (c *sandboxDrill) sendProgress(stage drill.Stage, m drill.Member) { c.tell(stage, m.Spec.Service) }

func (c *sandboxDrill) tell(stage drill.Stage, what string) {
	_ = c.out.Encode(drill.Message{Stage: stage, What: what}) // a write fails only if the agent is gone, which kills this process
}

func (c *sandboxDrill) setUp(ctx context.Context) (err error) {
	for dir, mode := range map[string]os.FileMode{packagesDir: PackagesMode, "state": 0o755, "run": 0o755, "logs": 0o755, "stage": 0o700, "modules": 0o700} {
		if err := os.MkdirAll(filepath.Join(c.Dir, dir), mode); err != nil {
			return err
		}
	}
	if c.store, err = OpenStore(c.Dir, c.Order); err != nil {
		return err
	}
	if _, err := runner.Start(ctx, runner.Command{Program: runner.Self, Args: []string{keeperWork, c.Dir}, Timeout: c.Timeout}); err != nil {
		return err
	}
	var k *keeper.Client
	if !wait.Retry(ctx, keeperStartTimeout, 10*time.Millisecond, func() bool { k, err = keeper.Connect(ctx, c.Dir); return err == nil }) {
		return fmt.Errorf("start a keeper: %w", err)
	}
	k.Yield()
	secrets := drillSecrets{}
	for _, m := range c.Members {
		maps.Copy(secrets, m.Secrets)
	}
	c.state = c.buildState()
	damaged := func(context.Context, string, snapshotstore.FetchOptions) error {
		return activate.Untried(errors.New("this node's disk has corrupted the drill's temporary copy of the backup"))
	}
	c.node = Node{Dir: c.Dir, Packages: PackagesIn(c.Dir), Allowed: c.Allowed, Keeper: k, Secrets: secrets, State: c.state,
		States: data.New(data.Config{Node: NodeID, Objects: c.store, Fetch: damaged, Log: slog.New(slog.DiscardHandler)})}
	c.agent = c.newAgent(c.node)
	return c.setUpDNSNames(ctx)
}

// buildState returns a cluster State in which all of the drill's services are on the node NodeID.
func (c *sandboxDrill) buildState() *state.State {
	s := &state.State{Version: c.Version, Cluster: c.Cluster}
	moved := map[string]string{}
	for _, m := range c.Members {
		r := m.Spec
		r.Key, r.Node, r.Exclusive, r.DependsOn = instanceKeyInDrill(m), NodeID, false, nil
		moved[m.Spec.Key] = r.Key
		for _, on := range m.Spec.DependsOn {
			if moved[on] != "" && filepath.Dir(on) == m.Spec.Node { // a service joins the Unix groups of its dependencies on the same node
				r.DependsOn = append(r.DependsOn, moved[on])
			}
		}
		r.Spec = rebaseSpecOnDataDir(r.Spec, cmp.Or(m.Places[0].DataDir, c.Dir), c.Dir)
		r.Spec.Settings = mergeMaps(r.Spec.Settings, c.StandIns[ServerKey(m.Spec)])
		r.Spec.Env = mergeMaps(r.Spec.Env, map[string]string{"ISONOMIA_DRILL": "1"})
		s.Specs, s.Instances = s.Specs.Set(r.Key, r), s.Instances.Set(r.Key, state.Instance{InstanceSpec: r, Phase: state.Starting})
	}
	state.Reindex(s)
	return s
}

// rebaseSpecOnDataDir rewrites a spec's paths from one node's data directory to another's. A service's file system view may hide all data directories
// except that of its keeper (process supervisor).
func rebaseSpecOnDataDir(s state.Spec, from, to string) state.Spec {
	var pairs []string
	for _, below := range []string{types.StatePath("", ""), types.SocketDir} {
		pairs = append(pairs, filepath.Join(from, below)+"/", filepath.Join(to, below)+"/")
	}
	move := strings.NewReplacer(pairs...).Replace
	for _, texts := range []*map[string]string{&s.Env, &s.Files, &s.Settings, &s.Sockets} {
		*texts = activate.Spec{Env: *texts}.Filled(move).Env
	}
	s.Dir, s.Command = move(s.Dir), activate.Spec{Command: s.Command}.Filled(move).Command
	if s.Health != nil {
		s.Health = new(*s.Health)
		s.Health.Command = activate.Spec{Command: s.Health.Command}.Filled(move).Command
	}
	return s
}

func mergeMaps(below, above map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, below)
	maps.Copy(all, above)
	return all
}

// instanceOf returns a drill's service in the forms that State and the service's module use.
func (c *sandboxDrill) instanceOf(m drill.Member) (state.Instance, activate.Instance) {
	r := c.state.ServiceInstances(m.Spec.System, m.Spec.Service)[0]
	in := c.agent.Instance(c.state, r.InstanceSpec, 0)
	in.Node, in.Spec.Addresses = m.Places[0].Node, m.Addresses
	in.HostPath = "" // a host path is restored like any volume, and mountHostPath shows it at its place
	in.Attempt = max(c.serviceByName(r.Service).attempts, 1)
	in.Spec.StartDeadline = drillDeadlineMultiplier * in.Spec.ReadyWithin()
	if h := in.Spec.Health; h != nil {
		h.Timeout = drillDeadlineMultiplier * cmp.Or(h.Timeout, types.HealthTimeout)
	}
	if types.Of(in.Type).HasLogin() {
		in.Logins, _ = c.agent.Logins(c.state, r.InstanceSpec) // ignore the error, because drillSecrets never fails
		if len(m.Verify) > 0 {
			in.Logins[drillLogin] = []byte(c.password)
		}
	}
	if m.Database.Step != "" {
		in = withAdministrator(in, c.password)
	}
	return r, in
}

func (c *sandboxDrill) moduleOf(m drill.Member) activate.Module {
	return c.agent.Module(m.Spec.Spec.Type)
}

func (c *sandboxDrill) prepareService(ctx context.Context, m drill.Member) error {
	packages := rootfs.Store{Dir: c.node.Packages, Objects: c.store}
	for _, tree := range m.Spec.Spec.Packages() {
		root, err := snapshotstore.ParseID(tree)
		if err == nil {
			err = packages.Unpack(ctx, root, rootfs.OwnersFor(m.Spec.Spec.User, m.Spec.Spec.Launch))
		}
		if err != nil {
			return err
		}
	}
	r, _ := c.instanceOf(m)
	return c.agent.Prepare(ctx, c.state, r)
}

// restoreSnapshot loads a service's snapshot, and checks the result against the snapshot's fingerprint.
func (c *sandboxDrill) restoreSnapshot(ctx context.Context, m drill.Member) error {
	if m.Snapshot.ID == "" {
		return nil
	}
	c.sendProgress(drill.Restoring, m)
	r, in := c.instanceOf(m)
	if server, ok := c.moduleOf(m).(activate.ServerVersioner); ok {
		version, _ := server.ServerVersion(ctx, in.Settings) // if the database server does not answer, loading the snapshot reports why
		if err := types.CheckLoad(m.Snapshot.Server, version); err != nil {
			return activate.Untried(err)
		}
	}
	t, err := c.agent.Target(r.InstanceSpec, in)
	if err != nil {
		return activate.Untried(err)
	}
	t.Omit = func(what string) { c.report.Omitted = append(c.report.Omitted, what) }
	t.At = m.Target
	t.Mirror = nil
	// The amount of data is not recorded for a base backup with WAL, because its size says nothing about its rows.
	if _, err := c.node.States.Load(ctx, t, m.Snapshot); err != nil || !m.IsTested() || types.Of(r.Spec.Type).Archives {
		return err
	}
	facts, err := c.node.States.Facts(ctx, t.Stage, m.Snapshot)
	if err == nil {
		c.recordDataAmounts(m, drills.AmountsOf(m.Snapshot, facts))
	}
	return err
}

// findProcess returns the running process of a service, or an error that says why it has ended.
func (c *sandboxDrill) findProcess(ctx context.Context, m drill.Member, in activate.Instance) (activate.Running, error) {
	all, err := c.moduleOf(m).Observe(ctx)
	for _, p := range all {
		if p.ID == in.ID && p.Exit != nil {
			return p, fmt.Errorf("%s %v: %s", in.Service, p.Exit, c.agent.LastOutput(ctx, in))
		} else if p.ID == in.ID {
			return p, nil
		}
	}
	return activate.Running{}, cmp.Or(err, fmt.Errorf("%s does not run", in.Service))
}

type drillSecrets map[string][]byte

func (g drillSecrets) Open(_ *state.State, r state.InstanceSpec) (map[string][]byte, error) {
	values := map[string][]byte{}
	for name := range r.Spec.Secrets {
		values[name] = g[name]
	}
	return values, nil
}

func (g drillSecrets) Fill(_ string, settings map[string]string) map[string]string {
	return activate.Instance{Settings: settings}.WithSecrets("", g).Settings
}
