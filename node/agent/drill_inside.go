package agent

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
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/image/rootfs"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/drill"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// In a drill's sandbox an Agent without loops restores and starts the members, with the usual modules and a keeper of its
// own. The members keep the addresses and paths of production, which lead to each other there. Nothing is stopped: all
// ends with this process.

const (
	drillWork   = "drill"
	keeperWork  = "drill-keeper"
	drillNode   = "drill"
	drillLogin  = "_drill" // for the verify command; no service has such a name
	keeperStart = time.Minute
	// drillSlack stretches deadlines, because a drill yields to all other work.
	drillSlack = 2
)

func init() {
	runner.Work(drillWork, drillInside)
	runner.Work(keeperWork, func(args []string) error { return keeper.Main(args[0]) })
}

// drillInput is the standard input of the sandbox.
type drillInput struct {
	drill.Order
	Dir      string // the data directory
	Allowed  rights.Allowed
	StandIns map[string]map[string]string // the settings that lead to scratch servers, by serverKey
}

// scratchSite is the members of a drill on one node.
type scratchSite struct {
	drillInput
	agent    *Agent
	state    *state.State
	store    *snapshotstore.Store
	password string // of drillLogin
	out      *json.Encoder
	report   drill.Report
}

func drillInside([]string) error {
	site := &scratchSite{out: json.NewEncoder(os.Stdout), password: rand.Text()}
	if err := json.NewDecoder(os.Stdin).Decode(&site.drillInput); err != nil {
		return fmt.Errorf("read the order: %w", err)
	}
	err := site.run(context.Background())
	site.report.Verdict, site.report.Reason = judgeDrill(err)
	return site.out.Encode(drill.Message{Report: &site.report})
}

func (c *scratchSite) run(ctx context.Context) error {
	if err := c.open(ctx); err != nil {
		return activate.Untried(err)
	}
	for _, m := range c.Members {
		if err := c.prepare(ctx, m); err != nil {
			return activate.Untried(fmt.Errorf("%s: %w", m.Spec.Service, err))
		}
		if err := c.restore(ctx, m); err != nil {
			return fmt.Errorf("snapshot %d of %s does not load: %w", m.Snapshot.Generation, m.Spec.Service, err)
		}
		if m.Carried && m.Spec.Key == c.Subject().Spec.Key {
			if err := c.measureCarried(ctx, m); err != nil {
				return err
			}
		}
		if err := c.start(ctx, m); err != nil {
			return fmt.Errorf("%s does not start: %w", m.Spec.Service, err)
		}
	}
	c.tell(drill.Verifying, c.Subject())
	for _, m := range c.Members {
		if err := c.readDatabase(ctx, m); err != nil {
			return err
		}
	}
	return c.verify(ctx, c.Members[len(c.Members)-1])
}

func (c *scratchSite) tell(stage drill.Stage, m drill.Member) {
	_ = c.out.Encode(drill.Message{Stage: stage, What: m.Spec.Service}) // without the agent this process is killed
}

func (c *scratchSite) open(ctx context.Context) (err error) {
	for dir, mode := range map[string]os.FileMode{"packages": 0o711, "state": 0o755, "run": 0o755, "logs": 0o755, "stage": 0o700, "modules": 0o700} {
		if err := os.Mkdir(filepath.Join(c.Dir, dir), mode); err != nil {
			return err
		}
	}
	if c.store, err = openDrillStore(c.Dir, c.Order); err != nil {
		return err
	}
	if _, err := runner.Start(ctx, runner.Command{Program: runner.Self, Args: []string{keeperWork, c.Dir}, Timeout: c.Timeout}); err != nil {
		return err
	}
	var k *keeper.Client
	if !wait.Retry(ctx, keeperStart, 10*time.Millisecond, func() bool { k, err = keeper.Connect(ctx, c.Dir); return err == nil }) {
		return fmt.Errorf("start a keeper: %w", err)
	}
	k.Yield()
	log, secrets := slog.New(slog.DiscardHandler), givenSecrets{}
	for _, m := range c.Members {
		maps.Copy(secrets, m.Secrets)
	}
	c.state = c.asState()
	damaged := func(context.Context, string, snapshotstore.FetchOptions) error {
		return activate.Untried(errors.New("this node's disk has damaged the scratch store"))
	}
	c.agent = New(Config{Dir: c.Dir, Packages: filepath.Join(c.Dir, "packages"), Node: drillNode, Allowed: c.Allowed, Keeper: k, Log: log, Emit: func(api.Event) {},
		Secrets: secrets, Replica: fixedReplica{state: c.state}, States: data.New(data.Config{Node: drillNode, Objects: c.store, Fetch: damaged, Log: log})})
	return c.giveNames(ctx)
}

// asState returns a State in which all members are on drillNode.
func (c *scratchSite) asState() *state.State {
	s := &state.State{Version: c.Version, Cluster: c.Cluster}
	moved := map[string]string{}
	for _, m := range c.Members {
		r := m.Spec
		r.Key, r.Node, r.Exclusive, r.DependsOn = state.InstanceKey(drillNode, filepath.Base(r.Key)), drillNode, false, nil
		moved[m.Spec.Key] = r.Key
		for _, on := range m.Spec.DependsOn {
			if moved[on] != "" && filepath.Dir(on) == m.Spec.Node { // it is in the groups of these
				r.DependsOn = append(r.DependsOn, moved[on])
			}
		}
		r.Spec = relocated(r.Spec, cmp.Or(m.Places[0].DataDir, c.Dir), c.Dir)
		r.Spec.Settings = overlaid(r.Spec.Settings, c.StandIns[serverKey(m.Spec)])
		r.Spec.Env = overlaid(r.Spec.Env, map[string]string{"ISONOMIA_DRILL": "1"})
		s.Specs, s.Instances = s.Specs.Set(r.Key, r), s.Instances.Set(r.Key, state.Instance{InstanceSpec: r, Phase: state.Starting})
	}
	state.Reindex(s)
	return s
}

// relocated returns a spec for a node with another data directory. A service's view may hide all but the keeper's.
func relocated(s state.Spec, from, to string) state.Spec {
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

func overlaid(below, above map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, below)
	maps.Copy(all, above)
	return all
}

// instance returns a member as State and as its module know it.
func (c *scratchSite) instance(m drill.Member) (state.Instance, activate.Instance) {
	r := c.state.ServiceInstances(m.Spec.System, m.Spec.Service)[0]
	in := c.agent.instances.of(c.state, r.InstanceSpec, 0)
	in.Node, in.Attempt, in.Spec.StartDeadline = m.Places[0].Node, 1, drillSlack*in.Spec.ReadyWithin()
	if h := in.Spec.Health; h != nil {
		h.Timeout = drillSlack * cmp.Or(h.Timeout, types.HealthTimeout)
	}
	if types.Of(in.Type).HasLogin() {
		in.Logins, _ = c.agent.instances.loginsTo(c.state, r.InstanceSpec) // givenSecrets never fails
		if m.Spec.Key == c.Subject().Spec.Key && len(c.Verify) > 0 {
			in.Logins[drillLogin] = []byte(c.password)
		}
	}
	return r, in
}

func (c *scratchSite) module(m drill.Member) activate.Module {
	return c.agent.modules.of(m.Spec.Spec.Type).Module
}

func (c *scratchSite) prepare(ctx context.Context, m drill.Member) error {
	packages := rootfs.Store{Dir: c.agent.cfg.Packages, Objects: c.store}
	for _, tree := range m.Spec.Spec.Packages() {
		root, err := snapshotstore.ParseID(tree)
		if err == nil {
			err = packages.Unpack(ctx, root, rootfs.OwnersFor(m.Spec.Spec.User, m.Spec.Spec.Launch))
		}
		if err != nil {
			return err
		}
	}
	i := c.agent.instances
	r, _ := c.instance(m)
	return c.agent.runHooks(ctx, []hook{{"read secrets", i.readSecrets}, {"check rights", i.checkRights}, {"check", i.check}}, c.state, r)
}

// restore loads a member's snapshot and compares its fingerprint.
func (c *scratchSite) restore(ctx context.Context, m drill.Member) error {
	if m.Snapshot.ID == "" {
		return nil
	}
	c.tell(drill.Restoring, m)
	r, in := c.instance(m)
	if server, ok := c.module(m).(activate.ServerVersioner); ok {
		version, _ := server.ServerVersion(ctx, in.Settings) // the load says what is wrong with the server
		if err := types.CheckLoad(m.Snapshot.Server, version); err != nil {
			return activate.Untried(err)
		}
	}
	t, err := c.agent.instances.target(r.InstanceSpec, in)
	if err != nil {
		return activate.Untried(err)
	}
	t.Omit = func(what string) { c.report.Omitted = append(c.report.Omitted, what) }
	t.At = m.Target
	// The size of a chain says nothing about its rows.
	if _, err := c.agent.cfg.States.Load(ctx, t, m.Snapshot); err != nil || m.Spec.Key != c.Subject().Spec.Key || types.Of(r.Spec.Type).Archives {
		return err
	}
	facts, err := c.agent.cfg.States.Facts(ctx, t.Stage, m.Snapshot)
	if err == nil {
		c.report.Amounts = plan.AmountsOf(m.Snapshot, facts)
	}
	return err
}

// start returns when a member is healthy, and answers wherever its dependents look for it.
func (c *scratchSite) start(ctx context.Context, m drill.Member) error {
	if m.Spec.IsJob() { // a run is no test of the data
		return nil
	}
	c.tell(drill.Starting, m)
	_, in := c.instance(m)
	if err := c.module(m).Start(ctx, in); errors.Is(err, keeper.ErrContainer) { // that says nothing about the data
		return activate.Untried(err)
	} else if err != nil {
		return err
	}
	return activate.Untried(c.route(ctx, m, in))
}

// running returns the start of a member, or why it has ended.
func (c *scratchSite) running(ctx context.Context, m drill.Member, in activate.Instance) (activate.Running, error) {
	all, err := c.module(m).Observe(ctx)
	for _, p := range all {
		if p.ID == in.ID && p.Exit != nil {
			return p, fmt.Errorf("%s %v: %s", in.Service, p.Exit, c.agent.instances.lastWords(ctx, in))
		} else if p.ID == in.ID {
			return p, nil
		}
	}
	return activate.Running{}, cmp.Or(err, fmt.Errorf("%s does not run", in.Service))
}

// givenSecrets are the values of a drill's secrets, by name.
type givenSecrets map[string][]byte

func (g givenSecrets) Open(_ *state.State, r state.InstanceSpec) (map[string][]byte, error) {
	values := map[string][]byte{}
	for name := range r.Spec.Secrets {
		values[name] = g[name]
	}
	return values, nil
}

func (g givenSecrets) Fill(_ string, settings map[string]string) map[string]string {
	return activate.Instance{Settings: settings}.WithSecrets("", g).Settings
}

// fixedReplica has a State and no log. Only an Agent's loops need the other methods.
type fixedReplica struct {
	Replica
	state *state.State
}

func (f fixedReplica) State() *state.State { return f.state }
