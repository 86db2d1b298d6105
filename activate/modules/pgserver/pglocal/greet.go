package pglocal

import (
	"cmp"
	"context"
	"io"
)

// AskTLS sends PostgreSQL's SSLRequest on a new connection, and reports whether the server offers TLS. It closes the connection if ctx ends first.
func AskTLS(ctx context.Context, conn io.ReadWriteCloser) (offered bool, err error) {
	const request, yes = "\x00\x00\x00\x08\x04\xd2\x16\x2f", 'S'
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var answer [1]byte
	if _, err = io.WriteString(conn, request); err == nil {
		_, err = io.ReadFull(conn, answer[:])
	}
	return answer[0] == yes, err
}

// Greet returns nil if the server whose socket is in dir accepts a connection and answers. That needs no free session slot, lock or data.
func Greet(ctx context.Context, dir string) error {
	_, socket, err := dialSocketInDir(ctx, dir)
	if err != nil {
		return err
	}
	defer socket.Close()
	if _, err := AskTLS(ctx, socket); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}
