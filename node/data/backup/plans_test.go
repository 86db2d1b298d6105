package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

// evictOld leaves the first snapshot of a to the remote, and backs up a second one.
func (s *site) evictOld() state.Snapshot {
	snap := s.State().ServiceSnapshots("default", "a")[0]
	s.snapshot("a")
	s.do(state.TaskBackup, "")
	snap.Encrypted = true
	s.change(func(c *modeltest.Cluster) {
		n := c.S.Nodes.At(snap.Node)
		n.Server = true
		c.S.Nodes = c.S.Nodes.Set(n.ID, n)
		c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap)
	})
	snap.Remote = "far"
	_, err := s.Deposit(s.t.Context(), snap.Node, DepositRequest{snap, depositForEviction})
	must(s.t, err)
	return snap
}

// set changes the remote, and expects a text in the refusal; "" stands for success.
func (s *site) set(req api.RemoteRequest, refusal string) {
	s.t.Helper()
	req.Name = "far"
	_, err := s.Set(s.t.Context(), req)
	if refusal == "" {
		must(s.t, err)
	} else if e, ok := errors.AsType[*api.Error](err); !ok || !strings.Contains(e.Message+e.Hint, refusal) {
		s.t.Fatalf("got %v; want the refusal %q", err, refusal)
	}
}

func (s *site) planned(req api.RemotePlanRequest) *api.RemotePlan {
	s.t.Helper()
	p, err := s.Plan(s.t.Context(), req)
	must(s.t, err)
	return &p
}

func (s *site) pruneAsPlanned(req api.PruneRequest) {
	s.t.Helper()
	if out, err := s.Prune(s.t.Context(), req); err != nil || out.Failure != "" {
		s.t.Fatal(out, err)
	}
}

// readFromRemote reads a snapshot as the leader does for a Depot.
func (s *site) readFromRemote(snap state.Snapshot) error {
	store, err := snapshotstore.Open(s.t.TempDir(), snapshotstore.Options{})
	must(s.t, err)
	defer store.Close()
	root, err := snapshotstore.ParseID(snap.ID)
	must(s.t, err)
	return store.Fetch(s.t.Context(), root, []snapshotstore.Source{remoteSnapshotSource("far", snap.CustodyKey(), s.sendObjects)}, snapshotstore.FetchOptions{})
}

// recovered returns another cluster, which has the remote as after a recovery.
func (s *site) recovered() *site {
	other := newSite(s.t, s.dir)
	key, err := trust.ParseRecoveryKey(s.key)
	must(s.t, err)
	r, err := Unlock(s.t.Context(), remote.URL{Scheme: remote.Directory, Path: s.dir}, remote.Login{}, key, false)
	must(s.t, err)
	defer r.Close()
	remotes, err := r.Recovered(s.State(), other.managersKeyring(), time.Now())
	must(s.t, err)
	_, err = other.propose(s.t.Context(), state.SetRemote{Config: remotes[0]})
	must(s.t, err)
	return other
}

func TestRemoteMoves(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		move := api.RemoteRequest{Name: "far", URL: filepath.Join(t.TempDir(), "empty")}
		early := s.planned(api.RemotePlanRequest{Set: &move})
		snap := s.evictOld()
		s.change(func(c *modeltest.Cluster) { c.Run(modeltest.Service("a", "state {}")) })
		pass(time.Minute)
		s.set(move, "default/a@1 (")
		s.set(api.RemoteRequest{URL: move.URL, Plan: early}, "new plan")

		copied := t.TempDir()
		must(t, os.CopyFS(copied, os.DirFS(s.dir)))
		s.set(api.RemoteRequest{URL: copied}, "")
		must(t, s.readFromRemote(snap))
		pass(time.Minute)
		must(t, os.RemoveAll(copied))
		s.set(api.RemoteRequest{ReadOnly: new(bool)}, "--drop-snapshots")

		move.Plan = s.planned(api.RemotePlanRequest{Set: &move})
		s.set(move, "")
		if copies := snapshots.OffsiteCopies(s.State(), "far"); len(copies) > 0 || s.State().Snapshots.Has(snap.Key()) {
			t.Errorf("an empty place holds %v and %v", copies, s.State().OnRemote("far"))
		}
		s.set(api.RemoteRequest{ReadOnly: new(bool)}, "")
		s.do(state.TaskBackup, "")
		s.dir = move.URL
		s.wantSnapshots("a2 b2") // b is undeployed
	})
}

func TestRemovalKeepsToItsPlan(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		early := s.planned(api.RemotePlanRequest{Remove: "far"})
		s.evictOld()
		if _, err := Removal(s.State(), "far", true, early.Seal); api.CodeOf(err) != api.CodeStale {
			t.Errorf("with an old plan: %v", err)
		}
		_, err := Removal(s.State(), "far", true, s.planned(api.RemotePlanRequest{Remove: "far"}).Seal)
		must(t, err)
	})
}

func TestShorterKeepAndPruneKeepToTheirPlans(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.do(state.TaskBackup, "")
		keep := time.Second
		shorten := api.RemoteRequest{Name: "far", Keep: &keep}
		shorten.Plan = s.planned(api.RemotePlanRequest{Set: &shorten})
		if p := shorten.Plan; len(p.Backups) != 1 || len(p.History) != 3 || p.History[1].Service != "a" || p.History[1].Last {
			t.Fatalf("%+v", p)
		}
		pass(time.Minute)
		s.do(state.TaskBackup, "")
		s.set(shorten, "new plan")
		s.set(api.RemoteRequest{Keep: &keep}, "")
		pass(time.Minute)
		before, _ := s.List(t.Context(), "far")
		s.pruneAsPlanned(api.PruneRequest{Name: "far", Plan: shorten.Plan})
		if after, _ := s.List(t.Context(), "far"); len(after) != len(before)-1 || !after[len(after)-1].Expired {
			t.Errorf("of %d backups, these stay: %+v", len(before), after)
		}
	})
}

func TestSnapshotWithoutATraceIsNotDamaged(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		snap := s.evictOld()
		snap = s.State().Snapshots.At(snap.Key())
		snap.ID = strings.Repeat("ab", 32)
		s.change(func(c *modeltest.Cluster) { c.S.Snapshots = c.S.Snapshots.Set(snap.Key(), snap) })
		s.do(state.TaskPruneDamaged, "")
		req := api.PruneRequest{Name: "far", Damaged: true, Plan: &api.RemotePlan{Remote: "far"}}
		s.pruneAsPlanned(req)
		if !s.State().Snapshots.Has(snap.Key()) {
			t.Fatal("it was given up unnamed")
		}
		req.Plan = s.planned(api.RemotePlanRequest{Prune: &req})
		s.pruneAsPlanned(req)
		if s.State().Snapshots.Has(snap.Key()) {
			t.Errorf("it stays despite %+v", req.Plan)
		}
	})
}

func TestDrillDoesNotDisplaceProduction(t *testing.T) {
	onSite(t, func(t *testing.T, production *site) {
		drill, yes := production.recovered(), true
		take := api.RemoteRequest{Name: "far", ReadOnly: new(bool)}
		early := drill.planned(api.RemotePlanRequest{Set: &take})
		if early.IsHarmless() {
			t.Error("nobody would be asked")
		}
		production.ahead.Store(int64(-time.Hour))
		production.do(state.TaskBackup, "")
		drill.set(api.RemoteRequest{ReadOnly: &yes}, "")
		drill.set(take, "--displace-writer")
		drill.set(api.RemoteRequest{ReadOnly: new(bool), Plan: early}, "new plan")
		production.do(state.TaskBackup, "")
		take.DisplaceWriter = true
		drill.set(take, "")
		production.do(state.TaskBackup, "taken it over")
	})
}

func TestNextWriterSparesEvictedSnapshots(t *testing.T) {
	onSite(t, func(t *testing.T, first *site) {
		const threePrunes = 75 * time.Hour
		snap := first.evictOld()
		second, keep := first.recovered(), time.Second
		second.set(api.RemoteRequest{ReadOnly: new(bool), Keep: &keep}, "")
		pass(threePrunes)
		must(t, first.readFromRemote(snap))

		req := api.PruneRequest{Name: "far", FormerWriters: true}
		req.Plan = second.planned(api.RemotePlanRequest{Prune: &req})
		if named := req.Plan.Foreign; len(named) != 1 || named[0].Service != "a" || !named[0].At.Equal(snap.At) {
			t.Errorf("the plan names %+v", named)
		}
		second.pruneAsPlanned(req)
		pass(threePrunes)
		if first.readFromRemote(snap) == nil {
			t.Error("its space is never freed")
		}
	})
}

func TestBackupOfAnUnrecoveredSystemStays(t *testing.T) {
	onSite(t, func(t *testing.T, first *site) {
		last, keep := first.far().Last.ID, time.Second
		saved := first.State().ServiceSnapshots("default", "a")[0]
		keepsLast := func(s *site) bool {
			t.Helper()
			for range 3 {
				pass(25 * time.Hour)
				s.snapshot("a")
				s.snapshot("b")
				s.do(state.TaskBackup, "")
				s.do(state.TaskPrune, "")
			}
			all, err := s.List(t.Context(), "far")
			must(t, err)
			return slices.ContainsFunc(all, func(b api.Backup) bool { return b.ID == last })
		}
		second := first.recovered() // it has a system of the same name, with other data
		second.set(api.RemoteRequest{ReadOnly: new(bool), Keep: &keep}, "")
		if !keepsLast(second) {
			t.Fatal("the only backup of the system has expired")
		}
		must(t, second.readFromRemote(saved))

		third := second.recovered()
		_, err := third.propose(t.Context(), snapshots.AfterRecovery(third.State(), second.State(), "default")...)
		must(t, err)
		third.set(api.RemoteRequest{ReadOnly: new(bool)}, "")
		if !keepsLast(third) {
			t.Fatal("the backup has expired after a second recovery")
		}
		must(t, third.readFromRemote(saved))
		third.set(api.RemoteRequest{ForgetSystems: []string{"typo"}}, "keeps no backup")
		pass(time.Minute)
		third.do(state.TaskBackup, "") // a long gap after the newest backup would not count as age
		forget := api.RemoteRequest{Name: "far", ForgetSystems: []string{"default"}}
		if forget.Plan = third.planned(api.RemotePlanRequest{Set: &forget}); !slices.Equal(forget.Plan.Backups, []string{last}) {
			t.Errorf("the plan drops %v, want %s", forget.Plan.Backups, last)
		}
		if third.set(forget, ""); keepsLast(third) || third.readFromRemote(saved) == nil {
			t.Error("the backup stays, although its system was given up")
		}
	})
}

func TestDrillProvesOnlyItsOwnBackup(t *testing.T) {
	for name, lose := range map[string]func(*site){
		"an emptied remote": func(s *site) {
			must(s.t, os.RemoveAll(s.dir))
			s.set(api.RemoteRequest{ReadOnly: new(bool)}, "")
		},
		"deleted records": func(s *site) { must(s.t, os.RemoveAll(filepath.Join(s.dir, "backups"))) },
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				component := s.State().ServiceSnapshots("default", "a")[0].CustodyKey()
				record, _ := drills.AfterDrill(state.Drills{Begun: state.BegunDrill{Remote: "far"}}, state.Drill{Verdict: state.DrillPassed, At: time.Now(), Backup: s.far().Last.ID}, nil)
				_, err := s.propose(t.Context(), state.RecordDrills{Component: component, Drills: record})
				must(t, err)
				if s.do(state.TaskBackup, ""); drills.Proof(s.State(), component).Verdict == "" {
					t.Fatal("a later backup has ended the proof")
				}
				lose(s)
				s.do(state.TaskBackup, "")
				s.wantSnapshots("a1 b1")
				if proof := drills.Proof(s.State(), component); proof.Verdict != "" {
					t.Errorf("the new backup counts as proven by %+v", proof)
				}
			})
		})
	}
}

func TestBackupsOutliveTheirNode(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		uploaded := s.State().ServiceSnapshots("default", "a")[0]
		stays := func(failure string) {
			t.Helper()
			s.set(api.RemoteRequest{}, "") // a new worker, as on a new leader
			s.do(state.TaskBackup, failure)
			s.wantSnapshots("a1 b1")
			must(t, s.readFromRemote(uploaded))
			if snapshots.BackedUpOn(s.State(), uploaded) != "far" {
				t.Error("State no longer names the copy")
			}
		}
		empty, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{})
		must(t, err)
		defer empty.Close()
		s.change(func(c *modeltest.Cluster) {
			s.cfg.Store = empty
			for _, digits := range []string{"ab", "cd", "ef"} {
				c.AddSnapshot("a", state.Snapshot{ID: strings.Repeat(digits, 32), At: time.Now()})
			}
		})
		stays("lacks snapshot 4")
		s.change(func(c *modeltest.Cluster) {
			c.S.Snapshots = state.Table[state.Snapshot]{}
			c.S.Custody = state.Table[state.Custody]{}
		})
		stays("")
	})
}
