package ingress

import (
	"bufio"
	"io"
	"sync/atomic"
)

// requestBody counts and limits what the client sends. The transport or a spool reads it in a goroutine of its own.
type requestBody struct {
	exchange *exchange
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
	x.watchdog.enter(reading)
	n, err := b.source.Read(p)
	x.watchdog.leave(reading)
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

// empty waits for the first byte or the end.
func (b *requestBody) empty() bool {
	if b.ended.Load() {
		return b.exchange.received.Load() == 0
	}
	b.exchange.watchdog.enter(reading)
	defer b.exchange.watchdog.leave(reading)
	ahead := bufio.NewReaderSize(b.source, 1)
	b.source = ahead
	_, err := ahead.Peek(1)
	return err == io.EOF
}
