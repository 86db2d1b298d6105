package process

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const needsUnit = 1000

// limits returns the resource limits of a service: the needs in its model. Tasks are always limited, because a machine
// that has run out of process ids cannot be repaired.
func limits(in activate.Instance) confine.Limits {
	s := in.Spec
	return confine.Limits{Memory: cmp.Or(s.Launch.Container.MemoryLimit, s.Needs[state.AttrMemory]/needsUnit),
		CPU: cmp.Or(s.Launch.Container.CoresLimit, s.Needs[state.AttrCores]), File: s.Needs[state.AttrDisk] / needsUnit,
		Tasks: cmp.Or(int64(s.Launch.Tasks), types.Tasks), NoCore: len(in.Secrets) > 0}
}

// privateTmp returns the directory that a service sees as /tmp; "" means the node's. By default a service shares the
// node's /tmp if its spec names a path there, such as a server's socket. A root service always does. Paths below home,
// the node's data directory, do not count: every service sees them.
func privateTmp(in activate.Instance, id identity, home string) string {
	shared := in.Spec.Launch.Tmp == state.TmpShared || id.user == nil || id.user.UID == 0
	if in.Spec.Launch.Tmp == "" {
		given := append(slices.Collect(maps.Values(in.Spec.Env)), in.Spec.Command...)
		given = append(given, workDir(in))
		if h := in.Spec.Health; h != nil {
			given = append(given, h.Command...)
		}
		for _, text := range given {
			shared = shared || strings.Contains(strings.ReplaceAll(text, home, ""), "/tmp/")
		}
	}
	if shared {
		return ""
	}
	return tempDir(in)
}
