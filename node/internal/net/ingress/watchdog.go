package ingress

import (
	"sync"
	"sync/atomic"
	"time"
)

// activity is a set of things that an exchange is doing.
type activity = uint32

const (
	reading    activity = 1 << iota // the request's body
	writing                         // to the client
	responding                      // the response has begun
	halfClosed                      // the service has closed an upgraded connection
	syncing                         // the response waits for a mirror
)

// watchdog ends an exchange that is silent for too long. Its total time has no limit.
type watchdog struct {
	exchange *exchange
	began    time.Time
	doing    atomic.Uint32
	last     atomic.Int64 // time from began to the last progress
	read     atomic.Int64 // time in reads that have ended

	mu      sync.Mutex    // guards the rest
	timer   *time.Timer   // nil once stopped
	timeout time.Duration // that the model sets
}

func (w *watchdog) start(x *exchange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exchange, w.began = x, x.entry.Time
	w.timer = time.AfterFunc(x.server.limits.client, w.check)
}

func (w *watchdog) setTimeout(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = d
	w.timer.Reset(d)
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

func (w *watchdog) progress() { w.last.Store(int64(time.Since(w.began))) }

func (w *watchdog) silence() time.Duration { return time.Since(w.began) - time.Duration(w.last.Load()) }

// timeReading returns for how long the exchange has waited for its client's body.
func (w *watchdog) timeReading() time.Duration {
	total := time.Duration(w.read.Load())
	if w.doing.Load()&reading != 0 {
		total += w.silence()
	}
	return total
}

func (w *watchdog) enter(a activity) {
	w.progress()
	w.doing.Or(a)
}

func (w *watchdog) leave(a activity) {
	took := w.silence()
	w.progress()
	w.doing.And(^a)
	if a == reading {
		w.read.Add(int64(took))
	}
}

// lastHeld returns when a mirror last held up a service whose time is over. It may ask another node, so it takes the lock briefly.
func (w *watchdog) lastHeld() (last time.Time, asked bool) {
	w.mu.Lock()
	timeout, cause := w.allowance(w.doing.Load())
	asked = w.timer != nil && cause == errUpstreamTimeout && timeout > 0 && w.silence() >= timeout
	w.mu.Unlock()
	if x := w.exchange; asked {
		last = x.server.mirrors.LastHeld(x.ctx, x.entry.System)
	}
	return last, asked
}

func (w *watchdog) check() {
	held, asked := w.lastHeld()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	x, doing := w.exchange, w.doing.Load()
	timeout, cause := w.allowance(doing)
	w.timer.Reset(x.server.limits.client) // the client may also stall the refusal
	if timeout == 0 {
		return
	}
	if left := timeout - min(w.silence(), time.Since(held)); left > 0 || cause == errUpstreamTimeout && !asked {
		w.timer.Reset(min(left, x.server.limits.client))
		return
	}
	x.cancel(cause)
	past := time.Unix(1, 0) // a deadline fails only on a closed connection
	if doing&reading != 0 {
		_ = x.control().SetReadDeadline(past)
	}
	if doing&writing != 0 {
		_ = x.control().SetWriteDeadline(past)
	}
}

// allowance returns how long silence may last, and whose fault it then is. A stream that has begun may pause for ever: 0.
func (w *watchdog) allowance(doing activity) (timeout time.Duration, cause *refusal) {
	limits := &w.exchange.server.limits
	switch {
	case doing&(writing|halfClosed) != 0, doing&reading != 0 && w.exchange.request.ContentLength > 0:
		timeout, cause = limits.client, errClientTimeout
	case doing&syncing != 0:
		return 0, nil
	case doing&responding != 0:
		cause = errUpstreamTimeout
	case doing&reading != 0:
		timeout, cause = limits.response, errClientTimeout
	default:
		timeout, cause = limits.response, errUpstreamTimeout
	}
	if w.timeout > 0 {
		timeout = w.timeout
	}
	return timeout, cause
}
