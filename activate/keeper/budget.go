package keeper

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/internal/shortage"
)

const (
	budgetEvery = time.Second
	rankEvery   = 10 * time.Second // on a machine that is half full, and for the protections
	// rankSteps is into how many parts the ceiling is cut. Services are ranked anew when their use has changed by one.
	rankSteps = 32
	// The keeper looks again before a leak of fastestLeak bytes a second could fill the machine, but not within quickestLook.
	fastestLeak  = 1 << 30
	quickestLook = 50 * time.Millisecond
)

// memoryBudget is what the keeper last knew of the node's memory.
type memoryBudget struct {
	*confine.Budget // nil: it has none, and only notices kills

	mu   sync.Mutex // guards last
	last survey
}

// survey is a look at the machine, with the last ranking of its services.
type survey struct {
	machine  shortage.Machine
	baseline shortage.Baseline
	services []shortage.Service
	newScore int
}

func (b *memoryBudget) survey() survey {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

func (b *memoryBudget) publish(s survey) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = s
}

// open must be called before any start is launched or adopted.
func (b *memoryBudget) open(groups *confine.Tree) {
	if b.Budget = groups.OpenBudget(); b.Budget != nil {
		confine.SetScore(os.Getpid(), min(confine.Score(), shortage.OwnScore))
	}
}

// scoreOfNew returns the oom_score_adj of a new start. The keeper's may be lower, so that it outlives services.
func (b *memoryBudget) scoreOfNew() int { return max(b.survey().newScore, confine.Score(), 0) }

// budgetLoop is the state of keepBudget.
type budgetLoop struct {
	survey
	k *keeper

	looked, ranked, protected time.Time
	rankedUse                 int64 // of all services
	protection                int64 // their sum
	kills                     int64 // of the machine

	stall, choreStall shortage.Stall
	calm              time.Time                 // when stall was last 0
	waits             map[string]shortage.Waits // by start, while the machine is short
	choreWaits        shortage.Waits
}

// keepBudget notices kills, keeps ceiling, protections and scores up to date, and ends a lasting stall.
func (k *keeper) keepBudget(ctx context.Context) {
	l := &budgetLoop{k: k}
	if k.budget.Budget != nil {
		defer k.budget.Close()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(l.turn()):
		}
	}
}

// turn returns the time until the next. Most turns read one figure.
func (l *budgetLoop) turn() time.Duration {
	b := &l.k.budget
	if b.Budget == nil {
		l.noticeKills()
		return budgetEvery
	}
	change := b.Services().Total() - l.rankedUse
	changed := max(change, -change) >= l.machine.Ceiling/rankSteps
	if changed || time.Since(l.looked) >= budgetEvery {
		l.noticeKills() // while the survey still shows the victims
		l.look(changed)
		b.publish(l.survey)
	}
	untilFull := time.Second * time.Duration(min(l.machine.UntilKill(), fastestLeak)) / fastestLeak
	if changed {
		untilFull /= 4
	}
	return max(untilFull, quickestLook)
}

func (l *budgetLoop) noticeKills() {
	if kills := confine.KillsOfMachine(); kills != l.kills {
		l.kills = kills
		for _, in := range l.k.live() {
			l.k.noticeKills(in)
		}
	}
}

func (l *budgetLoop) look(changed bool) {
	span := time.Since(l.looked)
	l.looked = time.Now()
	blamedOutside := l.baseline.BlamesOutside(l.machine)
	l.setLimits()
	l.baseline = l.baseline.After(l.machine, span)
	halfFull := l.machine.All.Total() > l.machine.Size/2
	if changed || blamedOutside != l.baseline.BlamesOutside(l.machine) || halfFull && time.Since(l.ranked) >= rankEvery {
		l.rank()
	}
	if changed || time.Since(l.protected) >= rankEvery {
		l.protected = time.Now()
		l.k.budget.Protect(l.machine, l.protection)
	}
	l.endStalledChores(span)
	l.endStall(span)
}

func (l *budgetLoop) setLimits() {
	b := &l.k.budget
	m := b.Machine()
	m.Ceiling = l.machine.Ceiling
	m.Inherited = l.machine.Inherited
	if m.Ceiling == 0 {
		m.Inherited = m.Services.Resident
	}
	if m.Swap > 0 {
		for _, s := range l.services {
			m.Unswappable += s.Unswappable
		}
	}
	next := m.NextCeiling()
	if b.SetCeiling(next) == nil { // version 1 refuses if the services have just grown
		m.Ceiling = next
	}
	m.Ceiling = cmp.Or(m.Ceiling, m.Size)
	b.LimitChores(m.ChoreLimit())
	l.machine = m
}

// rank tells the kernel whom to take memory from, and whom to kill.
func (l *budgetLoop) rank() {
	live := l.k.live()
	l.ranked = time.Now()
	l.rankedUse = l.machine.Services.Total()
	l.services = consumers(live)
	scores := shortage.Rank(l.machine, l.baseline, l.services, confine.Score())
	l.newScore = scores.New
	l.protection = 0
	for i, in := range live {
		protection := l.machine.Protection(l.services[i])
		in.group.Protect(protection)
		l.protection += protection
		for _, pid := range in.family.pids() {
			confine.SetScore(pid, scores.ByID[in.spec.ID])
		}
	}
}

func (l *budgetLoop) endStalledChores(span time.Duration) {
	if !l.machine.ChoresAreShort() {
		l.choreStall = 0
		l.choreWaits = shortage.Waits{}
		return
	}
	total := l.k.budget.ChoreWaits()
	l.choreStall = l.choreStall.After(l.machine, span, total.Since(cmp.Or(l.choreWaits, total), l.machine))
	l.choreWaits = total
	if l.choreStall.IsLasting(l.machine) {
		l.k.budget.EndChores()
	}
}

func (l *budgetLoop) endStall(span time.Duration) {
	if l.stall == 0 {
		l.calm = time.Now()
	}
	waited := l.longestWait()
	if l.machine.IsShort() && l.k.kills.hasShortageWithin(budgetEvery) { // a container may fork as fast as the kernel kills
		waited = span
	}
	if l.stall = l.stall.After(l.machine, span, waited); !l.stall.IsLasting(l.machine) {
		return
	}
	l.stall = 0
	live := l.k.live()
	// Pages that wait for a mirror cannot be freed, which stalls every service. No kill would help.
	if slices.ContainsFunc(live, func(in *instance) bool { return l.k.wasHeld(in, time.Since(l.calm)) }) {
		return
	}
	all := consumers(live)
	l.setLimits() // if the kernel has just killed the culprit, the next largest must not end in its place
	remedy := shortage.RemedyFor(l.machine, l.baseline, all)
	if remedy.Chores {
		l.k.budget.EndChores()
	}
	for _, in := range live {
		if in.spec.ID == remedy.Service {
			l.k.endForStall(in)
		}
	}
}

// longestWait returns for how long the machine's shortage has held up any one start since the last look.
func (l *budgetLoop) longestWait() (longest time.Duration) {
	before := l.waits
	l.waits = nil
	if !l.machine.IsShort() {
		return 0
	}
	l.waits = map[string]shortage.Waits{}
	for _, in := range l.k.live() {
		now, atLimit := in.group.MemoryWaits()
		l.waits[in.spec.ID] = now
		if last, known := before[in.spec.ID]; known && !atLimit {
			longest = max(longest, now.Since(last, l.machine))
		}
	}
	return longest
}
