package ingress

import (
	"bufio"
	"io"
	"sync/atomic"
)

// requestBody counts and limits the bytes that the client sends. The HTTP transport or a body buffer reads it from another goroutine.
type requestBody struct {
	exchange *httpExchange
	source   io.Reader
	limit    int64
	ended    atomic.Bool
}

func (b *requestBody) Read(p []byte) (int, error) {
	x := b.exchange
	if b.ended.Load() {
		return 0, io.EOF
	}
	if err := x.ctx.Err(); err != nil {
		return 0, err
	}
	x.watchdog.beginActivity(activityReading)
	n, err := b.source.Read(p)
	x.watchdog.endActivity(activityReading)
	switch {
	case x.received.Add(int64(n)) > b.limit:
		x.cancel(errTooLarge)
		return 0, errTooLarge
	case err == io.EOF:
		b.ended.Store(true)
	case err != nil:
		x.cancel(errBadBody)
	}
	return n, err
}

// isEmpty reports whether the body has no bytes. It blocks until the first byte or the end arrives.
func (b *requestBody) isEmpty() bool {
	if b.ended.Load() {
		return b.exchange.received.Load() == 0
	}
	b.exchange.watchdog.beginActivity(activityReading)
	defer b.exchange.watchdog.endActivity(activityReading)
	ahead := bufio.NewReaderSize(b.source, 1)
	b.source = ahead
	_, err := ahead.Peek(1)
	return err == io.EOF
}
