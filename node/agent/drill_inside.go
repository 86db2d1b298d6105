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
	"sync/atomic"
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
	runner.Work(keeperWork, func(args []string) error { return keeper.ScratchMain(args[0]) })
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
	agent       *Agent
	state       *state.State
	store       *snapshotstore.Store
	password    string // of drillLogin
	out         *json.Encoder
	report      drill.Report
	members     []*siteMember          // as in Members
	unknownHost atomic.Pointer[string] // the last one that a member has looked up
}

func drillInside([]string) error {
	site := &scratchSite{out: json.NewEncoder(os.Stdout), password: rand.Text(), report: drill.Report{OtherAmounts: map[string]state.Amounts{}}}
	if err := json.NewDecoder(os.Stdin).Decode(&site.drillInput); err != nil {
		return fmt.Errorf("read the order: %w", err)
	}
	err := site.run(context.Background())
	site.report.Outside = site.soughtOutside()
	site.report.Verdict, site.report.Reason = judgeDrill(err)
	return site.out.Encode(drill.Message{Report: &site.report})
}

func (c *scratchSite) run(ctx context.Context) error {
	if !c.Whole {
		c.Members = c.InSequence()
	}
	for _, m := range c.Members {
		c.members = append(c.members, &siteMember{Member: m})
	}
	if err := c.open(ctx); err != nil {
		return activate.Untried(err)
	}
	if err := c.prepareAll(ctx); err != nil {
		return err
	}
	var pages []error
	for again := true; again; again = c.restartEnded(ctx) {
		if err := c.startAll(ctx); err != nil {
			return err
		}
		pages = c.visitAll(ctx)
	}
	if err := c.verifyAll(ctx); err != nil {
		return err
	}
	for i, m := range c.members {
		if err := c.lastLook(ctx, m, pages[i]); err != nil {
			return err
		}
	}
	return nil
}

func (c *scratchSite) prepareAll(ctx context.Context) error {
	for _, m := range c.members {
		err := c.prepare(ctx, m.Member)
		if err != nil {
			m.phase = memberDown
			err = activate.Untried(fmt.Errorf("%s: %w", m.Spec.Service, err))
		}
		_, isDatabase := c.database(m.Member)
		m.program = m.Spec.Spec.Type == types.Process && !isDatabase
		if err := c.fault(m.Spec.Service, m, plan.DrillHindered, err); err != nil {
			return err
		}
	}
	return nil
}

// lastLook reports a member that never got its turn, has ended, or has answered its visit with the error page.
func (c *scratchSite) lastLook(ctx context.Context, m *siteMember, page error) error {
	switch {
	case m.phase == memberWaiting:
		return c.fault(m.Spec.Service, m, plan.DrillHindered, errors.New("it needs "+c.awaitedBy(m)))
	case m.phase == memberUp && c.Whole:
		return c.fault(m.Spec.Service, m, plan.DrillNotServing, cmp.Or(c.ended(ctx, m), page))
	}
	return nil
}

func (c *scratchSite) member(service string) *siteMember { return c.members[c.indexOf(service)] }

func (c *scratchSite) database(m drill.Member) (imageDatabase, bool) {
	r, _ := c.instance(m)
	return c.agent.instances.databaseOf(c.state, r.InstanceSpec)
}

func (c *scratchSite) count(m drill.Member, amounts state.Amounts) {
	if m.Spec.Key == c.Subject().Spec.Key {
		c.report.Amounts = amounts
	} else {
		c.report.OtherAmounts[m.Spec.Service] = amounts
	}
}

// keyInDrill returns the key that a member's instance has in the sandbox.
func keyInDrill(m drill.Member) string {
	return state.InstanceKey(drillNode, filepath.Base(m.Spec.Key))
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
		return activate.Untried(errors.New("this node's disk has corrupted the drill's temporary copy of the backup"))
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
		r.Key, r.Node, r.Exclusive, r.DependsOn = keyInDrill(m), drillNode, false, nil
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
	in.Node = m.Places[0].Node
	in.Attempt = max(c.member(r.Service).attempts, 1)
	in.Spec.StartDeadline = drillSlack * in.Spec.ReadyWithin()
	if h := in.Spec.Health; h != nil {
		h.Timeout = drillSlack * cmp.Or(h.Timeout, types.HealthTimeout)
	}
	if types.Of(in.Type).HasLogin() {
		in.Logins, _ = c.agent.instances.loginsTo(c.state, r.InstanceSpec) // givenSecrets never fails
		if len(m.Verify) > 0 {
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
	if r.OnMirror() { // a plain directory has its path
		if err := os.MkdirAll(i.dir.mirrored(r.System, ""), 0o755); err != nil {
			return err
		}
	}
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
	t.Mirror = nil
	// The size of a chain says nothing about its rows.
	if _, err := c.agent.cfg.States.Load(ctx, t, m.Snapshot); err != nil || !m.IsTested() || types.Of(r.Spec.Type).Archives {
		return err
	}
	facts, err := c.agent.cfg.States.Facts(ctx, t.Stage, m.Snapshot)
	if err == nil {
		c.count(m, plan.AmountsOf(m.Snapshot, facts))
	}
	return err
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
