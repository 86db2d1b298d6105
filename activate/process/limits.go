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

// limits returns what the processes of a service may take: what its model says that it needs. Tasks are bounded even if it says nothing, because a
// machine has few, and nobody can repair one that has none left.
func limits(in activate.Instance) confine.Limits {
	s := in.Spec
	const unit = 1000 // of Needs
	return confine.Limits{Memory: s.Needs[state.AttrMemory] / unit, CPU: s.Needs[state.AttrCores], File: s.Needs[state.AttrDisk] / unit,
		Tasks: cmp.Or(int64(s.Launch.Tasks), types.Tasks), NoCore: len(in.Secrets) > 0}
}

// privateTmp returns what a service sees as /tmp; "": the node's. One that is given a path there, such as that of a server's socket, is to find it. One
// that runs as root has to do with the whole machine. home is the node's data directory, which every service finds.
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
