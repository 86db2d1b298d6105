package main

import (
	"bufio"
	"net"
	"sync"
	"time"
)

const (
	visitTimeout = 30 * time.Second // for a request, and between two of a connection
	endTimeout   = 2 * time.Second  // for the requests that are left when the service is told to end
)

// visits are the open connections of a service that ends like a good server: it answers pending requests and closes
// idle connections.
type visits struct {
	mu    sync.Mutex // guards what follows
	l     net.Listener
	conns map[net.Conn]bool // true: something was asked, or is about to be
	ends  bool
}

func (v *visits) listener(l net.Listener) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.l = l
}

// awaits waits for a request, and reports whether one came before the client or the service ended.
func (v *visits) awaits(conn net.Conn, r *bufio.Reader) bool {
	v.mu.Lock()
	if v.conns == nil {
		v.conns = map[net.Conn]bool{}
	}
	_, old := v.conns[conn]
	v.conns[conn] = !old // a client that has just connected has something to ask
	if !v.ends {
		_ = conn.SetDeadline(time.Now().Add(visitTimeout))
	}
	v.mu.Unlock()
	if _, err := r.Peek(1); err != nil {
		return false
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.conns[conn] = true
	_ = conn.SetDeadline(time.Now().Add(visitTimeout))
	return true
}

func (v *visits) over(conn net.Conn) {
	conn.Close()
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.conns, conn)
}

func (v *visits) ending() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.ends
}

// end refuses new connections, and waits for pending answers.
func (v *visits) end() {
	v.mu.Lock()
	v.ends = true
	if v.l != nil {
		v.l.Close()
	}
	for conn, busy := range v.conns {
		if !busy {
			_ = conn.SetReadDeadline(time.Now())
		}
	}
	v.mu.Unlock()
	for deadline := time.Now().Add(endTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		v.mu.Lock()
		left := len(v.conns)
		v.mu.Unlock()
		if left == 0 {
			return
		}
	}
}
