package agent

import (
	"context"
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// reloadInstanceSettings gives an active instance its new settings, and reports the result. If its process is gone, it is started with the new settings, which may be
// what it needs to run again.
func (a *Agent) reloadInstanceSettings(ctx context.Context, s *state.State, r state.Instance) {
	hooks := []hook{{"read secrets", a.instances.readSecrets}}
	if !a.own.process(r.Key).Running {
		hooks = append(append(hooks, hook{"check", a.instances.check}), a.startHooks()...)
	}
	report := state.Report{Instance: r.Key, Phase: state.Reloaded, Claim: r.Claim, Generation: r.Reloading.Generation}
	switch err := a.runHooks(ctx, append(hooks, hook{"reload", a.instances.reloadSettings}), s, r); {
	case err == nil:
		a.cfg.emit("reloaded", r.InstanceSpec, "the service now uses the settings of generation %d", report.Generation)
	case ctx.Err() != nil || !a.mayRun(r):
		return // the reload was cancelled or the instance may no longer run, so the settings are not at fault
	default:
		report.Reason = a.instances.withoutSecrets(s, r.InstanceSpec, err.Error())
		a.cfg.emit("reload-failed", r.InstanceSpec, "%s", report.Reason)
	}
	a.report(ctx, r, report)
}

func (i *instances) reloadSettings(ctx context.Context, s *state.State, r state.Instance) error {
	m, able := modulesWith[activate.Reloader](i.modules)[r.Spec.Type]
	if !able {
		return fmt.Errorf("type %q: services of this type cannot reload settings", r.Spec.Type)
	}
	return i.runOnPrimaryData(r.InstanceSpec, func() error { return m.Reload(ctx, i.of(s, r.InstanceSpec, r.Claim)) })
}
