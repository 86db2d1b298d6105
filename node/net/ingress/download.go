package ingress

import (
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// slowClientThreshold is the total time that a response may wait for its client before the rest is buffered. Fast clients need no buffer.
	slowClientThreshold = 100 * time.Millisecond
	maxReadAhead        = 256 << 20
)

// isOpenEndedStream reports whether a response is an open-ended stream. Streams are not buffered, so that the sender feels the client's back-pressure.
func isOpenEndedStream(r *http.Response) bool {
	media := strings.ToLower(r.Header.Get("Content-Type"))
	return r.StatusCode == http.StatusSwitchingProtocols || strings.HasPrefix(media, "text/event-stream") ||
		strings.HasPrefix(media, "application/grpc") || strings.HasPrefix(media, "multipart/x-mixed-replace")
}

// responseBody wraps the body of a service's response. It buffers the body for a slow client to free the instance, and detects a truncated response.
type responseBody struct {
	source   upstreamBody
	maySpool bool
	spool    *spool

	waitBudget time.Duration // the unused part of slowClientThreshold
	lastReadAt time.Time     // when Read last returned; zero unless the timer is running
	timer      *time.Timer
	started    chan *spool // receives the spool (body buffer) that the timer started, or nil if the buffer budget is used up
}

func (x *httpExchange) newResponseBody(r *http.Response) *responseBody {
	return &responseBody{source: upstreamBody{r.Body, x}, waitBudget: slowClientThreshold, maySpool: !isOpenEndedStream(r) && r.ContentLength <= maxReadAhead}
}

func (d *responseBody) Read(p []byte) (n int, err error) {
	if d.stopSlowClientTimer(); d.spool != nil {
		n, err = d.spool.Read(p)
	} else {
		n, err = d.source.Read(p)
	}
	switch x := d.source.exchange; {
	case err == nil && d.maySpool:
		d.startSlowClientTimer()
	case err != nil && err != io.EOF:
		x.broken = true
		x.cancel(errUpstreamFailed)
	}
	return n, err
}

func (d *responseBody) startSlowClientTimer() {
	d.lastReadAt = time.Now()
	if d.timer != nil {
		d.timer.Reset(d.waitBudget)
		return
	}
	d.started = make(chan *spool, 1)
	d.timer = time.AfterFunc(d.waitBudget, d.readAhead)
}

func (d *responseBody) stopSlowClientTimer() {
	if d.lastReadAt.IsZero() {
		return
	}
	d.waitBudget -= time.Since(d.lastReadAt)
	d.lastReadAt = time.Time{}
	if !d.timer.Stop() {
		d.spool = <-d.started
		d.maySpool = false
	}
}

func (d *responseBody) readAhead() {
	s := d.source.exchange.newSpool(maxReadAhead)
	d.started <- s
	if s != nil {
		s.fill(d.source)
	}
}

func (d *responseBody) Close() error {
	d.stopSlowClientTimer()
	d.spool.close()
	return d.source.Close()
}

// upstreamBody releases the connection to the instance as soon as the whole response has been read.
type upstreamBody struct {
	io.ReadCloser
	exchange *httpExchange
}

func (b upstreamBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.exchange.releaseUpstream()
	}
	return n, err
}
