package ingress

import (
	"net/http"
	"sync/atomic"
	"time"
)

// upstreamWaitTimer measures the time from choosing an instance until the response begins. It implements accesslog.Waiter.
type upstreamWaitTimer struct {
	exchange   *httpExchange
	began      time.Time
	readBefore time.Duration
	watched    bool
	// readBeforeConnect is the time spent reading the body before the request reached an instance; nil until then.
	readBeforeConnect atomic.Pointer[time.Duration]
}

func (t *upstreamWaitTimer) begin(x *httpExchange) {
	slowIsUsual := x.match.rule.IdleTimeout > x.server.limits.response
	x.entry.MayWait = slowIsUsual
	x.entry.Page = isBrowserNavigation(x.request.Header)
	*t = upstreamWaitTimer{exchange: x, began: time.Now(), readBefore: x.watchdog.timeReadingRequestBody(), watched: !slowIsUsual && x.entry.Service != ""}
	if t.watched {
		x.server.counters.recent.Begin(t, x.entry.System, x.entry.Service)
	}
}

func (t *upstreamWaitTimer) end() {
	x := t.exchange
	now := time.Now()
	x.entry.Wait = max(0, now.Sub(t.began)-t.timeReadingRequestBody())
	x.entry.Occupied = t.instanceTimeSpentOnUpload()
	if t.watched {
		x.server.counters.recent.End(t, x.request.Context().Err() != nil, now)
	}
}

func (t *upstreamWaitTimer) timeReadingRequestBody() time.Duration {
	return t.exchange.watchdog.timeReadingRequestBody() - t.readBefore
}

func (t *upstreamWaitTimer) instanceTimeSpentOnUpload() time.Duration {
	alone := t.readBeforeConnect.Load()
	if alone == nil {
		return 0
	}
	return max(0, t.timeReadingRequestBody()-*alone)
}

// markConnected records that the request has reached an instance. Before begin, as in a forward-auth request, it does nothing.
func (t *upstreamWaitTimer) markConnected() {
	if t.exchange != nil && t.exchange.upload.mayBuffer() {
		t.readBeforeConnect.Store(new(t.timeReadingRequestBody()))
	}
}

func (t *upstreamWaitTimer) Waited() time.Duration {
	if w := &t.exchange.watchdog; w.doing.Load() == 0 {
		return w.idleTime()
	}
	return 0
}

func (t *upstreamWaitTimer) Occupying() time.Duration {
	if t.exchange.body.ended.Load() {
		return 0
	}
	return t.instanceTimeSpentOnUpload()
}

func (t *upstreamWaitTimer) IsPage() bool { return t.exchange.entry.Page }

func isBrowserNavigation(h http.Header) bool {
	if mode := h.Get("Sec-Fetch-Mode"); mode != "" { // browsers send Sec-Fetch-Mode only over HTTPS
		return mode == "navigate"
	}
	return headerContains(h["Accept"], "text/html")
}
