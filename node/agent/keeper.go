package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// watchKeeper wakes the agent loop whenever a process starts or ends. When the keeper itself died, its services died
// with it: another is started and the agent loop starts what is missing.
func (a *Agent) watchKeeper(ctx context.Context) {
	changed := func() {
		for _, m := range a.modules {
			if m.underKeeper {
				m.changed()
			}
		}
	}
	go a.renewKeeper(ctx)
	for ctx.Err() == nil {
		changed()
		a.wake()
		life := a.host.keeper.Boot()
		err := a.host.keeper.Watch(ctx, "", func(st keeper.Status) bool {
			changed()
			if st.Killed {
				a.collectOOMKills(ctx)
			}
			if st.Woken && st.State == keeper.Running {
				a.wakeLater(keeper.HeadStart - st.Age)
			} else {
				a.wake()
			}
			return true
		})
		if ctx.Err() != nil {
			return
		}
		if same, _ := a.host.keeper.Lives(ctx, life); same {
			continue // it runs another program now, or its connection broke
		}
		a.lease.set(0) // the next one knows of none
		a.cfg.Log.Warn("the keeper process, which supervises services, has exited; starting a new one", "err", err)
		a.cfg.Emit(api.Event{Kind: "keeper", Message: "the keeper died (the process that supervises this node's services), and the services with it; starting them again"})
		if err := a.cfg.StartKeeper(ctx); err != nil {
			a.cfg.Log.Error("cannot start the keeper process, which supervises services; will try again", "err", err)
			wait.For(ctx, time.Second)
		}
	}
}

// renewEvery is the longest pause before a keeper is asked again that was busy.
const renewEvery = time.Minute

// renewKeeper upgrades a keeper of another release to this program, in place. Its services keep running.
func (a *Agent) renewKeeper(ctx context.Context) {
	for pause := time.Second; ctx.Err() == nil && a.host.keeper.Outdated(a.cfg.Program); pause = min(2*pause, renewEvery) {
		err := a.cfg.Keeper.Replace(ctx, a.cfg.Program)
		switch {
		case err == nil:
			a.addresses.keeperRenewed()
			if routes, listens := a.cfg.Routes.(keeperUpgradeListener); listens {
				routes.KeeperRenewed()
			}
			a.wake()
			a.cfg.Log.Info("the keeper process, which supervises services, now runs this release")
			a.cfg.Emit(api.Event{Kind: "keeper", Message: "the keeper process, which supervises services, now runs this release; the services kept running"})
			return
		case ctx.Err() == nil:
			a.cfg.Log.Info("the keeper process is not upgraded yet", "reason", err)
		}
		wait.For(ctx, pause)
	}
}
