package process

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"time"
)

// maxSaid is how many bytes of output Ask keeps.
const maxSaid = 4 << 10

// Ask is Run for a short command without input. It also returns the truncated output.
func (b Beside) Ask(ctx context.Context, pid int) (said string, code int, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return "", 0, err
	}
	defer null.Close()
	w, collected, err := collect(maxSaid)
	if err != nil {
		return "", 0, err
	}
	b.Stdin, b.Stdout, b.Stderr = null, w, w
	code, err = b.Run(ctx, pid)
	return strings.TrimSpace(strings.ToValidUTF8(collected(), "?")), code, errors.Join(err, ctx.Err())
}

// collect returns a file for a command's output. collected closes it, and returns up to limit bytes.
func collect(limit int64) (w *os.File, collected func() string, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	heard := make(chan string, 1)
	go func() {
		text, _ := io.ReadAll(io.LimitReader(r, limit))
		heard <- string(text)
		_, _ = io.Copy(io.Discard, r)
	}()
	return w, func() string {
		defer r.Close()
		w.Close()
		_ = r.SetReadDeadline(time.Now().Add(time.Second)) // a background process may keep the pipe open
		return <-heard
	}, nil
}
