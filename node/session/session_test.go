package session

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// slowCaller takes its first frame only after the command has ended, and lastOutput has passed.
type slowCaller struct{ frames bytes.Buffer }

func (c *slowCaller) Write(p []byte) (int, error) {
	if c.frames.Len() == 0 {
		time.Sleep(3 * lastOutput)
	}
	return c.frames.Write(p)
}

// TestSlowCallerGetsAllOutput: the output fits into a pipe, so the command ends before the caller has read it.
func TestSlowCallerGetsAllOutput(t *testing.T) {
	t.Parallel()
	for _, terminal := range []*api.TerminalSize{nil, {Rows: 24, Columns: 80}} {
		input, open := io.Pipe()
		t.Cleanup(func() { open.Close() })
		var caller slowCaller
		req := api.ExecRequest{Command: []string{"/bin/sh", "-c", "printf first; sleep 0.1; printf %05000d 0"}, Terminal: terminal}
		code, _, err := run(input, api.NewFrames(&caller), req)
		got := 0
		for caller.frames.Len() > 0 {
			_, p, _ := api.ReadFrame(&caller.frames)
			got += len(p)
		}
		if code != 0 || err != nil || got != 5005 {
			t.Errorf("terminal %v: exit %d, %d of 5005 bytes, %v", terminal, code, got, err)
		}
	}
}

// TestBackgroundOutputEnds: a process that the command leaves behind cannot hold the session open, whether it writes or not.
func TestBackgroundOutputEnds(t *testing.T) {
	t.Parallel()
	for _, script := range []string{"yes &", "exec 3<&0; cat <&3 &"} {
		input, open := io.Pipe()
		t.Cleanup(func() { open.Close() })
		req := api.ExecRequest{Command: []string{"/bin/sh", "-c", script}}
		if code, _, err := run(input, api.NewFrames(io.Discard), req); code != 0 || err != nil {
			t.Errorf("%s: exit %d, %v", script, code, err)
		}
	}
}

// TestSessionEndsWithItsCaller: the command reads nothing, so the end of the connection lies behind input that waits.
func TestSessionEndsWithItsCaller(t *testing.T) {
	t.Parallel()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // otherwise the command would ignore SIGHUP if the tests run under nohup
	for _, terminal := range []*api.TerminalSize{nil, {Rows: 24, Columns: 80}} {
		var input bytes.Buffer
		if err := api.NewFrames(&input).Copy(api.FrameInput, strings.NewReader(strings.Repeat("line\n", maxUnread))); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		gone, output := io.Pipe()
		gone.Close()
		req := api.ExecRequest{Command: []string{"sleep", "20"}, Terminal: terminal}
		if code, _, err := run(&input, api.NewFrames(output), req); code != 128+int(syscall.SIGHUP) || err != nil {
			t.Errorf("terminal %v: exit %d, %v", terminal, code, err)
		}
	}
}

// run serves a request for a command that runs beside no service.
func run(from io.Reader, to *api.Frames, req api.ExecRequest) (code int, gone <-chan struct{}, err error) {
	return Serve(context.Background(), from, to, req.Terminal, Copies{}, func(ctx context.Context, b process.Beside) (int, error) {
		return Target{}.Exec(ctx, b, req.Command)
	})
}
