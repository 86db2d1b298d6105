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
	idleSampleTime = 2 * time.Second // about as long as a cluster takes to form
	minIdleShare   = 0.2             // the share of that time in which the processors had nothing to do
)

// admission lets tests start their first cluster one at a time, when the machine has idle processors.
type admission struct {
	always  int            // so many tests run however busy the machine is
	measure func() float64 // takes idleSampleTime, and returns the idle share

	turn    sync.Mutex // held by the test that is next
	mu      sync.Mutex
	running []string // names of tests; guarded by mu
}

var clusterAdmission = admission{always: alwaysAdmitted(), measure: measureIdle}

func alwaysAdmitted() int {
	if os.Getenv("ISONOMIA_TEST_ADMIT") == "all" {
		return math.MaxInt
	}
	return runtime.NumCPU()
}

// admit returns when the machine has room for the test. Its further clusters, and those of its subtests, do not wait.
func (a *admission) admit(t testing.TB) {
	covers := func(name string) bool { return strings.HasPrefix(t.Name()+"/", name+"/") }
	if slices.ContainsFunc(a.admitted(), covers) {
		return
	}
	a.turn.Lock()
	defer a.turn.Unlock()
	for len(a.admitted()) >= a.always {
		if a.measure() >= minIdleShare {
			break
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running = append(a.running, t.Name())
	t.Cleanup(func() { a.release(t.Name()) })
}

func (a *admission) admitted() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.running)
}

func (a *admission) release(test string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.running = slices.DeleteFunc(a.running, func(name string) bool { return name == test })
}

func measureIdle() float64 {
	idleBefore, allBefore := processorTicks()
	time.Sleep(idleSampleTime)
	idle, all := processorTicks()
	return float64(idle-idleBefore) / float64(max(all-allBefore, 1))
}

// processorTicks reads the first line of /proc/stat. Work of low priority counts as idle, and waiting for a disk does not.
func processorTicks() (idle, all int64) {
	const niceColumn, idleColumn, lastColumn = 2, 4, 8 // later columns are included in earlier ones
	text, _ := os.ReadFile("/proc/stat")               // without it, no time counts as idle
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
