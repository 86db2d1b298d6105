// Package access identifies the sender of a request, checks the sender's rights, and records requests in the audit log.
package access

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// caller is the sender of a request. It is a local process, identified by the kernel; a remote person, identified by a
// key or an API token; or another node.
type caller struct {
	name    string // USER@HOST, or that of a person who has logged in
	person  string // id of that person's key, or of an API token
	token   bool   // person is an API token
	node    string // id of a node; its request names the person that it acts for
	from    string // where a person is: HOST:PORT
	refused string // why all its requests are refused; "" if they are not
}

type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// OnSocket returns a ConnContext that identifies callers on the node's socket. An agent without root shares its uid
// with its services, so descendants of the keeper are refused.
func OnSocket(keeper func() int) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, c net.Conn) context.Context {
		conn, ok := c.(*net.UnixConn)
		if !ok {
			return context.WithValue(ctx, callerKey{}, caller{refused: "the caller cannot be identified"})
		}
		return context.WithValue(ctx, callerKey{}, identify(conn, keeper()))
	}
}

// known is a connection whose other end has proved a key.
type known interface{ PeerID() string }

// OfNode is a ConnContext that identifies the node at the other end of a connection.
func OfNode(ctx context.Context, c net.Conn) context.Context {
	by := caller{refused: "the calling node cannot be identified"}
	if k, ok := c.(known); ok {
		by = caller{node: k.PeerID()}
	}
	return context.WithValue(ctx, callerKey{}, by)
}

// OfPerson returns a ConnContext that identifies the person at the other end. name returns the owner of a key.
func OfPerson(name func(key string) string) func(context.Context, net.Conn) context.Context {
	return func(ctx context.Context, c net.Conn) context.Context {
		by := caller{refused: "the caller cannot be identified"}
		if k, ok := c.(known); ok {
			by = caller{person: k.PeerID(), name: name(k.PeerID()), from: c.RemoteAddr().String()}
		}
		return context.WithValue(ctx, callerKey{}, by)
	}
}

// Node returns the id of the node that sent a request over the mesh, or "" for people.
func Node(ctx context.Context) string { return callerOf(ctx).node }

// Person returns the id of the login or API token that sent a request, or "". See State.Principal.
func Person(ctx context.Context) string { return callerOf(ctx).person }

// Asker returns the name to record for a request. If another node forwarded the request, that is said: the name that
// the node reported.
func Asker(ctx context.Context, said string) string {
	c := callerOf(ctx)
	if c.name != "" {
		return c.name
	}
	return cmp.Or(said, "an operator")
}

func identify(c *net.UnixConn, keeper int) caller {
	p, err := unixnet.PeerOf(c)
	if err != nil {
		return caller{refused: fmt.Sprintf("the caller cannot be identified (%v)", err)}
	}
	defer p.Close()
	if own := os.Geteuid(); own != 0 && p.UID == own && keeper > 0 {
		switch below, err := p.Below(keeper); {
		case err != nil:
			return caller{refused: fmt.Sprintf("the caller cannot be identified (%v)", err)}
		case below:
			return caller{refused: fmt.Sprintf("process %d belongs to a service", p.PID)}
		}
	}
	host, _ := os.Hostname()
	return caller{name: userName(loginOf(p)) + "@" + cmp.Or(host, "localhost")}
}

// loginOf returns the uid with which a person logged in, which stays when that person becomes root; else the uid of the process.
func loginOf(p unixnet.Peer) int {
	const unset = 1<<32 - 1
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", p.PID))
	if login, bad := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 32); err == nil && bad == nil && login != unset {
		return int(login)
	}
	return p.UID
}

func userName(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "uid " + id
}
