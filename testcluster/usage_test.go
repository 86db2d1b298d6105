//go:build linux

package testcluster

import (
	"os"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestAdmissionWaitsForIdleProcessors(t *testing.T) {
	shares := []float64{0, minIdleShare / 2, minIdleShare}
	a := testStartLimiter{always: 1, running: []string{"TestAdmission"}, measure: func() float64 {
		share := shares[0]
		shares = shares[1:]
		return share
	}}
	t.Run("second", func(t *testing.T) {
		a.waitForCPUCapacity(t)
		t.Run("its subtest", func(t *testing.T) { a.waitForCPUCapacity(t) })
	})
	if len(shares) > 0 || len(a.runningTests()) != 1 {
		t.Errorf("it began before %v, and left %q", shares, a.runningTests())
	}
}

func TestUsageOutlastsAPowerCut(t *testing.T) {
	testkit.Cgroup(t) // the usage is that of a control group of version 2
	n := bare(t, 1).Node(0)
	n.Start()
	before := n.machine.totalCPUUsage()
	n.PowerOff()
	after := n.machine.totalCPUUsage()
	_, noPSI := os.ReadFile("/proc/pressure/cpu")
	if before.ran == 0 || after.ran < before.ran || (after.waited > 0) != (noPSI == nil) {
		t.Errorf("%+v, then %+v", before, after)
	}
}
