package leader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// trimmedReplica notes which snapshots it is asked to drop.
type trimmedReplica struct {
	replica
	dropped []string
}

func (r *trimmedReplica) ProposeLocal(_ context.Context, cmds ...state.Command) ([]state.Result, error) {
	r.dropped = cmds[0].(state.DropSnapshots).Keys
	return []state.Result{{}}, nil
}

func TestRetentionSparesWhatIsBeingUploaded(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state { keep = 1 }"))
	var keys []string
	for _, id := range []string{"a", "b", "c"} {
		keys = append(keys, c.AddSnapshot("db", state.Snapshot{ID: id}).Key())
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*trimEvery)
		defer cancel()
		r := &trimmedReplica{s: c.S}
		New(Config{Replica: r, Uploading: func() map[string]bool { return map[string]bool{keys[0]: true} }}).trimSnapshots(ctx)
		if !slices.Equal(r.dropped, keys[1:2]) {
			t.Errorf("dropped: %v", r.dropped)
		}
	})
}

func TestUndeployDropsNoSnapshots(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("db", "state { keep = 30 }"))
	for _, id := range "abcdefghijklmnopqrst" {
		c.AddSnapshot("db", state.Snapshot{ID: string(id)})
	}
	if c.Run(modeltest.Service("web", "")); len(expired(c.S)) > 0 {
		t.Errorf("dropped: %v", expired(c.S))
	}
}
