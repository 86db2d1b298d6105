package agent

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/chores"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
)

// Measure returns the resource counters of this node's instances. If the keeper (process supervisor) is silent, only restart counts are set.
func (a *Agent) Measure(ctx context.Context) usage.Counters {
	starts, traffic, err := a.cfg.Keeper.Measure(ctx)
	if err != nil {
		a.cfg.Log.Debug("cannot measure the resource usage of the services", "err", err)
	}
	c := usage.Counters{Measured: err == nil, Starts: make([]usage.Start, len(starts)), Traffic: make(map[int]api.Traffic, len(traffic)), Restarts: make(map[string]int, len(starts))}
	for i, m := range starts {
		_, attempt, _ := strings.Cut(m.ID, ":") // the id has the form MODULE:INSTANCE#ATTEMPT
		instance, _, _ := strings.Cut(attempt, "#")
		c.Starts[i] = usage.Start{ID: m.ID, Instance: instance, CPU: m.CPU, Memory: m.Memory, Swapped: m.Swapped, IO: m.IO, System: m.System, Service: m.Service,
			Throttled: m.Waits.Throttled, CPUStall: m.Waits.CPUStall, MemoryStall: m.Waits.MemoryStall, AtMemoryLimit: m.Waits.AtMemoryLimit}
	}
	proxy, _ := a.cfg.Keeper.Proxy(ctx) // if the keeper (process supervisor) does not answer, the proxy's usage counts as the machine's other usage
	c.Own = []int{a.cfg.Keeper.PID(), proxy.PID}
	running, killed := a.cfg.Chores.Measure()
	for _, u := range running {
		c.Starts = append(c.Starts, usage.Start{ID: u.ID, CPU: u.CPUTime, Memory: u.Memory, IO: u.IO, Work: u.Work, System: u.System, Service: u.Service})
	}
	c.Kills = append(a.collectOOMKills(ctx), killed...)
	slices.SortFunc(c.Kills, func(a, b health.Kill) int { return cmp.Compare(a.Age, b.Age) })
	for _, t := range traffic {
		c.Traffic[t.Port] = api.Traffic(t.Traffic)
	}
	for key, o := range a.own.observed(a.cfg.Replica.State()) {
		c.Restarts[key] = o.Restarts
	}
	return c
}

// InstancePorts returns the ports on which the running process of an instance listens, by name.
func (a *Agent) InstancePorts(instance string) map[string]int {
	if !a.own.process(instance).Running {
		return nil
	}
	_, ports := a.own.startOf(instance)
	return ports
}

// collectOOMKills returns the services' out-of-memory kills within health.PressureSpan, and emits an event for each new kill.
func (a *Agent) collectOOMKills(ctx context.Context) (recent []health.Kill) {
	kills, err := a.cfg.Keeper.Kills(ctx)
	if err != nil {
		a.cfg.Log.Debug("cannot ask the keeper process which processes were killed for lack of memory", "err", err)
	}
	for _, k := range slices.Backward(kills) {
		if k.New {
			a.cfg.Emit(api.Event{Kind: chores.KillEvent, System: k.Victim.System, Service: k.Victim.Service, Message: k.String()})
		}
		if k.Age <= health.PressureSpan {
			recent = append(recent, health.Kill{Age: k.Age, Victim: toHealthConsumer(k.Victim), Processes: k.Processes, Limit: k.Limit, Largest: toHealthConsumer(k.Largest)})
		}
	}
	return recent
}

func toHealthConsumer(c keeper.Consumer) health.Consumer {
	switch {
	case c == keeper.Consumer{}:
		return health.Consumer{}
	case c.ID == "":
		return health.Consumer{Work: health.ForeignWork, Memory: c.Memory}
	}
	return health.Consumer{Work: health.ServiceWork, System: c.System, Service: c.Service, Memory: c.Memory}
}
