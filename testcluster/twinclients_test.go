//go:build linux

package testcluster

import (
	"bufio"
	"context"
	dbsql "database/sql"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lib/pq"
)

const (
	twinRequestEvery   = 200 * time.Millisecond
	twinRequestTimeout = 2 * time.Second
	// A client connects anew after so many requests: both old and new connections must work.
	twinRequestsPerConn = 10
	twinPassword        = "open-sesame"
)

// twinSession speaks the protocol of one service over one connection.
type twinSession interface {
	// write stores a number, if the service has data. It returns a name that differs for each start of the server.
	write(number int) (process string, err error)
	Close() error
}

// twinStore is the session of a service with data.
type twinStore interface {
	// checkpoint makes all numbers durable, and returns them with commas between.
	checkpoint() (string, error)
}

// twinAnswer is the outcome of one request.
type twinAnswer struct {
	number  int
	at      time.Time // when it ended
	process string
	err     error
}

// twinClient sends numbered requests to one address, from the switch: like a visitor, it is outside of all partitions.
type twinClient struct {
	c       *Cluster
	address string
	open    func(net.Conn) twinSession

	mu      sync.Mutex
	answers []twinAnswer // by number
}

func (cl *twinClient) dial(timeout time.Duration) (conn net.Conn, err error) {
	err = inside(cl.c.network.sw.pid, []space{spaceNet}, func() error {
		conn, err = net.DialTimeout("tcp", cl.address, timeout)
		return err
	})
	return conn, err
}

func (cl *twinClient) run(ctx context.Context) {
	tick := time.NewTicker(twinRequestEvery)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		if err := cl.visit(tick.C); err != nil {
			cl.record("", err)
		}
	}
}

// visit sends the requests of one connection.
func (cl *twinClient) visit(tick <-chan time.Time) error {
	conn, err := cl.dial(twinRequestTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	session := cl.open(conn)
	defer session.Close()
	for i := range twinRequestsPerConn {
		if i > 0 {
			<-tick
		}
		conn.SetDeadline(time.Now().Add(twinRequestTimeout))
		process, err := session.write(cl.count())
		if err != nil {
			return err
		}
		cl.record(process, nil)
	}
	return nil
}

func (cl *twinClient) record(process string, err error) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.answers = append(cl.answers, twinAnswer{len(cl.answers), time.Now(), process, err})
}

func (cl *twinClient) count() int { return len(cl.from(0)) }

// from returns the answers from that number on.
func (cl *twinClient) from(number int) []twinAnswer {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return slices.Clip(cl.answers[min(number, len(cl.answers)):])
}

// missing makes the server's data durable, and returns the acknowledged numbers that it lacks.
func (cl *twinClient) missing() (lost []int, err error) {
	answers := cl.from(0)
	conn, err := cl.dial(ReadyTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(ReadyTimeout))
	session := cl.open(conn)
	defer session.Close()
	store, ok := session.(twinStore)
	if !ok {
		return nil, nil
	}
	list, err := store.checkpoint()
	if err != nil {
		return nil, err
	}
	stored := map[string]bool{}
	for number := range strings.SplitSeq(list, ",") {
		stored[number] = true
	}
	for _, a := range answers {
		if a.err == nil && !stored[strconv.Itoa(a.number)] {
			lost = append(lost, a.number)
		}
	}
	return lost, nil
}

// webSession uses /stay of the test service.
type webSession struct {
	net.Conn
	in      *bufio.Reader
	process string
}

func openWeb(conn net.Conn) twinSession { return &webSession{Conn: conn, in: bufio.NewReader(conn)} }

func (s *webSession) write(number int) (string, error) {
	if s.process == "" {
		fmt.Fprint(s, "GET /stay HTTP/1.1\r\n\r\n")
		r, err := http.ReadResponse(s.in, nil)
		if err != nil {
			return "", err
		}
		r.Body.Close()
		if s.process, err = s.in.ReadString('\n'); err != nil {
			return "", err
		}
	}
	fmt.Fprintln(s, number)
	_, err := s.in.ReadString('\n')
	return s.process, err
}

type redisSession struct {
	net.Conn
	in *bufio.Reader
}

func openRedis(conn net.Conn) twinSession { return redisSession{conn, bufio.NewReader(conn)} }

// do logs in, sends inline commands and returns the reply to the last one. No reply may be an array.
func (s redisSession) do(commands ...string) (reply string, err error) {
	fmt.Fprintf(s, "AUTH %s\r\n%s\r\n", twinPassword, strings.Join(commands, "\r\n"))
	for range 1 + len(commands) {
		if reply, err = s.in.ReadString('\n'); err != nil {
			return "", err
		}
		if reply[0] == '-' {
			return "", fmt.Errorf("redis says %q", reply)
		}
		var size int
		if _, err := fmt.Sscanf(reply, "$%d", &size); err == nil && size >= 0 {
			bulk := make([]byte, size+len("\r\n"))
			if _, err := io.ReadFull(s.in, bulk); err != nil {
				return "", err
			}
			reply = string(bulk[:size])
		}
	}
	return reply, nil
}

var redisRunID = regexp.MustCompile(`run_id:\w+`)

func (s redisSession) write(number int) (string, error) {
	info, err := s.do(fmt.Sprintf("APPEND numbers %d,", number), "INFO server")
	return redisRunID.FindString(info), err
}

func (s redisSession) checkpoint() (string, error) { return s.do("SAVE", "GET numbers") }

type postgresSession struct{ *dbsql.DB }

// dialed gives the driver an open connection, so that it cannot hide a failure by connecting again.
type dialed struct{ conn net.Conn }

func (d dialed) Dial(_, _ string) (net.Conn, error) { return d.conn, nil }

func (d dialed) DialTimeout(_, _ string, _ time.Duration) (net.Conn, error) { return d.conn, nil }

func openPostgres(conn net.Conn) twinSession {
	connector, err := pq.NewConnector("host=server user=postgres dbname=db sslmode=disable")
	if err != nil {
		panic(err) // a constant
	}
	connector.Dialer(dialed{conn})
	return postgresSession{dbsql.OpenDB(connector)}
}

func (s postgresSession) write(number int) (process string, err error) {
	// Scan reads the reply to its end, which follows the commit.
	err = s.QueryRow("INSERT INTO numbers VALUES ($1) RETURNING pg_postmaster_start_time()::text", number).Scan(&process)
	return process, err
}

func (s postgresSession) checkpoint() (list string, err error) {
	err = s.QueryRow("SELECT coalesce(string_agg(n::text, ','), '') FROM numbers").Scan(&list)
	return list, err
}
