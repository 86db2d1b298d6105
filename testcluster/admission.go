//go:build linux

package testcluster

import (
	"math"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Some test clusters mostly wait, and others compute. So the number that run at once depends on how idle the processors are.
const (
	idleSampleTime = 2 * time.Second // how long idle CPU time is measured; about as long as a test cluster takes to form
	minIdleShare   = 0.2             // the share of idleSampleTime for which the CPUs must be idle before another test starts
)

// testStartLimiter lets tests start their first cluster one at a time, when the machine has idle processors.
type testStartLimiter struct {
	always  int            // this many tests may run, however busy the machine is
	measure func() float64 // blocks for idleSampleTime, and returns the share of idle CPU time

	turn    sync.Mutex // held by the test that is next to start
	mu      sync.Mutex
	running []string // names of tests; guarded by mu
}

var clusterAdmission = testStartLimiter{always: guaranteedParallelTests(), measure: measureCPUIdleShare}

func guaranteedParallelTests() int {
	if os.Getenv("ISONOMIA_TEST_ADMIT") == "all" {
		return math.MaxInt
	}
	return runtime.NumCPU()
}

// waitForCPUCapacity blocks until the machine has CPU time for the test. The test's further clusters, and those of its subtests, do not wait.
func (a *testStartLimiter) waitForCPUCapacity(t testing.TB) {
	covers := func(name string) bool { return strings.HasPrefix(t.Name()+"/", name+"/") }
	if slices.ContainsFunc(a.runningTests(), covers) {
		return
	}
	a.turn.Lock()
	defer a.turn.Unlock()
	for len(a.runningTests()) >= a.always {
		if a.measure() >= minIdleShare {
			break
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running = append(a.running, t.Name())
	t.Cleanup(func() { a.removeRunningTest(t.Name()) })
}

func (a *testStartLimiter) runningTests() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.running)
}

func (a *testStartLimiter) removeRunningTest(test string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running = slices.DeleteFunc(a.running, func(name string) bool { return name == test })
}

func measureCPUIdleShare() float64 {
	idleBefore, allBefore := readCPUTicks()
	time.Sleep(idleSampleTime)
	idle, all := readCPUTicks()
	return float64(idle-idleBefore) / float64(max(all-allBefore, 1))
}

// readCPUTicks reads the first line of /proc/stat. Work of low priority counts as idle, and waiting for a disk does not.
func readCPUTicks() (idle, all int64) {
	const niceColumn, idleColumn, lastColumn = 2, 4, 8 // the columns after lastColumn (guest time) are already included in earlier ones
	text, _ := os.ReadFile("/proc/stat")               // if the file is unreadable, no time counts as idle
	columns := strings.Fields(string(text))
	for i := 1; i <= lastColumn && i < len(columns); i++ {
		ticks, _ := strconv.ParseInt(columns[i], 10, 64)
		all += ticks
		if i == niceColumn || i == idleColumn {
			idle += ticks
		}
	}
	return idle, all
}
