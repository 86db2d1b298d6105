// Package detached starts, finds and ends the processes that serve a mirror. They outlive agent, keeper and proxy, and each is
// known by its socket in the proxy's directory.
//
// The first byte of a connection says what it is for: an order, which is one JSON value and is answered by a status, or the
// process's own service. The two ends may be of different releases.
package detached

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

const (
	forOrder   = 'o'
	forService = 's'

	self         = "/proc/self/exe"
	maxMessage   = 16 << 10
	hungAfter    = 5 * time.Second
	secondChance = 2 * time.Second
	startTimeout = time.Minute
	readyWord    = "ready"
)

// status answers an order.
type status struct {
	Program string `json:"program"`
	Trouble string `json:"trouble,omitempty"`
}

// program identifies the file that this process runs.
var program = sync.OnceValue(func() string { return fileID(self) })

// Ensure gives the process an order. First it starts this program with args, if the process is missing, hangs, or runs another
// program. Calls for one Socket must not overlap.
func (s Socket) Ensure(ctx context.Context, order any, args ...string) error {
	now, err := s.ask(ctx, order)
	if os.IsTimeout(err) { // it may be the caller that has stalled
		brief, cancel := context.WithTimeout(ctx, secondChance)
		defer cancel()
		now, err = s.ask(brief, order)
	}
	if err == nil && now.Program == program() {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := start(ctx, args); err != nil {
		return fmt.Errorf("start %s: %w", args[0], err)
	}
	_, err = s.ask(ctx, order)
	return err
}

// Trouble returns what the process complains of.
func (s Socket) Trouble(ctx context.Context) (string, error) {
	now, err := s.ask(ctx, nil)
	return now.Trouble, err
}

func (s Socket) ask(ctx context.Context, order any) (answer status, err error) {
	c, err := s.dial(forOrder)
	if err != nil {
		return answer, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(hungAfter))
	if err := json.NewEncoder(c).Encode(order); err != nil {
		return answer, err
	}
	err = json.NewDecoder(io.LimitReader(c, maxMessage)).Decode(&answer)
	return answer, err
}

// start returns when the new process listens.
func start(ctx context.Context, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	output, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	// With one processor, no thread has to wake another for a packet.
	cmd := &exec.Cmd{Path: self, Args: append([]string{os.Args[0]}, args...), Dir: "/", Env: []string{"GOMAXPROCS=1", "GOGC=50"},
		Stderr: theirs, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }()
	defer context.AfterFunc(ctx, func() { output.Close() })()
	said, _ := io.ReadAll(io.LimitReader(output, maxMessage))
	if bytes.HasSuffix(said, []byte(readyWord)) {
		return nil
	}
	_ = cmd.Process.Kill()
	if err := ctx.Err(); err != nil {
		return err
	}
	return fmt.Errorf("it ended, saying %q", bytes.TrimSpace(said))
}

// Kill sends SIGKILL to the process, if there is one, and does not wait.
func (s Socket) Kill() error {
	c, err := s.connect()
	if err == nil {
		err = killPeer(c)
		c.Close()
	}
	if err != nil && !errors.Is(err, ErrNotRunning) {
		return err
	}
	os.Remove(s.Path()) // a thread that waits for a disk keeps the socket open
	return nil
}

// KillAll kills the processes that have their sockets in a directory.
func KillAll(dir string) (err error) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		digits, kind, _ := strings.Cut(entry.Name(), ".")
		if tag, _ := hex.DecodeString(digits); len(tag) == len(Tag{}) && entry.Type() == os.ModeSocket {
			err = errors.Join(err, Socket{Dir: dir, Kind: kind, Tag: Tag(tag)}.Kill())
		}
	}
	return err
}

func killPeer(c *net.UnixConn) error {
	peer, err := unixnet.PeerOf(c)
	if err != nil {
		return err
	}
	defer peer.Close()
	return peer.Kill()
}
