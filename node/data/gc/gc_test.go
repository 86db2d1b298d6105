package gc

import (
	"errors"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestOnlyTheDeletionOfUndeployedDataHoldsDeploymentsUp(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("db", "state {}") + modeltest.Service("gone", "state {}"))
	c.Run(modeltest.Service("db", "state {}"))
	for _, test := range []struct {
		req  api.GCRequest
		want bool
	}{
		{api.GCRequest{System: "default"}, true},
		{api.GCRequest{System: "default", Services: []string{"db"}, Undeployed: true}, true},
		{api.GCRequest{System: "default", Services: []string{"db"}}, false},
		{api.GCRequest{System: "default", Undeployed: true, DryRun: true}, false},
		{api.GCRequest{System: "other", Packages: true}, false},
	} {
		if got := deletesUndeployedData(c.S, test.req); got != test.want {
			t.Errorf("%+v: %t", test.req, got)
		}
	}
}

// A service that never was is told, with what was probably meant; one of which something is left is known.
func TestGCKnowsServices(t *testing.T) {
	t.Parallel()
	s := &state.State{}
	s.ByService = s.ByService.Set("default/staff/instance", struct{}{})
	s.Custody = s.Custody.Set("default/gone/process", state.Custody{})
	s.Snapshots = s.Snapshots.Set(state.SnapshotKey("default", "saved", "process", 1), state.Snapshot{})
	left := api.GC{States: []api.CollectedState{{Service: "left"}}, Logs: []api.CollectedLog{{Service: "logged"}}}
	if err := CheckServicesKnown(s, api.GCRequest{System: "default", Services: []string{"staff", "gone", "saved", "left", "logged"}}, left); err != nil {
		t.Error(err)
	}
	var e *api.Error
	if err := CheckServicesKnown(s, api.GCRequest{System: "default", Services: []string{"staf"}}, left); !errors.As(err, &e) || e.Code != api.CodeNotFound || !strings.Contains(e.Hint, `"staff"`) {
		t.Errorf("%+v", e)
	}
	if err := CheckServicesKnown(s, api.GCRequest{System: "other", Services: []string{"staff"}}, api.GC{}); err == nil {
		t.Error("a service of another system is known")
	}
}
