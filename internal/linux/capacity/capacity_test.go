package capacity

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func groupWith(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, text := range files {
		testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600))
	}
	return dir
}

func TestLowestLimitCounts(t *testing.T) {
	version1 := func(memory, quota string) string {
		return groupWith(t, map[string]string{"memory.stat": "rss 1\nhierarchical_memory_limit " + memory, "cpu.cfs_quota_us": quota, "cpu.cfs_period_us": "100000"})
	}
	version2 := func(memory, quota string) string {
		return groupWith(t, map[string]string{"memory.max": memory, "cpu.max": quota + " 100000"})
	}
	for _, g := range []Groups{
		{version1("4096", "-1"), version1("4096", "25000"), version1("8192", "50000"), version1("9223372036854771712", "-1")},
		{version2("max", "max"), version2("4096", "25000"), version2("8192", "50000"), version2("max", "900000000")},
	} {
		if memory, cores := g.Memory(), g.Cores(); memory != (Limit{4096, g[1]}) || cores != (Limit{0.25, g[1]}) {
			t.Errorf("%v has the limits %v and %v", g, memory, cores)
		}
		if memory, cores := g[3:].Memory(), g[3:].Cores(); memory.Group != "" || memory.Amount < 1<<20 || cores != (Limit{Amount: float64(runtime.NumCPU())}) {
			t.Errorf("without limits there are %v and %v", memory, cores)
		}
	}
}
