package query

import (
	"bytes"
	"encoding/json"
	"maps"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IndexVariable is the environment variable that tells an instance its index among those of its service on one node.
const IndexVariable = "ISONOMIA_INDEX"

// SameProgram reports whether two instances run the same program with the same settings. Their nodes, the numbers that the cluster chose for them,
// their timelines and their restarts do not count. An address or a number that the model passes to the program, as in a variable, does.
func SameProgram(a, b state.InstanceSpec) bool {
	encode := func(r state.InstanceSpec) []byte {
		r.Spec, r.Index = SpecWithoutCarrierSettings(r), 0
		text, _ := json.Marshal(Definition(r)) // cannot fail for plain data. Unlike reflect.DeepEqual, it takes empty for nil, as the log's encoding does
		return text
	}
	return a.Spec.Package == b.Spec.Package && bytes.Equal(encode(a), encode(b))
}

// Definition returns the parts of an instance that the user has defined. It omits what the cluster chooses, because a service that moves or comes back
// may get other values.
func Definition(r state.InstanceSpec) state.InstanceSpec {
	spec := r.Spec
	spec.Restarted, spec.Host, spec.Timeline, spec.Launch.Container.Layer = 0, "", "", ""
	spec.Launch.Logging = state.Logging{} // release cb9a0d2 ignored it, so an unchanged Compose file may bring it
	spec.UID, spec.IDs, spec.Ports = 0, nil, maps.Clone(spec.Ports)
	if r.PerNode { // a container stays the same when its service gets replicas, or loses them
		spec.Env = maps.Clone(spec.Env)
		delete(spec.Env, IndexVariable)
	}
	maps.DeleteFunc(spec.Ports, func(name string, _ int) bool { return spec.Scopes[name] != state.PortFixed })
	return state.InstanceSpec{Spec: spec, Needs: r.Needs, Index: r.Index}
}
