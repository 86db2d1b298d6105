package ingress

import (
	"bufio"
	"io"
	"net/http"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// maxWhole is the greatest declared length of a response that is read before its sync, and so needs only one.
const maxWhole = 16 << 10

// noteWrite is called before each attempt to send a request that may write.
func (x *exchange) noteWrite() {
	x.write = routing.Write{System: x.entry.System}
	if node, mirrored := x.server.mirrors.Mirror(x.write.System); mirrored {
		x.write.Node = node
		x.write.Sent = time.Now()
	}
}

// holdForSync returns when the header of a response may be sent, and has the end of its body wait for another sync.
func (x *exchange) holdForSync(r *http.Response) error {
	if _, mirrored := x.server.mirrors.Mirror(x.write.System); !mirrored {
		return nil
	}
	if x.write.Sent.IsZero() { // the request has waited for the move onto the mirror
		x.noteWrite()
	}
	if r.StatusCode == http.StatusSwitchingProtocols {
		return x.awaitSync()
	}
	body := &syncedBody{Reader: r.Body, Closer: r.Body, exchange: x, left: r.ContentLength}
	r.Body = body
	if r.ContentLength >= 0 && r.ContentLength <= maxWhole {
		beyondEnd := int(r.ContentLength) + 1
		whole := bufio.NewReaderSize(body.Reader, beyondEnd)
		if _, err := whole.Peek(beyondEnd); err != io.EOF {
			return errUpstreamFailed
		}
		body.Reader = whole
		body.synced = true
		x.releaseUpstream()
	}
	return x.awaitSync()
}

func (x *exchange) awaitSync() error {
	x.watchdog.enter(syncing)
	defer x.watchdog.leave(syncing)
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

// syncedBody holds back whatever tells the client that the response is complete: its end, or the last bytes of its length.
type syncedBody struct {
	io.Reader
	io.Closer
	exchange *exchange
	left     int64 // of the declared length; negative without one
	synced   bool
}

func (b *syncedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.left -= int64(n)
	if complete := err == io.EOF || b.left == 0; complete && !b.synced {
		if err := b.exchange.awaitSync(); err != nil {
			return 0, err
		}
		b.synced = true
	}
	return n, err
}
