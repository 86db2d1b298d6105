package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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

// checkConversion refuses data that r could not take.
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
	if savesSource(s, r, from) {
		_, _ = a.cfg.States.Dump(ctx, s, from, data.Running) // only to shorten saveSource
	}
	return ctx.Err()
}

// savesSource reports whether the source gets a last snapshot. A server has its archive.
func savesSource(s *state.State, r state.Instance, from data.Target) bool {
	return from.Spec.Container == types.Volume && !s.Policy(r.System, r.Service).NotAtUpgrade
}

// saveSource takes that snapshot. A failure stops nothing, since the source's files stay.
func (a *Agent) saveSource(ctx context.Context, s *state.State, from data.Target) {
	d, err := a.cfg.States.Dump(ctx, s, from, data.Ended)
	if err == nil {
		d.Snapshot.Why = "before it got replicas"
		_, _, err = a.Catalogue.Add(ctx, d.Snapshot, false)
	}
	if err != nil {
		a.cfg.emit("state-failed", from.Spec, "no last snapshot: %v", err)
	}
}

// convert gives r a copy of the data that another component has for it.
func (a *Agent) convert(ctx context.Context, s *state.State, r state.Instance) error {
	i := a.instances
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
	if err := a.giveUpOldCopy(ctx, s, r, state.Snapshot{}); err != nil {
		return err
	}
	if err := i.asPrimary(r.InstanceSpec, func() error { return i.cfg.States.Convert(ctx, from, to) }); err != nil {
		return fmt.Errorf("take the data of %s: %w", from.Spec.Service, err)
	}
	if savesSource(s, r, from) {
		a.saveSource(ctx, s, from)
	}
	return nil
}
