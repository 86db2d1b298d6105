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

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	maxLine     = 1 << 20
	maxKept     = 20 // lines of output
	closeWithin = 5 * time.Second
)

// shell is a POSIX shell at the other end of a program's stdin and stdout. Shells read ahead, so data are sent only
// after their reader has given a signal.
type shell struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Scanner
	stderr bytes.Buffer // of ssh itself; read only after close
	mark   string       // begins a signal, which no banner or start-up file can resemble
	heard  bool
	closed sync.Once
}

// sshArguments has the remote command "sh", which means the same in every login shell. Of two values ssh takes the first.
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

func startShell(ctx context.Context, program string, args ...string) (s *shell, err error) {
	s = &shell{cmd: exec.CommandContext(ctx, program, args...), mark: "isonomia-" + rand.Text() + " "}
	s.cmd.Stderr, s.cmd.WaitDelay = &s.stderr, time.Second // a ControlMaster outlives ssh, and holds its stderr
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.out = bufio.NewScanner(out)
	s.out.Buffer(nil, maxLine)
	s.cmd.Cancel = func() error { return errors.Join(s.cmd.Process.Kill(), s.in.Close(), out.Close()) }
	if err := s.cmd.Start(); err != nil {
		return nil, Failf("install OpenSSH's client", "%v", err)
	}
	_, err = s.run("exec 2>&1")
	return s, err
}

// close ends the shell's input, and waits for it to tidy up.
func (s *shell) close() {
	s.closed.Do(func() {
		s.in.Close()
		defer time.AfterFunc(closeWithin, func() { _ = s.cmd.Process.Kill() }).Stop()
		_ = s.cmd.Wait() // stderr says more
	})
}

// send drops errors: the next await tells why the connection has ended.
func (s *shell) send(line string) { _, _ = io.WriteString(s.in, line+"\n") }

// signal returns a command that makes await return word.
func (s *shell) signal(word string) string { return `printf '\n%s\n' "` + s.mark + word + `"` }

// await returns the next signal, and the last lines before it.
func (s *shell) await() (signal, output string, err error) {
	var lines []string
	for s.out.Scan() {
		if word, ok := strings.CutPrefix(s.out.Text(), s.mark); ok {
			s.heard = true
			return word, strings.TrimSpace(strings.Join(lines, "\n")), nil
		}
		lines = append(lines[max(0, len(lines)-maxKept):], s.out.Text())
	}
	s.close()
	why := cmp.Or(words.OneLine(strings.Join(lines, "\n")+"\n"+s.stderr.String()), s.cmd.ProcessState.String())
	if s.heard {
		return "", "", &api.Error{Code: api.CodeUnreachable, Message: "the SSH connection broke: " + why, Hint: "repeat the command"}
	}
	return "", "", &api.Error{Code: api.CodeUnreachable, Message: "no SSH connection: " + why,
		Hint: "check that plain ssh gets a shell on that machine; if ssh asks about a host key or a password, run this command in a terminal"}
}

// begin starts a script. In braces, one that is cut short does not run. A failure ends the shell, which would
// otherwise take unread data for commands.
func (s *shell) begin(script string) {
	s.send("{ {\n" + script + "\n} && " + s.signal("ok") + " || { " + s.signal("failed") + "; exit 1; }; }")
}

func (s *shell) expect(want string) (output string, err error) {
	got, output, err := s.await()
	if err == nil && got != want {
		err = errors.New(cmp.Or(words.OneLine(output), "a command failed without a message"))
	}
	return output, err
}

func (s *shell) run(script string) (output string, err error) {
	s.begin(script)
	return s.expect("ok")
}

// put writes a file, and checks what has arrived.
func (s *shell) put(name string, data []byte) error {
	s.begin(fmt.Sprintf("%s && head -c %d | { cat >%[3]s || ! cat >/dev/null; } && sha256sum <%[3]s", s.signal("ready"), len(data), shellword.Quote(name)))
	if _, err := s.expect("ready"); err != nil {
		return err
	}
	_, _ = s.in.Write(data) // as in send
	sum, err := s.expect("ok")
	if err == nil && !strings.HasPrefix(sum, checksum(data)) {
		return errors.New("the file was damaged while it was copied to the machine")
	}
	return err
}

// sudo continues in a shell of root. It sends a password only when sudo asks for one.
func (s *shell) sudo(password func(again bool) (string, error)) error {
	s.send("{ sudo -S -p " + shellword.Quote("\n"+s.mark+"password\n") + " sh -c " + shellword.Quote(s.signal("ok")+"; exec sh") + "; " + s.signal("failed") + "; exit; }")
	for again := false; ; again = true {
		signal, output, err := s.await()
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
		s.send(typed)
	}
}

func checksum(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }
