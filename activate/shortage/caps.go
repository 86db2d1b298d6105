package shortage

import "sort"

// OOM scores alone cannot protect a reservation. They are set after a measurement, which a sudden growth outruns, and their range is too narrow if a
// protected process has most of the memory. So on a nearly full machine each service gets a temporary memory limit, its cap. A service that grows
// then reaches its cap before all reach the ceiling, and the kernel chooses among that service's processes alone.

// Caps returns the cap of each service, by Service.ID, given the caps that are in force. It returns none if no reservation needs protection.
//
// A cap lets its service grow until the machine is nearly full, and the service has become the one that exceeds its reservation the most.
func Caps(m Machine, all []Service, before map[string]int64) map[string]int64 {
	var reserved int64
	for _, s := range all {
		reserved += min(s.Use, s.Reserved)
	}
	if reserved == 0 || !m.NeedsCaps() {
		return nil
	}
	shared := m.Ceiling - m.Reserve()/2 - reserved // the margin is for services that grow at the same time
	caps := make(map[string]int64, len(all))
	for i, s := range all {
		limit := s.Reserved + max(largestFairExcess(all, i, shared), m.Reserve()/2) // killing a service with less would free too little
		// A cap stays above the present use, which the kernel would otherwise refuse or kill for. Growth does not raise it.
		inUse := s.Use + m.Reserve()/8
		if last, capped := before[s.ID]; capped {
			inUse = min(inUse, last)
		}
		caps[s.ID] = max(limit, inUse)
	}
	return caps
}

// NeedsCaps reports whether the machine is so full that services could fill it between two measurements.
func (m Machine) NeedsCaps() bool { return !m.canSwap() && m.UntilKill() < 4*m.Reserve() }

// largestFairExcess returns by how much all[i] may exceed its reservation, if all services share that many bytes above their reservations. Of the
// others, only as much memory counts as would not make them the culprit instead.
func largestFairExcess(all []Service, i int, shared int64) int64 {
	const step = 1 << 20
	isTooMuch := func(steps int) bool {
		excess := int64(steps) * step
		total, weighted := excess, excess/all[i].excessDivisor()
		for j, other := range all {
			if j != i {
				total += min(max(other.memoryAboveReservation(), 0), weighted*other.excessDivisor())
			}
		}
		return total > shared
	}
	return int64(sort.Search(int(max(shared, 0)/step)+1, isTooMuch)-1) * step
}
