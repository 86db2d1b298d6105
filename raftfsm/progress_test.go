package raftfsm

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestRequestTimesOutOnlyWithoutProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pieces = 60
		near, far := net.Pipe()
		go func() {
			for range pieces {
				time.Sleep(time.Second) // the bubble's clock
				_, _ = io.CopyN(io.Discard, far, minProgressBytesPerTimeout)
			}
		}()
		c := &stream{Conn: near, said: true}
		_ = c.SetDeadline(time.Now().Add(LAN().RPC))
		if n, err := c.Write(make([]byte, 2*pieces*minProgressBytesPerTimeout)); n != pieces*minProgressBytesPerTimeout || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d of the %d bytes that the server takes: %v", n, pieces*minProgressBytesPerTimeout, err)
		}
	})
}
