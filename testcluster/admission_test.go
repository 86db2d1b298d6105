//go:build linux

package testcluster

import "testing"

func TestLowPriorityWorkIsNotIdleWhileThreadsWait(t *testing.T) {
	for runnable, want := range map[int]float64{4: 0.5, 50: 0.1} {
		if got := idleShare(cpuUse{runnable: runnable}, cpuUse{idle: 40, nice: 160, all: 400, runnable: 4}, 2); got != want {
			t.Errorf("with %d runnable threads, %v of the time is idle, want %v", runnable, got, want)
		}
	}
}
