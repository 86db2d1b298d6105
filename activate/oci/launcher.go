package oci

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// launcherScript runs the scripts whose paths it reads. Its input ends when the keeper (process supervisor) dies; then it kills the containers. It
// outlives upgrades, so later releases must stay compatible with it. With "&" instead of setsid, scripts would ignore SIGINT and SIGQUIT.
const launcherScript = `while read -r script; do setsid -f /bin/sh "$script" </dev/null; done
for kill in "$1"/*/` + cgroupLink + `/cgroup.kill; do echo 1 >"$kill"; done
exec rm -rf "$1"`

// runtimeTimeout only ends a runtime that hangs. On a small, busy machine one may need more than a minute.
const runtimeTimeout = 5 * time.Minute

// LauncherCommand returns the command of the shell that runs the OCI runtime for the containers below the given root cgroup.
func LauncherCommand(root string) []string {
	return []string{"/bin/sh", "-c", launcherScript, "isonomia-launcher", keeperBundlesDir(root)}
}

// PathOf returns the /proc path through which other processes that run as root can open a file that this process has open.
func PathOf(f *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()) }

// Launch takes one container from its bundle to its running program, through the runtime's create and start steps.
type Launch struct {
	Bundle
	Launcher       io.Writer // stdin of the LauncherCommand shell
	View           *os.File  // the mount namespace from Bundle.Make
	Stdout, Stderr *os.File

	timeout time.Duration // the timeout for each run of the OCI runtime; 0 means runtimeTimeout
}

// Create makes the container, whose process 1 waits for Start. With tty it also returns the master of its terminal.
func (l Launch) Create(tty bool) (pid int, terminal *os.File, err error) {
	args := []string{"create", "--bundle", l.path(""), "--pid-file", l.path(pidFile)}
	if tty {
		socket := l.path(consoleFile)
		terminal, err = receiveTerminal(socket, func() error { return l.runRuntime(append(args, "--console-socket", socket)...) })
	} else {
		err = l.runRuntime(args...)
	}
	if err == nil {
		pid, err = readNumberFile(l.path(pidFile))
	}
	return pid, terminal, err
}

// Start lets process 1 execute the program.
func (l Launch) Start() error { return l.runRuntime("start") }

// runRuntime has the launcher run the runtime, and waits for its exit status.
func (l Launch) runRuntime(args ...string) error {
	answer, status, err := os.Pipe()
	if err != nil {
		return err
	}
	defer answer.Close()
	defer status.Close()
	dir, err := os.MkdirTemp(l.path(""), args[0])
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) // remove the links to our descriptors, so that a script that runs late cannot open descriptors whose numbers were reused
	for name, f := range map[string]*os.File{"status": status, "view": l.View, "out": l.Stdout, "err": l.Stderr} {
		err = cmp.Or(err, os.Symlink(PathOf(f), dir+"/"+name))
	}
	words := l.runtimeCommand(l.path(logFile), args...)
	for i, w := range words {
		words[i] = shellword.Quote(w)
	}
	script := fmt.Sprintf("cd %s || exit\nnsenter --mount=view %s >out 2>err\necho $? >status\n", shellword.Quote(dir), strings.Join(words, " "))
	if apparmor.Usable() { // the container inherits the profile from the runtime
		script = apparmor.ShellCommand + "\n" + script
	}
	if err := cmp.Or(err, os.WriteFile(dir+"/script", []byte(script), 0o600), answer.SetReadDeadline(time.Now().Add(cmp.Or(l.timeout, runtimeTimeout)))); err != nil {
		return err
	}
	if _, err := io.WriteString(l.Launcher, dir+"/script\n"); err != nil {
		return err
	}
	code, err := bufio.NewReader(answer).ReadString('\n')
	if err != nil {
		return fmt.Errorf("wait for %s %s: %w", words[0], args[0], cmp.Or(errors.Unwrap(err), err)) // omit the pipe's name from the error
	}
	if code = strings.TrimSpace(code); code != "0" {
		return cmp.Or(lastErrorInRuntimeLog(l.path(logFile)), fmt.Errorf("%s %s: exit status %s", words[0], args[0], code))
	}
	return nil
}
