package recovery

import (
	"errors"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestWholeSystemLeavesOutOnlyYoungerStores(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Upgrade()
	c.Run(modeltest.Service("old", "state {}"))
	c.AddSnapshot("old", state.Snapshot{ID: "old"})
	before := clusterSnapshotCatalog(c.S, "default")
	c.Run(modeltest.Service("old", "state {}") + modeltest.Service("new", "state {}"))
	after := clusterSnapshotCatalog(c.S, "default")
	for _, tc := range []struct {
		from          snapshotCatalog
		service, want string
	}{{before, "old", "copied"}, {before, "new", "left out"}, {after, "old", "refused"}, {after, "new", "refused"}} {
		_, err := tc.from.chooseSnapshot(c.S, c.Instance(tc.service).InstanceSpec, api.CopySnapshotRequest{System: "default", Service: tc.service, WholeSystem: true})
		got := "copied"
		if e := new(api.Error); errors.As(err, &e) && e.Where == tc.service {
			got = "left out"
		} else if err != nil {
			got = "refused"
		}
		if got != tc.want {
			t.Errorf("%s is %s, not %s: %v", tc.service, got, tc.want, err)
		}
	}
}
