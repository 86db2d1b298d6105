package redis

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	askTimeout = 10 * time.Second
	maxReply   = 1 << 20 // bytes
)

// conn is a connection to a server.
type conn struct {
	net.Conn
	in      *bufio.Reader
	renamed map[string]string // commands, by their usual names
}

// dial connects to an instance's server as the module's own user, or as the default one to a server of an earlier release.
func dial(ctx context.Context, addr string, in activate.Instance) (*conn, error) {
	w, err := wishesOf(in)
	if err != nil {
		return nil, err
	}
	own, err := secret(in)
	if err != nil {
		return nil, err
	}
	c, err := dialPlain(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c.renamed = w.renamed
	if own != "" {
		if _, err := c.do("AUTH", ownUser, own); err == nil {
			return c, nil
		}
	}
	if password := types.RedisPassword.In(in.Settings); password != "" {
		if _, err := c.do("AUTH", password); err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

func dialPlain(ctx context.Context, network, addr string) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	nc, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: nc, in: bufio.NewReader(nc)}, nil
}

func (c *conn) close() { _ = c.Conn.Close() }

// do sends a command and returns the answer, a line or a string.
func (c *conn) do(args ...string) (string, error) { return c.within(askTimeout, args...) }

func (c *conn) within(timeout time.Duration, args ...string) (string, error) {
	if name, ok := c.renamed[args[0]]; ok {
		args = append([]string{name}, args[1:]...)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(c, b.String()); err != nil {
		return "", err
	}
	answer, err := reply(c.in)
	if err != nil {
		return "", fmt.Errorf("redis %s: %w", args[0], err)
	}
	return answer, nil
}

// reply reads one answer.
func reply(in *bufio.Reader) (string, error) {
	line, err := in.ReadSlice('\n')
	if err != nil {
		return "", err
	}
	text := strings.TrimSuffix(string(line), "\r\n")
	if text == "" {
		return "", errors.New("an empty answer")
	}
	switch kind, rest := text[0], text[1:]; kind {
	case '+', ':':
		return rest, nil
	case '-':
		return "", errors.New(rest)
	case '$':
		n, err := strconv.Atoi(rest)
		if err != nil || n < 0 || n > maxReply {
			return "", fmt.Errorf("the Redis server's reply has the invalid length %.20q", rest)
		}
		b := make([]byte, n+2)
		_, err = io.ReadFull(in, b)
		return string(b[:n]), err
	default:
		return "", fmt.Errorf("unexpected reply from the Redis server, beginning with %q", kind)
	}
}

// persistence returns the fields of INFO persistence.
func (c *conn) persistence() (map[string]string, error) {
	text, err := c.do("INFO", "persistence")
	all := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), ":"); ok {
			all[name] = value
		}
	}
	return all, err
}

// saved returns when the RDB file has all data written before the call. how is SAVE, which blocks clients, or BGSAVE.
// anew forces a save even if the server reports no changes.
func (c *conn) saved(ctx context.Context, how string, anew bool) error {
	started := false
	for pauses := (wait.Backoff{First: 5 * time.Millisecond, Most: time.Second}); ; {
		info, err := c.persistence()
		if err != nil {
			return err
		}
		switch {
		case info["rdb_bgsave_in_progress"] != "0" || info["aof_rewrite_in_progress"] == "1":
			// Another save is running. It may be older than the data that we need.
		case started && info["rdb_last_bgsave_status"] != "ok":
			return errors.New("the Redis server could not write its dataset; see the service's log for the reason")
		case started || !anew && info["rdb_changes_since_last_save"] == "0":
			return nil
		case how == "SAVE":
			_, err := c.within(saveWithin, "SAVE")
			return err
		default:
			if _, err := c.do("BGSAVE"); err != nil {
				return err
			}
			started = true
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}
