package agent

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// cp reaches the files of a container without a program through a temporary instance that mounts the container's writable layer. Two overlays on one
// layer would damage it. So such instances take turns, none starts beside the container's program, and a start of the container ends them.

// layerName names an instance's writable layer among the data that one-off commands write.
func layerName(r state.InstanceSpec) string { return "the container " + r.Label() }

// RunInStoppedContainer is like RunOneOff, but the temporary instance also has the files that r's container has written outside its volumes.
func (a *Agent) RunInStoppedContainer(ctx context.Context, r state.Instance, run func(context.Context, process.OneOff) (int, error)) (code int, err error) {
	name := diff.LayerDirName(r.InstanceSpec)
	switch {
	case name == "":
		return a.runOneOff(ctx, r, "", OneOffCommand{Run: run})
	case r.OnDemand != nil && !r.IsJob() && r.Halted == "": // the keeper may wake it at any moment
		return 0, &api.Error{Code: api.CodeConflict, Where: r.Service, Message: r.Service + " is sleeping", Hint: "Connect to the service to wake it, or stop it: isonomia stop " + r.Service}
	}
	defer a.instances.layers.borrowed.Lock(name)()
	return a.runOneOff(ctx, r, filepath.Join(a.instances.dir.writableLayersDir(), name), OneOffCommand{Run: run})
}

// checkLayerUnused fails if a program runs on the writable layer of r.
func (i *instances) checkLayerUnused(ctx context.Context, r state.Instance) error {
	for _, other := range i.cfg.Replica.State().ServiceInstances(r.System, r.Service) {
		if other.Node != r.Node || other.LastingLayer() != r.LastingLayer() || other.Index != r.Index {
			continue
		}
		if _, _, err := i.mainProcess(ctx, other); err == nil || other.Job && other.Phase.Alive() {
			return &api.Error{Code: api.CodeConflict, Where: r.Service, Message: r.Service + " is starting or stopping", Hint: "Try again in a moment."}
		} else if !errors.Is(err, activate.ErrNotRunning) {
			return err
		}
	}
	return nil
}
