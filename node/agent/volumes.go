package agent

import (
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// tellCutOff emits an event for each directory that a start has set aside.
func (i *instances) tellCutOff(r state.InstanceSpec, in activate.Instance, known []string) {
	for _, dir := range process.CutOff(in) {
		if !slices.Contains(known, dir) {
			i.cfg.emit("volume-reset", r, "the service's first start was interrupted, so its volume was initialised again; the files from that start are in %s", dir)
		}
	}
}

// mayArm undoes cannotArm, whose reason may have been a new volume.
func (o *own) mayArm(inst string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.armless, inst)
}

// followsLoneWriter reports whether a rollback brings back an instance with a writable mount beside one that expects to
// be alone there. Earlier releases composed such instances to start first.
func followsLoneWriter(s *state.State, r state.InstanceSpec) bool {
	g, _ := s.Generation(r.System, s.Systems.At(r.System).Generation)
	return g.Kind != state.KindDeploy && len(r.Spec.Launch.Writes()) > 0 && slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), state.Instance.WritesAlone)
}
