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

// Record wraps a connection so that the Recorder keeps all bytes that it sends and receives.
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
	c.recordBytes(&c.sent, p)
	return c.Conn.Write(p)
}

func (c *recordedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.recordBytes(&c.received, p[:n])
	return n, err
}

func (c *recordedConn) recordBytes(to *[]byte, p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*to = append(*to, p...)
}

type httpExchange struct {
	request                 *http.Request
	answer                  *http.Response
	requestBody, answerBody []byte
	truncated               bool // the answer was not read to its end; answerBody has only the whole lines of a stream
}

func (r *Recorder) parseExchanges() []httpExchange {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []httpExchange
	for _, c := range r.conns {
		sent, received := bufio.NewReader(bytes.NewReader(c.sent)), bufio.NewReader(bytes.NewReader(c.received))
		for {
			e, err := readExchange(sent, received)
			if err != nil { // stop at the end of the recording, at a request without a response, or at another protocol
				break
			}
			all = append(all, e)
		}
	}
	return all
}

func readExchange(sent, received *bufio.Reader) (e httpExchange, err error) {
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
	} else if mediaType(answer.Header) == mediaStream {
		e.answerBody = body[:bytes.LastIndexByte(body, '\n')+1]
	}
	return e, nil
}
