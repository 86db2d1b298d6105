package usage

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

type datedPressure struct {
	health.Pressure
	heard time.Time // from which the ages of kills count
}

func pressureOf(l *ledger, h *history) *datedPressure {
	p := health.Pressure{Cores: l.machine.cores.Amount, Memory: int64(l.machine.memory.Amount), Stalls: h.stalls(), Kills: l.kills}
	minute := h.lastMinute()
	swapped := map[subject]int64{} // most of a leak ends up there
	for _, st := range l.starts {
		if st.seen.Equal(l.heard) {
			swapped[Service{st.System, st.Service}.subject()] += st.Swapped
		}
	}
	for _, who := range minute.sorted() {
		rates := minute.rates(who)
		if !isConsumer(who, &rates) {
			continue
		}
		latest := l.last.rates(who)
		if l.unbroken == 0 { // a starved keeper may not answer
			latest = rates
		}
		p.Consumers = append(p.Consumers, health.Consumer{Work: who.work, System: who.System, Service: who.Name,
			CPU: rates.orZero(cpu), Memory: int64(latest.orZero(memory)) + swapped[who], Disk: rates.orZero(diskIO)})
	}
	return &datedPressure{p, l.heard}
}

// Pressure returns the node's last minutes, as of the last measurement. It never waits.
func (m *Meter) Pressure() health.Pressure {
	last := m.pressure.Load()
	if last == nil {
		return health.Pressure{}
	}
	p := health.Pressure{Cores: last.Cores, Memory: last.Memory, Stalls: slices.Clone(last.Stalls), Consumers: slices.Clone(last.Consumers)}
	for _, k := range last.Kills {
		k.Age += time.Since(last.heard)
		if k.Age <= health.PressureSpan {
			p.Kills = append(p.Kills, k)
		}
	}
	return p
}
