// Package chores runs background tasks (builds, verifications and restore drills) in the memory that a node's services leave free.
package chores

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// KillEvent is the event kind for an out-of-memory kill of a background task or a service's process.
const KillEvent = "out-of-memory"

// CPU weights, relative to 100 for all services together. Builds get more, because a user waits for them.
const (
	buildCPUWeight       = 100
	testRestoreCPUWeight = 10
)

// Set tracks the background tasks that run on a node. A nil Set runs them without limits.
type Set struct {
	dir  string
	emit func(api.Event)

	mu      sync.Mutex // guards the fields below
	running []*backgroundTask
	killed  []*backgroundTask // tasks that were killed for lack of memory, the newest first
}

type backgroundTask struct {
	health.Consumer
	id       string
	groups   *confine.Chore
	killedAt time.Time
}

// Open returns the Set for the node with this data directory, and cleans up the cgroups of an earlier agent.
func Open(dir string, emit func(api.Event)) *Set {
	confine.EndCommands()
	confine.RemoveChores(keeper.Groups(dir))
	return &Set{dir: dir, emit: emit}
}

// MemoryError reports that a background task failed because a process was killed for lack of memory. The task's input may be fine.
type MemoryError struct {
	Work health.Work
	Had  int64 // peak memory in bytes, or 0 if unknown
}

func (e *MemoryError) Error() string {
	if e.Had == 0 {
		return fmt.Sprintf("the %s was killed because the machine ran out of free memory", e.Work)
	}
	return fmt.Sprintf("the %s was killed at %d MiB, because the machine ran out of free memory", e.Work, e.Had>>20)
}

// Run calls work with a context whose programs run as a new background task. It returns nil unless work has failed for lack of memory.
func (s *Set) Run(ctx context.Context, whose health.Consumer, work func(context.Context) (ok bool)) *MemoryError {
	c := s.startTask(whose)
	if c == nil {
		work(ctx)
		return nil
	}
	defer s.finishTask(c)
	if work(runner.InChore(ctx, c.groups)) || !c.groups.LackedMemory() {
		return nil
	}
	lack := &MemoryError{Work: c.Work, Had: c.groups.Peak()}
	s.emit(api.Event{Kind: KillEvent, System: c.System, Service: c.Service, Message: lack.Error()})
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Memory = lack.Had
	c.killedAt = time.Now()
	s.killed = slices.Insert(s.killed, 0, c)
	return lack
}

func (s *Set) startTask(whose health.Consumer) *backgroundTask {
	if s == nil {
		return nil
	}
	c := &backgroundTask{Consumer: whose, id: rand.Text(), groups: confine.NewChore(keeper.Groups(s.dir))}
	if c.groups == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = append(s.running, c)
	c.groups.SetWeight(s.cpuWeight())
	return c
}

func (s *Set) finishTask(c *backgroundTask) {
	defer c.groups.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = slices.DeleteFunc(s.running, func(other *backgroundTask) bool { return other == c })
	c.groups.SetWeight(s.cpuWeight())
}

// cpuWeight returns the CPU weight for all running tasks together. Called with mu held.
func (s *Set) cpuWeight() int64 {
	if slices.ContainsFunc(s.running, func(c *backgroundTask) bool { return c.Work == health.BuildWork }) {
		return buildCPUWeight
	}
	return testRestoreCPUWeight
}

// Usage is the resource use of a running background task.
type Usage struct {
	health.Consumer
	ID      string
	CPUTime time.Duration
	IO      int64 // bytes of disk I/O
}

// Measure returns the running background tasks, and those that were killed within health.PressureSpan.
func (s *Set) Measure() (running []Usage, kills []health.Kill) {
	if s == nil {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.running {
		u := Usage{Consumer: c.Consumer, ID: c.id, IO: c.groups.DiskBytes()}
		u.CPUTime, u.Memory = c.groups.Usage()
		running = append(running, u)
	}
	s.killed = slices.DeleteFunc(s.killed, func(c *backgroundTask) bool { return time.Since(c.killedAt) > health.PressureSpan })
	for _, c := range s.killed {
		kills = append(kills, health.Kill{Age: time.Since(c.killedAt), Victim: c.Consumer, Largest: c.Consumer})
	}
	return running, kills
}
