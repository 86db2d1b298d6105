package main

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Deadlines of what the service does itself.
const (
	dialTimeout       = time.Second
	dependencyTimeout = 3 * time.Second // how long a start waits
	askTimeout        = 20 * time.Second
	reportTimeout     = 3 * time.Second
	holdPause         = 20 * time.Millisecond
)

type service struct {
	event
	host, port string
	observer   string // HOST:PORT; empty: none
	state      string // file; empty: none
	modes      modes
	born       time.Time
	readyOnce  sync.Once
	visits     visits
	reports    atomic.Int64 // sent so far
}

// event is a report to the observer, which reads it as testcluster.Event.
type event struct {
	Kind    string `json:"kind"`
	Service string `json:"service"`
	Version string `json:"version"`
	Node    string `json:"node"`
	Address string `json:"address"`
	Boot    string `json:"boot"`
	Epoch   string `json:"epoch"`
	PID     int    `json:"pid"`
	Report  int64  `json:"report,omitempty"`
	Deps    []dep  `json:"deps,omitempty"`
	Detail  string `json:"detail,omitempty"`
}

type dep struct {
	Service  string `json:"service"`
	Version  string `json:"version"`
	Address  string `json:"address"`
	Answered bool   `json:"answered"`
	Pending  bool   `json:"pending,omitempty"`
	answer   chan bool
}

func newService(env func(string) string) (*service, error) {
	m, err := parseModes(env("MODES"))
	if err != nil {
		return nil, err
	}
	deps, err := parseDeps(env("DEPS"))
	if err != nil {
		return nil, err
	}
	s := &service{host: env("HOST"), port: env("PORT"), modes: m, born: time.Now()}
	s.observer = strings.TrimPrefix(env("JOURNAL"), "http://")
	if dir := cmp.Or(env("VOLUME"), env("STATE_DIRECTORY")); dir != "" {
		s.state = filepath.Join(dir, "state")
	}
	boot := make([]byte, 6)
	rand.Read(boot)
	s.event = event{Service: env("ISONOMIA_SERVICE"), Version: env("VERSION"), Node: env("ISONOMIA_NODE"),
		Epoch: env("ISONOMIA_EPOCH"), PID: os.Getpid(), Boot: hex.EncodeToString(boot), Deps: tryAll(deps, dependencyTimeout)}
	if s.port != "" {
		if s.Address = env("ADDRESS"); s.Address == "" {
			s.Address = net.JoinHostPort(s.host, s.port)
		}
	}
	return s, nil
}

// parseDeps reads DEPS.
func parseDeps(list string) (deps []dep, err error) {
	for f := range strings.FieldsSeq(list) {
		name, address, ok := strings.Cut(f, "=")
		if !ok {
			return nil, fmt.Errorf("parse DEPS %q: %q has no address", list, f)
		}
		d := dep{Address: address}
		d.Service, d.Version, _ = strings.Cut(name, "@")
		deps = append(deps, d)
	}
	return deps, nil
}

// tryAll asks each dependency once whether it is healthy. A question that outlasts the timeout stays pending: the first
// connection to another node starts two proxies, which takes seconds on a busy machine.
func tryAll(deps []dep, timeout time.Duration) []dep {
	var wg sync.WaitGroup
	for i := range deps {
		wg.Go(func() {
			d := &deps[i]
			d.Answered, d.answer = false, make(chan bool, 1)
			go func() {
				code, err := request(d.Address, "GET", "/healthz", nil, askTimeout)
				d.answer <- err == nil && code == 200
			}()
			select {
			case d.Answered = <-d.answer:
			case <-time.After(timeout):
				d.Pending = true
			}
		})
	}
	wg.Wait()
	return deps
}

// awaitPending reports the questions of the start that fail after all.
func (s *service) awaitPending() {
	for _, d := range s.Deps {
		if d.Pending && !<-d.answer {
			s.report("unanswered", d.Service)
		}
	}
}

// report tells the observer. It waits for a missing observer for at most reportTimeout, because the service matters
// more.
func (s *service) report(kind, detail string) {
	if s.observer == "" {
		return
	}
	e := s.event
	e.Kind, e.Detail, e.Report = kind, detail, s.reports.Add(1)
	if kind != "start" {
		e.Deps = nil
	}
	body, err := json.Marshal(e)
	if err != nil {
		panic(err) // plain values
	}
	for deadline := time.Now().Add(reportTimeout); time.Now().Before(deadline); time.Sleep(holdPause) {
		if code, err := request(s.observer, "POST", "/event", body, dialTimeout); err == nil && code < 300 {
			return
		}
	}
	fmt.Fprintln(os.Stderr, "testservice: the observer does not answer")
}

// hold tells the lock server for ever that this process acts for its service.
func (s *service) hold() {
	e := s.event
	e.Kind, e.Deps = "hold", nil
	body, err := json.Marshal(e)
	if err != nil {
		panic(err) // plain values
	}
	for ; ; time.Sleep(holdPause) {
		_, _ = request(s.observer, "POST", "/hold", body, dialTimeout) // the next one may get through
	}
}

// listener is the socket that this process was handed, by sd_listen_fds(3) or as inetd does, or one of its own.
func listener(at string) (net.Listener, error) {
	if os.Getenv("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		if l, err := net.FileListener(os.Stdin); err == nil {
			return l, nil
		}
		return net.Listen("tcp", at)
	}
	if n, names := os.Getenv("LISTEN_FDS"), os.Getenv("LISTEN_FDNAMES"); n != "1" || names != "http" {
		return nil, fmt.Errorf("%s sockets were handed over, as %q", n, names)
	}
	return net.FileListener(os.NewFile(3, "http"))
}

// ready reports once that the service is about to be seen as ready.
func (s *service) ready() { s.readyOnce.Do(func() { s.report("ready", "") }) }

func (s *service) healthy() bool {
	age := time.Since(s.born)
	return !s.modes.unhealthy && age >= s.modes.readyAfter &&
		(s.modes.unhealthyAfter == 0 || age < s.modes.unhealthyAfter)
}

// serve answers the requests of a connection.
func (s *service) serve(conn net.Conn) {
	defer s.visits.over(conn)
	r := bufio.NewReader(conn)
	for s.visits.awaits(conn, r) {
		q, err := readRequest(r)
		if err != nil {
			return
		}
		if q.path == "/stay" {
			s.stay(conn, r)
			return
		}
		code, text := s.answer(q.method, q.path, q.body)
		if host, ok := strings.CutPrefix(q.path, "/from/"); ok && !strings.HasPrefix(conn.RemoteAddr().String(), host+":") {
			code = 403
		}
		last, connection := q.last || s.visits.ending(), "keep-alive"
		if last {
			connection = "close"
		}
		_, err = fmt.Fprintf(conn, "HTTP/1.1 %d -\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: %s\r\n\r\n%s", code, len(text), connection, text)
		if err != nil || last {
			return
		}
	}
}

// stay sends this process's name, then echoes every line as long as the connection lasts.
func (s *service) stay(conn net.Conn, r *bufio.Reader) {
	if _, err := fmt.Fprintf(conn, "HTTP/1.1 101 -\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n%s\n", s.Boot); err != nil {
		return
	}
	for s.visits.awaits(conn, r) {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		if _, err := io.WriteString(conn, line); err != nil {
			return
		}
	}
}

func (s *service) answer(method, path string, body []byte) (code int, text string) {
	switch path, query, _ := strings.Cut(path, "?"); path {
	case "/call":
		address, rest, _ := strings.Cut(query, "/")
		if code, err := request(address, "GET", "/"+cmp.Or(rest, "healthz"), nil, time.Minute); err != nil || code != 200 {
			return 502, fmt.Sprintln(code, err)
		}
	case "/slow":
		delay, _ := time.ParseDuration(query)
		if time.Sleep(delay); s.visits.ending() {
			return 500, "told to stop during a request\n"
		}
	case "/healthz":
		if s.modes.lame > 0 && time.Since(s.born) > lameAfter {
			time.Sleep(s.modes.lame)
		}
		if !s.healthy() {
			return 503, "unhealthy\n"
		}
		s.ready()
		return 200, "healthy\n"
	case "/deps":
		for _, d := range tryAll(slices.Clone(s.Deps), askTimeout) {
			if !d.Answered {
				return 502, d.Service + " does not answer\n"
			}
		}
	case "/state":
		text, err := s.keep(method, body)
		if err != nil {
			return 500, err.Error() + "\n"
		}
		return 200, text
	}
	return 200, fmt.Sprintf("%s %s %s\n", s.Service, s.Version, s.Node)
}

// keep appends a line to the state of the service, or reads it all.
func (s *service) keep(method string, line []byte) (string, error) {
	if s.state == "" {
		return "", fmt.Errorf("no STATE_DIRECTORY")
	}
	if method != "POST" {
		content, err := os.ReadFile(s.state)
		if os.IsNotExist(err) {
			err = nil
		}
		return string(content), err
	}
	f, err := os.OpenFile(s.state, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return "", err
	}
	defer f.Close()
	if _, err := f.Write(append(line, '\n')); err != nil {
		return "", err
	}
	return "", f.Sync()
}

// bodyLimit bounds what is read of a request, in bytes.
const bodyLimit = 1 << 20

type asked struct {
	method, path string
	body         []byte
	last         bool // the client wants no other answer on this connection
}

func readRequest(r *bufio.Reader) (q asked, err error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return q, err
	}
	f := strings.Fields(line)
	if len(f) < 2 {
		return q, fmt.Errorf("parse request %q", line)
	}
	q.method, q.path = f[0], f[1]
	length, last, err := readHeader(r)
	if err != nil {
		return q, err
	}
	q.last, q.body = last, make([]byte, length)
	_, err = io.ReadFull(r, q.body)
	return q, err
}

// readHeader reads to the empty line and returns the length of what follows.
func readHeader(r *bufio.Reader) (length int, last bool, err error) {
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return 0, last, err
		}
		if line = strings.TrimSpace(line); line == "" {
			return length, last, nil
		}
		name, value, _ := strings.Cut(line, ":")
		switch value = strings.TrimSpace(value); strings.ToLower(name) {
		case "content-length":
			if length, err = strconv.Atoi(value); err != nil || length < 0 || length > bodyLimit {
				return 0, last, fmt.Errorf("parse length %q", value)
			}
		case "connection":
			last = last || strings.EqualFold(value, "close")
		}
	}
}

// request makes one HTTP request and returns the status.
func request(address, method, path string, body []byte, timeout time.Duration) (code int, err error) {
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if _, err := fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		method, path, address, len(body), body); err != nil {
		return 0, err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return 0, err
	}
	if f := strings.Fields(line); len(f) >= 2 {
		return strconv.Atoi(f[1])
	}
	return 0, fmt.Errorf("parse status %q", line)
}
