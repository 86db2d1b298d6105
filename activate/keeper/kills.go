package keeper

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/shortage"
)

// Kill records that one or more processes of a service were killed for lack of memory.
type Kill struct {
	Age       time.Duration `json:"age_ns"`
	Victim    Consumer      `json:"victim"`
	Processes int64         `json:"processes,omitempty"` // how many were killed; 0 if the keeper killed all of them to end a lasting stall
	Limit     int64         `json:"limit,omitempty"`     // the victim's memory limit if that caused the kill; 0 if the machine ran out of memory
	Largest   Consumer      `json:"largest,omitzero"`    // the service or other consumer that exceeded its memory reservation most at the time of the kill
	New       bool          `json:"new,omitempty"`       // true until Client.Kills has returned this kill once

	at time.Time
}

// Consumer is a user of memory: one run of a service's program or, if ID is empty, all programs that are not services.
type Consumer struct {
	ID      string `json:"id,omitempty"`
	System  string `json:"system,omitempty"`
	Service string `json:"service,omitempty"`
	Memory  int64  `json:"memory,omitempty"` // in bytes
}

// String describes the consumer for a message. It returns "" for the zero Consumer.
func (c Consumer) String() string {
	switch {
	case c == Consumer{}:
		return ""
	case c.ID == "":
		return fmt.Sprintf("programs that are not Isonomia services, with %d MiB", c.Memory>>20)
	}
	return fmt.Sprintf("%s, with %d MiB", c.name(), c.Memory>>20)
}

func (c Consumer) name() string {
	if c.Service == "" {
		return c.ID
	}
	return c.System + "/" + c.Service
}

func (k Kill) String() string {
	name := k.Victim.name()
	killed := "a process of " + name + " was killed"
	if k.Processes > 1 {
		killed = fmt.Sprintf("%d processes of %s were killed", k.Processes, name)
	}
	switch {
	case k.Processes == 0:
		return fmt.Sprintf("%s was killed because the machine stalled for lack of memory; with %d MiB in use, this service was furthest beyond its memory reservation", name, k.Victim.Memory>>20)
	case k.Limit > 0:
		return fmt.Sprintf("%s because the service needs more memory than its limit of %d MiB", killed, k.Limit>>20)
	case k.Largest == Consumer{}:
		return killed + " because the machine was out of memory"
	}
	return fmt.Sprintf("%s because the machine was out of memory (largest consumer: %v)", killed, k.Largest)
}

// Kills returns the latest kills for lack of memory, the newest first.
func (c *Client) Kills(ctx context.Context) ([]Kill, error) {
	r, err := c.call(ctx, request{Op: opKills})
	return r.Kills, err
}

const maxRecordedOOMKills = 32 // the list of recorded OOM kills must fit into one protocol frame

// oomKillLog holds the latest kills for lack of memory, the newest first.
type oomKillLog struct {
	mu    sync.Mutex
	kills []Kill
}

func (l *oomKillLog) add(k Kill) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k.New = true
	l.kills = slices.Insert(l.kills[:min(len(l.kills), maxRecordedOOMKills-1)], 0, k)
}

func (l *oomKillLog) hasMachineOOMWithin(span time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.kills, func(k Kill) bool { return k.Limit == 0 && time.Since(k.at) < span })
}

func (l *oomKillLog) reportKills() []Kill {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Clone(l.kills)
	for i := range all {
		all[i].Age = time.Since(all[i].at)
		l.kills[i].New = false
	}
	return all
}

// oomKillTracker tracks the OOM kills of one run of a program.
type oomKillTracker struct {
	mu      sync.Mutex // taken before the mutexes of keeper and instance
	counted confine.Kills
	last    *Kill
	over    bool // true once the instance's cgroup and log are being closed
}

// recordOOMKills records the instance's OOM kills since the last call, and returns its latest kill, or nil.
func (k *keeper) recordOOMKills(in *instance) *Kill {
	w := &in.kills
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.over {
		return w.last
	}
	now := in.group.Kills()
	if now.Processes <= w.counted.Processes {
		return w.last
	}
	limit := in.spec.Limits.Memory
	kill := Kill{Victim: in.named(limit), Limit: limit}
	if now.AtLimit <= w.counted.AtLimit || !in.group.HasOwnLimitInForce() { // a kill at the service's cap means that the machine was full
		kill = k.describeMachineOOMKill(in)
	}
	kill.Processes = now.Processes - w.counted.Processes
	w.counted = now
	isRestOfFamily := w.last != nil && !in.spec.limits().KillsOne
	if !isRestOfFamily {
		k.recordOOMKill(in, kill)
	}
	return w.last
}

func (w *oomKillTracker) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
}

func (k *keeper) killForMemoryStall(in *instance) {
	in.kills.mu.Lock()
	defer in.kills.mu.Unlock()
	if !in.kills.over {
		culprit := in.named(in.consumer().Use)
		k.recordOOMKill(in, Kill{Victim: culprit, Largest: culprit})
	}
}

// recordOOMKill records a kill, and kills the instance's other processes unless they may outlive the victim. Called with in.kills.mu held.
func (k *keeper) recordOOMKill(in *instance, kill Kill) {
	if kill.killsAllProcesses(in.spec) {
		in.family.signal(syscall.SIGKILL)
	}
	kill.at = time.Now()
	in.kills.last = &kill
	in.out.say("%v", kill)
	k.kills.add(kill)
	in.mu.Lock()
	in.killed = true
	in.mu.Unlock()
	k.changed(in.spec.ID)
}

func (k Kill) killsAllProcesses(s Spec) bool { return k.Processes == 0 || !s.limits().KillsOne }

// describeMachineOOMKill estimates the memory use just before an OOM kill. The machine was full then, so the victim had what is free now.
func (k *keeper) describeMachineOOMKill(victim *instance) Kill {
	last := k.budget.lastMeasurement()
	if last.machine.Ceiling == 0 {
		return Kill{Victim: victim.named(0)}
	}
	now := k.budget.Machine()
	now.Ceiling = last.machine.Ceiling
	left, peak := victim.group.Use()
	had := min(left+now.UntilKill(), cmp.Or(peak, victim.spec.Limits.Memory, now.Ceiling))
	now.Services.Resident += had - left
	now.All.Resident += had - left
	kill := Kill{Victim: victim.named(had)}
	if last.baseline.BlamesOutside(last.machine) || last.baseline.BlamesOutside(now) {
		kill.Largest.Memory = max(last.machine.OtherPrograms(), now.OtherPrograms())
		return kill
	}
	before := victim.consumer()
	before.Use = had
	before.Database = before.Database || slices.ContainsFunc(last.services, func(s shortage.Service) bool { return s.ID == before.ID && s.Database })
	largest := shortage.Largest(slices.Concat(consumers(k.liveInstances()), last.services, []shortage.Service{before})) // include the last measurement, because the largest consumer may have been killed too
	k.mu.Lock()
	defer k.mu.Unlock()
	if in := k.instances[largest.ID]; in != nil {
		kill.Largest = in.named(largest.Use)
	}
	return kill
}

const (
	exitAfterKillWindow = 2 * time.Second  // a program that exits because one of its processes was killed does so at once
	sigkillDeathWindow  = 30 * time.Second // a large process takes long to die on a machine that swaps
)

// causedExit reports whether this kill caused the main process's exit, which happened the given duration later.
func (k Kill) causedExit(e Exit, s Spec, after time.Duration) bool {
	switch {
	case k.killsAllProcesses(s):
		return true
	case e.Stopped || e.Code == 0:
		return false
	case e.Signal == syscall.SIGKILL || e.Code == 128+int(syscall.SIGKILL):
		return after < sigkillDeathWindow
	}
	return after < exitAfterKillWindow
}
