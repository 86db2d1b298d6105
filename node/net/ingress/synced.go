package ingress

import (
	"bufio"
	"io"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// Responses of up to maxBodyBytesForOneMirrorSync are read completely before the mirrored disk is synced, so they need one sync instead of two.
const maxBodyBytesForOneMirrorSync = 16 << 10

// recordPossibleMirrorWrite records the mirrored disk's node and the time, before each attempt to send a request that may write data.
func (x *httpExchange) recordPossibleMirrorWrite() {
	x.write = routing.Write{System: x.entry.System}
	if node, mirrored := x.server.mirrors.Mirror(x.write.System); mirrored {
		x.write.Node = node
		x.write.Sent = time.Now()
	}
}

// delayUntilMirrorSynced delays a response's headers until the request's writes are synced to the mirrored disk. A long body's end waits for a second sync.
func (x *httpExchange) delayUntilMirrorSynced(r *http.Response) error {
	if _, mirrored := x.server.mirrors.Mirror(x.write.System); !mirrored {
		return nil
	}
	if x.write.Sent.IsZero() { // the service moved onto the mirrored disk while the request was waiting
		x.recordPossibleMirrorWrite()
	}
	if r.StatusCode == http.StatusSwitchingProtocols {
		return x.awaitMirrorSync()
	}
	body := &mirrorSyncedBody{Reader: r.Body, Closer: r.Body, exchange: x, left: r.ContentLength}
	r.Body = body
	if r.ContentLength >= 0 && r.ContentLength <= maxBodyBytesForOneMirrorSync {
		beyondEnd := int(r.ContentLength) + 1
		whole := bufio.NewReaderSize(body.Reader, beyondEnd)
		if _, err := whole.Peek(beyondEnd); err != io.EOF {
			return errUpstreamFailed
		}
		body.Reader = whole
		body.synced = true
		x.releaseUpstream()
	}
	return x.awaitMirrorSync()
}

func (x *httpExchange) awaitMirrorSync() error {
	x.watchdog.beginActivity(activitySyncing)
	defer x.watchdog.endActivity(activitySyncing)
	err := x.server.mirrors.AwaitSync(x.ctx, x.write)
	if err == nil || x.ctx.Err() != nil {
		return err
	}
	x.server.balancer.warning.Do(func() {
		x.server.log.Warn("an HTTP response is withheld, because the request's writes could not be confirmed on the mirrored disk", "system", x.write.System, "err", err)
	})
	x.cancel(errNotSynced)
	return errNotSynced
}

// mirrorSyncedBody withholds the end of a response body until the mirrored disk is synced, so that the client cannot take the response as complete earlier.
type mirrorSyncedBody struct {
	io.Reader
	io.Closer
	exchange *httpExchange
	left     int64 // bytes left of the Content-Length; negative if the length is unknown
	synced   bool
}

func (b *mirrorSyncedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.left -= int64(n)
	if complete := err == io.EOF || b.left == 0; complete && !b.synced {
		if err := b.exchange.awaitMirrorSync(); err != nil {
			return 0, err
		}
		b.synced = true
	}
	return n, err
}
