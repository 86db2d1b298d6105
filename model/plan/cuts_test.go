package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// album is an application on n1 with the volumes files and rows, each with a writer of its own.
type album struct {
	*modeltest.Cluster
	now         time.Time
	files, rows string // each volume with its writer, as a model
}

const hourlyWithCopy = "every = \"1h\"\ncopies = 2"

func newAlbum(t *testing.T, files, rows string) *album {
	t.Helper()
	const volume = "service %q {\n type = \"volume\"\n state {\n%s\n}\n}\n"
	a := &album{now: modeltest.Epoch, rows: fmt.Sprintf(volume, "rows", rows) + imageService("db", mounting("rows", ""))}
	a.files = fmt.Sprintf(volume, "files", files) + imageService("web", mounting("files", ""))
	text := fmt.Sprintf(volume, "files", files) + imageService("web", "depends_on = [\"db\"]\n"+mounting("files", "")) + a.rows
	a.Cluster = imageCluster(t, text+modeltest.Pin(`db = ["n1"], web = ["n1"]`))
	deployImages(t, a.Cluster, text)
	a.Settle()
	return a
}

// play takes snapshots a minute apart. "f1+r1" is a cut in which files has the content f1 and rows r1; in "f1+" rows fails;
// "f1" is taken alone. n2 gets a copy of all without a "!".
func (a *album) play(history string) {
	for step := range strings.FieldsSeq(history) {
		a.now = a.now.Add(time.Minute)
		var cut state.Cut
		if strings.Contains(step, "+") {
			cut = state.Cut{At: a.now, Stores: []string{"files", "rows"}}
		}
		for _, id := range strings.FieldsFunc(step, func(r rune) bool { return r == '+' }) {
			id, isUncopied := strings.CutSuffix(id, "!")
			snap := a.AddSnapshot(map[byte]string{'f': "files", 'r': "rows"}[id[0]], state.Snapshot{ID: id, At: a.now, Cut: cut})
			if !isUncopied {
				a.Must(state.HoldSnapshots{Node: "id-n2", Items: []state.HeldSnapshot{{Key: snap.Key(), ID: id}}})
			}
		}
	}
}

func albumStore(service string) string { return state.CustodyKey("default", service, "volume") }

func (a *album) custody() string {
	return a.S.Custody.At(albumStore("files")).Snapshot + " " + a.S.Custody.At(albumStore("rows")).Snapshot
}

// restored returns the contents that a restore of both volumes chooses, and "?" if it warns.
func (a *album) restored(files uint64) string {
	all, err := reconcile.AtOneMoment(a.S, []reconcile.RestoreRequest{{System: "default", Service: "files", Generation: files}, {System: "default", Service: "rows"}})
	if err != nil {
		return "refused"
	}
	var sources []state.Snapshot
	for _, req := range all {
		p, err := reconcile.PlanRestore(a.S, req)
		if err != nil {
			return err.Error()
		}
		sources = append(sources, p.Source)
	}
	if reconcile.Disagreement(a.S, sources) != "" {
		return sources[0].ID + " " + sources[1].ID + "?"
	}
	return sources[0].ID + " " + sources[1].ID
}

func TestRestoreChoosesOneMoment(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		history string
		files   uint64
		want    string
	}{
		{"f1+r1 f2+r2", 0, "f2 r2"},
		{"f1+r1 f2", 0, "f1 r1"},
		{"f1+r1 f2+", 0, "f1 r1"},
		{"f1+r1 f1+r2 f2", 0, "f1 r2"},
		{"f1+r1 f2 r2", 0, "f2 r2?"},      // both have newer ones
		{"f1+r1 f2 r1", 0, "f2 r1?"},      // rows was looked at since
		{"f1+r1 f2+r2 f1", 0, "f1 r2?"},   // a restore of files is not undone
		{"f1+r1 f2+r2 f1 r1", 0, "f1 r1"}, // both were restored
		{"f1+r1 f2+r1 f3+r3", 1, "f1 r1"}, // rows had not changed
		{"f1+r1 f2+r2 f1 r1", 2, "f2 r2"}, // forward again
		{"f1+r1 f2 f3+r3", 2, "refused"},
	} {
		a := newAlbum(t, "", "")
		a.play(tc.history)
		if got := a.restored(tc.files); got != tc.want {
			t.Errorf("%s, files@%d: %s, want %s", tc.history, tc.files, got, tc.want)
		}
	}
}

func TestStoresOutliveTheirNodeAtOneMoment(t *testing.T) {
	t.Parallel()
	byHand := func(order ...string) func(*album) {
		return func(a *album) {
			for _, service := range order {
				p, err := reconcile.PlanRestore(a.S, reconcile.RestoreRequest{System: "default", Service: service, TakeOver: true})
				if err != nil {
					t.Fatal(err)
				}
				a.Must(p.TakeOver(a.S, reconcile.LeaseWait{MayRun: true}, false, a.now))
			}
		}
	}
	for way, goOn := range map[string]func(*album){
		"files first": byHand("files", "rows"),
		"rows first":  byHand("rows", "files"),
		"leader":      func(a *album) { a.S = plan.WithTakeOvers(a.S, a.now) },
		"remove":      func(a *album) { a.Must(state.RemoveNode{ID: "id-n1", At: a.now}) },
	} {
		for history, want := range map[string]string{
			"f1+r1 f2+r2":  "f2 r2",
			"f1+r1 f2!+r2": "f1 r1",
			"f1+r1 f2+r2!": "f1 r1",
			"f1+r1 f2":     "f1 r1",
			"f1+r1 f1 r2":  "f1 r2", // a shutdown has saved both
		} {
			a := newAlbum(t, hourlyWithCopy, hourlyWithCopy)
			a.play(history)
			a.Fenced("n1")
			goOn(a)
			if got := a.custody(); got != want {
				t.Errorf("%s after %s: %s, want %s", way, history, got, want)
			}
		}
	}
}

func TestNoStoreIsHandedBackAlone(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, hourlyWithCopy, hourlyWithCopy)
	a.play("f1+r1")
	a.Fenced("n1")
	var memory reconcile.Memory
	lead := func() {
		for range 6 {
			var cmds []state.Command
			a.now = a.now.Add(time.Minute)
			cmds, memory, _ = reconcile.Decide(a.S, a.View(time.Hour), memory, a.now)
			a.Must(cmds...)
		}
	}
	lead()
	for range 8 {
		a.Advance(a.Instance("rows"))
	}
	if rows := a.S.Custody.At(albumStore("rows")).Node; rows == "" || rows == "id-n1" {
		t.Fatalf("rows are on %q: %s", rows, a.Where())
	}
	a.Up("n1")
	lead()
	if files := a.S.Custody.At(albumStore("files")); files.Snapshot != "f1" {
		t.Errorf("files do not go back with the rows: %+v", files)
	}
}

func TestBackupHasOneMoment(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, `every = "1m"`, `every = "24h"`)
	a.play("f1+r1 f2")
	files := func(going snapshots.Going) string {
		var held []state.Snapshot
		for key := range snapshots.CutsForBackup(a.S, "far") {
			held = append(held, a.S.Snapshots.At(key))
		}
		return snapshots.InStepAmong(a.S, held, "default", going)[albumStore("files")].ID
	}
	if got := files(snapshots.AfterLoss); got != "f1" {
		t.Errorf("a recovery gets %s", got)
	}
	a.play("f3 f4 f5 f6")
	if asked, recovered := files(snapshots.AsAsked), files(snapshots.AfterLoss); asked != "f1" || recovered != "f6" {
		t.Errorf("beyond the schedule of files, a restore gets %s and a recovery %s", asked, recovered)
	}
}

func TestRetentionKeepsTheNewestCutWhole(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, "keep = 1", "keep = 2")
	a.play("f1+r1 f2+r2 f3 f4")
	a.Must(state.DropSnapshots{Keys: snapshots.Surplus(a.S, "default", func(service string) state.StatePolicy { return a.S.Policy("default", service) })})
	var kept []string
	for _, snap := range a.S.Snapshots.All() {
		_, missing := snapshots.MembersOfCut(a.S, snap)
		kept = append(kept, fmt.Sprint(snap.ID, missing))
	}
	if want := []string{"f2[]", "f4[]", "r1[files]", "r2[]"}; !slices.Equal(kept, want) {
		t.Errorf("%v, want %v", kept, want)
	}
}

func TestLargeCutIsNotListed(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, "keep = 9", "keep = 9")
	cut := state.Cut{At: a.now, Stores: append(strings.Fields(strings.Repeat("other ", 1000)), "files", "rows")}.Compact()
	files := a.AddSnapshot("files", state.Snapshot{ID: "f1", At: a.now, Cut: cut})
	if _, missing := snapshots.MembersOfCut(a.S, files); len(files.Cut.Stores) > 0 || !slices.Equal(missing, []string{"rows"}) {
		t.Errorf("the snapshot lists %d members, and lacks %v", len(files.Cut.Stores), missing)
	}
	a.AddSnapshot("rows", state.Snapshot{ID: "r1", At: a.now, Cut: cut})
	if a.play("f2"); a.restored(0) != "f1 r1" {
		t.Errorf("a restore chooses %s", a.restored(0))
	}
}

func TestScheduledCut(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ files, rows, history, want string }{
		{`every = "1h"`, `every = "1h"`, "f1+r1", "files regular"},
		{`every = "5m"`, `every = "5m"`, "f1+r1 f2", "files incidental"}, // a person's snapshot has shifted it
		{`every = "24h"`, `every = "1h"`, "f1+r1", ""},
		{"", `every = "1h"`, "r1", ""},
		{"every = \"24h\"\ncopies = 2", hourlyWithCopy, "f1+r1", "files incidental"}, // they are taken over together
	} {
		a := newAlbum(t, tc.files, tc.rows)
		a.play(tc.history)
		due, _ := snapshots.NextSnapshot(a.S, a.Instance("rows"))
		got := ""
		for _, part := range snapshots.ScheduledCut(a.S, a.Instance("rows"), due)[1:] {
			got += a.S.Instances.At(part.Key).Service + " " + string(part.Kind)
		}
		if got != tc.want {
			t.Errorf("%+v: with %q", tc, got)
		}
	}
}

func TestAskedCutTakesProtectedStoresAlong(t *testing.T) {
	t.Parallel()
	for rows, want := range map[string]int{"": 1, "copies = 2": 2, `every = "24h"`: 2} {
		a := newAlbum(t, "", rows)
		if parts := snapshots.AskedCut(a.S, a.Instance("files"), nil, a.now); len(parts) != want {
			t.Errorf("with %q: %+v", rows, parts)
		}
	}
}

func TestMoveIsFollowedByACut(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, hourlyWithCopy, hourlyWithCopy)
	wait := func() time.Duration {
		due, _ := snapshots.NextSnapshot(a.S, a.Instance("rows"))
		return due.Sub(a.Instance("rows").At)
	}
	a.Drain("n1", true)
	a.Decide()
	a.Settle()
	if got := wait(); got > time.Minute {
		t.Errorf("the next snapshot comes %v after the move: %s", got, a.Where())
	}
	a.play("f1+r1")
	if got := wait(); got < time.Hour {
		t.Errorf("after that cut, the next comes in %v", got)
	}
}

func TestWorkerPausesNothingElsewhere(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, "", "")
	parts := snapshots.AskedCut(a.S, a.Instance("rows"), []string{"files"}, a.now)
	for _, isManager := range []bool{true, false} {
		s := plan.WithNodes(a.S, func(n state.Node) state.Node { n.Server = isManager; return n }, "id-n2")
		if snapshots.AdmitsCut(s, "id-n2", "id-n1", query.StoresOf(s, "default", "rows"), parts) != isManager {
			t.Errorf("manager: %v", isManager)
		}
	}
}

// deploy replaces the album's model a minute later.
func (a *album) deploy(t *testing.T, text string) {
	t.Helper()
	a.now = a.now.Add(time.Minute)
	packages := map[string]string{"db": "tree", "web": "tree"}
	m, diags := plan.Compose{State: a.S, System: "default", Model: modeltest.Parse(t, text), Packages: packages}.Run()
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	a.Must(diff.Diff(a.S, "default", m).Commands(diff.Draft{ID: fmt.Sprint("p", a.Index), Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: packages, At: a.now})...)
	a.Settle()
}

func (a *album) asSource() snapshots.RestoreSource {
	return snapshots.RestoreSource{State: a.S, System: "default", Snapshots: slices.Concat(a.S.ComponentSnapshots(albumStore("files")), a.S.ComponentSnapshots(albumStore("rows")))}
}

func TestUndeployedDataDecidesNoMoment(t *testing.T) {
	t.Parallel()
	for way, choose := range map[string]func(a *album, before *state.State) string{
		"a restore": func(a *album, _ *state.State) string {
			return a.asSource().SnapshotsFor(a.S, "default")[albumStore("files")].ID
		},
		"a restore into a system that has both": func(a *album, before *state.State) string {
			return a.asSource().SnapshotsFor(before, "default")[albumStore("files")].ID
		},
		"a recovery": func(a *album, _ *state.State) string {
			return snapshots.InStepAmong(a.S, a.asSource().Snapshots, "default", snapshots.AfterLoss)[albumStore("files")].ID
		},
		"the removal of the node": func(a *album, _ *state.State) string {
			a.Fenced("n1")
			a.Must(state.RemoveNode{ID: "id-n1", At: a.now})
			return a.S.Custody.At(albumStore("files")).Snapshot
		},
	} {
		for _, comesBack := range []bool{false, true} {
			a := newAlbum(t, hourlyWithCopy, hourlyWithCopy)
			a.play("f1+r1")
			before := a.S
			a.deploy(t, a.files)
			a.play("f2")
			if comesBack {
				a.deploy(t, a.files+a.rows)
				if got := a.restored(0); got != "f2 r1?" {
					t.Errorf("a plain restore gets %s", got)
				}
			}
			if got := choose(a, before); got != "f2" {
				t.Errorf("%s gets %s; rows came back: %t", way, got, comesBack)
			}
		}
	}
}

func TestDataThatIsNotRestoredDecidesNoMoment(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, "", "")
	a.play("f1+r1 f2")
	from := a.asSource()
	a.deploy(t, a.files)
	if got := from.SnapshotsFor(a.S, "default"); got[albumStore("files")].ID != "f2" || len(got) != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestDataThatComesBackTogetherKeepsItsMoment(t *testing.T) {
	t.Parallel()
	a := newAlbum(t, "", "")
	a.play("f1+r1 f2")
	a.deploy(t, modeltest.Service("other", ""))
	a.deploy(t, a.files+a.rows)
	if got := a.restored(0); got != "f1 r1" {
		t.Errorf("got %s", got)
	}
}

func TestStoppedDataDecidesNoLaterMoment(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ before, after, want string }{{"f1+r1", "f2", "f2"}, {"f1+r1 f2", "", "f1"}} {
		a := newAlbum(t, "", "")
		a.play(tc.before)
		rows := a.Instance("rows")
		rows.Halted, rows.Phase, rows.At = "somebody", state.Stopped, a.now.Add(time.Second)
		a.S.Instances = a.S.Instances.Set(rows.Key, rows)
		a.play(tc.after)
		if got := a.asSource().SnapshotsFor(a.S, "default")[albumStore("files")].ID; got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}
