package modeltest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

var Epoch = time.Unix(1_800_000_000, 0).UTC()

// Tester is *testing.T or *rapid.T.
type Tester interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// Cluster is a State to which commands are applied, without machines: instances become what a test says.
type Cluster struct {
	t     Tester
	S     *state.State
	Index uint64
	Data  string // what is in snapshots that are saved from now on; default "state"
	Image string // the tree of every image; "": none is packed
}

// NewCluster returns a cluster with the members n1, n2 ..., whose ids are id-n1, id-n2 ...
func NewCluster(t Tester, nodes int) *Cluster {
	return NewClusterOfVersion(t, nodes, state.StateVersion)
}

// NewClusterOfVersion is NewCluster for an older version of State, such as the one with which a release has stored its data.
func NewClusterOfVersion(t Tester, nodes, version int) *Cluster {
	c := &Cluster{t: t, S: &state.State{}}
	for i := range nodes {
		n := state.Node{ID: fmt.Sprintf("id-n%d", i+1), Name: fmt.Sprintf("n%d", i+1), Host: fmt.Sprintf("10.0.0.%d", i+1), Epoch: 1, Server: true, StateMax: version,
			Attributes: map[string]string{state.DataAttribute: fmt.Sprintf("/data/n%d", i+1)}}
		if i == 0 {
			c.Must(state.Init{Cluster: state.Cluster{ID: "test"}, Node: n}, state.Upgrade{Version: version})
			continue
		}
		tok := fmt.Sprintf("t%d", i)
		c.Must(state.CreateToken{Token: state.Token{ID: tok, UsesLeft: 1, Expires: Epoch.Add(time.Hour), Created: Epoch}},
			state.Admit{Token: tok, Node: n, Now: Epoch})
	}
	return c
}

// Upgrade raises State to the newest version.
func (c *Cluster) Upgrade() {
	c.t.Helper()
	for _, n := range c.S.Nodes.All() {
		c.Must(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: n.Host, StateMax: state.StateVersion})
	}
	c.Must(state.Upgrade{Version: state.StateVersion})
}

func (c *Cluster) Apply(cmds ...state.Command) []state.Result {
	var res []state.Result
	c.Index++
	c.S, res = state.Apply(c.S, c.Index, cmds)
	return res
}

func (c *Cluster) Must(cmds ...state.Command) {
	c.t.Helper()
	for i, r := range c.Apply(cmds...) {
		if r.Code != state.OK {
			c.t.Fatalf("%T: %s %s", cmds[i], r.Code, r.Message)
		}
		for _, v := range r.Verdicts {
			if v.Code != state.OK {
				c.t.Fatalf("%T: %s %s", cmds[i], v.Code, v.Reason)
			}
		}
	}
}

func Source(text string) state.Source {
	return state.Source{Files: map[string][]byte{"services.hcl": []byte(text)}}
}

// Service returns a process without a package.
func Service(name, more string) string {
	return fmt.Sprintf("service %q {\n type = \"process\"\n run { command = [\"run\"] }\n%s\n}\n", name, more)
}

func Parse(t Tester, text string) *config.Model {
	t.Helper()
	m, diags := config.Parse(Source(text), config.Known{Modules: types.Names()})
	if diags.HasErrors() {
		t.Fatalf("parse: %v", diags)
	}
	return m
}

func (c *Cluster) Compose(text string) (diff.Manifest, config.Diagnostics) {
	return plan.Compose{State: c.S, System: "default", Model: Parse(c.t, text), Packages: c.images(text)}.Run()
}

func (c *Cluster) images(text string) map[string]string {
	if c.Image == "" {
		return nil
	}
	trees := map[string]string{}
	for _, s := range Parse(c.t, text).Services {
		if s.HasImage() {
			trees[s.Name] = c.Image
		}
	}
	return trees
}

func (c *Cluster) MustCompose(text string) diff.Manifest {
	c.t.Helper()
	m, diags := c.Compose(text)
	if diags.HasErrors() {
		c.t.Fatalf("compose: %v", diags)
	}
	return m
}

func (c *Cluster) Plan(text string) diff.Plan {
	c.t.Helper()
	return diff.Diff(c.S, "default", c.MustCompose(text))
}

// Deploy commits a model; its instances are planned.
func (c *Cluster) Deploy(text string) {
	c.t.Helper()
	c.DeploySystem("default", text)
}

// DeploySystem is Deploy for any system. The other methods that name no system are about the system "default".
func (c *Cluster) DeploySystem(system, text string) {
	c.t.Helper()
	model := Parse(c.t, text)
	m, diags := plan.Compose{State: c.S, System: system, Model: model, Packages: c.images(text)}.Run()
	if diags.HasErrors() {
		c.t.Fatalf("compose: %v", diags)
	}
	source := Source(text)
	if c.S.IsUpgraded() {
		source.Declared = plan.Declared(model, nil)
	}
	c.Must(diff.Diff(c.S, system, m).Commands(diff.Draft{ID: fmt.Sprint("p", c.Index), Kind: state.KindDeploy, Source: source, Packages: c.images(text), At: Epoch})...)
}

// Settle advances all instances until the newest generation is complete, and then settles the intent.
func (c *Cluster) Settle() {
	c.t.Helper()
	for range 200 {
		if state.CanSettle(c.S, "default") == "" {
			sys := c.S.Systems.At("default")
			c.Must(state.Finish{System: "default", Intent: sys.Intent, Generation: sys.Generation, Outcome: state.Settled})
			return
		}
		for _, r := range c.S.SystemInstances("default") {
			c.Advance(r)
		}
	}
	var instances []string
	for _, r := range c.S.SystemInstances("default") {
		instances = append(instances, fmt.Sprintf("%s on %s: %s, obsolete %t, custody %+v; start: %q save: %q stop: %q restore: %q", r.Service, c.S.NodeName(r.Node), r.Phase, r.Obsolete,
			c.S.Custody.At(r.CustodyKey()), state.CanStart(c.S, r), state.CanSave(c.S, r), state.CanStop(c.S, r), state.CanRestore(c.S, r)))
	}
	c.t.Fatalf("it does not settle: %s\n%s", state.CanSettle(c.S, "default"), strings.Join(instances, "\n"))
}

// Run deploys and settles.
func (c *Cluster) Run(text string) {
	c.t.Helper()
	c.Deploy(text)
	c.Settle()
}

func (c *Cluster) Advance(r state.Instance) {
	n := c.S.Nodes.At(r.Node)
	report := func(p state.Phase) {
		c.Apply(state.Reports{Node: r.Node, Epoch: n.Epoch, Items: []state.Report{{Instance: r.Key, Phase: p, Claim: r.Claim}}})
	}
	claim := func(p state.Phase) {
		c.Apply(state.Claims{Node: r.Node, Epoch: n.Epoch, Items: []state.Claim{{Instance: r.Key, Phase: p, Generation: c.S.Systems.At(r.System).Generation}}})
	}
	switch {
	case n.Down:
	case state.CanSave(c.S, r) == "":
		claim(state.Saving)
	case r.Phase == state.Saving && state.SwitchoverTo(c.S, r) != "":
		c.Apply(state.Reports{Node: r.Node, Epoch: n.Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Switchover: state.SwitchoverTo(c.S, r)}}})
	case r.Phase == state.Saving:
		c.Apply(state.Reports{Node: r.Node, Epoch: n.Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Snapshot: &state.Snapshot{ID: cmp.Or(c.Data, "state")}}}})
	case state.CanRestore(c.S, r) == "":
		claim(state.Restoring)
	case r.Phase == state.Restoring:
		c.Apply(state.Reports{Node: r.Node, Epoch: n.Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Restored, Claim: r.Claim, Snapshot: &state.Snapshot{ID: c.S.Custody.At(r.CustodyKey()).Snapshot}}}})
	case r.Phase == state.Planned:
		report(state.Prepared)
	case r.Phase == state.Prepared || r.Phase == state.Restored:
		claim(state.Starting)
	case r.Phase == state.Starting:
		report(state.Active)
	case r.Phase == state.Active && r.Trial && !r.Obsolete:
		report(state.Proven)
	case r.AwaitsReload() && !r.RefusesReload():
		c.Reloaded(r, "")
	case r.Phase == state.Active && (r.Obsolete || r.Halted != ""):
		claim(state.Stopping)
	case r.Phase == state.Stopping:
		report(state.Stopped)
	}
}

// Reloaded reports that an instance has its new settings, or why it refuses them.
func (c *Cluster) Reloaded(r state.Instance, refusal string) state.Verdict {
	item := state.Report{Instance: r.Key, Phase: state.Reloaded, Claim: r.Claim, Generation: r.Reloading.Generation, Reason: refusal}
	return c.Apply(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{item}})[0].Verdicts[0]
}

// Ports says the numbers of the newest generation: service@node=number, in order.
func (c *Cluster) Ports() string {
	var out []string
	for _, r := range c.S.SystemInstances("default") {
		for _, n := range r.Spec.Ports {
			if !r.Obsolete {
				out = append(out, fmt.Sprintf("%s@%s=%d", r.Service, c.S.NodeName(r.Node), n))
			}
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// Where says where the newest generation's instances are.
func (c *Cluster) Where() string {
	var out []string
	for _, r := range c.S.SystemInstances("default") {
		if !r.Obsolete {
			out = append(out, r.Service+"@"+c.S.NodeName(r.Node))
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func (c *Cluster) Keys() []string {
	keys, _ := c.S.Manifest("default", c.S.Systems.At("default").Generation)
	return keys
}

func (c *Cluster) Instance(service string) state.Instance {
	for _, r := range c.S.ServiceInstances("default", service) {
		if !r.Obsolete {
			return r
		}
	}
	return state.Instance{}
}

func (c *Cluster) Down(name string) {
	c.t.Helper()
	n, _ := c.S.NodeByName(name)
	c.Must(state.MarkDown{ID: n.ID, Epoch: n.Epoch, Why: "test"})
}

func (c *Cluster) Up(name string) {
	c.t.Helper()
	n, _ := c.S.NodeByName(name)
	c.Must(state.MarkUp{ID: n.ID, Epoch: n.Epoch})
}

// Decide lets a new leader decide until it has nothing more to do.
func (c *Cluster) Decide() (kinds []string) {
	c.t.Helper()
	v := reconcile.View{Silent: map[string]time.Duration{}}
	for id, n := range c.S.Nodes.All() {
		v.Silent[id] = 0
		if n.Down {
			v.Silent[id] = time.Minute
		}
	}
	var mem reconcile.Memory
	for range 10 {
		cmds, next, _ := reconcile.Decide(c.S, v, mem, Epoch)
		if mem = next; len(cmds) == 0 {
			return kinds
		}
		for _, cmd := range cmds {
			if b, ok := cmd.(state.Begin); ok {
				kinds = append(kinds, b.Kind)
			}
		}
		c.Must(cmds...)
	}
	c.t.Fatal("the leader does not come to rest")
	return nil
}

const Port = ` port "http" {}`

func Pin(pins string) string { return "distribution {\n pin = {" + pins + "}\n}\n" }

// View returns the view of a leader that has just heard every node that is neither down nor away. The others have been gone for goneFor.
func (c *Cluster) View(goneFor time.Duration) reconcile.View {
	v := reconcile.View{Silent: map[string]time.Duration{}, Gone: map[string]reconcile.Gone{}}
	for id, n := range c.S.Nodes.All() {
		v.Silent[id] = 0
		if n.Down || n.Away > 0 {
			v.Silent[id], v.Gone[id] = time.Minute, reconcile.Gone{Epoch: n.Epoch, For: goneFor}
		}
	}
	return v
}

func (c *Cluster) Fenced(name string) {
	c.t.Helper()
	c.Down(name)
	n, _ := c.S.NodeByName(name)
	c.Must(state.Fence{ID: n.ID, Epoch: n.Epoch})
}

func (c *Cluster) Command(service string) string {
	return strings.Join(c.Instance(service).Spec.Command, " ")
}

func (c *Cluster) Unchanged(text string) {
	c.t.Helper()
	for _, adapt := range []bool{false, true} {
		m, diags := plan.Compose{State: c.S, System: "default", Model: Parse(c.t, text), Adapt: adapt}.Run()
		if p := diff.Diff(c.S, "default", m); diags.HasErrors() || !p.Empty() {
			c.t.Fatalf("adapt=%t: %v %+v of\n%s", adapt, diags, p, text)
		}
	}
	holders := map[string]string{}
	for key, r := range c.S.Reservations.All() {
		if other, taken := holders[r.NumberKey()+string(r.Protocol)]; taken {
			c.t.Fatalf("%s and %s have number %s", key, other, r.NumberKey())
		}
		holders[r.NumberKey()+string(r.Protocol)] = key
	}
}

func (c *Cluster) Drain(name string, on bool) {
	c.t.Helper()
	n, _ := c.S.NodeByName(name)
	c.Must(state.DrainNode{ID: n.ID, On: on})
}

func (c *Cluster) Sick(node, why string) {
	c.t.Helper()
	n, _ := c.S.NodeByName(node)
	c.Must(state.UpdateNode{ID: n.ID, Attributes: n.Attributes, Host: n.Host, StateMax: n.StateMax, Sick: why})
}

func (c *Cluster) Fail(service string) {
	c.t.Helper()
	r := c.Instance(service)
	c.Must(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{{Instance: r.Key, Phase: state.Failed, Claim: r.Claim, Reason: "it broke"}}})
}

func (c *Cluster) Intent(n uint64) state.Intent {
	in, _ := c.S.Intent("default", n)
	return in
}

// InstanceOn returns the instance of db on a node, newest generation or not.
func (c *Cluster) InstanceOn(node string) state.Instance {
	for _, r := range c.S.ServiceInstances("default", "db") {
		if c.S.NodeName(r.Node) == node {
			return r
		}
	}
	return state.Instance{}
}

func (c *Cluster) Claim(r state.Instance, p state.Phase) state.Verdict {
	n := c.S.Nodes.At(r.Node)
	return c.Apply(state.Claims{Node: r.Node, Epoch: n.Epoch, Items: []state.Claim{{Instance: r.Key, Phase: p, Generation: c.S.Systems.At(r.System).Generation}}})[0].Verdicts[0]
}

func (c *Cluster) Report(r state.Instance, p state.Phase, snapshot string) state.Verdict {
	item := state.Report{Instance: r.Key, Phase: p, Claim: r.Claim}
	if snapshot != "" {
		item.Snapshot = &state.Snapshot{ID: snapshot}
	}
	return c.Apply(state.Reports{Node: r.Node, Epoch: c.S.Nodes.At(r.Node).Epoch, Items: []state.Report{item}})[0].Verdicts[0]
}

func (c *Cluster) SnapshotsOf(service string) []string {
	var ids []string
	for _, snap := range c.S.ServiceSnapshots("default", service) {
		ids = append(ids, fmt.Sprintf("%s of %d", snap.ID, snap.Of))
	}
	return ids
}

// Back rolls back to the intent of a generation, with its data.
func (c *Cluster) Back(generation uint64) (returns []state.Return, lack []string) {
	c.t.Helper()
	g, _ := c.S.Generation("default", generation)
	in := c.Intent(g.Intent)
	returns, lack = timelines.ChooseReturns(c.S, "default", in)
	m, diags := plan.ComposeRollback(c.S, "default", in.Number, returns)
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: fmt.Sprint("back", c.Index), Kind: state.KindRollback, Target: in.Number, Source: in.Source, At: Epoch})...)
	return returns, lack
}
