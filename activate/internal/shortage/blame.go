package shortage

import (
	"cmp"
	"slices"
)

// Service is one running instance.
type Service struct {
	ID             string
	Use            int64 // swapped pages and files in memory too
	LargestProcess int64
	Reserved       int64
	Unswappable    int64 // its limit: a service with one gets no swap
	Database       bool
}

// databaseDiscount divides what a database has beyond its reservation. So it is the culprit only if it dwarfs all others.
const databaseDiscount = 8

func (s Service) excess() int64 { return s.Use - s.Reserved }

func (s Service) blame() int64 {
	if s.Database && s.excess() > 0 {
		return s.excess() / databaseDiscount
	}
	return s.excess()
}

// Largest returns the service that is furthest beyond its reservation; the zero Service if there are none.
func Largest(all []Service) Service {
	if len(all) == 0 {
		return Service{}
	}
	return slices.MaxFunc(all, func(a, b Service) int { return cmp.Or(cmp.Compare(a.blame(), b.blame()), cmp.Compare(a.ID, b.ID)) })
}

// Remedy is what ends for a lasting stall. It may be nothing.
type Remedy struct {
	Chores  bool
	Service string // its ID
}

// RemedyFor ends chores first, and no service whose end would be unjust or free next to nothing.
func RemedyFor(m Machine, before Baseline, all []Service) Remedy {
	if m.Chores.Total() > m.Reserve()/8 {
		return Remedy{Chores: true}
	}
	culprit := Largest(all)
	if !m.IsShort() || before.BlamesOutside(m) || culprit.excess() < m.Reserve()/2 {
		return Remedy{}
	}
	return Remedy{Service: culprit.ID}
}

// Protection is what the kernel takes from a service only when nobody else has anything to give.
func (m Machine) Protection(s Service) int64 {
	claim := s.Reserved
	if s.Database && claim == 0 {
		claim = m.Ceiling / 2
	}
	return min(claim, s.Use+m.Reserve()/4) // an unused reservation must not fill up with cached files
}

// The kernel kills the process with the highest sum of its score and its size, in thousandths of memory and swap.
const (
	OwnScore   = -500 // of agent, keeper and proxy, as in the unit
	ChoreScore = 1000

	maxScore         = 900
	aboveOwn         = 100 // the least lead of any service
	reservationBonus = 100 // the most that an unused reservation takes off
)

// Scores are values of oom_score_adj.
type Scores struct {
	New  int            // of a service that has just started
	ByID map[string]int // of all processes of a service
}

// Rank returns scores by which the kernel sees each service's largest process as large as the service's blame. What a process
// takes afterwards adds to that by itself. own is the keeper's score, below which it may not be allowed to go.
func Rank(m Machine, before Baseline, all []Service, own int) Scores {
	lowest := min(own+aboveOwn, ChoreScore)
	thousandth := max((m.Ceiling+m.Swap)/1000, 1)
	correction := func(s Service) int {
		return int(max(s.blame()/thousandth, -reservationBonus) - s.LargestProcess/thousandth)
	}
	base := max(lowest, 0)
	for _, s := range all {
		base = max(base, lowest-correction(s))
	}
	highest := max(maxScore, lowest)
	if before.BlamesOutside(m) {
		highest = lowest
	}
	scores := Scores{New: min(base, highest), ByID: map[string]int{}}
	for _, s := range all {
		scores.ByID[s.ID] = min(base+correction(s), highest)
	}
	return scores
}
