package cgroup

import (
	"bytes"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Extent selects a line of a cgroup's pressure (PSI) file: whether some or all of the group's tasks were stalled.
type Extent string

// The two kinds of lines in a pressure stall (PSI) file.
const (
	Some Extent = "some"
	Full Extent = "full"
)

// Stall returns how long a cgroup v2 has stalled on "cpu", "memory" or "io". The procfs library reads only the machine-wide PSI files.
func Stall(dir, resource string, extent Extent) (time.Duration, bool) {
	var buf [256]byte
	for line := range bytes.Lines(procfile.Read(buf[:], dir+"/"+resource+".pressure")) {
		if bytes.HasPrefix(line, []byte(extent)) {
			_, total, _ := bytes.Cut(bytes.TrimSpace(line), []byte("total="))
			usec, err := strconv.ParseInt(string(total), 10, 64)
			return time.Duration(usec) * time.Microsecond, err == nil
		}
	}
	return 0, false
}

// Throttling holds the counters of how much a cgroup's own CPU quota has slowed it down.
type Throttling struct {
	Time               time.Duration // how long the cgroup was throttled, summed over all processors
	Periods, Exhausted int64         // quota periods in which the group ran, and in which it used up its quota
}

// Throttled returns the CPU throttling counters of a cgroup v1 or v2.
func Throttled(dir string) (t Throttling) {
	var buf [512]byte
	stat := procfile.Read(buf[:], dir+"/cpu.stat")
	t.Periods, _ = procfile.Figure(stat, "nr_periods")
	t.Exhausted, _ = procfile.Figure(stat, "nr_throttled")
	nsec, _ := procfile.Figure(stat, "throttled_time")
	usec, _ := procfile.Figure(stat, "throttled_usec")
	t.Time = time.Duration(nsec) + time.Duration(usec)*time.Microsecond
	return t
}
