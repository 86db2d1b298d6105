package plan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// shop is a project in which web writes to orders and perhaps to cache, and db writes to rows. The zero value is a project that is down.
type shop struct {
	web, db  int // versions
	hasCache bool
	node     string
}

var shopVolumes = []string{"cache", "orders", "rows"}

func (p shop) model() string {
	if p.web == 0 {
		return ""
	}
	text, mounts := volumeService("orders")+volumeService("rows"), mounting("orders", "")
	if p.hasCache {
		text, mounts = text+volumeService("cache"), mounts+mounting("cache", "")
	}
	return text + imageService("web", fmt.Sprintf("%srun { command = [\"v%d\"] }", mounts, p.web)) +
		imageService("db", fmt.Sprintf("%srun { command = [\"v%d\"] }", mounting("rows", ""), p.db)) + modeltest.Pin(fmt.Sprintf("web = [%q]", p.node))
}

// writerOf describes the program that writes to a volume; "" = none.
func (p shop) writerOf(volume string) string {
	switch {
	case p.web == 0, volume == "cache" && !p.hasCache:
		return ""
	case volume == "rows":
		return fmt.Sprint(p.db)
	}
	return fmt.Sprint(p.web, p.hasCache)
}

type volumeInGeneration struct {
	volume     string
	generation uint64
}

// shopSite plays the agents of a shop, and knows what each volume contains. A content is also the id of its snapshots.
type shopSite struct {
	*modeltest.Cluster
	t   modeltest.Tester
	now time.Time
	// happens decides what depends on timing, or on free space.
	happens func(what string) bool

	projects map[uint64]shop // by generation
	contents map[string]string
	// found has what a volume contained from the beginning of a generation until that generation's programs wrote to it.
	found map[volumeInGeneration][]string
	saved map[volumeInGeneration]bool // a snapshot was taken for that generation
}

func newShopSite(t modeltest.Tester, happens func(string) bool) *shopSite {
	c := modeltest.NewCluster(t, 2)
	for _, n := range c.S.Nodes.All() {
		c.Must(state.UpdateNode{ID: n.ID, Host: n.Host, StateMax: n.StateMax, Attributes: map[string]string{state.DataAttribute: "/data", state.AttrImages: "yes"}})
	}
	return &shopSite{Cluster: c, t: t, now: modeltest.Epoch, happens: happens, projects: map[uint64]shop{}, contents: map[string]string{},
		found: map[volumeInGeneration][]string{}, saved: map[volumeInGeneration]bool{}}
}

func (s *shopSite) tick() time.Time {
	s.now = s.now.Add(time.Second)
	return s.now
}

func (s *shopSite) generation() uint64 { return s.S.Systems.At("default").Generation }

func (s *shopSite) newest() state.Intent { return s.Intent(s.S.Systems.At("default").Intent) }

func (s *shopSite) custody(volume string) state.Custody {
	return s.S.Custody.At(state.CustodyKey("default", volume, types.Volume))
}

// commit makes a generation that deploys p.
func (s *shopSite) commit(p shop, change diff.Plan, d diff.Draft) {
	d.ID, d.At = fmt.Sprint("p", s.Index), s.tick()
	if p.web != 0 {
		d.Source, d.Packages = modeltest.Source(p.model()), map[string]string{"db": "tree", "web": "tree"}
	}
	s.Must(change.Commands(d)...)
	s.began(p)
}

func (s *shopSite) began(p shop) {
	s.projects[s.generation()] = p
	for _, volume := range shopVolumes {
		s.found[volumeInGeneration{volume, s.generation()}] = []string{s.contents[volume]}
	}
}

func (s *shopSite) begin(p shop, returns ...state.Return) {
	kind := state.KindDeploy
	if p.web == 0 {
		kind = state.KindUndeploy
	}
	m, diags := plan.Compose{State: s.S, System: "default", Model: modeltest.Parse(s.t, p.model()), Packages: map[string]string{"db": "tree", "web": "tree"}, Returns: returns}.Run()
	if diags.HasErrors() {
		s.t.Fatal(diags)
	}
	s.commit(p, diff.Diff(s.S, "default", m), diff.Draft{Kind: kind, KeepsRunning: p.web != 0 && s.projects[s.generation()].web == 0})
}

func (s *shopSite) up(p shop, returns ...state.Return) {
	s.begin(p, returns...)
	s.settle()
}

// upAndFail deploys a version of web that writes, and is then rolled back by the leader.
func (s *shopSite) upAndFail(p shop) {
	before := s.projects[s.generation()]
	s.begin(p)
	s.workUntil(func() bool { return s.Instance("web").Phase == state.Starting })
	s.write()
	s.Fail("web")
	failed := s.generation()
	for range 5 {
		if cmds, _, _ := reconcile.Decide(s.S, s.View(0), reconcile.Memory{}, s.tick()); s.generation() == failed {
			s.Must(cmds...)
		}
	}
	if s.newest().Kind != state.KindAuto {
		s.t.Fatalf("the leader has not rolled generation %d back", failed)
	}
	s.began(before)
	s.settle()
}

func (s *shopSite) restart(service string) {
	change, diags := plan.Restarting(config.ParseKnown, s.S, s.newest(), plan.Restart{Services: []string{service}})
	if diags.HasErrors() {
		s.t.Fatal(diags)
	}
	s.commit(s.projects[s.generation()], change, diff.Draft{Kind: state.KindRestart, Intent: s.newest().Number})
	s.settle()
}

func (s *shopSite) rollBack(target state.Intent, returns []state.Return) {
	m, diags := plan.ComposeRollback(s.S, "default", target.Number, returns)
	if diags.HasErrors() {
		s.t.Fatal(diags)
	}
	s.commit(s.projects[target.Last], diff.Diff(s.S, "default", m), diff.Draft{Kind: state.KindRollback, Target: target.Number})
	s.settle()
}

func (s *shopSite) settle() {
	s.workUntil(func() bool { return state.CanSettle(s.S, "default") == "" })
	s.Settle()
	s.write()
}

func (s *shopSite) workUntil(isDone func() bool) {
	for round := 0; !isDone(); round++ {
		if round == 100 {
			s.t.Fatalf("generation %d does not proceed: %s", s.generation(), state.CanSettle(s.S, "default"))
		}
		for _, r := range s.S.SystemInstances("default") {
			isLate := round < 5 && r.Phase == state.Planned && r.Service == "web" && s.happens("slow preparation")
			if r, ok := s.S.Instances.Get(r.Key); ok && !isLate && !isDone() {
				s.advance(r)
			}
		}
		s.write()
	}
}

func (s *shopSite) advance(r state.Instance) {
	g, _ := s.S.Generation("default", s.generation())
	switch {
	case r.Phase == state.Planned && (g.Kind == state.KindDeploy || g.Kind == state.KindRollback):
		s.saveAhead(r)
	case r.Phase == state.Stopping && r.Service == "web" && s.happens("snapshot during the stop"):
		s.snapshot("cache", 0)
		s.writeAs(r)
	case r.Phase == state.Restoring:
		s.contents[r.Service] = s.custody(r.Service).Snapshot
	case r.Phase == state.Starting && r.Managed && s.contents[r.Service] == "":
		s.contents[r.Service] = fmt.Sprint("empty ", s.Index)
	}
	s.Data = s.contents[r.Service]
	s.Advance(r)
}

// saveAhead takes the snapshots that the preparation of r waits for: a volume waits for its own, and a program for all.
func (s *shopSite) saveAhead(r state.Instance) {
	for _, volume := range shopVolumes {
		saved, isEndangered := s.S.UpdateUnderWay("default").Saved[state.CustodyKey("default", volume, types.Volume)]
		at := volumeInGeneration{volume, s.generation()}
		_, wasTried := s.saved[at]
		isActive := slices.ContainsFunc(s.S.ServiceInstances("default", volume), func(v state.Instance) bool { return v.Phase == state.Active })
		isReadable := r.Service == volume && s.custody(volume).Node == r.Node || !r.Managed && isActive
		if isEndangered && saved.Snapshot == 0 && isReadable && s.custody(volume).Wanted == "" && !wasTried {
			if s.saved[at] = !s.happens("skipped snapshot of " + volume); s.saved[at] {
				s.snapshot(volume, s.generation())
			}
		}
	}
}

func (s *shopSite) snapshot(volume string, before uint64) {
	if node := s.custody(volume).Node; node != "" {
		s.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: volume, Container: types.Volume, ID: s.contents[volume], Node: node,
			At: s.tick(), Before: before, Incidental: true}})
	}
}

func (s *shopSite) write() {
	for _, r := range s.S.SystemInstances("default") {
		if r.Phase == state.Active || r.Phase == state.Starting {
			s.writeAs(r)
		}
	}
}

func (s *shopSite) writeAs(r state.Instance) {
	for _, volume := range r.Spec.Launch.Writes() {
		s.contents[volume] = fmt.Sprint(volume, " at ", s.tick().Sub(modeltest.Epoch).Seconds())
		if at := (volumeInGeneration{volume, s.generation()}); r.Obsolete {
			s.found[at] = append(s.found[at], s.contents[volume])
		}
	}
}

// restoreFromBackup copies the newest snapshot of a volume into the catalogue again, and restores it.
func (s *shopSite) restoreFromBackup(volume string) {
	p := s.projects[s.generation()]
	snap, ok := s.S.NewestSnapshot(state.CustodyKey("default", volume, types.Volume), nil)
	if ok && p.writerOf(volume) != "" {
		s.Must(state.TakeSnapshot{Epoch: 1, Foreign: true, Snapshot: state.Snapshot{System: "default", Service: volume, Container: types.Volume, ID: snap.ID, Node: snap.Node, At: s.tick()}})
		s.up(p, timelines.ReturnTo(s.S, snap))
	}
}

// deleteUnused deletes the undeployed volumes. A node that is down takes no last snapshot.
func (s *shopSite) deleteUnused() {
	for _, volume := range shopVolumes {
		if s.projects[s.generation()].writerOf(volume) != "" || s.contents[volume] == "" {
			continue
		}
		if !s.happens("no last snapshot") {
			s.snapshot(volume, 0)
		}
		s.Must(state.DiscardData{Components: []string{state.CustodyKey("default", volume, types.Volume)}})
		for _, n := range s.S.Nodes.All() {
			s.Must(state.ReportDiscarded{Node: n.ID, Component: state.CustodyKey("default", volume, types.Volume)})
		}
		s.contents[volume] = ""
	}
}

// updateOf returns the first generation after target that has changed the program that writes to a volume; 0 = none.
func (s *shopSite) updateOf(volume string, target uint64) uint64 {
	for n := target + 1; n <= s.generation() && s.projects[target].writerOf(volume) != ""; n++ {
		if s.projects[n].writerOf(volume) != s.projects[target].writerOf(volume) {
			return n
		}
	}
	return 0
}

// checkedReturns returns what a rollback with data restores, or nothing if it refuses. It fails unless each volume then has the data of its update.
func (s *shopSite) checkedReturns(target state.Intent) []state.Return {
	returns, lack := timelines.ChooseReturns(s.S, "default", target)
	for _, volume := range shopVolumes {
		update := volumeInGeneration{volume, s.updateOf(volume, target.Last)}
		gets, i := s.contents[volume], slices.IndexFunc(returns, func(r state.Return) bool { return r.Service == volume })
		if i >= 0 {
			gets = returns[i].Snapshot
		}
		switch isLacking := slices.Contains(lack, volume); {
		case update.generation == 0 && (i >= 0 || isLacking):
			s.t.Fatalf("no update since generation %d concerns %s, but %v return and %v lack a snapshot", target.Last, volume, returns, lack)
		case isLacking && s.saved[update]:
			s.t.Fatalf("%s lacks the snapshot that was taken for generation %d: %v", volume, update.generation, s.SnapshotsOf(volume))
		case update.generation != 0 && !isLacking && !slices.Contains(s.found[update], gets):
			s.t.Fatalf("from generation %d back to %d, %s gets %q, but generation %d found %q", s.generation(), target.Last, volume, gets, update.generation, s.found[update])
		}
	}
	if len(lack) > 0 {
		return nil
	}
	return returns
}

// targets returns the deployments that a rollback can go back to, the newest first.
func (s *shopSite) targets() (all []state.Intent) {
	for number := s.newest().Number - 1; number > 0; number-- {
		if in := s.Intent(number); in.Outcome == state.Settled && s.projects[in.Last].web != 0 {
			all = append(all, in)
		}
	}
	return all
}

func TestRollbackUsesOnlyTheSnapshotsOfItsUpdate(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := newShopSite(t, func(what string) bool { return rapid.Bool().Draw(t, what) })
		file := shop{web: 1, db: 1, hasCache: true, node: "n1"}
		s.up(file)
		isUp := func() bool { return s.projects[s.generation()].web != 0 }
		for version := 2; version < 14; version++ {
			volume, targets := rapid.SampledFrom(shopVolumes).Draw(t, "volume"), s.targets()
			switch command := rapid.SampledFrom([]string{"cache", "with state", "down", "web", "db", "move", "fail", "restart", "rollback", "delete", "snapshot", "restore"}).Draw(t, "command"); {
			case command == "down" && isUp():
				s.up(shop{})
			case command == "fail" && isUp():
				broken := s.projects[s.generation()]
				broken.web = version
				s.upAndFail(broken)
			case command == "restart" && isUp():
				s.restart("web")
			case command == "rollback" && len(targets) > 0:
				s.rollBack(targets[rapid.IntRange(0, len(targets)-1).Draw(t, "target")], nil)
			case command == "with state" && len(targets) > 0:
				target := targets[rapid.IntRange(0, len(targets)-1).Draw(t, "target")]
				s.rollBack(target, s.checkedReturns(target))
			case command == "delete":
				s.deleteUnused()
			case command == "snapshot":
				s.snapshot(volume, 0)
				s.write()
			case command == "restore":
				s.restoreFromBackup(volume)
			default:
				file = file.edited(command, version)
				s.up(file)
			}
			for _, target := range s.targets() {
				s.checkedReturns(target)
			}
		}
	})
}

func (p shop) edited(what string, version int) shop {
	switch what {
	case "cache":
		p.hasCache = !p.hasCache
	case "web":
		p.web = version
	case "db":
		p.db = version
	case "move":
		p.node = map[string]string{"n1": "n2", "n2": "n1"}[p.node]
	}
	return p
}

// These orders are too rare for the random test to draw them in every run.
func TestRollbackOfAVolumeThatWasDropped(t *testing.T) {
	t.Parallel()
	whole, without := shop{web: 1, db: 1, hasCache: true, node: "n1"}, shop{web: 1, db: 1, node: "n1"}
	for name, c := range map[string]struct {
		happens []string
		play    func(*shopSite) (target uint64)
		want    string // the volumes that return, and those that lack a snapshot
	}{
		"the data that a rollback has replaced is not that of the next update": {nil, func(s *shopSite) uint64 {
			s.up(without)
			s.rollBack(s.Intent(1), s.checkedReturns(s.Intent(1)))
			s.up(shop{})
			return 3
		}, "[] []"},
		"a copy from a backup does not make an old snapshot new": {[]string{"skipped snapshot of cache"}, func(s *shopSite) uint64 {
			s.snapshot("cache", 0)
			s.write()
			s.up(without)
			s.rollBack(s.Intent(1), nil)
			s.restoreFromBackup("cache")
			return 1
		}, "[orders] [cache]"},
		"the empty volume after a deletion is not the deleted one": {[]string{"no last snapshot", "slow preparation"}, func(s *shopSite) uint64 {
			s.up(shop{})
			s.deleteUnused()
			s.up(whole)
			return 1
		}, "[] [cache orders rows]"},
		"the last snapshots undo a deletion": {[]string{"slow preparation"}, func(s *shopSite) uint64 {
			s.up(shop{})
			s.deleteUnused()
			s.up(whole)
			return 1
		}, "[cache orders rows] []"},
		"the snapshots before up have the data from before down": {[]string{"slow preparation"}, func(s *shopSite) uint64 {
			s.up(shop{})
			s.up(whole.edited("web", 2))
			return 1
		}, "[cache orders rows] []"},
		"data that nothing has used since keeps its last writes": {[]string{"snapshot during the stop"}, func(s *shopSite) uint64 {
			s.up(shop{})
			return 1
		}, "[] []"},
		"a restart is no update": {nil, func(s *shopSite) uint64 {
			s.up(whole.edited("db", 2))
			s.restart("web")
			return 1
		}, "[rows] []"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShopSite(t, func(what string) bool { return slices.Contains(c.happens, what) })
			s.up(whole)
			target := s.Intent(c.play(s))
			s.checkedReturns(target)
			returns, lack := timelines.ChooseReturns(s.S, "default", target)
			var restored []string
			for _, r := range returns {
				restored = append(restored, r.Service)
			}
			if got := fmt.Sprint(slices.Sorted(slices.Values(restored)), lack); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestRollbackLeavesMovedDataOnADeadNode(t *testing.T) {
	t.Parallel()
	c := newShopSite(t, nil).Cluster
	run := func(db int, webOn string) {
		text := volumeService("orders") + imageService("web", mounting("orders", "")) + imageService("db", fmt.Sprintf("run { command = [\"v%d\"] }", db))
		deployImages(t, c, text+modeltest.Pin(`db = ["n1"]`+webOn))
		c.Settle()
	}
	c.Drain("n2", true)
	run(1, "")
	target := c.S.Systems.At("default").Intent
	c.Drain("n2", false)
	run(2, `, web = ["n2"]`)
	c.Down("n2")
	m, diags := plan.ComposeRollback(c.S, "default", target, nil)
	if p := diff.Diff(c.S, "default", m); diags.HasErrors() || len(p.Added) != 1 || p.Added[0].Service != "db" {
		t.Errorf("the rollback changes %+v (%v)", p.Changes, diags)
	}
}
