package node

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/raftfsm"
)

// An agent is idle most of the time, and busy during a deployment. While State changes, the garbage collector runs less
// often, which costs up to busyGarbage bytes. After calmAfter without a change it returns to normal.
const (
	busyGarbage = 64 << 20
	calmAfter   = 2 * time.Second
	calmPercent = 100 // Go's own
	// A heap below smallHeap is collected in a millisecond, so a calm agent does that every trimEvery. The garbage of
	// heartbeats would otherwise double it.
	smallHeap   = 4 << 20
	trimEvery   = 5 * time.Second
	busyPercent = 400 // more saves next to nothing

	// worthReturning is the amount of free memory that is returned to the operating system at once. The runtime would
	// take minutes.
	worthReturning = 16 << 20
)

// collector sets how often garbage is collected.
type collector struct{ work chan struct{} }

func newCollector() collector { return collector{make(chan struct{}, 1)} }

// busy counts like a change of State. A plan makes much garbage before State changes.
func (c collector) busy() {
	select {
	case c.work <- struct{}{}:
	default:
	}
}

// run works until ctx ends. crowded reports whether the agent has many steps under way, whose reports may be waiting.
func (c collector) run(ctx context.Context, fsm *raftfsm.Node, crowded func() bool) {
	defer debug.SetGCPercent(debug.SetGCPercent(calmPercent))
	changed, stop := fsm.Watch()
	defer stop()
	for ctx.Err() == nil {
		c.awaitWork(ctx, changed)
		debug.SetGCPercent(percentOf(liveHeap()))
		for last := fsm.State(); ctx.Err() == nil; last = fsm.State() {
			if wait.For(ctx, calmAfter); fsm.State() == last && !crowded() {
				break
			}
		}
		debug.SetGCPercent(calmPercent)
		if liveHeap() < smallHeap || garbage() > worthReturning {
			debug.FreeOSMemory()
		}
	}
}

// awaitWork waits until State changes or busy is called. Meanwhile it returns the garbage of a small heap to the operating system.
func (c collector) awaitWork(ctx context.Context, changed <-chan struct{}) {
	trim := time.NewTicker(trimEvery)
	defer trim.Stop()
	for {
		select {
		case <-trim.C:
			if liveHeap() < smallHeap {
				debug.FreeOSMemory()
			}
			continue
		case <-changed:
		case <-c.work:
		case <-ctx.Done():
		}
		return
	}
}

// percentOf returns how much garbage there may be while the agent is busy, in percent of the live bytes.
func percentOf(live uint64) int {
	return int(min(max(busyGarbage*100/max(live, 1), calmPercent), busyPercent))
}

// liveHeap returns how many bytes the last collection found in use.
func liveHeap() uint64 { return measured("/gc/heap/live:bytes") }

// garbage returns how many bytes the heap holds beyond the live ones.
func garbage() uint64 {
	return measured("/memory/classes/heap/objects:bytes") + measured("/memory/classes/heap/unused:bytes") + measured("/memory/classes/heap/free:bytes") - liveHeap()
}

func measured(name string) uint64 {
	s := []metrics.Sample{{Name: name}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
