package usage

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

type timestampedPressure struct {
	health.Pressure
	heard time.Time // the time to which the ages of the out-of-memory kills are relative
}

func computePressure(l *usageLedger, h *recentHistory) *timestampedPressure {
	p := health.Pressure{Cores: l.machine.cores.Amount, Memory: int64(l.machine.memory.Amount), Stalls: h.recentStalls(), Kills: l.kills}
	minute := h.sumOfLastMinute()
	swapped := map[usageSubject]int64{} // swap counts as memory, because most of a leak ends up there
	for _, st := range l.starts {
		if st.seen.Equal(l.keeperAnsweredAt) {
			swapped[Service{st.System, st.Service}.subject()] += st.Swapped
		}
	}
	for _, who := range minute.sortedSubjects() {
		rates := minute.rates(who)
		if !isConsumer(who, &rates) {
			continue
		}
		latest := l.last.rates(who)
		if l.answeredInARow == 0 { // the keeper (process supervisor) has not answered, perhaps for lack of resources, so use the last minute
			latest = rates
		}
		p.Consumers = append(p.Consumers, health.Consumer{Work: who.work, System: who.System, Service: who.Name,
			CPU: rates.orZero(cpuSeconds), Memory: int64(latest.orZero(memoryBytes)) + swapped[who], Disk: rates.orZero(diskIOBytes)})
	}
	return &timestampedPressure{p, l.keeperAnsweredAt}
}

// Pressure returns the node's recent resource stalls, kills and consumers, as of the last measurement. It never blocks.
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
