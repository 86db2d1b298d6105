package agent

import (
	"context"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// hook is one action in an ordered list. The first hook that fails ends the attempt. Each may be interrupted and repeated.
type hook struct {
	name string
	run  func(context.Context, *state.State, state.Instance) error
}

// prepareHooks come before anything is stopped: a failure costs nothing yet.
func (a *Agent) prepareHooks() []hook {
	return []hook{
		{"await address", a.instances.awaitListenAddress},
		{"release ports", a.releasePorts},
		{"await deletion", a.Garbage.awaitDeletion},
		{"delete discarded data", a.Garbage.deleteDiscardedBeforeChecks},
		{"check room", a.checkRoomToReplace},
		{"check programs", a.Lacks.check},
		{"read secrets", a.instances.readSecrets},
		{"check rights", a.instances.checkRights},
		{"park files of its user id", a.instances.parkFormer},
		{"unpack image", a.instances.unpackImage},
		{"prepare mirror", a.prepareMirror},
		{"check", a.instances.check},
		{"check database", a.instances.checkDatabase},
		{"check server", a.instances.checkServerCanLoad},
		{"check conversion", a.checkVolumeDataConversion},
		{"check restore", a.checkWantedRestore},
		{"visit what it replaces", a.recordPreviousVersionResponses},
		{"save ahead", a.saveAhead},
		{"copy state", a.warm},
		{"lock what it replaces", a.Locks.lockOld},
	}
}

// startHooks come with each start, the first one and those after a death.
func (a *Agent) startHooks() []hook {
	return []hook{
		{"await address", a.instances.awaitListenAddress},
		{"await promise", a.awaitNoPromotionPromiseExpiry},
		{"await mirror", a.instances.awaitMirror},
		{"delete discarded data", a.Garbage.deleteDiscardedBeforeStart},
		{"expect writes", a.instances.expectWrites},
		{"bring its own files", a.bringOwnFiles},
		{"finish restore", a.instances.finishRestore},
		{"check disks", a.instances.checkDisksOfHostPaths},
		{"check restored files", a.instances.checkHostPathIsWhole},
		{"check state directory", a.instances.checkStateDir},
		{"read secrets", a.instances.readSecrets},
		{"check rights", a.instances.checkRights},
		{"record where its log begins", a.instances.recordLogStart},
		{"begin to send its log", a.instances.beginLogShipping},
		{"unpack image", a.instances.unpackImage},
		{"create host paths", a.instances.createHostPaths},
		{"convert", a.convertVolumeData},
		{"await logins", a.Logins.await},
		{"save what it takes over", adoption{a.instances, a.Catalogue}.save},
		{"await the owner of its network", a.awaitSharedNetworkContainer},
		{"bring the project's edits", a.prepareMountsOf},
		{"start", a.startWithPortAndProgressHints},
		{"fill with the project's files", a.fillNewMount},
	}
}

func (a *Agent) runHooks(ctx context.Context, hooks []hook, s *state.State, r state.Instance) error {
	for _, h := range hooks {
		if err := h.run(ctx, s, r); err != nil {
			a.cfg.Log.Debug("hook failed", "hook", h.name, "service", r.Service, "err", err)
			return err
		}
	}
	return nil
}

// releasePorts closes the relay's listeners on the instance's shared ports, because the instance now needs them.
func (a *Agent) releasePorts(ctx context.Context, _ *state.State, r state.Instance) error {
	a.cfg.ReleasePorts(r.InstanceSpec)
	a.addresses.arrangeOf(ctx, a.cfg.Replica.State(), r)
	return nil
}
