package keeper

import (
	"cmp"
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/shortage"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	memoryCheckInterval = time.Second
	oomRankInterval     = 10 * time.Second // interval for updating memory protections, and the OOM ranking on a machine that is half full
	// oomRerankSteps divides the memory ceiling into steps. Services are ranked again when their total use has changed by one step.
	oomRerankSteps = 32
	// The keeper checks memory again before a leak of this many bytes a second could fill the machine, but at most every minCheckInterval.
	fastestLeakBytesPerSecond = 1 << 30
	minCheckInterval          = 50 * time.Millisecond
)

type memoryBudget struct {
	*confine.Budget // nil if the keeper cannot set limits, and only records OOM kills

	hasUnranked atomic.Bool // a service has started since the last ranking

	mu   sync.Mutex // guards last
	last memoryMeasurement
}

// memoryMeasurement is a measurement of the machine's memory, with the latest OOM ranking of its services.
type memoryMeasurement struct {
	machine  shortage.Machine
	baseline shortage.Baseline
	services []shortage.Service
	newScore int
}

func (b *memoryBudget) lastMeasurement() memoryMeasurement {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

func (b *memoryBudget) storeMeasurement(s memoryMeasurement) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = s
}

// open sets up the memory cgroups. It must be called before any service process is started or adopted.
func (b *memoryBudget) open(groups *confine.Tree) {
	if b.Budget = groups.OpenBudget(); b.Budget != nil {
		confine.SetScore(os.Getpid(), min(confine.Score(), shortage.OwnScore))
	}
}

// oomScoreForNewStart returns the oom_score_adj for a newly started service. The keeper's own may be lower, so that it is killed last.
func (b *memoryBudget) oomScoreForNewStart() int {
	return max(b.lastMeasurement().newScore, confine.Score(), 0)
}

type memoryBudgetLoop struct {
	memoryMeasurement
	k *keeper

	looked, ranked, protected time.Time
	rankedUse                 int64 // memory use of all services at the last ranking
	rankedCeiling             int64
	protection                int64            // sum of all services' memory protections
	kills                     int64            // the machine's OOM kill counter
	caps                      map[string]int64 // see shortage.Caps

	stall, backgroundTaskStall shortage.Stall
	lastStallFreeAt            time.Time                 // the last time at which there was no stall
	waits                      map[string]shortage.Waits // the memory stall counters of each program run, by its id; recorded only while the machine is short of memory
	backgroundTaskWaits        shortage.Waits
}

// enforceMemoryBudget records OOM kills, updates memory limits, protections and OOM scores, and resolves lasting memory stalls.
func (k *keeper) enforceMemoryBudget(ctx context.Context) {
	l := &memoryBudgetLoop{k: k}
	if k.budget.Budget != nil {
		defer k.budget.Close()
	}
	for ctx.Err() == nil {
		wait.For(ctx, l.runIteration())
	}
}

// runIteration runs one iteration, and returns the delay until the next. Most iterations read only the services' total memory use.
func (l *memoryBudgetLoop) runIteration() time.Duration {
	b := &l.k.budget
	if b.Budget == nil {
		l.recordOOMKills()
		return memoryCheckInterval
	}
	change := b.Services().Total() - l.rankedUse
	changed := max(change, -change) >= l.machine.Ceiling/oomRerankSteps
	if changed || time.Since(l.looked) >= memoryCheckInterval {
		l.recordOOMKills() // do this first, while the last memory measurement still includes the killed processes
		l.checkMemory(changed)
		b.storeMeasurement(l.memoryMeasurement)
	}
	untilFull := time.Second * time.Duration(min(l.machine.UntilKill(), fastestLeakBytesPerSecond)) / fastestLeakBytesPerSecond
	if changed {
		untilFull /= 4
	}
	return max(untilFull, minCheckInterval)
}

func (l *memoryBudgetLoop) recordOOMKills() {
	if kills := confine.KillsOfMachine(); kills != l.kills {
		l.kills = kills
		for _, in := range l.k.liveInstances() {
			l.k.recordOOMKills(in)
		}
	}
}

func (l *memoryBudgetLoop) checkMemory(changed bool) {
	span := time.Since(l.looked)
	l.looked = time.Now()
	blamedOutside := l.baseline.BlamesOutside(l.machine)
	l.setMemoryLimits()
	l.baseline = l.baseline.After(l.machine, span)
	halfFull := l.machine.All.Total() > l.machine.Size/2
	if changed || l.areCapsOutdated() || blamedOutside != l.baseline.BlamesOutside(l.machine) || halfFull && time.Since(l.ranked) >= oomRankInterval {
		l.rankServicesForOOM()
	}
	if changed || time.Since(l.protected) >= oomRankInterval {
		l.protected = time.Now()
		l.k.budget.Protect(l.machine, l.protection)
	}
	l.killStalledBackgroundTasks(span)
	l.resolveMemoryStall(span)
}

// areCapsOutdated reports whether the services need other caps although their total memory use is the same.
func (l *memoryBudgetLoop) areCapsOutdated() bool {
	if !l.machine.NeedsCaps() {
		return len(l.caps) > 0
	}
	change := l.machine.Ceiling - l.rankedCeiling
	return l.k.budget.hasUnranked.Load() || max(change, -change) >= l.machine.Ceiling/oomRerankSteps
}

func (l *memoryBudgetLoop) setMemoryLimits() {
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
	if b.SetCeiling(next) == nil { // cgroup v1 refuses the limit if the services have just grown beyond it
		m.Ceiling = next
	}
	m.Ceiling = cmp.Or(m.Ceiling, m.Size)
	b.LimitChores(m.ChoreLimit())
	l.machine = m
}

// rankServicesForOOM sets each service's memory protection, cap and OOM score, which tell the kernel what to reclaim and kill first.
func (l *memoryBudgetLoop) rankServicesForOOM() {
	l.k.budget.hasUnranked.Store(false)
	live := l.k.liveInstances()
	l.ranked = time.Now()
	l.rankedUse, l.rankedCeiling = l.machine.Services.Total(), l.machine.Ceiling
	l.services = consumers(live)
	scores := shortage.Rank(l.machine, l.baseline, l.services, confine.Score())
	l.newScore = scores.New
	l.protection = 0
	l.caps = shortage.Caps(l.machine, l.services, l.caps)
	for i, in := range live {
		in.group.Cap(l.caps[in.spec.ID])
		protection := l.machine.Protection(l.services[i])
		in.group.Protect(protection)
		l.protection += protection
		for _, pid := range in.family.pids() {
			confine.SetScore(pid, scores.ByID[in.spec.ID])
		}
	}
}

func (l *memoryBudgetLoop) killStalledBackgroundTasks(span time.Duration) {
	if !l.machine.ChoresAreShort() {
		l.backgroundTaskStall = 0
		l.backgroundTaskWaits = shortage.Waits{}
		return
	}
	total := l.k.budget.ChoreWaits()
	l.backgroundTaskStall = l.backgroundTaskStall.After(l.machine, span, total.Since(cmp.Or(l.backgroundTaskWaits, total), l.machine))
	l.backgroundTaskWaits = total
	if l.backgroundTaskStall.IsLasting(l.machine) {
		l.k.budget.EndChores()
	}
}

func (l *memoryBudgetLoop) resolveMemoryStall(span time.Duration) {
	if l.stall == 0 {
		l.lastStallFreeAt = time.Now()
	}
	waited := l.longestMemoryWait()
	if l.machine.IsShort() && l.k.kills.hasMachineOOMWithin(memoryCheckInterval) { // count an OOM kill as a stall, because a container may fork as fast as the kernel kills
		waited = span
	}
	if l.stall = l.stall.After(l.machine, span, waited); !l.stall.IsLasting(l.machine) {
		return
	}
	l.stall = 0
	live := l.k.liveInstances()
	// Dirty pages that wait for a blocked mirror (replicated disk) cannot be freed, which stalls every service. Killing a service would not help.
	if slices.ContainsFunc(live, func(in *instance) bool { return l.k.wereMirrorWritesBlocked(in, time.Since(l.lastStallFreeAt)) }) {
		return
	}
	all := consumers(live)
	l.setMemoryLimits() // measure again: if the kernel has just killed the culprit, the next largest service must not be killed too
	remedy := shortage.RemedyFor(l.machine, l.baseline, all)
	if remedy.Chores {
		l.k.budget.EndChores()
	}
	for _, in := range live {
		if in.spec.ID == remedy.Service {
			l.k.killForMemoryStall(in)
		}
	}
}

// longestMemoryWait returns the longest time that any process group has waited for memory since the last check.
func (l *memoryBudgetLoop) longestMemoryWait() (longest time.Duration) {
	before := l.waits
	l.waits = nil
	if !l.machine.IsShort() {
		return 0
	}
	l.waits = map[string]shortage.Waits{}
	for _, in := range l.k.liveInstances() {
		now, atLimit := in.group.MemoryWaits()
		l.waits[in.spec.ID] = now
		if last, known := before[in.spec.ID]; known && !atLimit {
			longest = max(longest, now.Since(last, l.machine))
		}
	}
	return longest
}
