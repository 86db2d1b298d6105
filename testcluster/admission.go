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
	idleSampleTime    = 2 * time.Second // how long idle CPU time is measured; about as long as a test cluster takes to form
	minIdleShare      = 0.2             // the share of idleSampleTime for which the CPUs must be idle before another test starts
	maxRunnablePerCPU = 5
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
	before := readCPUUse()
	time.Sleep(idleSampleTime)
	return idleShare(before, readCPUUse(), runtime.NumCPU())
}

// cpuUse is what /proc/stat says at one moment.
type cpuUse struct {
	idle, nice, all int64 // ticks since the boot; waiting for a disk is not idle
	runnable        int   // threads that run, or wait for a processor
}

// idleShare counts work of low priority as idle, unless many threads wait. A priority holds only within a session or control group, so a linter can
// keep its share of the processors however many clusters starve.
func idleShare(before, after cpuUse, processors int) float64 {
	idle := after.idle - before.idle
	if max(before.runnable, after.runnable) <= maxRunnablePerCPU*processors {
		idle += after.nice - before.nice
	}
	return float64(idle) / float64(max(after.all-before.all, 1))
}

func readCPUUse() (use cpuUse) {
	const niceColumn, idleColumn, lastColumn = 2, 4, 8 // the columns after lastColumn (guest time) are already included in earlier ones
	text, _ := os.ReadFile("/proc/stat")               // if the file is unreadable, no time counts as idle
	columns := strings.Fields(string(text))
	for i := 1; i <= lastColumn && i < len(columns); i++ {
		ticks, _ := strconv.ParseInt(columns[i], 10, 64)
		use.all += ticks
		switch i {
		case niceColumn:
			use.nice = ticks
		case idleColumn:
			use.idle = ticks
		}
	}
	if i := slices.Index(columns, "procs_running"); i >= 0 {
		use.runnable, _ = strconv.Atoi(columns[i+1])
	}
	return use
}
