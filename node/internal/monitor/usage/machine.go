package usage

import (
	"bytes"
	"strconv"

	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// readMachine returns the totals of the whole machine, given the space of its disk.
func readMachine(size, free int64) figures {
	var buf [256]byte
	f := unknown
	f[cpu] = busySeconds(procfile.Read(buf[:], "/proc/stat"))
	info := procfile.Read(buf[:], "/proc/meminfo")
	total, _ := procfile.Figure(info, "MemTotal:")
	if available, ok := procfile.Figure(info, "MemAvailable:"); ok {
		f[memory] = float64((total - available) << 10)
	}
	if size > 0 {
		f[disk] = float64(size - free)
	}
	return f
}

// busySeconds reads /proc/stat, which begins: cpu user nice system idle iowait irq softirq.
func busySeconds(stat []byte) float64 {
	line, _, _ := bytes.Cut(stat, []byte("\n"))
	columns := bytes.Fields(line)
	if len(columns) < 8 {
		return nan
	}
	var ticks uint64
	for _, i := range []int{1, 2, 3, 6, 7} {
		n, err := strconv.ParseUint(string(columns[i]), 10, 64)
		if err != nil {
			return nan
		}
		ticks += n
	}
	return float64(ticks) * procfile.Tick.Seconds()
}
