package ingress

import (
	"sync"
	"sync/atomic"
	"time"
)

type activityFlags = uint32

const (
	activityReading    activityFlags = 1 << iota // reading the request body
	activityWriting                              // writing to the client
	activityResponding                           // the response has begun
	activityHalfClosed                           // the service has closed its side of an upgraded connection
	activitySyncing                              // the response waits for a mirrored disk to sync
)

// idleWatchdog aborts a request that makes no progress for too long. It does not limit the total duration.
type idleWatchdog struct {
	exchange *httpExchange
	began    time.Time
	doing    atomic.Uint32
	last     atomic.Int64 // nanoseconds from began until the request last made progress
	read     atomic.Int64 // total duration of the finished reads of the request body

	mu      sync.Mutex    // guards the fields below
	timer   *time.Timer   // nil once stopped
	timeout time.Duration // the rule's configured idle timeout; 0 if there is none
}

func (w *idleWatchdog) start(x *httpExchange) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exchange, w.began = x, x.entry.Time
	w.timer = time.AfterFunc(x.server.limits.client, w.checkTimeout)
}

func (w *idleWatchdog) setTimeout(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = d
	w.timer.Reset(d)
}

func (w *idleWatchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer.Stop()
	w.timer = nil
}

func (w *idleWatchdog) noteProgress() { w.last.Store(int64(time.Since(w.began))) }

func (w *idleWatchdog) idleTime() time.Duration {
	return time.Since(w.began) - time.Duration(w.last.Load())
}

// timeReadingRequestBody returns how long the request has waited for its client to send the body.
func (w *idleWatchdog) timeReadingRequestBody() time.Duration {
	total := time.Duration(w.read.Load())
	if w.doing.Load()&activityReading != 0 {
		total += w.idleTime()
	}
	return total
}

func (w *idleWatchdog) beginActivity(a activityFlags) {
	w.noteProgress()
	w.doing.Or(a)
}

func (w *idleWatchdog) endActivity(a activityFlags) {
	took := w.idleTime()
	w.noteProgress()
	w.doing.And(^a)
	if a == activityReading {
		w.read.Add(int64(took))
	}
}

// lastMirrorStall returns when a mirrored disk last blocked the service's writes; it asks only once the service has timed out. It may call another
// node, so it does not hold w.mu meanwhile.
func (w *idleWatchdog) lastMirrorStall() (last time.Time, asked bool) {
	w.mu.Lock()
	timeout, cause := w.idleLimit(w.doing.Load())
	asked = w.timer != nil && cause == errUpstreamTimeout && timeout > 0 && w.idleTime() >= timeout
	w.mu.Unlock()
	if x := w.exchange; asked {
		last = x.server.mirrors.LastHeld(x.ctx, x.entry.System)
	}
	return last, asked
}

func (w *idleWatchdog) checkTimeout() {
	held, asked := w.lastMirrorStall()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	x, doing := w.exchange, w.doing.Load()
	timeout, cause := w.idleLimit(doing)
	w.timer.Reset(x.server.limits.client) // keep watching, because the client may also stall while receiving the error response
	if timeout == 0 {
		return
	}
	if left := timeout - min(w.idleTime(), time.Since(held)); left > 0 || cause == errUpstreamTimeout && !asked {
		w.timer.Reset(min(left, x.server.limits.client))
		return
	}
	x.cancel(cause)
	past := time.Unix(1, 0) // setting a deadline fails only on a closed connection
	if doing&activityReading != 0 {
		_ = x.responseController().SetReadDeadline(past)
	}
	if doing&activityWriting != 0 {
		_ = x.responseController().SetWriteDeadline(past)
	}
}

// idleLimit returns how long the request may make no progress, and the error to report then. 0 means no limit, as for a running response stream.
func (w *idleWatchdog) idleLimit(doing activityFlags) (timeout time.Duration, cause *requestError) {
	limits := &w.exchange.server.limits
	switch {
	case doing&(activityWriting|activityHalfClosed) != 0, doing&activityReading != 0 && w.exchange.request.ContentLength > 0:
		timeout, cause = limits.client, errClientTimeout
	case doing&activitySyncing != 0:
		return 0, nil
	case doing&activityResponding != 0:
		cause = errUpstreamTimeout
	case doing&activityReading != 0:
		timeout, cause = limits.response, errClientTimeout
	default:
		timeout, cause = limits.response, errUpstreamTimeout
	}
	if w.timeout > 0 {
		timeout = w.timeout
	}
	return timeout, cause
}
