package provision

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	maxLineBytes       = 1 << 20
	maxKeptOutputLines = 20 // how many of the shell's last output lines are kept for error messages
	shellCloseTimeout  = 5 * time.Second
)

// remoteShell is a POSIX shell on a machine, driven through ssh's stdin and stdout. Shells read ahead, so data is sent only after the command that reads it
// has printed a marker line.
type remoteShell struct {
	cmd          *exec.Cmd
	in           io.WriteCloser
	out          *bufio.Scanner
	stderr       bytes.Buffer // ssh's own error output; read it only after close
	mark         string       // a random prefix for marker lines, which no banner or profile can imitate
	hasResponded bool
	closed       sync.Once
}

// sshArguments returns ssh's arguments for running "sh", which works in every login shell. The user's options come first, so they win.
func sshArguments(t Target, canAsk bool) []string {
	options := slices.Concat(t.Options, []string{"ClearAllForwardings=yes", "RemoteCommand=none", "ConnectTimeout=20", "ServerAliveInterval=10", "LogLevel=ERROR"})
	if !canAsk {
		options = append(options, "BatchMode=yes")
	}
	args := []string{"-T", "-a", "-x"}
	for _, option := range options {
		args = append(args, "-o", option)
	}
	return append(args, "--", t.Destination, "sh")
}

func startShell(ctx context.Context, program string, args ...string) (s *remoteShell, err error) {
	s = &remoteShell{cmd: exec.CommandContext(ctx, program, args...), mark: "isonomia-" + rand.Text() + " "}
	s.cmd.Stderr, s.cmd.WaitDelay = &s.stderr, time.Second // WaitDelay is needed because ssh's connection-sharing process (ControlMaster) outlives ssh, and keeps its stderr open
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.out = bufio.NewScanner(out)
	s.out.Buffer(nil, maxLineBytes)
	s.cmd.Cancel = func() error { return errors.Join(s.cmd.Process.Kill(), s.in.Close(), out.Close()) }
	if err := s.cmd.Start(); err != nil {
		return nil, Failf("install OpenSSH's client", "%v", err)
	}
	_, err = s.runScript("exec 2>&1")
	return s, err
}

// close closes the shell's input, and waits for the shell to clean up and exit.
func (s *remoteShell) close() {
	s.closed.Do(func() {
		s.in.Close()
		defer time.AfterFunc(shellCloseTimeout, func() { _ = s.cmd.Process.Kill() }).Stop()
		_ = s.cmd.Wait() // ignore the exit status: the captured stderr explains a failure better
	})
}

// sendLine writes a line to the shell. It ignores errors, because the next readUntilMarker reports why the connection ended.
func (s *remoteShell) sendLine(line string) { _, _ = io.WriteString(s.in, line+"\n") }

// markerCommand returns a shell command that prints a marker line, which makes readUntilMarker return word.
func (s *remoteShell) markerCommand(word string) string {
	return `printf '\n%s\n' "` + s.mark + word + `"`
}

// readUntilMarker returns the word of the next marker line, and the last lines of output before it.
func (s *remoteShell) readUntilMarker() (signal, output string, err error) {
	var lines []string
	for s.out.Scan() {
		if word, ok := strings.CutPrefix(s.out.Text(), s.mark); ok {
			s.hasResponded = true
			return word, strings.TrimSpace(strings.Join(lines, "\n")), nil
		}
		lines = append(lines[max(0, len(lines)-maxKeptOutputLines):], s.out.Text())
	}
	s.close()
	why := cmp.Or(words.OneLine(strings.Join(lines, "\n")+"\n"+s.stderr.String()), s.cmd.ProcessState.String())
	if s.hasResponded {
		return "", "", &api.Error{Code: api.CodeUnreachable, Message: "the SSH connection broke: " + why, Hint: "repeat the command"}
	}
	return "", "", &api.Error{Code: api.CodeUnreachable, Message: "no SSH connection: " + why,
		Hint: "check that plain ssh gets a shell on that machine; if ssh asks about a host key or a password, run this command in a terminal"}
}

// startScript sends a script inside braces, so that it does not run if it is truncated. A failure exits the shell, which would otherwise execute
// unread data as commands.
func (s *remoteShell) startScript(script string) {
	s.sendLine("{ {\n" + script + "\n} && " + s.markerCommand("ok") + " || { " + s.markerCommand("failed") + "; exit 1; }; }")
}

func (s *remoteShell) expectMarker(want string) (output string, err error) {
	got, output, err := s.readUntilMarker()
	if err == nil && got != want {
		err = errors.New(cmp.Or(words.OneLine(output), "a command failed without a message"))
	}
	return output, err
}

func (s *remoteShell) runScript(script string) (output string, err error) {
	s.startScript(script)
	return s.expectMarker("ok")
}

func (s *remoteShell) uploadFile(name string, data []byte) error {
	s.startScript(fmt.Sprintf("%s && head -c %d | { cat >%[3]s || ! cat >/dev/null; } && sha256sum <%[3]s", s.markerCommand("ready"), len(data), shellword.Quote(name)))
	if _, err := s.expectMarker("ready"); err != nil {
		return err
	}
	_, _ = s.in.Write(data) // a write error is reported by the next read
	sum, err := s.expectMarker("ok")
	if err == nil && !strings.HasPrefix(sum, sha256Hex(data)) {
		return errors.New("the file was damaged while it was copied to the machine")
	}
	return err
}

// becomeRootWithSudo replaces the shell with a root shell. It sends a password only when sudo asks for one.
func (s *remoteShell) becomeRootWithSudo(password func(again bool) (string, error)) error {
	s.sendLine("{ sudo -S -p " + shellword.Quote("\n"+s.mark+"password\n") + " sh -c " + shellword.Quote(s.markerCommand("ok")+"; exec sh") + "; " + s.markerCommand("failed") + "; exit; }")
	for again := false; ; again = true {
		signal, output, err := s.readUntilMarker()
		if err != nil || signal == "ok" {
			return err
		}
		if signal != "password" {
			return Failf("connect as root, or as a user who may use sudo without a tty", "cannot become root: %s", words.OneLine(output))
		}
		typed, err := password(again)
		if err != nil {
			return err
		}
		s.sendLine(typed)
	}
}

func sha256Hex(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }
