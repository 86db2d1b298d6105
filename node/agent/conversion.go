package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// This file brings the data of a volume to an image with replicas, and back. model/state/conversion.go says when.

// conversionSource returns the component on this node with whose data r begins, if there is one.
func (i *instances) conversionSource(s *state.State, r state.InstanceSpec) (_ data.Target, converts bool, err error) {
	component := s.ConversionSource(r)
	if component == "" || s.Custody.At(component).Node != i.cfg.Node {
		return data.Target{}, false, nil
	}
	from := state.InstanceSpec{Node: r.Node, Managed: true, Spec: state.Spec{UID: r.Spec.UID}}
	from.System, from.Service, from.Container = state.SplitCustodyKey(component)
	from.Spec.Type = from.Container
	t, err := i.target(from, i.of(s, from, 0))
	return t, err == nil, err
}

// checkConversion refuses data that r could not take. It saves a volume, whose own snapshots end here.
func (a *Agent) checkConversion(ctx context.Context, s *state.State, r state.Instance) error {
	from, converts, err := a.instances.conversionSource(s, r.InstanceSpec)
	if !converts {
		return err
	}
	to, err := a.instances.target(r.InstanceSpec, a.instances.of(s, r.InstanceSpec, 0))
	if err == nil {
		err = data.CheckConversion(ctx, from, to)
	}
	if err != nil {
		return stays{fmt.Errorf("it cannot take the data of %s: %w", from.Spec.Service, err)}
	}
	if volume, active := reconcile.ActiveOn(s, a.cfg.Node, r.System, from.Spec.Service, types.Volume); active && !s.Policy(r.System, r.Service).NotAtUpgrade {
		return a.saveVolumeAhead(ctx, volume, s.Systems.At(r.System).Generation)
	}
	return nil
}

// convert gives r a copy of the data that another component has for it.
func (i *instances) convert(ctx context.Context, s *state.State, r state.Instance) error {
	if s.ConversionSource(r.InstanceSpec) == "" {
		return nil
	}
	s, err := i.cfg.Replica.Read(ctx) // by an old State, it would overwrite data that have been used since
	if err != nil || s.ConversionSource(r.InstanceSpec) == "" {
		return err
	}
	from, converts, err := i.conversionSource(s, r.InstanceSpec)
	if !converts {
		return cmp.Or(err, errors.New("its data have gone to another node"))
	}
	to, err := i.target(r.InstanceSpec, i.of(s, r.InstanceSpec, r.Claim))
	if err != nil {
		return err
	}
	i.cfg.emit("converting", r.InstanceSpec, "copying the data of %s", from.Spec.Service)
	if err := cmp.Or(i.stopStandby(ctx, r.InstanceSpec), i.stop(ctx, to.Instance)); err != nil { // an earlier attempt may have opened its copy
		return err
	}
	if err := i.asPrimary(r.InstanceSpec, func() error { return i.cfg.States.Convert(ctx, from, to) }); err != nil {
		return fmt.Errorf("take the data of %s: %w", from.Spec.Service, err)
	}
	return nil
}
