package client

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestAdjusted: an adjustment is over when its services are as they should be, or one of them gave up, whatever else is listed.
func TestAdjusted(t *testing.T) {
	t.Parallel()
	old := api.Instance{Service: "web", Phase: "active", Obsolete: true}
	for name, k := range map[string]struct {
		generation uint64
		instances  []api.Instance
		over, bad  bool
	}{
		"the status is old":     {1, []api.Instance{{Phase: "active"}}, false, false},
		"the new one is tried":  {2, []api.Instance{old, {Phase: "active"}}, false, false},
		"it is still on trial":  {2, []api.Instance{{Phase: "active", OnTrial: true}}, false, false},
		"the old one is gone":   {2, []api.Instance{{Phase: "active"}}, true, false},
		"the new one failed":    {2, []api.Instance{old, {Phase: "failed"}}, true, true},
		"it is being stopped":   {2, []api.Instance{{Phase: "active", StoppedBy: "ann"}}, false, false},
		"one of two is lost":    {2, []api.Instance{{Phase: "lost"}, {Phase: "active"}}, true, false},
		"the only one is lost":  {2, []api.Instance{{Phase: "lost"}, {Service: "db", Phase: "active"}}, false, false},
		"it is stopped":         {2, []api.Instance{{Phase: "stopped", StoppedBy: "ann"}}, true, false},
		"it is not started yet": {2, []api.Instance{{Phase: "prepared"}}, false, false},
	} {
		if over, failed := servicesSettled(api.Status{Generation: k.generation, Instances: k.instances}.Assessed(), 2); over != k.over || (failed != nil) != k.bad {
			t.Errorf("%s: over %t, failed %v", name, over, failed)
		}
	}
}

func TestTransfersAreDescribed(t *testing.T) {
	t.Parallel()
	one := api.Transfer{Node: "n2", Kind: api.TransferPackage, Done: 1_500_000, Total: 45_000_000}
	got := describeTransfers([]api.Transfer{{Node: "of unknown size"}, one, one, one, one, one})
	if !strings.HasPrefix(got, "copying a package to n2: 1.5 MB of 45.0 MB; copying") || !strings.HasSuffix(got, "; and 2 more") {
		t.Error(got)
	}
}
