package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestReplicaProblems(t *testing.T) {
	t.Parallel()
	const one, strict = "replicas = 1", "replicas = 1\nstrict = true"
	later := func(s *scene) { s.seen.Now = s.seen.Now.Add(time.Hour) }
	syncedUntil := func(down string) func(*scene) { return func(s *scene) { s.Sync("n2"); s.Down(down) } }
	stop := func(s *scene) {
		r := s.Instance("pg")
		r.Halted, r.Phase = "ann", state.Stopped
		s.S.Instances = s.S.Instances.Set(r.Key, r)
	}
	for name, k := range map[string]struct {
		model  string
		happen func(*scene)
		want   string
	}{
		"just deployed": {one, func(*scene) {}, ""},
		"none wanted":   {"", later, ""},
		"in sync":       {one, func(s *scene) { s.Sync("n2"); later(s) }, ""},
		"slow":          {one, later, "unprotected: on n2, the replica is not in sync yet"},
		"one of two":    {"replicas = 2", syncedUntil("n3"), "replicas_missing: n3 is down"},
		"few nodes":     {"replicas = 3", func(s *scene) { s.Sync("n2"); s.Sync("n3") }, "replicas_missing: the primary and its replicas need 4 nodes, and the cluster has 3"},
		"replica dead":  {one, syncedUntil("n2"), "unprotected: n2 is down"},
		"strict":        {strict, syncedUntil("n2"), "writes_blocked: n2 is down"},
		"strict, just failed over": {strict, func(s *scene) {
			s.Sync("n2")
			s.Fenced("n1")
			s.Must(state.RemoveNode{ID: "id-n1"})
			s.repair()
			s.Decide()
		}, "writes_blocked: on n3, the replica is not in sync yet"},
		"stopped":               {strict, func(s *scene) { s.Sync("n2"); stop(s) }, ""},
		"stopped, replica dead": {strict, func(s *scene) { s.Sync("n2"); stop(s); s.Down("n2") }, "unprotected: no new replica is created while the service is stopped"},
		"only its agent dead": {strict, func(s *scene) {
			syncedUntil("n2")(s)
			s.seen.Lags = map[string]Lags{modeltest.Server: {"id-n2": {Streaming: true}}}
		}, "unprotected: n2 is down"},
		"disk full": {one, func(s *scene) {
			s.Must(state.ReportReplica{Component: modeltest.Server, Node: "id-n2", Problem: "no space"})
		},
			"unprotected: the replica on n2 is failing, replica_failing: no space"},
		"other collation": {"", func(s *scene) {
			s.Announce(types.AttrPostgreSQL, "15::"+types.FormatCollationUses(map[string]types.CollationUse{modeltest.Server: {Stale: "by_name in db"}}), "n1")
		}, "collation_changed: by_name in db"},
		"deposal":     {one, func(s *scene) { s.Sync("n2"); s.FailPrimary("") }, "primary_failing: it fails; a replica will be promoted in its place"},
		"fails alone": {one, func(s *scene) { s.FailPrimary("") }, "primary_failing: it fails; no running replica is in sync"},
		"behind":      {one, func(s *scene) { s.FailPrimary("n2"); s.Down("n2") }, "primary_failing: it fails; start n2, or continue without the changes that only its replica has"},
		"had more": {"", func(s *scene) {

			s.Must(state.TakeSnapshot{Foreign: true, Epoch: s.S.Nodes.At("id-n2").Epoch,
				Snapshot: state.Snapshot{System: "default", Service: "pg", Container: types.PostgreSQLServer, ID: "x", Stray: true, Why: reconcile.HadMore, Node: "id-n2"}})

		},
			"commits_lost: the replica on n2 still had those changes, and its data is kept as snapshot 1"},
		"failover":  {one, syncedUntil("n1"), ""},
		"too early": {one, func(s *scene) { s.Down("n1") }, "failover_blocked: no replica is in sync"},
		"never": {one + "\nstate { take_over = \"never\" }", syncedUntil("n1"),
			"failover_blocked: the replica on n2 is in sync, but automatic failover is turned off, so you must promote the replica yourself"},
	} {
		s := &scene{modeltest.NewReplicated(t, k.model), Observations{Now: modeltest.Epoch, Leader: "id-n3", Systems: map[string]Wanted{"default": {}}}}
		k.happen(s)
		var found []string
		for _, p := range Problems(s.S, s.seen) {
			if _, why, _ := strings.Cut(p.Message, ": "); slices.Contains([]Code{Unprotected, WritesBlocked, ReplicasMissing, ReplicaFailing, FailoverBlocked, CollationChanged, PrimaryFailing, CommitsLost}, p.Code) {
				found = append(found, string(p.Code)+": "+why)
			}
		}
		if got := strings.Join(found, ", "); got != k.want {
			t.Errorf("%s: %q, want %q", name, got, k.want)
		}
	}
}
