package keeper

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/btree"
)

// feed is the connection on which the keeper tells a client of every change. All watches of the client share it, so
// that waiting for a start costs no connection. It also answers List without a question to the keeper.
type feed struct {
	conn  *conn
	boot  string
	ended chan struct{} // closed at the end of the connection; err is set then
	err   error

	mu       sync.Mutex                        // guards what follows
	known    btree.Map[string, *told]          // by the start's id
	count    uint64                            // the number of the keeper's changes that known includes; 0: the first list is incomplete
	counted  chan struct{}                     // closed and made anew when count grows
	watchers map[string]map[*watching]struct{} // by the id that they watch; "": all
}

// told is a status and the time when it arrived, from which its current Age follows.
type told struct {
	Status
	at time.Time
}

func (t told) now() Status {
	t.Age += time.Since(t.at)
	return t.Status
}

// watching is one call of Watch. It holds ids, not states, as the keeper's own watchers do.
type watching struct {
	wake  chan struct{}
	dirty map[string]struct{} // guarded by the feed's mu
}

// doings records the change count that the feed must reach to include this client's own requests. It is per start, so a
// caller that asks about one start does not wait for changes of others.
//
// Answers arrive on several connections, in any order. So within one boot no count is ever lowered.
type doings struct {
	mu    sync.Mutex // guards what follows
	boot  string     // of the keeper
	lost  bool       // an answer was lost, and no connection has begun since
	first uint64     // when the newest connection began
	last  map[string]uint64
}

// follow starts over if an answer comes from another keeper. d.mu is held.
func (d *doings) follow(boot string, count uint64) {
	if d.boot != boot {
		d.boot, d.first, d.last = boot, count, map[string]uint64{}
	}
}

func (d *doings) begin(boot string, count uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.follow(boot, count)
	d.first, d.lost = max(d.first, count), false
}

func (d *doings) note(boot, id string, count uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.follow(boot, count)
	d.last[id] = max(d.last[id], count)
}

// lose records that a request may have taken effect without an answer.
func (d *doings) lose() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lost = true
}

// count returns the count to wait for, for the starts whose ids begin with prefix. It covers every request that was answered.
// known is false for another keeper, and after a lost answer.
func (d *doings) count(boot, prefix string) (count uint64, known bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.boot != boot {
		return 0, false
	}
	count = d.first
	for id, c := range d.last {
		if strings.HasPrefix(id, prefix) {
			count = max(count, c)
		}
	}
	return count, !d.lost
}

// forget drops the entries that the feed has reached.
func (d *doings) forget(count uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.last, func(_ string, c uint64) bool { return c <= count })
}

// share returns the client's feed, which it opens if necessary, and a function that releases it. The last release
// closes the feed. The feed is nil if the keeper does not count its changes.
func (c *Client) share(ctx context.Context) (*feed, func(), error) {
	c.feeding.Lock()
	defer c.feeding.Unlock()
	if c.feed == nil || c.feed.over() {
		n, h, err := dial(ctx, c.dir)
		if err != nil {
			return nil, nil, err
		}
		if h.count == 0 {
			return nil, nil, n.Close()
		}
		if err := writeFrame(n, request{Op: opWatch}); err != nil {
			n.Close()
			return nil, nil, n.why(ctx, err)
		}
		c.feed, c.feeders = &feed{conn: n, boot: h.boot, ended: make(chan struct{}),
			counted: make(chan struct{}), watchers: map[string]map[*watching]struct{}{}}, 0
		go c.feed.read(c.done.forget)
	}
	f := c.feed
	c.feeders++
	return f, func() { c.unshare(f) }, nil
}

func (c *Client) unshare(f *feed) {
	c.feeding.Lock()
	defer c.feeding.Unlock()
	if c.feed != f {
		return // it ended, and has a successor
	}
	if c.feeders--; c.feeders == 0 {
		f.conn.Close()
		<-f.ended
		c.feed = nil
	}
}

func (f *feed) over() bool {
	select {
	case <-f.ended:
		return true
	default:
		return false
	}
}

// read applies the keeper's updates until the connection ends, and calls told with each new count.
func (f *feed) read(told func(count uint64)) {
	defer close(f.ended)
	defer f.conn.Close()
	for {
		r, err := f.conn.receive()
		if err != nil {
			f.err = f.conn.why(context.Background(), err)
			return
		}
		f.take(r)
		if r.Count > 0 {
			told(r.Count)
		}
	}
}

func (f *feed) take(r reply) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	for _, s := range r.List {
		if s.State == Forgotten {
			f.known.Delete(s.ID)
		} else {
			f.known.Set(s.ID, &told{s, now})
		}
		for _, id := range []string{"", s.ID} {
			for w := range f.watchers[id] {
				w.mark(s.ID)
			}
		}
	}
	if r.Count > f.count { // it is in the last frame of what changed together
		f.count = r.Count
		close(f.counted)
		f.counted = make(chan struct{})
	}
}

func (w *watching) mark(id string) {
	w.dirty[id] = struct{}{}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// reach waits until the feed has received count changes.
func (f *feed) reach(ctx context.Context, count uint64) error {
	for {
		f.mu.Lock()
		there, counted := f.count >= max(count, 1), f.counted
		f.mu.Unlock()
		if there {
			return nil
		}
		select {
		case <-counted:
		case <-f.ended:
			return f.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// list returns the status of all starts whose ids begin with prefix, in the order of their ids.
func (f *feed) list(prefix string) []Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	var list []Status
	f.known.Ascend(prefix, func(id string, s *told) bool {
		if !strings.HasPrefix(id, prefix) {
			return false
		}
		list = append(list, s.now())
		return true
	})
	return list
}

// watch calls tell with the status of id, or of all, and then with every change, until it returns false.
func (f *feed) watch(ctx context.Context, id string, tell func(Status) bool) error {
	w := &watching{wake: make(chan struct{}, 1), dirty: map[string]struct{}{}}
	f.mu.Lock()
	if f.watchers[id] == nil {
		f.watchers[id] = map[*watching]struct{}{}
	}
	f.watchers[id][w] = struct{}{}
	if id != "" {
		w.mark(id)
	} else {
		for _, id := range f.known.Keys() {
			w.mark(id)
		}
	}
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if delete(f.watchers[id], w); len(f.watchers[id]) == 0 {
			delete(f.watchers, id)
		}
	}()
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-f.ended:
			return f.err
		}
		for _, s := range f.news(w) {
			if !tell(s) {
				return nil
			}
		}
	}
}

// news returns the present status of everything that has changed since the last call.
func (f *feed) news(w *watching) []Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	list := make([]Status, 0, len(w.dirty))
	for _, id := range slices.Sorted(maps.Keys(w.dirty)) {
		if s, ok := f.known.Get(id); ok {
			list = append(list, s.now())
		} else {
			list = append(list, Status{ID: id, State: Forgotten})
		}
	}
	clear(w.dirty)
	return list
}
