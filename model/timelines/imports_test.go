package timelines_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

func TestOnlyFailedDeploysLeaveAVolumeTried(t *testing.T) {
	t.Parallel()
	const volume = "service \"files\" {\n type = \"volume\"\n state {}\n}\n"
	other, c := modeltest.Service("other", ""), modeltest.NewCluster(t, 1)
	c.Upgrade()
	is := func(want timelines.Standing) {
		t.Helper()
		if got := timelines.VolumeStandings(c.S, "default")["files"]; got != want {
			t.Fatalf("it is %q, not %q", got, want)
		}
	}
	failToDeploy := func() {
		c.Deploy(volume + modeltest.Service("broken", ""))
		for range 20 {
			for _, r := range c.S.SystemInstances("default") {
				if r.Service != "broken" || r.Phase != state.Starting {
					c.Advance(r)
				}
			}
		}
		c.Fail("broken")
		c.Decide()
		c.Settle()
	}
	is(timelines.VolumeNew)
	failToDeploy()
	is(timelines.VolumeTried)
	if reason := c.Plan(volume).Changes[0].Reasons[0]; !strings.Contains(reason, "its existing data on n1") {
		t.Errorf("the plan says: %s", reason)
	}
	c.Run(volume)
	is(timelines.VolumeDeployed)
	if _, err := timelines.ImportReturns(c.S, "default", modeltest.Parse(t, volume), map[string]string{"files": timelines.ComingImport}); err == nil {
		t.Error("an import would replace data in use")
	}
	c.Run(other)
	failToDeploy()
	is(timelines.VolumeKept)
}
