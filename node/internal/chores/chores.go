// Package chores runs the programs of builds, verifications and drills in the memory that a node's services leave.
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

// KillEvent is the kind of the event for each kill, also of a service's process.
const KillEvent = "out-of-memory"

// Shares of a busy processor, beside the 100 of all services. Somebody waits for a build.
const (
	buildWeight   = 100
	scratchWeight = 10
)

// Set is the chores of a node. A nil Set runs them without limits.
type Set struct {
	dir  string
	emit func(api.Event)

	mu      sync.Mutex // guards what follows
	running []*chore
	killed  []*chore // the newest first
}

type chore struct {
	health.Consumer
	id     string
	groups *confine.Chore
	ended  time.Time
}

// Open returns the chores of the node with that data directory.
func Open(dir string, emit func(api.Event)) *Set {
	confine.EndCommands()
	confine.RemoveChores(keeper.Groups(dir))
	return &Set{dir: dir, emit: emit}
}

// MemoryError says that a chore has failed after one of its processes was killed. That says nothing about its input.
type MemoryError struct {
	Work health.Work
	Had  int64 // bytes; 0: not known
}

func (e *MemoryError) Error() string {
	if e.Had == 0 {
		return fmt.Sprintf("the %s was killed because the machine ran out of free memory", e.Work)
	}
	return fmt.Sprintf("the %s was killed at %d MiB, because the machine ran out of free memory", e.Work, e.Had>>20)
}

// Run calls work with a context whose programs belong to a new chore. It returns nil unless work has failed for lack of memory.
func (s *Set) Run(ctx context.Context, whose health.Consumer, work func(context.Context) (ok bool)) *MemoryError {
	c := s.begin(whose)
	if c == nil {
		work(ctx)
		return nil
	}
	defer s.end(c)
	if work(runner.InChore(ctx, c.groups)) || !c.groups.LackedMemory() {
		return nil
	}
	lack := &MemoryError{Work: c.Work, Had: c.groups.Peak()}
	s.emit(api.Event{Kind: KillEvent, System: c.System, Service: c.Service, Message: lack.Error()})
	s.mu.Lock()
	defer s.mu.Unlock()
	c.Memory = lack.Had
	c.ended = time.Now()
	s.killed = slices.Insert(s.killed, 0, c)
	return lack
}

func (s *Set) begin(whose health.Consumer) *chore {
	if s == nil {
		return nil
	}
	c := &chore{Consumer: whose, id: rand.Text(), groups: confine.NewChore(keeper.Groups(s.dir))}
	if c.groups == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = append(s.running, c)
	c.groups.SetWeight(s.weight())
	return c
}

func (s *Set) end(c *chore) {
	defer c.groups.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = slices.DeleteFunc(s.running, func(other *chore) bool { return other == c })
	c.groups.SetWeight(s.weight())
}

// weight is called with mu held.
func (s *Set) weight() int64 {
	if slices.ContainsFunc(s.running, func(c *chore) bool { return c.Work == health.BuildWork }) {
		return buildWeight
	}
	return scratchWeight
}

// Usage is what a running chore has used.
type Usage struct {
	health.Consumer
	ID      string
	CPUTime time.Duration
	IO      int64 // bytes
}

// Measure returns the running chores, and those that were killed within health.PressureSpan.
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
	s.killed = slices.DeleteFunc(s.killed, func(c *chore) bool { return time.Since(c.ended) > health.PressureSpan })
	for _, c := range s.killed {
		kills = append(kills, health.Kill{Age: time.Since(c.ended), Victim: c.Consumer, Largest: c.Consumer})
	}
	return running, kills
}
