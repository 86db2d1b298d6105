// Package session implements isonomia exec, run and cp: it runs a command beside a service's process, for a remote caller.
package session

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// lastOutput bounds the wait for output after the command has exited, because its background processes may keep the
// pipes open.
const lastOutput = 500 * time.Millisecond

// maxUnread is the most that a pipe holds: the default of /proc/sys/fs/pipe-max-size.
const maxUnread = 1 << 20

// unread reads what a pipe or a terminal holds now. It ignores the file's deadline, and does not wait for more.
type unread struct{ file *os.File }

func (u unread) Read(p []byte) (n int, err error) {
	raw, err := u.file.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), p) })
	}
	if n <= 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	return n, nil
}

// Work is what a session does. It gets the caller's streams, and returns an exit code.
type Work func(context.Context, process.Beside) (code int, err error)

// Copies get stdout and stderr too, unless they are nil. All output of a terminal counts as stdout.
type Copies [2]*os.File

func (c Copies) tee(kind byte, output io.Reader) io.Reader {
	to := c[0]
	if kind == api.FrameErrors {
		to = c[1]
	}
	if to == nil {
		return output
	}
	return io.TeeReader(output, to)
}

// Serve runs work. It reads input frames from the caller and sends output frames back. The work is stopped when the caller disconnects, or when
// outer ends, whose cause is then the error. Input is read until the caller disconnects, even after Serve has returned. gone is closed at that
// moment; it is nil if no input is read.
func Serve(outer context.Context, from io.Reader, to *api.Frames, terminal *api.TerminalSize, copies Copies, work Work) (code int, gone <-chan struct{}, err error) {
	s, err := open(terminal)
	if err != nil {
		return 0, nil, err
	}
	defer s.close(s.ours)
	ctx, cancel := context.WithCancel(outer)
	left := make(chan struct{})
	go func() {
		defer close(left)
		defer cancel()
		s.feed(from, to)
	}()
	var outputs sync.WaitGroup
	for kind, f := range s.outputs {
		outputs.Go(func() {
			if err := to.Copy(kind, copies.tee(kind, f)); errors.Is(err, os.ErrDeadlineExceeded) { // a slow caller may have used up lastOutput
				_ = to.Copy(kind, copies.tee(kind, io.LimitReader(unread{f}, maxUnread)))
			}
		})
	}
	code, err = work(ctx, process.Beside{Stdin: s.theirs[0], Stdout: s.theirs[1], Stderr: s.theirs[2], Terminal: s.terminal})
	err = cmp.Or(context.Cause(outer), err)
	s.close(s.theirs)
	for _, f := range s.outputs {
		_ = f.SetReadDeadline(time.Now().Add(lastOutput))
	}
	outputs.Wait()
	return code, left, err
}

// streams has the ends of a command's streams: pipes, or a terminal.
type streams struct {
	input    *os.File
	outputs  map[byte]*os.File // by kind of frame
	terminal string
	theirs   []*os.File // stdin, stdout and stderr of the command
	ours     []*os.File
}

func open(size *api.TerminalSize) (*streams, error) {
	s := &streams{}
	if size != nil {
		ours, theirs, err := process.OpenTerminal()
		if err != nil {
			return nil, err
		}
		_ = process.ResizeTerminal(ours, size.Rows, size.Columns)
		s.input, s.terminal, s.outputs = ours, size.Type, map[byte]*os.File{api.FrameOutput: ours}
		s.terminal = cmp.Or(s.terminal, "dumb")
		s.ours, s.theirs = []*os.File{ours}, []*os.File{theirs, theirs, theirs}
		return s, nil
	}
	var err error
	pipe := func() (r, w *os.File) {
		r, w, failed := os.Pipe()
		err = errors.Join(err, failed)
		return r, w
	}
	stdin, input := pipe()
	output, stdout := pipe()
	complaints, stderr := pipe()
	s.input, s.outputs = input, map[byte]*os.File{api.FrameOutput: output, api.FrameErrors: complaints}
	s.ours, s.theirs = []*os.File{input, output, complaints}, []*os.File{stdin, stdout, stderr}
	if err != nil {
		s.close(append(s.ours, s.theirs...))
	}
	return s, err
}

func (s *streams) close(files []*os.File) {
	for _, f := range files {
		_ = f.Close() // some are the same, or closed already
	}
}

// callerProbe is how often a session asks whether its caller is still there, while the command does not read its input.
const callerProbe = 500 * time.Millisecond

// write gives input to the command, and fails only if the caller has gone. The end of the connection lies behind the input that
// waits, so only sending can notice it. Otherwise a command that reads nothing would outlive the revocation of its user.
func (s *streams) write(p []byte, to *api.Frames) error {
	for {
		_ = s.input.SetWriteDeadline(time.Now().Add(callerProbe))
		n, err := s.input.Write(p)
		if !errors.Is(err, os.ErrDeadlineExceeded) { // a command may close its stdin and go on
			return nil
		}
		p = p[n:]
		if err := to.Send(api.FrameOutput, nil); err != nil {
			return err
		}
	}
}

// feed passes the caller's input to the command, until the caller disconnects.
func (s *streams) feed(from io.Reader, to *api.Frames) {
	for {
		kind, p, err := api.ReadFrame(from)
		switch {
		case err != nil:
			return
		case kind == api.FrameInput && len(p) == 0 && s.terminal == "":
			_ = s.input.Close()
		case kind == api.FrameInput:
			if s.write(p, to) != nil {
				return
			}
		case kind == api.FrameSize:
			var size api.TerminalSize
			if json.Unmarshal(p, &size) == nil && s.terminal != "" {
				_ = process.ResizeTerminal(s.input, size.Rows, size.Columns)
			}
		}
	}
}
