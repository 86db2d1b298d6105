package health

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// pairScene is a mirror that was deployed an hour ago, and is in sync.
type pairScene struct {
	*scene
	primary, replica string
}

func (s pairScene) sees(m Mirror, lag Lag) {
	s.observe(state.MirrorService, Instance{Running: true, Mirror: &m})
	s.seen.Lags = map[string]Lags{modeltest.Mirror: {"id-" + s.replica: lag}}
}

func (s pairScene) dropReplica() {
	all := s.S.Replication.At(modeltest.Mirror)
	s.Must(state.MarkReplica{Component: modeltest.Mirror, Node: all.Primary, Replica: "id-" + s.replica, Base: all.Replicas[0].Revision, Status: state.Async})
}

func (s pairScene) findsDifference() {
	all := s.S.Replication.At(modeltest.Mirror)
	s.Must(state.ReportComparison{Component: modeltest.Mirror, Node: all.Primary, Replica: "id-" + s.replica, Base: all.Replicas[0].Revision, Differs: true})
}

func (s pairScene) doesNotMount() {
	s.AddSnapshot("db", state.Snapshot{ID: "db", Of: 1, At: modeltest.Epoch})
	s.Must(state.ReportPrimary{Component: modeltest.Mirror, Node: "id-" + s.primary, Epoch: s.S.Custody.At(modeltest.Mirror).Epoch, Failure: "damaged", Cause: state.MirrorDoesNotMount})
}

func TestMirrorProblems(t *testing.T) {
	t.Parallel()
	foreign := regexp.MustCompile(`WAL|commit|archive|server|PostgreSQL|logs mirror`)
	linked := Lag{Streaming: true}
	half := Lag{Streaming: true, Bytes: 50}
	held := func(s pairScene) { s.sees(Mirror{Held: true}, Lag{}) }
	report := func(s pairScene, problem string) {
		s.Must(state.ReportReplica{Component: modeltest.Mirror, Node: "id-" + s.replica, Problem: problem})
	}
	for name, k := range map[string]struct {
		policy string
		happen func(pairScene)
		want   string // a pattern for all problems of the system but its missing instances
	}{
		"in sync":      {"", func(s pairScene) { s.sees(Mirror{Unchanged: time.Hour}, linked) }, ""},
		"no snapshot":  {"copies = 2", func(pairScene) {}, "warning copies_missing: db has 1 of 2.*"},
		"copying":      {"strict = true", func(s pairScene) { s.dropReplica(); s.sees(Mirror{Size: 100}, half) }, ""},
		"stalled":      {"", func(s pairScene) { s.dropReplica(); s.sees(Mirror{Size: 100, Unchanged: time.Minute}, half) }, "warning unprotected.*has stalled at 50%.*"},
		"no room":      {"", func(s pairScene) { s.dropReplica(); report(s, "no room") }, "warning unprotected.*\nwarning replica_failing.*no room.*"},
		"briefly held": {"", held, "warning unprotected.*"},
		"strict":       {"strict = true", held, "critical writes_blocked.*strict.*"},
		"no quorum":    {"", func(s pairScene) { held(s); s.seen.Leader = "" }, "critical writes_blocked.*quorum.*"},
		"cramped":      {"", func(s pairScene) { s.sees(Mirror{Free: 300 << 20, Cramped: "no room"}, linked) }, "warning mirror_filling.*300 MiB.*no room.*"},
		"full":         {"", func(s pairScene) { s.sees(Mirror{Cramped: "no room"}, linked) }, "critical mirror_filling.*"},
		"differs":      {"", func(s pairScene) { s.findsDifference() }, "critical mirror_differs.*being saved as snapshots .old copies.*\nwarning unprotected.*"},
		"unsaved":      {"", func(s pairScene) { s.findsDifference(); report(s, "no room") }, "critical mirror_differs.*but saving fails.*isonomia df.*\n.*\nwarning replica_failing.*no room.*"},
		"unreadable":   {"", func(s pairScene) { s.sees(Mirror{Comparison: &Comparison{Failure: "I/O error"}}, linked) }, "warning mirror_uncompared.*I/O error.*"},
		"no mount":     {"", func(s pairScene) { s.doesNotMount() }, `critical primary_failing.*does not mount.*other copy is on n\d. The newest snapshots are db@1 .*isonomia promote.*`},
		"failover":     {"", func(s pairScene) { s.Down(s.primary) }, ""},
		"rebooted":     {"", func(s pairScene) { s.Down(s.primary); report(s, reconcile.Unconfirmed) }, "critical failover_blocked.*does not promote it automatically.*isonomia promote.*"},
		"no heir":      {"", func(s pairScene) { s.dropReplica(); s.Down(s.primary) }, "critical failover_blocked.*isonomia restore --take-over.*"},
	} {
		c, primary, replica := modeltest.NewMirrored(t, k.policy)
		seen := Observations{Now: modeltest.Epoch.Add(time.Hour), Leader: "id-n3", Systems: map[string]Wanted{"default": {}}, Instances: map[string]Instance{}}
		s := pairScene{&scene{c, seen}, primary, replica}
		k.happen(s)
		var found []string
		for _, p := range Problems(s.S, s.seen) {
			if p.System != "" && p.Code != ServiceUnavailable {
				found = append(found, fmt.Sprintf("%s %s: %s (%s)", p.Severity, p.Code, p.Message, p.Hint))
			}
		}
		if got := strings.Join(found, "\n"); !regexp.MustCompile("^"+k.want+"$").MatchString(got) || foreign.MatchString(got) {
			t.Errorf("%s: %q, want %q", name, got, k.want)
		}
	}
}

func TestSlowMirror(t *testing.T) {
	t.Parallel()
	near := SlowMirror("n1", "n2", 2*time.Millisecond)
	far := SlowMirror("n1", "n2", 200*time.Millisecond)
	if near != nil || !strings.Contains(fmt.Sprint(far), "about 1s") {
		t.Error(near, far)
	}
}
