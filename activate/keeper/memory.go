package keeper

import (
	"os"
	"strconv"
	"strings"
)

// memory returns the anonymous memory of a start's processes in bytes, resident or swapped out. A leak makes it grow.
func (in *instance) memory() (bytes int64) {
	for _, pid := range in.family.pids() {
		status, _ := os.ReadFile(procPath(pid, "status")) // gone meanwhile: it has none
		for line := range strings.Lines(string(status)) {
			f := strings.Fields(line)
			if len(f) == 3 && (f[0] == "RssAnon:" || f[0] == "VmSwap:") {
				kb, _ := strconv.ParseInt(f[1], 10, 64)
				bytes += kb << 10
			}
		}
	}
	return bytes
}
