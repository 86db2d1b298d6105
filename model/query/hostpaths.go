package query

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// HostPathMounts returns those of r's mounts of host paths that lie in a volume, as mounts of that volume.
func HostPathMounts(s *state.State, r state.InstanceSpec) (binds []state.Bind) {
	if r.Spec.Launch.Mounts == "" {
		return nil
	}
	for _, v := range WithVolumes(s, r) {
		for _, m := range rights.Mounts(r.Spec.Launch) {
			if v.Spec.HostPath != "" && m.Within(v.Spec.HostPath) {
				binds = append(binds, state.Bind{At: m.At, ReadOnly: m.ReadOnly, Shared: v.Service, Subpath: strings.TrimPrefix(m.From[len(v.Spec.HostPath):], "/")})
			}
		}
	}
	return binds
}
