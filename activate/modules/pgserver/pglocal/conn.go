package pglocal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"net"
	"syscall"
	"time"

	"github.com/lib/pq"
)

// Superuser is the role that the private socket admits without a password. It is also the name of the maintenance database.
const Superuser = "postgres"

// NoStandby is a name that no standby has. Setting synchronous_standby_names to it makes commits wait forever.
const NoStandby = "isonomia_blocked"

// Conn is one superuser session. It is not safe for concurrent use. If a call's context ends, the connection is closed, even if the server hangs.
type Conn struct {
	socket  net.Conn
	db      *sql.DB
	session *sql.Conn
}

type existingConnDialer struct{ net.Conn }

func (d existingConnDialer) Dial(_, _ string) (net.Conn, error) { return d.Conn, nil }

func (d existingConnDialer) DialTimeout(_, _ string, _ time.Duration) (net.Conn, error) {
	return d.Conn, nil
}

// Connect opens a session on a database of the server whose socket is in dir.
func Connect(ctx context.Context, dir, database string) (*Conn, error) {
	at, socket, err := dialSocketInDir(ctx, dir)
	if err != nil {
		return nil, err
	}
	connector, err := pq.NewConnectorConfig(pq.Config{Host: at.Dir, User: Superuser, Database: database, SSLMode: pq.SSLModeDisable, Password: "unused",
		ApplicationName: "isonomia", ClientEncoding: "UTF8", Datestyle: "ISO, MDY", Options: SessionOptions(ServerMajor(dir)) + " -c search_path=pg_catalog,pg_temp",
		MinProtocolVersion: pq.ProtocolVersion30, MaxProtocolVersion: pq.ProtocolVersion30})
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	connector.Dialer(existingConnDialer{socket})
	c := &Conn{socket: socket, db: sql.OpenDB(connector)}
	err = c.runClosingOnCancel(ctx, func(ctx context.Context) (err error) {
		c.session, err = c.db.Conn(ctx)
		return err
	})
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func dialSocketInDir(ctx context.Context, dir string) (Socket, net.Conn, error) {
	at, err := FindSocket(dir)
	if err != nil {
		return at, nil, err
	}
	socket, err := at.dial(ctx)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		err = ErrNotRunning
	}
	return at, socket, err
}

// runClosingOnCancel runs call, and closes the socket if ctx ends. The driver must not see the cancellation, or it would wait for a server that may
// hang.
func (c *Conn) runClosingOnCancel(ctx context.Context, call func(context.Context) error) error {
	defer context.AfterFunc(ctx, func() { _ = c.socket.Close() })()
	if err := call(context.WithoutCancel(ctx)); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// Close ends the session.
func (c *Conn) Close() {
	if c.session != nil {
		_ = c.session.Close()
	}
	_, _ = c.db.Close(), c.socket.Close()
}

// Exec runs a statement with the parameters $1, $2 and so on, or several statements without any.
func (c *Conn) Exec(ctx context.Context, statement string, args ...any) error {
	return c.runClosingOnCancel(ctx, func(ctx context.Context) error {
		_, err := c.session.ExecContext(ctx, statement, args...)
		return err
	})
}

// Query returns all rows as text. NULL is "", and a boolean is "true" or "false".
func (c *Conn) Query(ctx context.Context, query string, args ...any) (all [][]string, err error) {
	err = c.runClosingOnCancel(ctx, func(ctx context.Context) error {
		rows, err := c.session.QueryContext(ctx, query, args...)
		if err != nil {
			return err
		}
		defer func() { _ = rows.Close() }()
		columns, err := rows.Columns()
		values, into := make([]sql.NullString, len(columns)), make([]any, len(columns))
		for i := range values {
			into[i] = &values[i]
		}
		for err == nil && rows.Next() {
			err = rows.Scan(into...)
			row := make([]string, len(values))
			for i, v := range values {
				row[i] = v.String
			}
			all = append(all, row)
		}
		return cmp.Or(err, rows.Err())
	})
	return all, err
}

// Value returns the first column of the first row; "" if there is none.
func (c *Conn) Value(ctx context.Context, query string, args ...any) (string, error) {
	rows, err := c.Query(ctx, query, args...)
	if err != nil || len(rows) == 0 {
		return "", err
	}
	return rows[0][0], nil
}

// Ask runs one query on the maintenance database, in a new session.
func Ask(ctx context.Context, dir, query string, args ...any) ([][]string, error) {
	c, err := Connect(ctx, dir, Superuser)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Query(ctx, query, args...)
}

// IsBusy reports whether a running server has refused a session because it has too many connections.
func IsBusy(err error) bool {
	var refusal *pq.Error
	return errors.As(err, &refusal) && refusal.Code == "53300"
}
