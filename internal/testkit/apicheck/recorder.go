package apicheck

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"sync"
)

// Recorder keeps the bytes of a client's HTTP/1.1 connections. They are parsed afterwards, so that the check does not
// change the timing of a test.
type Recorder struct {
	mu    sync.Mutex // guards conns and their bytes
	conns []*recordedConn
}

// Record returns a connection that is recorded.
func (r *Recorder) Record(conn net.Conn) net.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &recordedConn{Conn: conn, mu: &r.mu}
	r.conns = append(r.conns, c)
	return c
}

type recordedConn struct {
	net.Conn
	mu             *sync.Mutex
	sent, received []byte
}

func (c *recordedConn) Write(p []byte) (int, error) {
	c.keep(&c.sent, p)
	return c.Conn.Write(p)
}

func (c *recordedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.keep(&c.received, p[:n])
	return n, err
}

func (c *recordedConn) keep(to *[]byte, p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*to = append(*to, p...)
}

type exchange struct {
	request                 *http.Request
	answer                  *http.Response
	requestBody, answerBody []byte
	truncated               bool // the answer was not read to its end; answerBody has only the whole lines of a stream
}

func (r *Recorder) exchanges() []exchange {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []exchange
	for _, c := range r.conns {
		sent, received := bufio.NewReader(bytes.NewReader(c.sent)), bufio.NewReader(bytes.NewReader(c.received))
		for {
			e, err := readExchange(sent, received)
			if err != nil { // the end, a request without an answer, or another protocol
				break
			}
			all = append(all, e)
		}
	}
	return all
}

func readExchange(sent, received *bufio.Reader) (e exchange, err error) {
	if e.request, err = http.ReadRequest(sent); err != nil {
		return e, err
	}
	if e.requestBody, err = io.ReadAll(e.request.Body); err != nil {
		return e, err
	}
	answer, err := http.ReadResponse(received, e.request)
	if err != nil {
		return e, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	e.answer, e.truncated = answer, err != nil
	if !e.truncated {
		e.answerBody = body
	} else if mediaOf(answer.Header) == mediaStream {
		e.answerBody = body[:bytes.LastIndexByte(body, '\n')+1]
	}
	return e, nil
}
