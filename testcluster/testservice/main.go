// Command testservice is the service that tests deploy. It answers HTTP on HOST:PORT, and reports each event to an
// external observer before the event's effects are visible. It avoids net/http, so that a thousand instances fit on a
// small machine.
//
// Environment:
//
//	HOST, PORT   where to listen; without PORT it does not listen
//	ADDRESS      the address at which clients reach it; default: HOST:PORT
//	JOURNAL      URL of the observer; empty: none
//	VERSION      reported and served
//	VOLUME       where to keep the state instead of STATE_DIRECTORY
//	DEPS         space-separated SERVICE@VERSION=HOST:PORT, tried once at start
//	MODES        comma-separated misbehaviour, see parseModes
//	ISONOMIA_SERVICE, ISONOMIA_NODE, ISONOMIA_EPOCH, STATE_DIRECTORY: set by the agent
//
// /call?HOST:PORT answers 200 if the service there is healthy.
//
// Served: /healthz (200 or 503), /state (GET reads, POST appends a line to $STATE_DIRECTORY/state), /deps (200 if each
// dependency answers now). /stay is a connection that echoes lines until one side ends. /slow?DURATION fails if the service
// is told to stop meanwhile. Any other path returns one line with this process's name.
package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "child" {
		select {} // the mode "fork"; dies with its group
	}
	s, err := newService(os.Getenv)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testservice:", err)
		os.Exit(2)
	}
	os.Exit(s.run())
}

// run runs the service, and returns the exit code.
func (s *service) run() int {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	s.report("start", "")
	go s.awaitPending()
	for i := range s.modes.print {
		fmt.Printf("line %d of %d\n", i+1, s.modes.print)
	}
	if s.modes.fail {
		return s.exit("told to fail")
	}
	if s.modes.spoil && s.state != "" {
		if err := os.WriteFile(s.state, []byte("spoiled\n"), 0o600); err != nil {
			fmt.Fprintln(os.Stderr, "testservice:", err)
			return s.exit(err.Error())
		}
	}
	if s.modes.fork {
		if err := exec.Command(os.Args[0], "child").Start(); err != nil {
			fmt.Fprintln(os.Stderr, "testservice:", err)
			return s.exit(err.Error())
		}
	}
	if err := s.listen(); err != nil {
		fmt.Fprintln(os.Stderr, "testservice:", err)
		return s.exit(err.Error())
	}
	if s.modes.hold {
		go s.hold()
	}
	if s.modes.mute {
		if c, err := net.Dial("unixgram", os.Getenv("NOTIFY_SOCKET")); err == nil {
			_, _ = c.Write([]byte("READY=1\nWATCHDOG=1"))
		}
	}
	return s.wait(signals)
}

// wait waits for the end of the service.
func (s *service) wait(signals <-chan os.Signal) int {
	var failure <-chan time.Time
	if s.modes.failAfter > 0 {
		failure = time.After(s.modes.failAfter)
	}
	for {
		select {
		case <-failure:
			return s.exit("told to fail")
		case sig := <-signals:
			if s.modes.ignoreTerm {
				s.report("ignored", sig.String())
				continue
			}
			s.report("stop", sig.String())
			s.visits.end()
			return 0
		}
	}
}

func (s *service) exit(why string) int {
	s.report("exit", why)
	return 1
}

// listen serves in the background. Without a health check a service counts as ready once its port accepts, so it
// reports "ready" before that.
func (s *service) listen() error {
	if s.port == "" {
		s.ready()
		return nil
	}
	if s.modes.deaf {
		return nil
	}
	if s.modes.noHealth {
		s.ready()
	}
	at := net.JoinHostPort(s.host, s.port)
	if s.modes.oldPort {
		at = s.Address
	}
	l, err := listener(at)
	if err != nil {
		return err
	}
	s.visits.listener(l)
	go s.accept(l)
	if s.modes.reopen > 0 {
		time.AfterFunc(s.modes.reopen, func() { s.reopen(l, at) })
	}
	return nil
}

func (s *service) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go s.serve(conn)
	}
}

// reopen closes the listener and listens again, like a server that reloads its configuration.
func (s *service) reopen(l net.Listener, at string) {
	l.Close()
	again, err := net.Listen("tcp", at)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testservice:", err)
		os.Exit(s.exit(err.Error()))
	}
	s.visits.listener(again)
	s.report("reopened", "")
	s.accept(again)
}

// modes is how the service misbehaves.
type modes struct {
	fail           bool
	failAfter      time.Duration
	unhealthy      bool
	unhealthyAfter time.Duration
	readyAfter     time.Duration
	noHealth       bool
	ignoreTerm     bool
	hold, fork     bool
	spoil          bool
	deaf, oldPort  bool
	reopen         time.Duration
	print          int
	lame           time.Duration
	mute           bool
}

// lameAfter is how old a service with the mode "lame" is when it becomes so: it has been well.
const lameAfter = 2 * time.Second

// parseModes reads MODES.
func parseModes(list string) (m modes, err error) {
	for mode := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(mode, "=")
		switch name {
		case "":
		case "fail": // exit 1 at once
			m.fail = true
		case "fail-after": // exit 1 after a duration
			m.failAfter, err = time.ParseDuration(value)
		case "unhealthy": // never healthy
			m.unhealthy = true
		case "unhealthy-after": // no longer healthy after a duration
			m.unhealthyAfter, err = time.ParseDuration(value)
		case "ready-after": // not healthy before a duration
			m.readyAfter, err = time.ParseDuration(value)
		case "no-health": // ready by its port
			m.noHealth = true
		case "ignore-term": // only KILL ends it
			m.ignoreTerm = true
		case "hold": // tells the lock server all the time that it acts
			m.hold = true
		case "fork": // has a child that does nothing
			m.fork = true
		case "spoil": // replaces its state by a line that says so
			m.spoil = true
		case "deaf": // never listens
			m.deaf = true
		case "old-port": // listens on its address, whatever PORT says
			m.oldPort = true
		case "reopen": // closes its listener after a duration, and opens another
			m.reopen, err = time.ParseDuration(value)
		case "lame": // takes so long to say how it is, once it has been well for a while
			m.lame, err = time.ParseDuration(value)
		case "mute": // says once that it lives (WATCHDOG=1), and never again
			m.mute = true
		case "print": // prints that many lines first
			_, err = fmt.Sscan(value, &m.print)
		default:
			err = fmt.Errorf("unknown mode %q", mode)
		}
		if err != nil {
			return m, fmt.Errorf("parse MODES %q: %w", list, err)
		}
	}
	return m, nil
}
