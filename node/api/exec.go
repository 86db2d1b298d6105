package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
)

// A session runs a command as part of a service: POST /v1/exec with an ExecRequest and the header "Upgrade: isonomia-exec". After the
// answer 101 both sides send frames on the connection:
//
//	1 byte   what it is: FrameInput ...
//	4 bytes  length, big endian, at most MaxFrame
//	         as many bytes

// ExecProtocol is the protocol that the connection is upgraded to.
const ExecProtocol = "isonomia-exec"

// ExecRequest is the body of POST /v1/exec.
type ExecRequest struct {
	System   string        `json:"system"`
	Service  string        `json:"service"`
	Node     string        `json:"node,omitempty"`     // name; "" = one that runs the service
	Command  []string      `json:"command"`            // empty: a shell among the service's data
	Terminal *TerminalSize `json:"terminal,omitempty"` // the command gets a terminal
	// Index chooses among the instances of a service with per_node; absent = the first that runs.
	Index *int `json:"index,omitempty"`
	// User is "USER[:GROUP]", by name or number, in place of the service's. Outside a container the node must allow root.
	User string `json:"user,omitempty"`
	// Env has further variables, as NAME=VALUE. Workdir is absolute.
	Env     []string `json:"env,omitempty"`
	Workdir string   `json:"workdir,omitempty"`
	// Detach ends the session once the command has started. The command goes on without input, and its exit code is lost.
	Detach bool `json:"detach,omitempty"`
}

// TerminalSize is the size of the caller's terminal.
type TerminalSize struct {
	Rows    uint16 `json:"rows"`
	Columns uint16 `json:"columns"`
	Type    string `json:"type,omitempty"` // $TERM
}

// Kinds of frames.
const (
	FrameInput  byte = iota + 1 // to the command; an empty one is the end
	FrameSize                   // to the command: a TerminalSize as JSON
	FrameOutput                 // of the command
	FrameErrors                 // its other output
	FrameEnd                    // of the session: an ExecEnd as JSON
)

// MaxFrame bounds what a frame carries.
const MaxFrame = 64 << 10

// ExecEnd says how the command ended.
type ExecEnd struct {
	Code  int    `json:"code"`            // exit code, or 128 and the number of the signal
	Error *Error `json:"error,omitempty"` // why it did not run
}

// Frames writes frames from several goroutines.
type Frames struct {
	mu sync.Mutex
	w  io.Writer
}

// NewFrames returns a Frames that writes to w.
func NewFrames(w io.Writer) *Frames { return &Frames{w: w} }

// Send writes one frame.
func (f *Frames) Send(kind byte, p []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	head := binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(p)))
	_, err := f.w.Write(append(head, p...))
	return err
}

// SendJSON writes one frame with a value.
func (f *Frames) SendJSON(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return f.Send(kind, b)
}

// Copy sends what r has as frames of a kind, until r ends.
func (f *Frames) Copy(kind byte, r io.Reader) error {
	buf := make([]byte, 32<<10)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if err := f.Send(kind, buf[:n]); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}

// ReadFrame reads the next frame.
func ReadFrame(r io.Reader) (kind byte, p []byte, err error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > MaxFrame {
		return 0, nil, fmt.Errorf("a frame of %d bytes is too large", n)
	}
	p = make([]byte, n)
	_, err = io.ReadFull(r, p)
	return head[0], p, err
}

// ExecStreams are the caller's standard streams. Sizes delivers new sizes for the command's terminal.
type ExecStreams struct {
	In          io.Reader
	Out, Errors io.Writer
	Sizes       <-chan TerminalSize
}

// Exec runs a command as part of a service, and returns its exit code.
func (c *Client) Exec(ctx context.Context, req ExecRequest, s ExecStreams) (code int, err error) {
	return c.session(ctx, "/v1/exec", req, s)
}

// session connects the streams to what a request starts, and returns its exit code.
func (c *Client) session(ctx context.Context, path string, req any, s ExecStreams) (code int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := c.upgrade(ctx, path, req)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	frames := NewFrames(conn)
	go func() { // a read of a terminal cannot be interrupted; the process ends soon after this
		_ = frames.Copy(FrameInput, s.In)
		_ = frames.Send(FrameInput, nil) // the end of the input
	}()
	if s.Sizes != nil {
		go func() {
			for size := range s.Sizes {
				_ = frames.SendJSON(FrameSize, size)
			}
		}()
	}
	for r := bufio.NewReader(conn); ; {
		kind, p, err := ReadFrame(r)
		switch {
		case err != nil && ctx.Err() != nil:
			return 0, c.translate(ctx, err)
		case err != nil: // the node that was asked may only have passed the session on, so its hint would mislead
			return 0, &Error{Code: CodeUnreachable, Where: c.socket, Message: "the session was interrupted: a node or the network has failed, or did not respond for several seconds",
				Hint: "The command may have done all or a part of its work. See isonomia status before you repeat it."}
		case kind == FrameOutput:
			_, err = s.Out.Write(p)
		case kind == FrameErrors:
			_, err = s.Errors.Write(p)
		case kind == FrameEnd:
			var end ExecEnd
			if err := json.Unmarshal(p, &end); err != nil {
				return 0, fmt.Errorf("decode how the command ended: %w", err)
			}
			if end.Error != nil {
				return 0, end.Error
			}
			return end.Code, nil
		}
		if err != nil {
			return 0, fmt.Errorf("write the command's output: %w", err)
		}
	}
}

// upgrade asks for a session and returns its connection.
func (c *Client) upgrade(ctx context.Context, path string, body any) (io.ReadWriteCloser, error) {
	raw, err := json.Marshal(body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://isonomia"+path, bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", ExecProtocol)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.translate(ctx, err)
	}
	if conn, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		return conn, nil
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20)) // a part is better than nothing
	if resp.StatusCode < http.StatusBadRequest {
		return nil, errors.New("the node did not open a session for the command")
	}
	return nil, decodeError(resp.StatusCode, answer)
}
