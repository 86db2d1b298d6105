package pglocal

import (
	"cmp"
	"context"
	"io"
)

// TLSRequest is the message with which a client asks whether the server has TLS. The answer is one byte.
const TLSRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"

// Greet returns nil if the server whose socket is in dir takes a connection and answers. That needs no slot, no lock and no data.
func Greet(ctx context.Context, dir string) error {
	_, socket, err := dialIn(ctx, dir)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	if _, err = io.WriteString(socket, TLSRequest); err == nil {
		_, err = socket.Read(make([]byte, 1))
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
