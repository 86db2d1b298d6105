package server

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestBadSnapshotMustBeNamed(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state {}"))
	for _, verdict := range []state.SnapshotVerdict{state.VerdictVerified, state.VerdictUntried, state.VerdictBad} {
		snap := state.Snapshot{System: "default", Service: "db", Container: "process", ID: string(verdict), Node: "id-n1"}
		key := c.Apply(state.TakeSnapshot{Epoch: 1, Snapshot: snap})[0].Value
		c.Must(state.RecordVerification{Key: key, ID: snap.ID, Verification: state.Verification{Verdict: verdict, Node: snap.Node, At: modeltest.Epoch}})
	}
	var refusal *api.Error
	if _, err := snapshotToRestore(c.S, c.Instance("db"), 0); !errors.As(err, &refusal) || !strings.Contains(refusal.Hint, "isonomia restore db@1") {
		t.Errorf("a plain restore: %#v", err)
	}
	if _, err := snapshotToRestore(c.S, c.Instance("db"), 3); err != nil {
		t.Errorf("by its number: %v", err)
	}
	if snap, err := snapshotToTakeOver(c.S, c.Instance("db"), 0); err != nil || snap.Generation != 2 {
		t.Errorf("a take-over uses %d: %v", snap.Generation, err)
	}
}

func TestRestoreStartsNoStoppedUser(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "")
	web := c.Instance("web")
	web.Halted = "ann"
	c.S.Instances = c.S.Instances.Set(web.Key, web)
	snap := c.AddSnapshot("db", state.Snapshot{ID: "old"})
	u, err := planChange(c.S, restoreDeployment(c.S, c.Instance("db"), snap), nil)
	if err != nil || !slices.ContainsFunc(u.plan.Added, func(r state.InstanceSpec) bool { return r.Service == "web" && r.Halted != "" }) {
		t.Errorf("%+v, %v", u.plan.Changes, err)
	}
}
