package shortage

import (
	"cmp"
	"slices"
)

// Service is the memory use of one running service instance.
type Service struct {
	ID             string
	Use            int64 // the memory use in bytes, including swapped pages and tmpfs files
	LargestProcess int64
	Reserved       int64
	Unswappable    int64 // the service's memory limit, because a service with a limit gets no swap
	Database       bool
}

// databaseExcessDivisor divides a database's memory use above its reservation, so that it is killed only if it dwarfs all other services.
const databaseExcessDivisor = 8

func (s Service) memoryAboveReservation() int64 { return s.Use - s.Reserved }

func (s Service) excessDivisor() int64 {
	if s.Database {
		return databaseExcessDivisor
	}
	return 1
}

func (s Service) weightedExcessMemory() int64 {
	if s.memoryAboveReservation() > 0 {
		return s.memoryAboveReservation() / s.excessDivisor()
	}
	return s.memoryAboveReservation()
}

// Largest returns the service whose memory use most exceeds its reservation, or the zero Service if there are no services.
func Largest(all []Service) Service {
	if len(all) == 0 {
		return Service{}
	}
	return slices.MaxFunc(all, func(a, b Service) int {
		return cmp.Or(cmp.Compare(a.weightedExcessMemory(), b.weightedExcessMemory()), cmp.Compare(a.ID, b.ID))
	})
}

// Remedy says what to kill to end a lasting memory stall. It may be nothing.
type Remedy struct {
	Chores  bool
	Service string // the ID of the service to kill
}

// RemedyFor chooses what to kill, background tasks first. It spares a service that did not cause the shortage, or that would free too little.
func RemedyFor(m Machine, before Baseline, all []Service) Remedy {
	if m.Chores.Total() > m.Reserve()/8 {
		return Remedy{Chores: true}
	}
	culprit := Largest(all)
	if !m.IsShort() || before.BlamesOutside(m) || culprit.memoryAboveReservation() < m.Reserve()/2 {
		return Remedy{}
	}
	return Remedy{Service: culprit.ID}
}

// Protection returns how much of a service's memory the kernel should reclaim only as a last resort (memory.low).
func (m Machine) Protection(s Service) int64 {
	claim := s.Reserved
	if s.Database && claim == 0 {
		claim = m.Ceiling / 2
	}
	return min(claim, s.Use+m.Reserve()/4) // an unused reservation must not fill up with cached files
}

// OOM scores. The kernel kills the process with the highest sum of its score and its size, in thousandths of memory and swap.
const (
	OwnScore   = -500 // the OOM score of Isonomia's own processes, as in the systemd unit
	ChoreScore = 1000

	maxServiceOOMScore       = 900
	minScoreAboveKeeper      = 100 // a service's OOM score is at least this much above that of the keeper (process supervisor)
	maxReservationScoreBonus = 100 // the most by which an unused memory reservation lowers a service's OOM score
)

// Scores are values of oom_score_adj.
type Scores struct {
	New  int            // the OOM score of a service that has just started
	ByID map[string]int // the OOM score for all processes of each service, by Service.ID
}

// Rank returns OOM scores that make each service's largest process look as large to the kernel as the service's weighted excess memory. Later growth
// of a process adds to that by itself. own is the keeper's score, below which it may not be allowed to set others.
func Rank(m Machine, before Baseline, all []Service, own int) Scores {
	lowest := min(own+minScoreAboveKeeper, ChoreScore)
	thousandth := max((m.Ceiling+m.Swap)/1000, 1)
	correction := func(s Service) int {
		return int(max(s.weightedExcessMemory()/thousandth, -maxReservationScoreBonus) - s.LargestProcess/thousandth)
	}
	base := max(lowest, 0)
	for _, s := range all {
		base = max(base, lowest-correction(s))
	}
	highest := max(maxServiceOOMScore, lowest)
	if before.BlamesOutside(m) {
		highest = lowest
	}
	scores := Scores{New: min(base, highest), ByID: map[string]int{}}
	for _, s := range all {
		scores.ByID[s.ID] = min(base+correction(s), highest)
	}
	return scores
}
