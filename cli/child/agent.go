// Package child runs agents as child processes, for the one-machine cluster of isonomia dev.
package child

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// EndLimit is how long an agent has to end its services and itself before it is killed.
const EndLimit = 30 * time.Second

const (
	pollPause   = 50 * time.Millisecond
	agentOutput = "agent.log"
)

// Agent is one agent, a child process.
type Agent struct {
	Name, Address string
	Token         string // for joining the cluster
	Client        *api.Client
	dir           string

	cmd    *exec.Cmd
	Exited chan struct{} // closed when the agent has ended
	Err    error         // the result of Wait; valid after Exited is closed
}

// New returns an agent that is not started yet, with an address and a directory of its own.
func New(name, dir, address string) *Agent {
	n := &Agent{Name: name, Address: address, dir: dir, Exited: make(chan struct{})}
	n.Client = api.NewClient(n.Socket())
	return n
}

// Socket returns the path of the agent's API socket.
func (n *Agent) Socket() string { return filepath.Join(n.dir, "api.sock") }

// IsNew reports whether the agent's data directory is unused.
func (n *Agent) IsNew() bool {
	known, err := os.ReadDir(n.dir)
	return err != nil || len(known) == 0
}

// Launch starts the agent. how holds the flags for bootstrapping or joining; they are ignored if the data directory was used before.
func (n *Agent) Launch(exe string, how ...string) error {
	if !n.IsNew() {
		how = nil
	}
	log, err := os.OpenFile(n.dir+"-"+agentOutput, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"agent", "--data", n.dir, "--bind", n.Address, "--advertise", n.Address, "--name", n.Name, "--stop-services",
		"--allow-root", "--allow-host-network", "--allow-privileged"} // the machine and the model have one owner
	n.cmd = exec.Command(exe, append(args, how...)...)
	n.cmd.Env = append(os.Environ(), "ISONOMIA_TOKEN="+n.Token)
	n.cmd.Stdout, n.cmd.Stderr = log, log
	// In its own process group the agent gets no Ctrl-C: this process stops it cleanly. If this process is killed, the
	// agent gets SIGTERM.
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	if err := n.cmd.Start(); err != nil {
		return fmt.Errorf("start agent %s: %w", n.Name, err)
	}
	go func() {
		n.Err = n.cmd.Wait()
		close(n.Exited)
	}()
	return nil
}

// AwaitAnswer waits until the agent answers on its socket, or has ended.
func (n *Agent) AwaitAnswer(ctx context.Context) error {
	for {
		_, err := n.Client.Version(ctx)
		if err == nil {
			return nil
		}
		wait.For(ctx, pollPause, n.Exited)
		if ended := n.Ended(); ended != nil {
			return ended
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// EndedError reports that an agent has exited on its own.
type EndedError struct {
	Agent, How string
	Output     string // its last lines
}

func (e *EndedError) Error() string { return fmt.Sprintf("agent %s has ended: %s", e.Agent, e.How) }

// Ended returns nil while the agent runs. Afterwards it returns an *EndedError with the exit status and the last output.
func (n *Agent) Ended() error {
	select {
	case <-n.Exited:
	default:
		return nil
	}
	how := "exit status 0"
	if n.Err != nil {
		how = n.Err.Error()
	}
	return &EndedError{Agent: n.Name, How: how, Output: lastLines(n.dir+"-"+agentOutput, 20)}
}

// lastLines returns the end of a file, "" if it cannot be read.
func lastLines(path string, n int) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > 64<<10 {
		_, _ = f.Seek(-64<<10, io.SeekEnd)
	}
	raw, _ := io.ReadAll(io.LimitReader(f, 64<<10))
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// Stop ends the agent with SIGTERM, which ends its services first, and with SIGKILL if that takes too long.
func (n *Agent) Stop() {
	if n.cmd == nil || n.cmd.Process == nil {
		return // it was never started
	}
	_ = n.cmd.Process.Signal(syscall.SIGTERM) // it may have ended: then Exited is closed soon
	select {
	case <-n.Exited:
	case <-time.After(EndLimit):
		_ = n.cmd.Process.Kill()
		<-n.Exited
	}
}

// Sweep stops the keepers that killed agents left in or below dir; their services end with them. It reports whether all were
// gone within limit.
func Sweep(dir string, limit time.Duration) bool {
	deadline := time.Now().Add(limit)
	for first := true; ; first = false {
		left := Keepers(dir)
		if len(left) == 0 {
			return true
		}
		if time.Now().After(deadline) {
			return false
		}
		for _, pid := range left {
			if first {
				_ = syscall.Kill(pid, syscall.SIGTERM)
			} else if time.Until(deadline) < limit/2 {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		time.Sleep(pollPause) // not our children: there is nothing to wait on
	}
}

// Keepers returns the pids of other processes that are keepers and have dir, or a path below it, as an argument.
func Keepers(dir string) []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		raw, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil {
			continue
		}
		args := strings.Split(string(bytes.TrimRight(raw, "\x00")), "\x00")
		beneath := func(arg string) bool { return strings.HasPrefix(filepath.Clean(arg)+"/", filepath.Clean(dir)+"/") }
		if len(args) > 2 && args[1] == "keeper" && slices.ContainsFunc(args[2:], beneath) {
			pids = append(pids, pid)
		}
	}
	return pids
}
