package usage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
	"github.com/isonomia-mesh/isonomia/model/health"
)

// measureOwnProcesses measures Isonomia's own processes: those in others, the agent, and the agent's helper programs, such as a database dump.
func measureOwnProcesses(others []int) (starts []Start) {
	for _, pid := range slices.Concat(others, agentProcessTree(others)) {
		if start, ok := measureProcess(pid); ok {
			starts = append(starts, start)
		}
	}
	return starts
}

// agentProcessTree returns the PIDs of the agent and its descendants, except those with their own control groups, which are measured separately.
func agentProcessTree(except []int) []int {
	var ownBuf, buf [4096]byte
	family := []int{os.Getpid()}
	ownGroups := procfile.Read(ownBuf[:], "/proc/self/cgroup")
	for i := 0; i < len(family); i++ {
		for _, child := range childrenOf(family[i]) {
			isNew := !slices.Contains(except, child) && !slices.Contains(family, child)
			if isNew && bytes.Equal(procfile.Read(buf[:], processDir(child)+"/cgroup"), ownGroups) {
				family = append(family, child)
			}
		}
	}
	return family
}

func childrenOf(pid int) (children []int) {
	var buf [1024]byte
	for _, thread := range threadsOf(pid) {
		for number := range bytes.FieldsSeq(procfile.Read(buf[:], thread+"/children")) {
			if child, err := strconv.Atoi(string(number)); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}

func processDir(pid int) string { return "/proc/" + strconv.Itoa(pid) }

func threadsOf(pid int) []string {
	dirs, _ := filepath.Glob(processDir(pid) + "/task/*") // cannot fail: the pattern is valid
	return dirs
}

// measureProcess reads the counters of one process. It excludes exited children, since those of the keeper (process supervisor) are services.
func measureProcess(pid int) (Start, bool) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return Start{}, false
	}
	stat, err := process.Stat()
	if err != nil {
		return Start{}, false
	}
	start := Start{ID: fmt.Sprint(pid, "@", stat.Starttime), Work: health.OwnWork, CPU: time.Duration(stat.UTime+stat.STime) * procfile.Tick}
	if kib := sumNamedValues(processDir(pid)+"/status", "RssAnon:", "RssShmem:"); kib > 0 {
		start.Memory = int64(kib) << 10
	}
	for _, thread := range threadsOf(pid) {
		start.IO += procfile.DiskBytes(thread)
	}
	return start, true
}
