package postgresql

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// No privilege can prevent `\connect other postgres` on a server that trusts local clients. So a package's psql connects through a proxy that allows
// one connection. The proxy also sees each statement, after \gexec and variables are expanded.
//
// Every protocol message after the first has one byte for its kind, four for its length including these, and the body.
const (
	queryMessage          = 'Q'
	errorMessage          = 'E'
	authenticationMessage = 'R'

	messageLengthBytes    = 4
	maxEditedMessageBytes = 1 << 20 // longer messages are forwarded unchanged

	insufficientPrivilege = "C42501" // the SQLSTATE field of an error message
	passwordRequired      = "C2F003" // the SQLSTATE with which dblink and postgres_fdw refuse a connection without a password
)

// runProxied runs SQL with psql, through a proxy that allows one connection. denied reports that the last error was for lack of rights.
func (s server) runProxied(ctx context.Context, database string, text io.Reader, d privilegedCallKey) (denied bool, err error) {
	upstream, err := s.dial(ctx)
	if err != nil {
		return false, err
	}
	defer upstream.Close()
	if s.socket, err = os.MkdirTemp("", "psql"); err != nil {
		return false, err
	}
	defer os.RemoveAll(s.socket)
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", s.socketFile())
	if err != nil {
		return false, err
	}
	defer listener.Close()
	if s.by = runner.Nobody(); s.by != nil {
		if err := errors.Join(os.Chown(s.socketFile(), int(s.by.UID), -1), os.Chmod(s.socketFile(), 0o600), os.Chmod(s.socket, 0o711)); err != nil {
			return false, err
		}
	}
	var running sync.WaitGroup
	reconnected := false
	running.Go(func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		running.Go(func() { forwardQueries(upstream, client, d) })
		running.Go(func() { denied = forwardAnswers(client, upstream, d) })
		reconnected = rejectAllConnections(listener)
	})
	c := s.psql(database)
	c.Stdin, c.Timeout, c.Isolated = text, dbserver.LoadTimeout, true
	err = runner.Run(ctx, c)
	listener.Close()
	upstream.Close()
	running.Wait()
	if failed := new(runner.Error); reconnected && errors.As(err, &failed) {
		line, _, _ := strings.Cut(failed.Stderr, `\connect:`)
		failed.Stderr = line + `\connect is not allowed`
	}
	return denied || reconnected, err
}

func (s server) socketFile() string { return filepath.Join(s.socket, ".s.PGSQL."+s.port) }

// dial connects as psql does by default: over TCP with TLS if the server has it, whatever its certificate.
func (s server) dial(ctx context.Context) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dbserver.AskTimeout}
	if filepath.IsAbs(s.socket) {
		return dialer.DialContext(ctx, "unix", s.socketFile())
	}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(s.socket, s.port))
	if err != nil {
		return nil, err
	}
	offered, err := pglocal.AskTLS(ctx, conn)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if offered {
		return tls.Client(conn, &tls.Config{InsecureSkipVerify: true}), nil //nolint:gosec // as sslmode=prefer
	}
	return conn, nil
}

// rejectAllConnections closes each connection until the listener is closed, and reports whether there was one.
func rejectAllConnections(listener net.Listener) (some bool) {
	for ; ; some = true {
		conn, err := listener.Accept()
		if err != nil {
			return some
		}
		conn.Close()
	}
}

func forwardQueries(upstream, client net.Conn, d privilegedCallKey) {
	defer upstream.Close()
	var length uint32
	if binary.Read(io.TeeReader(client, upstream), binary.BigEndian, &length) != nil {
		return
	}
	if _, err := io.CopyN(upstream, client, int64(length)-messageLengthBytes); err != nil {
		return
	}
	forwardMessages(upstream, client, func(kind byte, body []byte) []byte {
		if kind != queryMessage {
			return body
		}
		return []byte(d.rewriteSuperuserStatements(strings.TrimSuffix(string(body), "\x00")) + "\x00")
	})
}

func forwardAnswers(client, upstream net.Conn, d privilegedCallKey) (denied bool) {
	defer client.Close()
	forwardMessages(client, upstream, func(kind byte, body []byte) []byte {
		switch kind {
		case authenticationMessage: // drop channel binding, because psql's connection to the proxy has no TLS
			return bytes.Replace(body, []byte("SCRAM-SHA-256-PLUS\x00"), nil, 1)
		case errorMessage: // drop the fields about the generated function calls, which the file's author did not write
			fields := strings.Split(string(body), "\x00")
			denied = slices.Contains(fields, insufficientPrivilege) || slices.Contains(fields, passwordRequired)
			return []byte(strings.Join(slices.DeleteFunc(fields, func(f string) bool {
				return !strings.HasPrefix(f, "M") && strings.Contains(f, string(d))
			}), "\x00"))
		}
		return body
	})
	return denied
}

// forwardMessages copies messages until either side fails, which psql reports.
func forwardMessages(to io.Writer, from io.Reader, edit func(kind byte, body []byte) []byte) {
	in := bufio.NewReader(from)
	for {
		head := make([]byte, 1+messageLengthBytes)
		if _, err := io.ReadFull(in, head); err != nil {
			return
		}
		rest := int64(binary.BigEndian.Uint32(head[1:])) - messageLengthBytes
		if rest >= 0 && rest <= maxEditedMessageBytes {
			body := make([]byte, rest)
			if _, err := io.ReadFull(in, body); err != nil {
				return
			}
			body = edit(head[0], body)
			head, rest = append(binary.BigEndian.AppendUint32(head[:1], uint32(len(body)+messageLengthBytes)), body...), 0
		}
		if _, err := to.Write(head); err != nil {
			return
		}
		if _, err := io.CopyN(to, in, rest); err != nil {
			return
		}
	}
}
