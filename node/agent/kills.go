package agent

import (
	"context"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/chores"
)

// collectKills returns the services' kills within health.PressureSpan, and makes an event of each new one.
func (a *Agent) collectKills(ctx context.Context) (recent []health.Kill) {
	kills, err := a.cfg.Keeper.Kills(ctx)
	if err != nil {
		a.cfg.Log.Debug("cannot ask the keeper process which processes were killed for lack of memory", "err", err)
	}
	for _, k := range slices.Backward(kills) {
		if k.New {
			a.cfg.Emit(api.Event{Kind: chores.KillEvent, System: k.Victim.System, Service: k.Victim.Service, Message: k.String()})
		}
		if k.Age <= health.PressureSpan {
			recent = append(recent, health.Kill{Age: k.Age, Victim: consumerOf(k.Victim), Processes: k.Processes, Limit: k.Limit, Largest: consumerOf(k.Largest)})
		}
	}
	return recent
}

func consumerOf(c keeper.Consumer) health.Consumer {
	switch {
	case c == keeper.Consumer{}:
		return health.Consumer{}
	case c.ID == "":
		return health.Consumer{Work: health.ForeignWork, Memory: c.Memory}
	}
	return health.Consumer{Work: health.ServiceWork, System: c.System, Service: c.Service, Memory: c.Memory}
}
