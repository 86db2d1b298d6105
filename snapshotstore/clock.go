package snapshotstore

import (
	"sync"
	"time"
)

// clock provides the ticks by which Collect knows which objects were used recently. A tick is a Unix time in seconds,
// but fence advances it by one. So an object touched after a fence has a later tick than any touched before. That holds
// even within one second, or when the wall clock is set back.
type clock struct {
	now func() time.Time

	mu    sync.Mutex
	floor uint32
	held  map[*Hold]uint32 // the tick at which each Hold began
}

func newClock(now func() time.Time) *clock {
	return &clock{now: now, held: map[*Hold]uint32{}}
}

func (c *clock) tick() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tickLocked()
}

func (c *clock) tickLocked() uint32 {
	c.floor = max(c.floor, uint32(max(c.now().Unix(), 0)))
	return c.floor
}

// fence returns the cut-off tick: Collect may remove only objects that were last touched before it. It is now minus the
// grace time, or the start of the oldest Hold if that is earlier.
func (c *clock) fence(grace time.Duration) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floor = c.tickLocked() + 1
	seconds := (grace + time.Second - 1) / time.Second
	cut := uint32(max(int64(c.floor)-int64(max(seconds, 0)), 0))
	for _, began := range c.held {
		cut = min(cut, began)
	}
	return cut
}

// Hold keeps Collect from removing any object that was stored, or reported as present, since the Hold began. An upload
// needs one, because it skips the objects that the store already has.
type Hold struct{ clock *clock }

func (c *clock) hold() *Hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &Hold{c}
	c.held[h] = c.tickLocked()
	return h
}

// Release ends the Hold. A second call does nothing.
func (h *Hold) Release() {
	h.clock.mu.Lock()
	defer h.clock.mu.Unlock()
	delete(h.clock.held, h)
}
