package reconcile_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// owner types commands and pastes hints at random, and agrees to every question. She knows only what plans and problems tell her.
type owner struct {
	*world
	policy string // of her volume
	name   string // of her database
	more   string // in that service
}

func newOwner(t *testing.T, seed uint64) *owner {
	t.Helper()
	w := &world{Cluster: modeltest.NewCluster(t, 6), rng: rand.New(rand.NewPCG(seed, 64)), now: modeltest.Epoch, mayBeNew: true,
		seen: map[string]int{}}
	w.Image = "image"
	for id, n := range w.S.Nodes.All() {
		w.Redirect(n.Name)
		w.machines = append(w.machines, &machine{id: id, up: true, files: map[string]writes{}, receipts: map[string]reconcile.Receipt{}, store: map[string]bool{}})
	}
	policies := []string{"", "copies = 2", "copies = 2\n every = \"1h\"\n take_over = \"20s\""}
	return &owner{world: w, policy: policies[min(seed%4, 2)], name: "db"}
}

func (o *owner) model() string {
	return fmt.Sprintf(`service "data" {
  type = "volume"
  state {
    keep = 2
    %s
  }
}
service %q {
  type     = "image"
  image    = "postgres:17"
  database = "postgresql"
  volume "data" {
    from = "data"
    path = "/var/lib/postgresql/data"
  }
  %s
}
`, o.policy, o.name, o.more)
}

// play returns the first fault of a run; "" if there is none.
func (o *owner) play() (found fault) {
	defer func() {
		if broken := recover(); broken != nil {
			var is bool
			if found, is = broken.(fault); !is {
				panic(broken)
			}
		}
	}()
	harmless := []func(){o.deploy, o.deploy, o.convert, o.rename, o.undeploy, o.move, o.move, o.takeSnapshot, o.takeSnapshot, o.takeSnapshot, o.backUp, o.evict,
		o.powerCut, o.powerCut, o.shutDown, o.boot, o.boot, o.boot, o.fillDisk, o.pasteHints, o.dismiss, o.restore, o.takeOver, o.startEmpty}
	destructive := []func() writes{o.breakDisk, o.remove, o.uninstall, o.collect, o.collect, o.removeRemote}
	o.deploy()
	backsUpOften := o.rng.IntN(3) == 0
	for range 70 {
		if backsUpOften && o.rng.IntN(3) == 0 {
			o.backUp()
		}
		for range []int{1, 2, 5, 12}[o.rng.IntN(4)] {
			o.turn()
		}
		if _, serves := o.serving(); !serves && o.rng.IntN(3) > 0 {
			o.guarded(o.remedy)
			continue
		}
		o.guarded(func() writes {
			i := o.rng.IntN(len(harmless) + len(destructive))
			if i < len(destructive) {
				return destructive[i]()
			}
			harmless[i-len(destructive)]()
			return 0
		})
	}
	return ""
}

// remedy is what she tries while the service is out.
func (o *owner) remedy() writes {
	if o.rng.IntN(6) == 0 && slices.ContainsFunc(o.machines, func(m *machine) bool { return !m.up && o.S.IsMember(m.id) }) {
		return o.remove()
	}
	tries := []func(){o.boot, o.deploy, o.takeOver, o.pasteHints, o.startEmpty}
	tries[o.rng.IntN(len(tries))]()
	return 0
}

// victim returns a machine, mostly one with files.
func (o *owner) victim() *machine {
	m := o.machines[o.rng.IntN(len(o.machines))]
	for try := 0; try < 6 && len(m.files) == 0; try++ {
		m = o.machines[o.rng.IntN(len(o.machines))]
	}
	return m
}

func (o *owner) commit(kind, text string, manifest diff.Manifest, diags config.Diagnostics) bool {
	if diags.HasErrors() {
		return false
	}
	draft := diff.Draft{ID: fmt.Sprint(o.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: map[string]string{"db": o.Image, "pg": o.Image}, At: o.now}
	results := o.Apply(diff.Diff(o.S, ownSystem, manifest).Commands(draft)...)
	o.note(kind, o.name, o.more)
	return results[len(results)-1].Code == state.OK
}

func (o *owner) deployModel(kind, text string) {
	model, _ := parseOnce(modeltest.Source(text))
	manifest, diags := plan.Compose{State: o.S, System: ownSystem, Model: model, Packages: map[string]string{o.name: o.Image}}.Run()
	o.commit(kind, text, manifest, diags)
}

func (o *owner) deploy()   { o.deployModel("deploy", o.model()) }
func (o *owner) undeploy() { o.deployModel("undeploy", modeltest.Service("other", "")) }

func (o *owner) convert() {
	o.more = map[string]string{"": "replicas = 1"}[o.more]
	o.deploy()
}

func (o *owner) rename() {
	o.name = map[string]string{"db": "pg", "pg": "db"}[o.name]
	o.deploy()
}

// move drains the service's node and no other, so that the next move may lead back.
func (o *owner) move() {
	r, _ := o.serving()
	o.note("drain", r.Node)
	for id := range o.S.Nodes.All() {
		o.propose(state.DrainNode{ID: id, On: id == r.Node})
	}
}

func (o *owner) takeSnapshot() {
	if r, ok := o.serving(); ok {
		o.snapshot(o.machine(r.Node), r.CustodyKey())
	}
}

func (o *owner) backUp() {
	if !o.S.Remotes.Has(ownRemote) {
		o.Must(state.SetRemote{Config: state.RemoteConfig{Name: ownRemote, URL: "file:///far"}})
		o.Must(state.ClaimRemote{Name: ownRemote, Revision: o.S.Remotes.At(ownRemote).Revision})
	}
	o.takeSnapshot()
	for _, component := range snapshots.BackedUp(o.S, ownRemote) {
		snaps := snapshots.BackupSnapshots(o.S.ComponentSnapshots(component))
		if len(snaps) == 0 || !o.canFetch(component, snaps[0].ID) {
			continue
		}
		o.note("backup", snaps[0].Key(), snaps[0].ID)

		o.offsite |= writesIn(snaps[0].ID)
		o.Must(state.RecordTask{Name: ownRemote, Claim: o.S.Remotes.At(ownRemote).Claim, Copies: map[string]state.OffsiteCopy{component: snapshots.CopyOf(snaps)}})
	}
}

func (o *owner) evict() {
	m := o.victim()
	for _, snap := range snapshots.EvictableSnapshots(o.S, m.id) {
		cmd := state.EvictSnapshot{Key: snap.Key(), ID: snap.ID, Node: m.id, Remote: ownRemote, Claim: o.S.Remotes.At(ownRemote).Claim}
		if o.acts(m) && m.store[snap.ID] && o.propose(cmd) {
			o.note("eviction", snap.Key(), m.id)
			o.offsite |= writesIn(snap.ID)
		}
	}
}

// removeRemote deletes nothing there, but takes snapshots out of the catalogue.
func (o *owner) removeRemote() writes {
	before := o.S
	named := o.S.OnlyOnRemote(ownRemote)
	if !o.propose(state.RemoveRemote{Name: ownRemote, DropSnapshots: len(named) > 0}) {
		return 0
	}
	o.note("remote remove")

	for key := range before.Snapshots.All() {
		if !o.S.Snapshots.Has(key) && !slices.ContainsFunc(named, func(x state.Snapshot) bool { return x.Key() == key }) {
			panic(faultPlan)
		}
	}
	o.acceptEndOf(before)
	return 0
}

func (o *owner) switchOff(m *machine, how string) {
	o.note(how, m.id)
	if m.up {
		m.up = false
		m.since = o.now
	}
}

func (o *owner) powerCut() { o.switchOff(o.victim(), "power cut") }

func (o *owner) shutDown() {
	r, ok := o.serving()
	if !ok {
		return
	}
	off := state.SwitchOff{ID: r.Node, Epoch: o.S.Nodes.At(r.Node).Epoch}
	if snapshots.SavesAtShutdown(o.S, r) {
		off.Saved = &state.SavedStates{Snapshots: map[string]string{r.CustodyKey(): o.snapshot(o.machine(r.Node), r.CustodyKey())}}
	}
	for _, m := range o.machines {
		if o.acts(m) && o.rng.IntN(4) > 0 {
			o.keepUp(m)
		}
	}
	o.switchOff(o.machine(r.Node), "shutdown")
	o.Must(off)
}

func (o *owner) boot() {
	for _, m := range o.machines {
		m.full = false
		if !m.up && !m.broken && o.rng.IntN(3) > 0 {
			o.note("boot", m.id)
			m.up = true
		}
	}
}

func (o *owner) fillDisk() {
	m := o.victim()
	o.note("full disk", m.id)
	m.full = true
}

func (o *owner) wipe(m *machine, how string) {
	o.switchOff(m, how)
	m.broken = true
	clear(m.files)
	clear(m.store)
}

// canSpare reports whether three sound machines would be left.
func (o *owner) canSpare(m *machine) bool {
	return len(slices.DeleteFunc(slices.Clone(o.machines), func(x *machine) bool { return x.broken || x == m })) >= 3
}

// breakDisk lets the cluster notice before the owner goes on: no plan can know of a death that nobody has seen.
func (o *owner) breakDisk() writes {
	if m := o.victim(); o.canSpare(m) {
		o.wipe(m, "dead disk")
		o.propose(state.MarkDown{ID: m.id, Epoch: o.S.Nodes.At(m.id).Epoch})
	}
	return ^writes(0)
}

// onlyOn returns the writes in the copies that the questions of remove and uninstall name.
func (o *owner) onlyOn(m *machine) (named writes) {
	for _, x := range o.S.AllCopies("").LostWithout(state.On(m.id)) {
		if x.IsStored() {
			named |= writesIn(x.Snapshot.ID)
		} else {
			named |= m.files[x.Component]
		}
	}
	for component, files := range m.files {
		isUncovered := !o.acts(m) || !m.receipts[component].Covers(o.S, specOf(m, component))
		if len(snapshots.LackWrites(o.S, m.id)) > 0 && isUncovered {
			named |= files
		}
	}
	return named
}

func (o *owner) remove() writes {
	m := o.victim()
	if i := slices.IndexFunc(o.machines, func(m *machine) bool { return m.broken && o.S.IsMember(m.id) }); i >= 0 {
		m = o.machines[i]
	}
	if !o.S.IsMember(m.id) || !o.canSpare(m) {
		return 0
	}
	named := o.onlyOn(m)
	before := o.S
	o.Must(state.RemoveNode{ID: m.id, At: o.now})
	o.wipe(m, "remove")
	for component := range before.Custody.All() {
		best, _ := before.Successor(component, m.id)
		goesOnNow := before.DependsOn(component, m.id) && !o.S.Nodes.Has(m.id)
		if goesOnNow && best.IsStored() && !best.NeedsRestore(component) && o.S.Custody.At(component).Snapshot != best.Snapshot.ID {
			panic(faultPlan)
		}
		if before.DependsOn(component, m.id) && best.Kind == state.CopyBackup {
			o.note("on from a backup")
		}
	}
	return named | o.givenUp
}

func (o *owner) uninstall() writes {
	m := o.victim()
	named := o.onlyOn(m)
	if o.acts(m) && o.canSpare(m) && plan.MayLeave(parseOnce, o.S, m.id) == "" && o.propose(state.Leave{ID: m.id, Epoch: o.S.Nodes.At(m.id).Epoch}) {
		o.wipe(m, "uninstall")
	}
	return named | o.givenUp
}

// garbage calls each for the files that gc would delete.
func (o *owner) garbage(each func(m *machine, component string, last bool)) {
	for _, m := range o.machines {
		for _, component := range state.SortedKeys(m.files) {
			why, last := reconcile.GarbageCopy(o.S, specOf(m, component))
			if o.acts(m) && why != "" && reconcile.WhyKept(o.S, specOf(m, component), func(id string) bool { return o.machine(id).up }) == "" {
				each(m, component, last)
			}
		}
	}
}

func (o *owner) deleteFiles(m *machine, component string, last bool) {
	r := specOf(m, component)
	if last {
		isSaved := o.S.Custody.At(component).Node != m.id || o.snapshot(m, component) != ""
		if !isSaved || !o.propose(state.GiveUpState{System: r.System, Service: r.Service, Container: r.Container, Node: m.id, Epoch: o.S.Nodes.At(m.id).Epoch}) {
			return
		}
		o.beginAnew()
	} else if !o.saveStray(m, component) {
		return
	}
	o.note("deleted", component, m.id, last)
	delete(m.files, component)
}

func (o *owner) beginAnew() {
	o.goOnWith(0)
	o.mayBeNew = true
}

func (o *owner) goOnWith(kept writes) {
	o.givenUp |= o.expected &^ kept
	o.expected &= kept
}

func (o *owner) collect() (named writes) {
	asked := snapshots.Collection{System: ownSystem, Keep: []*int{nil, new(0), new(1)}[o.rng.IntN(3)], Strays: o.rng.IntN(3) == 0}
	before := o.S
	shown := asked
	shown.Ending = asked.Forgets(o.S)
	o.garbage(func(_ *machine, component string, last bool) {
		if last {
			shown.Ending = append(shown.Ending, component)
		}
	})
	o.garbage(func(m *machine, component string, _ bool) {
		if shown.Erases(o.S, component) {
			named |= m.files[component]
		}
	})
	for _, snap := range shown.Snapshots(o.S, o.S) {
		named |= writesIn(snap.ID)
	}

	o.note("gc", asked.Keep != nil, asked.Strays, named.id())
	o.garbage(o.deleteFiles)
	for _, component := range asked.Forgets(o.S) {
		o.Must(state.StartEmpty{Component: component, Epoch: o.S.Custody.At(component).Epoch})
		o.beginAnew()
	}
	for _, snap := range asked.Snapshots(o.S, before) {
		o.propose(state.DropSnapshots{Keys: []string{snap.Key()}, Undeployed: asked.Erases(o.S, snap.CustodyKey())})
	}
	o.acceptEndOf(before)
	return named | o.givenUp
}

// acceptEndOf gives up the writes of the strays that a command has named and dropped.
func (o *owner) acceptEndOf(before *state.State) {
	for key, snap := range before.Snapshots.All() {
		if snap.Kind().IsStray() && !o.S.Snapshots.Has(key) {
			o.goOnWith(^writesIn(snap.ID))
		}
	}
}

func (o *owner) dismiss() {
	r, serves := o.serving()
	if !serves || !o.tellsOfLoss() {
		return
	}
	o.note("dismissal")
	for key := range o.S.Losses.All() {
		o.Must(state.DismissLoss{Key: key})
	}
	o.goOnWith(o.machine(r.Node).files[r.CustodyKey()])
}

func (o *owner) startEmpty() {
	for component, held := range o.S.Custody.All() {
		if o.propose(state.StartEmpty{Component: component, Epoch: held.Epoch}) && !o.S.IsLost(component) {
			o.note("empty start", component)
			o.beginAnew()
		}
	}
}

func (o *owner) takeOver() {
	for _, service := range []string{"data", o.name} {
		o.carryOut(reconcile.RestoreRequest{System: ownSystem, Service: service, TakeOver: true})
	}
}

func (o *owner) restore() {
	if stored := o.S.AllCopies("").Where(state.Copy.IsStored); len(stored) > 0 {
		snap := stored[o.rng.IntN(len(stored))].Snapshot
		o.carryOut(reconcile.RestoreRequest{System: ownSystem, Service: snap.Service, Generation: snap.Generation})
	}
}

func (o *owner) carryOut(req reconcile.RestoreRequest) {
	p, err := reconcile.PlanRestore(o.S, req)
	if err != nil {
		return
	}
	chosen := false
	switch p.Method {
	case reconcile.RestoreByPromotion:
		o.propose(p.Promote(reconcile.LeaseWait{MayRun: true}))
	case reconcile.RestoreByTakeOver:
		o.note("take-over by hand", p.Source.Key(), p.Source.ID)
		chosen = o.propose(p.TakeOver(o.S, reconcile.LeaseWait{MayRun: true}, req.Generation != 0, o.now)) && p.Present == reconcile.LostAlready
	default:
		in := o.Intent(o.S.Systems.At(ownSystem).Intent)
		manifest, diags := p.Compose(parseOnce, o.S, in)
		chosen = o.commit("restore", string(in.Source.Files["services.hcl"]), manifest, diags)
		o.restoring = o.restoring || chosen
	}
	if chosen {
		o.note("chosen", p.Source.Key(), p.Source.ID)
		o.goOnWith(writesIn(p.Source.ID))
	}
}

// pasteHints runs what status advises. A hint that is unknown here fails the test, so that somebody looks at what it may cost.
func (o *owner) pasteHints() {
	onlyShow := []string{"snapshots", "members", "events", "history", "logs", "plan", "status", "df", "check", "recovery-key", "doctor"}
	for _, p := range o.problems() {
		words := strings.Fields(p.Hint)
		switch {
		case len(words) < 2 || slices.Contains(onlyShow, words[1]) || slices.Contains(words, "--dry-run"):
		case words[1] == "snapshot":
			o.takeSnapshot()
		case strings.HasPrefix(p.Hint, "isonomia backup run"):
			o.backUp()
		case p.Code == health.DataLost && words[1] == "restore":
			o.restoreSuccessor(p.Service)
		default:
			panic(fault("an unknown hint: " + p.Hint))
		}
	}
}

// restoreSuccessor copies a snapshot from a backup or a former name, and restores it.
func (o *owner) restoreSuccessor(service string) {
	r, err := reconcile.StateInstance(o.S, ownSystem, service)
	m := o.machine(r.Node)
	if err != nil || !o.acts(m) {
		return
	}
	best, _ := o.S.Successor(r.CustodyKey(), "nobody")
	if best.Remote == "" && !o.canFetch(best.Component, best.Snapshot.ID) {
		return
	}
	snap := state.Snapshot{System: r.System, Service: r.Service, Container: r.Container, Node: m.id, ID: best.Snapshot.ID, At: best.At, Encrypted: true}
	m.store[snap.ID] = true
	imported := o.Apply(state.TakeSnapshot{Snapshot: snap, Foreign: true, Epoch: o.S.Nodes.At(m.id).Epoch})[0]
	o.carryOut(reconcile.RestoreRequest{System: ownSystem, Service: service, Generation: imported.Generation})
}

// TestCarelessOwner holds that no write leaves its last copy unless a disk died, its retention ended, or a plan named it.
//
//soak:simulation
func TestCarelessOwner(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for seed := range uint64(soak.Count(t, 60, 300, 2000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := newOwner(t, seed)
			if found := o.play(); found != "" {
				t.Errorf("%s:\n%s", found, strings.Join(o.trace, "\n"))
			}
			for kind, n := range o.seen {
				seen[kind] += n
			}
		})
	}
	t.Log(seen)
	for _, kind := range []string{"state.TakeOver", "promotion", "conversion", "restore", "settle", "deleted", "uninstall", "eviction", "on from a backup", "empty start"} {
		if seen[kind] == 0 {
			t.Errorf("no run had any %q", kind)
		}
	}
}
