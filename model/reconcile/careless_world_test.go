package reconcile_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The world of TestCarelessOwner. State, the leader and the rules for copies are the real ones. Machines are imitated, and keep
// their own record of which files and stores have which write.

// writes has one bit for each acknowledged write. It is also the id of a snapshot.
type writes uint64

func (x writes) id() string { return strconv.FormatUint(uint64(x), 16) }

func writesIn(snapshot string) writes {
	x, _ := strconv.ParseUint(snapshot, 16, 64)
	return writes(x)
}

type machine struct {
	id       string
	up, full bool
	broken   bool // its disk has died
	since    time.Time
	files    map[string]writes // by component
	receipts map[string]reconcile.Receipt
	store    map[string]bool // ids of snapshots
}

// fault is a broken promise. It ends a run.
type fault string

const (
	faultLastCopy fault = "a write has left its last copy"
	faultEmpty    fault = "lost data have started empty"
	faultSilent   fault = "writes are missing, and no problem says so"
	faultRedated  fault = "a take-over has re-dated a snapshot"
	faultPlan     fault = "a service has gone on with less than the plan said"
)

const (
	ownSystem = "default"
	ownRemote = "far"
)

type world struct {
	*modeltest.Cluster
	rng      *rand.Rand
	now      time.Time
	memory   reconcile.Memory
	machines []*machine
	offsite  writes // in any backup

	written   int
	expected  writes // what the owner believes the service to have
	givenUp   writes // what she has knowingly gone on without: retention may end it
	mayBeNew  bool   // she expects the next start to be empty
	restoring bool   // a restore, or its rollback, may yet leave new writes in a snapshot only

	trace []string
	seen  map[string]int // what has happened, by kind
}

func (w *world) note(kind string, details ...any) {
	w.seen[kind]++
	w.trace = append(w.trace, fmt.Sprintf("@%d %s %v", w.Index, kind, details))
}

func (w *world) propose(cmd state.Command) bool { return w.Apply(cmd)[0].Code == state.OK }

func (w *world) machine(id string) *machine {
	if i := slices.IndexFunc(w.machines, func(m *machine) bool { return m.id == id }); i >= 0 {
		return w.machines[i]
	}
	return &machine{}
}

// acts reports whether a machine runs, and is a member that State knows to be up.
func (w *world) acts(m *machine) bool { return m.up && w.S.IsMember(m.id) && !w.S.Nodes.At(m.id).Down }

// anywhere returns the writes that some disk or the remote has.
func (w *world) anywhere() writes {
	all := w.offsite
	for _, m := range w.machines {
		for _, x := range m.files {
			all |= x
		}
		for id := range m.store {
			all |= writesIn(id)
		}
	}
	return all
}

// guarded runs a step, which returns the writes that it may take from their last copy.
func (w *world) guarded(step func() writes) {
	before := w.anywhere()
	was := w.S
	allowed := step()
	w.checkDates(was)
	w.collectStores()
	if gone := before &^ w.anywhere() &^ allowed; gone != 0 {
		w.note("gone", gone.id())
		panic(faultLastCopy)
	}
}

// checkDates holds that a take-over's timeline begins with the date of its source.
func (w *world) checkDates(was *state.State) {
	for component, held := range w.S.Custody.All() {
		if !held.TakingOver() || was.Custody.At(component).Attempt.Timeline == held.Timeline {
			continue
		}
		system, service, container := state.SplitCustodyKey(component)
		source := w.S.Snapshots.At(state.SnapshotKey(system, service, container, held.Attempt.Snapshot))
		if first, _ := w.S.NewestSnapshot(component, nil); !first.At.Equal(source.At) {
			panic(faultRedated)
		}
	}
}

func (w *world) collectStores() {
	held := map[[2]string]bool{}
	for _, snap := range w.S.Snapshots.Refs("") {
		for _, node := range snap.Holders {
			held[[2]string{node, snap.ID}] = true
		}
	}
	for _, m := range w.machines {
		maps.DeleteFunc(m.store, func(id string, _ bool) bool { return !held[[2]string{m.id, id}] })
	}
}

// turn lets ten seconds pass.
func (w *world) turn() {
	w.now = w.now.Add(10 * time.Second)
	w.guarded(func() writes {
		w.lead()
		for _, r := range w.S.SystemInstances(ownSystem) {
			if r, ok := w.S.Instances.Get(r.Key); ok && w.acts(w.machine(r.Node)) {
				w.advance(w.machine(r.Node), r)
			}
		}
		w.replicate()
		for _, m := range w.machines {
			if w.acts(m) && w.rng.IntN(2) == 0 {
				w.keepUp(m)
			}
		}
		return w.givenUp
	})
	w.guarded(func() writes {
		retention := func(service string) state.StatePolicy { return snapshots.Retention(w.S, ownSystem, service) }
		if keys := snapshots.Surplus(w.S, ownSystem, retention); len(keys) > 0 {
			w.note("retention", keys)
			w.propose(state.DropSnapshots{Keys: keys})
		}
		return w.givenUp
	})
	w.serve()
}

func (w *world) lead() {
	view := reconcile.View{Parse: parseOnce, Silent: map[string]time.Duration{}, Gone: map[string]reconcile.Gone{}}
	for id, n := range w.S.Nodes.All() {
		view.Silent[id] = 0
		if m := w.machine(id); !m.up {
			view.Silent[id] = w.now.Sub(m.since)
			view.Gone[id] = reconcile.Gone{Epoch: n.Epoch, For: w.now.Sub(m.since)}
		}
	}
	cmds, memory, _ := reconcile.Decide(w.S, view, w.memory, w.now)
	if !slices.ContainsFunc(w.Apply(cmds...), func(r state.Result) bool { return r.Code != state.OK }) {
		w.memory = memory
	}
	for _, cmd := range cmds {
		switch cmd := cmd.(type) {
		case state.TakeOver, state.FallBack:
			w.note(fmt.Sprintf("%T", cmd), cmd)
		case state.Begin:
			w.note("leader", cmd.Kind, cmd.Why)
		}
	}
}

var parsedModels sync.Map

func parseOnce(src state.Source) (*config.Model, config.Diagnostics) {
	key := fmt.Sprintf("%s", src.Files)
	if m, known := parsedModels.Load(key); known {
		return m.(*config.Model), nil
	}
	m, diags := config.ParseKnown(src)
	if !diags.HasErrors() {
		parsedModels.Store(key, m)
	}
	return m, diags
}

// advance does an instance's next step, with what that means for files.
func (w *world) advance(m *machine, r state.Instance) {
	component := r.CustodyKey()
	done := true
	switch {
	case !r.Managed:
	case r.Phase == state.Saving && state.SwitchoverTo(w.S, r) == "":
		w.save(m, r)
		return
	case r.Phase == state.Restoring:
		id := w.S.Custody.At(component).Snapshot
		done = w.canFetch(component, id) && w.replace(m, r.InstanceSpec, id, writesIn(id))
	case r.Phase == state.Starting && r.Obsolete:
		done = false
	case r.Phase == state.Starting:
		done = w.start(m, r)
	}
	if done {
		w.Advance(r)
		w.holdLease(r)
	} else {
		w.Report(r, state.Failed, "")
	}
}

func (w *world) holdLease(r state.Instance) {
	lease, needed := w.S.Leases.Get(r.LeaseKey())
	isHeld := lease.Holder == r.Node && lease.Term == lease.Wanted.Term
	if needed && r.Phase == state.Active && !isHeld {
		item := state.HeldLease{Key: r.LeaseKey(), Base: lease.Index, Term: lease.Wanted.Term}
		w.propose(state.HoldLeases{Node: r.Node, Epoch: w.S.Nodes.At(r.Node).Epoch, Items: []state.HeldLease{item}})
	}
}

func (w *world) save(m *machine, r state.Instance) {
	if m.full {
		w.Report(r, state.Failed, "")
		return
	}
	snap := w.dump(m, r.CustodyKey())
	w.note("save", r.Service, m.id, snap.ID)
	m.receipts[r.CustodyKey()] = reconcile.MoveReceipt(w.S, r.InstanceSpec, snap.ID)
	report := state.Report{Instance: r.Key, Phase: state.Saved, Claim: r.Claim, Snapshot: &snap}
	w.propose(state.Reports{Node: m.id, Epoch: w.S.Nodes.At(m.id).Epoch, At: w.now, Items: []state.Report{report}})
}

func (w *world) start(m *machine, r state.Instance) bool {
	component := r.CustodyKey()
	if source := w.S.ConversionSource(r.InstanceSpec); source != "" {
		w.note("conversion", source, component, m.id)
		if !w.replace(m, r.InstanceSpec, "", m.files[source]) {
			return false
		}
	} else if !w.S.Custody.Has(component) && !w.mayBeNew && w.expected != 0 {
		panic(faultEmpty)
	}
	w.mayBeNew = false
	m.files[component] |= 0
	delete(m.receipts, component)
	w.note("start", r.Service, m.id, m.files[component].id(), r.Spec.Timeline)
	return true
}

// replace gives a machine other files, behind the guard for old copies.
func (w *world) replace(m *machine, r state.InstanceSpec, snapshot string, with writes) bool {
	component := r.CustodyKey()
	_, hasOld := m.files[component]
	mustSave := hasOld && !m.receipts[component].Covers(w.S, r)
	if m.full || mustSave && !w.saveStray(m, component) {
		return false
	}
	w.note("load", component, m.id, with.id())
	m.receipts[component] = reconcile.MoveReceipt(w.S, r, snapshot)
	m.files[component] = with
	return true
}

func specOf(m *machine, component string) (r state.InstanceSpec) {
	r.System, r.Service, r.Container = state.SplitCustodyKey(component)
	r.Node = m.id
	return r
}

func (w *world) dump(m *machine, component string) state.Snapshot {
	r := specOf(m, component)
	id := m.files[component].id()
	m.store[id] = true

	return state.Snapshot{System: r.System, Service: r.Service, Container: r.Container, Type: r.Container, Node: m.id, ID: id, At: w.now, Encrypted: true}
}

// snapshot returns the key of a new snapshot of a machine's files; "" if it fails.
func (w *world) snapshot(m *machine, component string) string {
	if m.full {
		return ""
	}
	key := w.Apply(state.TakeSnapshot{Snapshot: w.dump(m, component), Epoch: w.S.Nodes.At(m.id).Epoch})[0].Value
	w.note("snapshot", key, m.id, m.files[component].id())
	return key
}

func (w *world) saveStray(m *machine, component string) bool {
	if m.full {
		return false
	}
	r := specOf(m, component)
	snap := w.dump(m, component)
	snap.Stray = true
	snap.Worth = m.receipts[component].Worth(w.S, r, snap.ID)
	if reconcile.NeedsStray(w.S, r, snap.ID) {
		w.note("stray", component, m.id, snap.ID, snap.Worth)
		if !w.propose(state.TakeSnapshot{Snapshot: snap, Foreign: true, Epoch: w.S.Nodes.At(m.id).Epoch}) {
			return false
		}
	}
	if loss, awaited := w.S.AwaitedLoss(component, m.id); awaited {
		w.note("settle", component, m.id, snap.ID)
		return w.propose(state.SettleLoss{Key: loss.Key(), Node: m.id, Snapshot: snap.ID})
	}
	return true
}

func (w *world) canFetch(component, id string) bool {
	onRemote := slices.ContainsFunc(w.S.ComponentSnapshots(component), func(x state.Snapshot) bool { return x.ID == id && x.Remote != "" })
	if onRemote && writesIn(id)&^w.offsite == 0 {
		return true
	}
	return slices.ContainsFunc(w.machines, func(m *machine) bool { return m.up && m.store[id] })
}

// keepUp is what a node does beside its instances.
func (w *world) keepUp(m *machine) {
	trust := plan.TrustIn(parseOnce, w.S)
	for key, snap := range w.S.Snapshots.All() {
		isDue := !slices.Contains(snap.Holders, m.id) && slices.Contains(trust.WantedHolders(snap), m.id)
		if isDue && !m.full && w.canFetch(snap.CustodyKey(), snap.ID) {
			m.store[snap.ID] = true
			w.propose(state.HoldSnapshots{Node: m.id, Items: []state.HeldSnapshot{{Key: key, ID: snap.ID}}})
		}
	}
	for _, component := range state.SortedKeys(m.files) {
		if reconcile.SavesAtOnce(w.S, component, m.id) {
			w.saveStray(m, component)
		}
	}

}

func (w *world) replicate() {
	for component, all := range w.S.Replication.All() {
		server, _ := reconcile.ReplicatedServer(w.S, component)
		primary := w.machine(all.Primary)
		for _, x := range all.Replicas {
			m := w.machine(x.Node)
			if cmd, _, due := reconcile.Promotion(w.S, component, m.id); due && w.acts(m) && w.propose(cmd) {
				w.note("promotion", component, m.id)
				break
			}
			if !w.acts(primary) || server.Node != primary.id || server.Phase != state.Active {
				continue
			}
			next := state.Async
			if w.acts(m) && w.follow(m, component, primary.files[component]) {
				next = map[state.ReplicaStatus]state.ReplicaStatus{state.Async: state.CatchingUp, state.CatchingUp: state.Sync, state.Sync: state.Sync}[x.Status]
			}
			if next != x.Status {
				w.propose(state.MarkReplica{Component: component, Node: primary.id, Replica: x.Node, Base: x.Revision, Status: next})
			}
		}
	}
}

// follow brings a replica up to date. As with PostgreSQL's history, it can tell that it has diverged.
func (w *world) follow(m *machine, component string, primary writes) bool {
	hasDiverged := m.files[component]&^primary != 0
	if m.full || hasDiverged && !w.saveStray(m, component) {
		return false
	}
	m.files[component] = primary
	return true
}

// serving returns the instance that clients reach.
func (w *world) serving() (state.Instance, bool) {
	for _, r := range w.S.SystemInstances(ownSystem) {
		if r.DataVolume() != "" && r.Phase == state.Active && w.acts(w.machine(r.Node)) {
			return r, true
		}
	}
	return state.Instance{}, false
}

func (w *world) problems() []health.Problem {
	return health.Problems(w.S, health.Observations{Now: w.now, Leader: "any", Systems: map[string]health.Wanted{ownSystem: {}}})
}

func (w *world) tellsOfLoss() bool {
	return slices.ContainsFunc(w.problems(), func(p health.Problem) bool { return p.Code == health.WritesLost })
}

// serve checks what clients see, and lets them write.
func (w *world) serve() {
	r, ok := w.serving()
	if !ok {
		return
	}
	m := w.machine(r.Node)
	component := r.CustodyKey()
	if missing := w.expected &^ m.files[component]; missing != 0 && !w.tellsOfLoss() {
		w.note("missing", missing.id())
		panic(faultSilent)
	}
	rule := state.CommitRuleOf(w.S, component, m.id)
	waits := slices.ContainsFunc(rule.Nodes, func(id string) bool { return !w.machine(id).up })
	if m.full || waits || rule.Blocked || w.written == 64 || w.rng.IntN(3) > 0 {
		return
	}
	write := writes(1) << w.written
	w.written++
	for _, id := range append(rule.Nodes, m.id) {
		w.machine(id).files[component] |= write
	}
	system := w.S.Systems.At(ownSystem)
	w.restoring = w.restoring && system.Settled != system.Intent
	if w.restoring {
		w.givenUp |= write
	} else {
		w.expected |= write
	}
}
