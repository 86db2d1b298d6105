package confine

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
)

// AvailableMemory returns the most bytes that this process could allocate: the machine's available memory, capped by its cgroups' limits. A limit
// that cannot be read is ignored.
func AvailableMemory() int64 {
	available := int64(math.MaxInt64)
	if kib, ok := readNumberAfterLabel("/proc/meminfo", "MemAvailable:"); ok {
		available = kib << 10
	}
	for controller, file := range map[string]string{"": "memory.max", "memory": "memory.limit_in_bytes"} {
		for dir, err := cgroup.Locate("self", controller); err == nil && dir != "/"; dir = filepath.Dir(dir) {
			if limit, ok := readNumberAfterLabel(filepath.Join(dir, file), ""); ok {
				available = min(available, limit)
			}
		}
	}
	return available
}

func readNumberAfterLabel(path, label string) (n int64, ok bool) {
	text, _ := os.ReadFile(path)
	_, rest, _ := strings.Cut(string(text), label)
	_, err := fmt.Sscan(rest, &n)
	return n, err == nil
}
