package ingress

import (
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// slowClient is how long a response waits for its client in all, before the rest is read ahead. Fast ones need no spool.
	slowClient   = 100 * time.Millisecond
	maxReadAhead = 256 << 20
)

// isStream reports whether a response lasts as long as its client likes. Its sender must feel that client's pace.
func isStream(r *http.Response) bool {
	media := strings.ToLower(r.Header.Get("Content-Type"))
	return r.StatusCode == http.StatusSwitchingProtocols || strings.HasPrefix(media, "text/event-stream") ||
		strings.HasPrefix(media, "application/grpc") || strings.HasPrefix(media, "multipart/x-mixed-replace")
}

// download is the body of a service's response. It frees the instance from a slow client, and notices when the response breaks off.
type download struct {
	source   upstreamBody
	maySpool bool
	spool    *spool

	patience time.Duration // what is left of slowClient
	left     time.Time     // when Read last returned; zero unless the timer is set
	timer    *time.Timer
	started  chan *spool // from the timer; nil if the budget has no room
}

func (x *exchange) newDownload(r *http.Response) *download {
	return &download{source: upstreamBody{r.Body, x}, patience: slowClient, maySpool: !isStream(r) && r.ContentLength <= maxReadAhead}
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.stopTimer(); d.spool != nil {
		n, err = d.spool.Read(p)
	} else {
		n, err = d.source.Read(p)
	}
	switch x := d.source.exchange; {
	case err == nil && d.maySpool:
		d.setTimer()
	case err != nil && err != io.EOF:
		x.broken = true
		x.cancel(errUpstreamFailed)
	}
	return n, err
}

func (d *download) setTimer() {
	d.left = time.Now()
	if d.timer != nil {
		d.timer.Reset(d.patience)
		return
	}
	d.started = make(chan *spool, 1)
	d.timer = time.AfterFunc(d.patience, d.readAhead)
}

func (d *download) stopTimer() {
	if d.left.IsZero() {
		return
	}
	d.patience -= time.Since(d.left)
	d.left = time.Time{}
	if !d.timer.Stop() {
		d.spool = <-d.started
		d.maySpool = false
	}
}

func (d *download) readAhead() {
	s := d.source.exchange.newSpool(maxReadAhead)
	d.started <- s
	if s != nil {
		s.fill(d.source)
	}
}

func (d *download) Close() error {
	d.stopTimer()
	d.spool.close()
	return d.source.Close()
}

// upstreamBody lets go of the instance as soon as that has sent all.
type upstreamBody struct {
	io.ReadCloser
	exchange *exchange
}

func (b upstreamBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil {
		b.exchange.releaseUpstream()
	}
	return n, err
}
