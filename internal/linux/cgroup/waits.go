package cgroup

import (
	"bytes"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// Extent says how many tasks of a group wait during a stall.
type Extent string

// The lines of a pressure file.
const (
	Some Extent = "some"
	Full Extent = "full"
)

// Stall returns for how long a group of version 2 has waited for "cpu", "memory" or "io". procfs reads only the machine's files.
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

// Throttling is how a group's own quota has held it back.
type Throttling struct {
	Time               time.Duration // summed over all processors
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
