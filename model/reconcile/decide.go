package reconcile

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// DownAfter is how long a node must be silent before it is marked down.
const DownAfter = 3 * time.Second

// UpBelow is how recently a down node must have been heard to be marked up.
const UpBelow = time.Second

// View is what only the leader knows: how long each node has been silent, by the leader's own clock.
type View struct {
	Self   string                   // node id of the leader
	Silent map[string]time.Duration // by node id; no entry if the leader has not watched the node yet
	// Late is how long the leader itself was recently stalled. It is added to DownAfter.
	Late time.Duration
	// Slack says, by node id, how much longer than on a LAN a node may take to answer.
	Slack map[string]time.Duration
	// Gone says, by node id, how long the leader's own State has shown a node as down or away. Time before it became the leader counts.
	Gone map[string]Gone
	// Elected is when this node became the leader.
	Elected time.Time
	// Parse parses the source of an intent, perhaps with a cache; nil means config.ParseKnown.
	Parse config.Parser
	// Memory is what the nodes have last measured; nil if that is not known.
	Memory plan.MemoryUse
}

// DownAfter returns how long a node must be silent before it is marked down.
func (v View) DownAfter(id string) time.Duration { return DownAfter + v.Late + v.Slack[id] }

// UpBelow returns how recently a down node must have been heard to be marked up.
func (v View) UpBelow(id string) time.Duration { return UpBelow + min(v.Slack[id]/2, UpBelow) }

// Gone is for how long a node has been down, or away, in an epoch.
type Gone struct {
	Epoch uint64
	For   time.Duration
}

// goneFor returns how long a node has been down or away in its present epoch. known is false if the leader has not noticed that yet.
func (v View) goneFor(n state.Node) (ago time.Duration, known bool) {
	g, known := v.Gone[n.ID]
	if !known || g.Epoch != n.Epoch {
		return 0, false
	}
	return g.For, true
}

func (v View) parser() config.Parser {
	if v.Parse != nil {
		return v.Parse
	}
	return config.ParseKnown
}

// Memory is what Decide needs to remember from one turn to the next within a term. It holds when Decide first saw a condition,
// and for which nodes and generation it composed last. The zero Memory is a new leader's.
type Memory struct {
	Seen     map[string]time.Time
	Composed map[string]string
	Flaps    map[string]Flap  // by node id
	Prints   map[string]Print // by system: see nodesPrint

	inputs      inputs
	inputsSince time.Time // when Decide first saw inputs
}

// inputs are the tables whose changes can call for an adaptation.
type inputs struct {
	nodes       state.Table[state.Node]
	custody     state.Table[state.Custody]
	secrets     state.Table[state.Secret]
	replication state.Table[state.Replication]
}

// Print caches a result of nodesPrint, with the parts of State from which it was computed.
type Print struct {
	system state.System
	inputs inputs
	sum    string
}

// Flap is what the leader remembers of a node that it marked down.
type Flap struct {
	Downs int       // times in a row that it went down, each within FlapMemory of the last
	Last  time.Time // when it last went down
	Heard time.Time // since when it has been heard again; zero: it is silent
}

// FlapMemory is how long a node must have been up for its last time down to be forgotten.
const FlapMemory = 10 * time.Minute

// steadyFor returns how long a node must be heard before it is marked up. That is zero at first, and grows up to a minute as the
// node goes down more often.
func (f Flap) steadyFor() time.Duration { return Backoff(f.Downs - 1) }

// Decide returns what the leader should propose now, and when to ask again if nothing changes before.
func Decide(s *state.State, v View, m Memory, now time.Time) (cmds []state.Command, next Memory, wake time.Time) {
	d := &decision{s: s, v: v, old: m, now: now, next: Memory{Seen: map[string]time.Time{}, Composed: map[string]string{}, Prints: map[string]Print{}}}
	d.next.Flaps = maps.Clone(m.Flaps)
	d.next.inputs, d.next.inputsSince = inputs{s.Nodes, s.Custody, s.Secrets, s.Replication}, m.inputsSince
	if d.next.inputs != m.inputs {
		d.next.inputsSince = now
	}
	if cmds := d.liveness(); len(cmds) > 0 {
		m.Flaps = d.next.Flaps
		return append(d.replanForReturningNodes(cmds), cmds...), m, time.Time{} // all else waits until these commands are applied
	}
	if cmds, _ := Upgrade(s, v, now); len(cmds) > 0 { // liveness has set the same time to wake
		return cmds, d.next, time.Time{}
	}
	d.takeOvers()
	d.proposeNextFailoverAttempts()
	d.deposeOrReinstatePrimaries()
	if len(d.cmds) > 0 {
		return d.cmds, d.next, time.Time{}
	}
	for name, sys := range s.Systems.All() {
		before := len(d.cmds)
		if d.system(name); len(d.cmds) == before { // else the replicas would be chosen for a generation that ends
			d.proposeReplicaNodes(sys)
		}
	}
	return d.cmds, d.next, d.wake
}

type decision struct {
	alarm
	s    *state.State // as it will be once the generations and replicas in cmds are applied
	v    View
	old  Memory
	next Memory
	now  time.Time
	cmds []state.Command
}

// liveness marks nodes down that were silent too long, and up that are heard again.
func (d *decision) liveness() []state.Command {
	var cmds []state.Command
	for id, n := range d.s.Nodes.All() {
		if n.Removed {
			if n.Away == 0 || d.overdue(n) {
				cmds = append(cmds, d.fenceDownNode(n)...)
			}
			continue
		}
		silent, known := d.v.Silent[id]
		if !known || n.Left || id == d.v.Self && !n.Down {
			continue
		}
		limit := d.v.DownAfter(id)
		if n.Away > 0 && !d.overdue(n) {
			continue
		}
		switch {
		case !n.Down && silent >= limit:
			d.wentDown(id)
			cmds = append(cmds, state.MarkDown{ID: id, Epoch: n.Epoch, Why: fmt.Sprintf("nothing heard for %.1f s", silent.Seconds())})
		case !n.Down:
			d.wakeAt(d.now.Add(limit - silent))
		case n.Off && id != d.v.Self && !d.heardAgain(n, silent):
		case d.steady(id, silent):
			cmds = append(cmds, state.MarkUp{ID: id, Epoch: n.Epoch})
		case !n.Fenced:
			cmds = append(cmds, d.fenceDownNode(n)...)
		}
	}
	return cmds
}

// overdue reports whether a node has been away for the announced time plus 10%, by this leader's clock. Then the node's
// lease has expired, even if its own clock is slower.
func (d *decision) overdue(n state.Node) bool {
	patience := n.Away + n.Away/10
	ago, known := d.v.goneFor(n)
	if known && ago >= patience {
		return true
	}
	d.wakeAt(d.now.Add(min(patience-ago, awayLook)))
	return false
}

// awayLook is the longest time between two checks of an away node. State may have shown the absence before View.Gone did.
const awayLook = 5 * time.Second

// lastWords is how long a node may still be heard after it was marked as switched off. Its agent has said so itself, and is ending.
const lastWords = 3 * time.Second

// heardAgain reports whether a node that was switched off has been heard since its last words.
func (d *decision) heardAgain(n state.Node, silent time.Duration) bool {
	ago, known := d.v.goneFor(n)
	return known && ago-silent >= lastWords+d.v.Slack[n.ID]
}

// wentDown remembers that a node was marked down.
func (d *decision) wentDown(id string) {
	f := d.next.Flaps[id]
	if d.now.Sub(f.Last) > FlapMemory {
		f.Downs = 0
	}
	d.flap(id, Flap{Downs: f.Downs + 1, Last: d.now})
}

// steady reports whether a down node may be marked up. A node that comes and goes must have been heard for steadyFor,
// or its services would move each time.
func (d *decision) steady(id string, silent time.Duration) bool {
	f := d.next.Flaps[id]
	if silent >= d.v.UpBelow(id) {
		if !f.Heard.IsZero() {
			f.Heard = time.Time{}
			d.flap(id, f)
		}
		return false
	}
	wait := f.steadyFor()
	if wait > 0 && f.Heard.IsZero() {
		f.Heard = d.now
		d.flap(id, f)
	}
	if wait > 0 && d.now.Before(f.Heard.Add(wait)) {
		d.wakeAt(f.Heard.Add(wait))
		return false
	}
	return true
}

func (d *decision) flap(id string, f Flap) {
	if d.next.Flaps == nil {
		d.next.Flaps = map[string]Flap{}
	}
	d.next.Flaps[id] = f
}

// takeOvers proposes that states of fenced nodes continue from copies, if their policy allows it and its delay has passed.
func (d *decision) takeOvers() {
	fenced := false
	for _, n := range d.s.Nodes.All() {
		fenced = fenced || n.Fenced
	}
	if !fenced {
		return
	}
	d.expireLeases()
	for key := range d.s.Mounts.All() {
		if d.s.CanReleaseMount(key) {
			d.cmds = append(d.cmds, state.ReleaseMount{Component: key, Epoch: d.s.Nodes.At(d.s.Custody.At(key).Node).Epoch, At: d.now})
		}
	}
	due, then := map[string]state.TakeOver{}, *d.s // all at once: states that one program uses can only leave together
	for key := range d.s.Custody.All() {
		cmd, wait, why := plan.TakeOverOf(d.s, key, d.now)
		if why != "" || d.s.CanReleaseMount(key) {
			continue
		}
		if !d.hasBeenFencedFor(d.s.Nodes.At(cmd.Node), wait) || state.BindingTerm(d.s, state.LeaseKey(cmd.System, cmd.Service), cmd.Node) > 0 {
			continue
		}
		snap := d.s.Snapshots.At(state.SnapshotKey(cmd.System, cmd.Service, cmd.Container, cmd.Snapshot))
		due[key], then.Custody = cmd, then.Custody.Set(key, state.Custody{Snapshot: snap.ID})
	}
	for _, key := range state.SortedKeys(due) {
		if d.placeOf(&then, key) != "" { // else the writes since the snapshot would be given up for nothing
			d.cmds = append(d.cmds, due[key])
		}
	}
}

// placeOf returns the live node on which a component would be placed in the State then, and could load its data; "" if there
// is none. That answer is cached until the nodes, the model or the states that may leave change.
func (d *decision) placeOf(then *state.State, key string) string {
	system, _, _ := state.SplitCustodyKey(key)
	sys := d.s.Systems.At(system)
	in, ok := d.s.Intent(system, sys.Intent)
	memo, print := "take over "+key, d.nodesPrint(sys)
	for other, c := range then.Custody.Prefix(system + "/") {
		if c.Node == "" {
			print += " " + other
		}
	}
	if ok && d.old.Composed[memo] != print {
		m, diags := plan.ComposeIntent(d.v.parser(), then, in)
		i := slices.IndexFunc(m.Instances, func(r state.InstanceSpec) bool { return r.CustodyKey() == key && then.Nodes.At(r.Node).Takes() })
		if !diags.HasErrors() && i >= 0 && inventory.CheckLoads(then, m.Instances[i:i+1], nil) == nil {
			return m.Instances[i].Node
		}
	}
	d.next.Composed[memo] = print
	return ""
}

func (d *decision) system(name string) {
	sys := d.s.Systems.At(name)
	in, ok := d.s.Intent(name, sys.Intent)
	if !ok {
		return
	}
	d.next.Composed[name] = d.old.Composed[name]
	d.leasePolicies(sys, in)
	failed := d.failed(name)
	switch {
	case in.Abort != "" && !in.Outcome.Final():
		d.rollback(in, state.Aborted, "aborted by "+in.Abort, state.Fault{})
	case d.rollBackRefusedRestart(sys, in, failed):
	case len(failed) > 0 && !in.Outcome.Final():
		d.failure(sys, in, failed)
	case in.Outcome == state.Settled && slices.ContainsFunc(failed, isFailedService): // as after its node was down for a moment
		d.failure(sys, in, failed)
	case d.unprepared(sys, in):
	case d.rollBackIfHostingServerStopped(sys, in):
	case d.rollBackIfDataCopySourceLost(sys, in):
	case d.rollBackIfRestoreSourceLost(sys, in):
	case d.adapt(sys, in):
	case d.rollBackIfJobHasNoNode(sys, in):
	case !in.Outcome.Final() && state.CanSucceed(d.s, name) == "":
		d.cmds = append(d.cmds, state.Finish{System: name, Intent: in.Number, Generation: sys.Generation, Outcome: state.Settled})
	}
}

// failed returns the instances that failed on a node that is up, in key order. They belong to the newest generation, or
// are obsolete and failed to save a state that it needs. Those that refuse their settings come last.
func (d *decision) failed(system string) []state.Instance {
	var instances []state.Instance
	for _, r := range d.s.InstancesIn(system, state.Failed) {
		counts := !r.Obsolete || r.SaveFailed && state.MustSave(d.s, r)
		if r.Job && !d.s.AwaitsJobs(system) {
			continue // a manual run is not retried
		}
		if n, up := d.s.Nodes.Get(r.Node); counts && up && (!n.Down || r.Job) {
			instances = append(instances, r)
		}
	}
	return append(instances, slices.DeleteFunc(d.reloading(system), func(r state.Instance) bool { return !r.RefusesReload() })...)
}

// reloading returns the instances that lack their settings.
func (d *decision) reloading(system string) []state.Instance {
	return slices.DeleteFunc(d.s.InstancesIn(system, state.Active), func(r state.Instance) bool { return !r.AwaitsReload() })
}

// SickPatience is how long a deployment waits for a sick node to prepare its instances before it is rolled back.
const SickPatience = 10 * time.Second

// mayRollBack reports whether an intent is a person's change that has never been complete, and that is to be undone if it fails.
func mayRollBack(sys state.System, in state.Intent) bool {
	return !in.Outcome.Final() && in.Kind != state.KindAuto && sys.Settled != in.Number && !in.KeepsRunning
}

// unprepared rolls a deployment back if a sick node does not prepare its instances. A sick node may be unable to report the failure.
// A node whose disk is only full can, and may need long to prepare the very deployment that frees space.
func (d *decision) unprepared(sys state.System, in state.Intent) bool {
	if !mayRollBack(sys, in) {
		return false
	}
	if !d.anySick() {
		return false
	}
	for _, r := range append(d.s.InstancesIn(sys.Name, state.Planned), d.reloading(sys.Name)...) {
		n := d.s.Nodes.At(r.Node)
		if r.Obsolete || r.Halted != "" || !n.MayMissChanges() || n.Down {
			continue
		}
		if !d.hasConditionLasted(fmt.Sprintf("unprepared/%d/%s", sys.Generation, r.Key), SickPatience) {
			continue
		}
		d.rollback(in, state.RolledBack, fmt.Sprintf("%s on %s: it was not prepared: %s", r.Service, n.Name, n.Sick), state.Fault{Service: r.Service, Node: n.Name})
		return true
	}
	return false
}

func (d *decision) anySick() bool {
	for _, n := range d.s.Nodes.All() {
		if n.Sick != "" && !n.Down {
			return true
		}
	}
	return false
}

func isFailedService(r state.Instance) bool {
	return r.Phase == state.Failed && !r.Obsolete && !r.IsJob()
}

func (d *decision) failure(sys state.System, in state.Intent, failed []state.Instance) {
	r := failed[0]
	reason, _ := r.Failure()
	why := fmt.Sprintf("%s on %s: %s", r.Service, d.s.NodeName(r.Node), reason)
	if in.Kind == state.KindAuto || sys.Settled == in.Number || in.KeepsRunning {
		d.retry(sys, in, failed, why) // there is nothing better to go back to
		return
	}
	d.rollback(in, state.RolledBack, why, state.Fault{Service: r.Service, Node: d.s.NodeName(r.Node), Output: r.Output})
}

// retry plans failed instances again, with backoff, and marks the intent as stuck meanwhile.
func (d *decision) retry(sys state.System, in state.Intent, failed []state.Instance, why string) {
	if failed = slices.DeleteFunc(failed, state.Instance.HasFailedForGood); len(failed) == 0 {
		d.stuck(sys, in, why)
		d.adapt(sys, in)
		return
	}
	at := d.conditionFirstSeenAt(fmt.Sprintf("retry/%s/%d/%d", sys.Name, sys.Generation, in.Retries)).Add(Backoff(in.Retries + 1))
	if in.Outcome != state.Stuck || in.Reason != why || !in.Next.Equal(at) {
		stuck := state.Finish{System: sys.Name, Intent: in.Number, Generation: sys.Generation, Outcome: state.Stuck, Reason: why}
		stuck.Next = at
		d.cmds = append(d.cmds, stuck)
	}
	if d.now.Before(at) {
		d.wakeAt(at)
		d.adapt(sys, in) // a failure must not keep other instances from leaving a dead node
		return
	}
	var keys []string
	for _, r := range failed {
		keys = append(keys, r.Key)
	}
	d.cmds = append(d.cmds, state.Retry{System: sys.Name, Generation: sys.Generation, Instances: keys})
}

// rollback replaces a running intent by the newest settled one, or by nothing the first time.
func (d *decision) rollback(in state.Intent, ending state.Outcome, why string, fault state.Fault) {
	sys := d.s.Systems.At(in.System)
	before, withdrawn := state.WithoutTrialSecrets(d.s, in.System)
	back, diags := plan.ComposeAutomaticRollback(before, in.System, fault.Service)
	if diags.HasErrors() {
		d.stuck(sys, in, fmt.Sprintf("%s; it cannot be rolled back: %s. %s", why, diags.Error(), diags[0].Hint))
		d.adapt(sys, in) // until a person acts, what still works must be able to leave a dead node
		return
	}
	if len(withdrawn) > 0 {
		why += "; " + diff.DescribeWithdrawn(withdrawn)
	}
	why, target := strings.Join(slices.Insert(back.Kept, 0, why), "; "), back.Target
	d.propose(diff.Diff(before, in.System, back.Manifest), diff.Draft{Kind: state.KindAuto, Source: target.Source, Packages: target.Packages, Schemas: target.Schemas,
		Excluded: target.Excluded, Scaled: target.Scaled, Target: sys.Settled, By: in.By, Why: why, Origin: target.Origin, Ending: ending, Reason: why, Failed: fault,
		WithdrawsSecrets: len(withdrawn) > 0})
}

func (d *decision) stuck(sys state.System, in state.Intent, why string) {
	if in.Outcome != state.Stuck || in.Reason != why {
		d.cmds = append(d.cmds, state.Finish{System: sys.Name, Intent: in.Number, Generation: sys.Generation, Outcome: state.Stuck, Reason: why})
	}
}

// propose turns a plan into commands. The proposal id is deterministic, so a new leader that repeats the decision creates no duplicate.
func (d *decision) propose(p diff.Plan, draft diff.Draft) {
	draft.ID = fmt.Sprintf("leader/%s/%d/%s", p.System, p.Base, draft.Kind)
	draft.At = d.now
	d.proposeAndAssume(p.Commands(draft)...)
}

// proposeAndAssume proposes commands that take room on nodes. The following systems are placed as if the commands were applied, or all of them would
// choose the same emptiest node.
func (d *decision) proposeAndAssume(cmds ...state.Command) {
	d.cmds = append(d.cmds, cmds...)
	d.s, _ = state.Apply(d.s, d.s.Index+1, cmds)
}

// justComposed reports whether the newest generation is a deploy that this leader composed for the nodes as they still are.
// The leader takes a deploy's time before it reads State, so nothing has changed if the inputs are older than that.
func (d *decision) justComposed(sys state.System) bool {
	g, _ := d.s.Generation(sys.Name, sys.Generation)
	isNew := d.old.inputs == d.next.inputs && d.old.Prints[sys.Name].system.Generation == g.Base
	return g.Kind == state.KindDeploy && isNew && g.At.After(d.next.inputsSince) && !g.At.After(d.now)
}

// adapt composes the newest intent again if the nodes or the orphaned jobs have changed since it was last composed. Instances
// move from down or removed nodes to the others. It reports whether it proposed a change.
func (d *decision) adapt(sys state.System, in state.Intent) bool {
	justDown := d.recentlyDownNodes()
	print := d.nodesPrint(sys) + strings.Join(slices.Concat(justDown, d.jobsUnableToStartOnNode(sys, in), failedMoveKeys(d.s, sys.Name),
		timelines.CannotLeave(d.s, state.MirrorKey(sys.Name))), " ")
	if d.old.Composed[sys.Name] == print || d.awaitsTurnToMove(sys, in) {
		return false
	}
	d.next.Composed[sys.Name] = print
	if d.justComposed(sys) {
		return false
	}
	p, diags := d.v.Memory.Repair(d.v.parser(), d.s, in, justDown)
	if diags.HasErrors() {
		d.stuckRunning(sys, in, "composing for the nodes that are left: "+diags.Error())
		return false
	}
	if p = d.undoFailedDrain(in, p, justDown); p.Empty() {
		return false
	}
	d.proposeAutomaticReplan(in, p)
	return true
}

// causes returns why an adaptation was needed: the reasons of what moves, starts or stops, or else of what restarts.
func causes(changes []diff.Change) string {
	var first, second []string
	for _, c := range changes {
		if c.Action == diff.ActRestart {
			second = append(second, c.Reasons...)
		} else {
			first = append(first, c.Reasons...)
		}
	}
	if len(first) == 0 {
		first = second
	}
	slices.Sort(first)
	return strings.Join(slices.Compact(first), "; ")
}

func (d *decision) stuckRunning(sys state.System, in state.Intent, why string) {
	if !in.Outcome.Final() {
		d.stuck(sys, in, why)
	}
}

// nodesPrint returns a fingerprint of adapt's inputs: the generation, the versions of secrets, and each node's status,
// address and attributes.
func (d *decision) nodesPrint(sys state.System) string {
	p := Print{system: sys, inputs: d.next.inputs, sum: d.old.Prints[sys.Name].sum}
	if p != d.old.Prints[sys.Name] {
		p.sum = nodesSum(d.s, sys)
	}
	d.next.Prints[sys.Name] = p
	return p.sum
}

func nodesSum(s *state.State, sys state.System) string {
	h := sha256.New()
	fmt.Fprintf(h, "%d/%d;", sys.Generation, sys.Intent)
	for id, n := range s.Nodes.All() {
		fmt.Fprintf(h, "%s %t %t %t %s %q %v;", id, n.Down, n.Left, n.Draining, n.Host, n.Sick, n.Taken)
		for _, k := range state.SortedKeys(n.Attributes) {
			fmt.Fprintf(h, "%s=%q,", k, n.Attributes[k])
		}
	}
	for key, c := range s.Custody.Prefix(sys.Name + "/") {
		if state.WasTakenOver(c.Timeline) {
			fmt.Fprintf(h, "%s %q;", key, c.Timeline)
		}
	}
	for key := range s.Mounts.Prefix(sys.Name + "/") { // a volume that is released loses its Mount
		fmt.Fprintf(h, "%s;", key)
	}
	for key, all := range s.Replication.Prefix(sys.Name + "/") {
		fmt.Fprintf(h, "%s %s %t %q %q;", key, all.Primary, all.Promoting, all.Nodes(state.Sync), all.Suspects)
	}
	for key, secret := range s.Secrets.Prefix(state.SecretKey(sys.Name, "")) {
		fmt.Fprintf(h, "%s %d;", key, secret.Newest().Number)
	}
	return hex.EncodeToString(h.Sum(nil))
}
