package ingress

import (
	"net/http"
	"sync/atomic"
	"time"
)

// turn is the time from the search for an instance until its response begins. It implements accesslog.Waiter.
type turn struct {
	exchange   *exchange
	began      time.Time
	readBefore time.Duration
	watched    bool
	// readAlone is the time of reading before the request reached an instance; nil until then.
	readAlone atomic.Pointer[time.Duration]
}

func (t *turn) begin(x *exchange) {
	slowIsUsual := x.match.rule.IdleTimeout > x.server.limits.response
	x.entry.MayWait = slowIsUsual
	x.entry.Page = isNavigation(x.request.Header)
	*t = turn{exchange: x, began: time.Now(), readBefore: x.watchdog.timeReading(), watched: !slowIsUsual && x.entry.Service != ""}
	if t.watched {
		x.server.counters.recent.Begin(t, x.entry.System, x.entry.Service)
	}
}

func (t *turn) end() {
	x := t.exchange
	now := time.Now()
	x.entry.Wait = max(0, now.Sub(t.began)-t.timeReading())
	x.entry.Occupied = t.occupied()
	if t.watched {
		x.server.counters.recent.End(t, x.request.Context().Err() != nil, now)
	}
}

func (t *turn) timeReading() time.Duration { return t.exchange.watchdog.timeReading() - t.readBefore }

func (t *turn) occupied() time.Duration {
	alone := t.readAlone.Load()
	if alone == nil {
		return 0
	}
	return max(0, t.timeReading()-*alone)
}

// reachInstance does nothing before begin, as for a forward authentication.
func (t *turn) reachInstance() {
	if t.exchange != nil && t.exchange.upload.maySpool() {
		t.readAlone.Store(new(t.timeReading()))
	}
}

func (t *turn) Waited() time.Duration {
	if w := &t.exchange.watchdog; w.doing.Load() == 0 {
		return w.silence()
	}
	return 0
}

func (t *turn) Occupying() time.Duration {
	if t.exchange.body.ended.Load() {
		return 0
	}
	return t.occupied()
}

func (t *turn) IsPage() bool { return t.exchange.entry.Page }

func isNavigation(h http.Header) bool {
	if mode := h.Get("Sec-Fetch-Mode"); mode != "" { // browsers send it only over HTTPS
		return mode == "navigate"
	}
	return mentions(h["Accept"], "text/html")
}
