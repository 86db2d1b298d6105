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

// ownStarts measures Isonomia's own processes: the given ones, the agent, and its helper programs, such as a dump.
func ownStarts(others []int) (starts []Start) {
	for _, pid := range slices.Concat(others, agentFamily(others)) {
		if start, ok := readProcess(pid); ok {
			starts = append(starts, start)
		}
	}
	return starts
}

// agentFamily leaves out descendants with control groups of their own, by which they are measured.
func agentFamily(except []int) []int {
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
	dirs, _ := filepath.Glob(processDir(pid) + "/task/*") // the pattern is valid
	return dirs
}

// readProcess leaves out what a process has inherited from its children: the keeper's are services.
func readProcess(pid int) (Start, bool) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return Start{}, false
	}
	stat, err := process.Stat()
	if err != nil {
		return Start{}, false
	}
	start := Start{ID: fmt.Sprint(pid, "@", stat.Starttime), Work: health.OwnWork, CPU: time.Duration(stat.UTime+stat.STime) * procfile.Tick}
	if kib := sumOf(processDir(pid)+"/status", "RssAnon:", "RssShmem:"); kib > 0 {
		start.Memory = int64(kib) << 10
	}
	for _, thread := range threadsOf(pid) {
		start.IO += procfile.DiskBytes(thread)
	}
	return start, true
}
