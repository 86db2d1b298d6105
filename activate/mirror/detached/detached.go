// Package detached starts, finds and kills a mirror's helper processes (relay and syncer). They outlive the agent, keeper and proxy, and each is
// found through its Unix socket in the proxy's directory.
//
// The first byte of a connection selects its purpose: an order (one JSON value that configures the process, answered by a status), or the process's
// own service. Client and process may be of different releases.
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
	orderConnectionByte   = 'o'
	serviceConnectionByte = 's'

	selfExecutable    = "/proc/self/exe"
	maxMessageBytes   = 16 << 10
	replyTimeout      = 5 * time.Second
	retryReplyTimeout = 2 * time.Second
	startTimeout      = time.Minute
	readyMessage      = "ready"
)

type processStatus struct {
	Program string `json:"program"`
	Trouble string `json:"trouble,omitempty"`
}

var executableID = sync.OnceValue(func() string { return fileID(selfExecutable) })

// Ensure sends a configuration (order) to the helper process. If the process is missing, hangs or runs another executable, Ensure first starts this
// executable with args. Calls for one Socket must not overlap.
func (s Socket) Ensure(ctx context.Context, order any, args ...string) error {
	now, err := s.sendConfiguration(ctx, order)
	if os.IsTimeout(err) { // retry once, because the caller itself may have stalled
		brief, cancel := context.WithTimeout(ctx, retryReplyTimeout)
		defer cancel()
		now, err = s.sendConfiguration(brief, order)
	}
	if err == nil && now.Program == executableID() {
		return nil
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := startHelperProcess(ctx, args); err != nil {
		return fmt.Errorf("start %s: %w", args[0], err)
	}
	_, err = s.sendConfiguration(ctx, order)
	return err
}

// Trouble returns the problem that the helper process reports, or "" if it has none.
func (s Socket) Trouble(ctx context.Context) (string, error) {
	now, err := s.sendConfiguration(ctx, nil)
	return now.Trouble, err
}

func (s Socket) sendConfiguration(ctx context.Context, order any) (answer processStatus, err error) {
	c, err := s.dialWithPurposeByte(orderConnectionByte)
	if err != nil {
		return answer, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(replyTimeout))
	if err := json.NewEncoder(c).Encode(order); err != nil {
		return answer, err
	}
	err = json.NewDecoder(io.LimitReader(c, maxMessageBytes)).Decode(&answer)
	return answer, err
}

func startHelperProcess(ctx context.Context, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	output, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	// With GOMAXPROCS=1, no thread has to wake another to handle a packet.
	cmd := &exec.Cmd{Path: selfExecutable, Args: append([]string{os.Args[0]}, args...), Dir: "/", Env: []string{"GOMAXPROCS=1", "GOGC=50"},
		Stderr: theirs, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
	err = cmd.Start()
	theirs.Close()
	if err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }()
	defer context.AfterFunc(ctx, func() { output.Close() })()
	said, _ := io.ReadAll(io.LimitReader(output, maxMessageBytes))
	if bytes.HasSuffix(said, []byte(readyMessage)) {
		return nil
	}
	_ = cmd.Process.Kill()
	if err := ctx.Err(); err != nil {
		return err
	}
	return fmt.Errorf("it ended, saying %q", bytes.TrimSpace(said))
}

// Kill sends SIGKILL to the helper process that listens at the socket, if there is one, and does not wait for it to exit.
func (s Socket) Kill() error {
	c, err := s.connect()
	if err == nil {
		err = killProcessBehindSocket(c)
		c.Close()
	}
	if err != nil && !errors.Is(err, ErrNotRunning) {
		return err
	}
	os.Remove(s.Path()) // remove the socket file, because a killed process keeps its socket open while a thread is blocked on a disk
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

func killProcessBehindSocket(c *net.UnixConn) error {
	peer, err := unixnet.PeerOf(c)
	if err != nil {
		return err
	}
	defer peer.Close()
	return peer.Kill()
}
