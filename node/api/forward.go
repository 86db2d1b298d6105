package api

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// ForwardRequest is the body of POST /v1/port-forward and of POST /v1/port-forward/plan.
type ForwardRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Node    string `json:"node,omitempty"` // node name; if empty, each connection goes to wherever the service then runs
	// Port is the name or number of a TCP port. A container need not declare it. In a plan request, "" means all ports.
	Port string `json:"port,omitempty"`
}

// ForwardPort is a row of the answer to POST /v1/port-forward/plan.
type ForwardPort struct {
	Port   string `json:"port"`   // the value to use in a ForwardRequest; it stays valid when the service moves
	Number int    `json:"number"` // the port number that other services use
}

// PlanForward returns the ports that a port-forwarding request would connect to.
func (c *Client) PlanForward(ctx context.Context, req ForwardRequest) ([]ForwardPort, error) {
	return call[[]ForwardPort](ctx, c, queryTimeout, http.MethodPost, "/v1/port-forward/plan", req)
}

// Forward connects to a port of a service, and returns the session to pass to Carry. If the service is moving, the node waits for it briefly.
func (c *Client) Forward(ctx context.Context, req ForwardRequest) (io.ReadWriteCloser, error) {
	return c.upgrade(ctx, "/v1/port-forward", req)
}

// Carry relays data between a TCP connection and a port-forwarding session, and closes both when they end or ctx is cancelled. The client sends
// frames of kind FrameInput, and the node FrameOutput. An empty frame ends its direction, and FrameEnd resets the connection.
func Carry(ctx context.Context, conn *net.TCPConn, session io.ReadWriteCloser, kind byte) {
	_ = conn.SetLinger(0) // close with a reset, so that an interrupted stream does not look complete
	end := func() { conn.Close(); session.Close() }
	defer end()
	defer context.AfterFunc(ctx, end)()
	var halfClosed atomic.Bool
	endDirection := func() {
		if halfClosed.Swap(true) {
			session.Close()
		}
	}
	frames, sent := NewFrames(session), make(chan struct{})
	go func() {
		defer close(sent)
		if frames.Copy(kind, conn) != io.EOF {
			_ = frames.Send(FrameEnd, nil) // the other side closes the session once it has read everything
			return
		}
		_ = frames.Send(kind, nil)
		endDirection()
	}()
	refuse := sync.OnceFunc(func() {
		go func() { <-sent; _ = frames.Send(FrameEnd, nil) }() // wait, so that a response already being sent is delivered first
	})
	for r := bufio.NewReader(session); ; {
		switch got, p, err := ReadFrame(r); {
		case err != nil || got == FrameEnd:
			return
		case len(p) == 0:
			_, _ = conn.SetLinger(-1), conn.CloseWrite()
			endDirection()
		default:
			if _, err := conn.Write(p); err != nil {
				refuse()
			}
		}
	}
}
