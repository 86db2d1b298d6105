// Package runner runs the helper programs of modules, such as git and pg_dump. Each has a timeout and a clean
// environment. An error includes the end of the program's stderr.
//
// All work on a service's state goes through this package, as the state's owner and in a View that shows only that
// state. A service can put anything there, such as links to root's files, so the agent does not interpret those files
// itself. Isonomia's own code does such work in a child process too: see Self.
package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

const (
	// DefaultTimeout is the default of Command.Timeout.
	DefaultTimeout = 30 * time.Second

	maxStderr = 2 << 10 // in an error: the end of it
	maxOutput = 1 << 20 // of Output
	waitDelay = 2 * time.Second
)

// Path is where programs are looked for after those directories that the caller names.
const Path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Command is a program to run once.
type Command struct {
	Program string   // a path, or a name to look up; or Self
	Dirs    []string // to look in before Path; "": none
	Args    []string // never a secret: everybody can read them
	Env     []string // beside PATH, HOME, LANG, LC_ALL and TZ
	Dir     string
	User    *User  // nil: as the agent
	View    *View  // nil: all that the user may see
	System  string // the system for which it runs: see Enclosure
	Timeout time.Duration
	Stdin   io.Reader
	Stdout  io.Writer // nil: dropped
	// Stderr gets a copy of the program's stderr, unless it is nil. It may be the same pointer as Stdout.
	Stderr io.Writer
	// Closed says that the program is a restricted shell: its user can neither run other programs nor read files with it.
	Closed bool
	// Isolated takes the network from the program, and ends all its children with it, if CanIsolate.
	Isolated bool
	// SetsUp gives an Isolated program mounts and a host name of its own too, and the right to set all that up.
	SetsUp bool
	// Enter, unless nil, is called on the thread that starts the program, and may change its namespaces.
	Enter func() error
}

// User is the user and group that a program runs as.
type User struct {
	UID, GID uint32
}

// LookupUser returns the system user called name, for servers that authenticate by peer credentials. It returns nil if
// the agent is not root, or if name is root. If the machine has no such user it returns Nobody.
func LookupUser(name string) *User {
	if os.Geteuid() != 0 || name == "" || name == "root" {
		return nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return Nobody()
	}
	uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
	gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
	if err1 != nil || err2 != nil || uid == 0 {
		return Nobody()
	}
	return &User{UID: uint32(uid), GID: uint32(gid)}
}

// Nobody returns the user who owns nothing; nil if the agent is not root.
func Nobody() *User {
	if os.Geteuid() != 0 {
		return nil
	}
	return &User{UID: 65534, GID: 65534}
}

// Error says how a program failed.
type Error struct {
	Program string
	Stderr  string // its end
	Err     error
}

func (e *Error) Error() string {
	if e.Stderr == "" {
		return fmt.Sprintf("run %s: %v", e.Program, e.Err)
	}
	return fmt.Sprintf("run %s: %v: %s", e.Program, e.Err, e.Stderr)
}

func (e *Error) Unwrap() error { return e.Err }

// Find returns the path of a program.
func Find(program string, dirs ...string) (string, error) {
	if program == Self {
		return self()
	}
	if strings.Contains(program, "/") {
		return program, nil
	}
	for _, dir := range append(slices.Clone(dirs), filepath.SplitList(Path)...) {
		if !filepath.IsAbs(dir) {
			continue
		}
		path := filepath.Join(dir, program)
		if fi, err := os.Stat(path); err == nil && fi.Mode().IsRegular() && fi.Mode().Perm()&0o111 != 0 {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w %q: not in %s", errNotFound, program, strings.Join(append(slices.Clone(dirs), Path), ":"))
}

// Run runs c to its end. When ctx or the timeout ends, c and the children of its process group are killed. When this process
// dies, c is killed, so that it cannot disturb the next agent.
func Run(ctx context.Context, c Command) error {
	wait, err := Start(ctx, c)
	if err != nil {
		return err
	}
	return wait()
}

// Output runs c and returns its stdout. More than a megabyte is an error.
func Output(ctx context.Context, c Command) (string, error) {
	out := &limited{max: maxOutput}
	c.Stdout = out
	if err := Run(ctx, c); err != nil {
		return "", err
	}
	if out.over {
		return "", fmt.Errorf("run %s: more than %d bytes of output", c.Program, maxOutput)
	}
	return out.buf.String(), nil
}

// Start starts c and returns the function that waits for its end. It must be called.
func Start(ctx context.Context, c Command) (wait func() error, err error) {
	cmd, tail, cancel, err := prepare(ctx, c)
	if err != nil {
		return nil, err
	}
	if target := resolveBinarySymlinks(cmd.Path); target != cmd.Path && c.View != nil {
		cmd.Path, c.Dirs = target, append(slices.Clone(c.Dirs), filepath.Dir(target))
	}
	inside, err := c.newCgroupEnclosure(ctx)
	if err != nil {
		cancel()
		return nil, failure(cmd, tail, err)
	}
	ended, err := launch(ctx, cmd, inside, c.View.with(cmd.Path, c.Dirs), c.Enter)
	if err != nil {
		cancel()
		inside.Close()
		return nil, failure(cmd, tail, err)
	}
	return func() error {
		defer cancel()
		defer inside.Close()
		return failure(cmd, tail, <-ended)
	}, nil
}

// Pipe runs a command, and gives its output to keep.
func Pipe(ctx context.Context, c Command, keep func(r io.Reader) error) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	c.Stdout = w
	wait, err := Start(ctx, c)
	w.Close()
	if err != nil {
		return err
	}
	err = keep(r)
	r.Close() // ends c if keep has failed
	return errors.Join(err, wait())
}

// launch starts cmd and waits for it on a dedicated thread. The program inherits that thread's view, and dies with the thread.
func launch(ctx context.Context, cmd *exec.Cmd, inside Enclosure, v *View, enter func() error) (ended chan error, err error) {
	started, ended := make(chan error), make(chan error, 1)
	go func() {
		ended <- ownthread.Run(func() error {
			lowerPriorityIfBackground(ctx)
			err := inside.Start(cmd.SysProcAttr, func() error { return startIn(cmd, v, enter) })
			if started <- err; err != nil {
				return err
			}
			return cmd.Wait()
		})
	}()
	if err := <-started; err != nil || v == nil {
		return ended, err
	}
	// If memory runs out, the kernel should kill this program before a service. A core dump could expose the state.
	confine.SetScore(cmd.Process.Pid, confine.ChoreScore)
	_ = unix.Prlimit(cmd.Process.Pid, unix.RLIMIT_CORE, &unix.Rlimit{}, nil)
	return ended, nil
}

func startIn(cmd *exec.Cmd, v *View, enter func() error) error {
	if enter != nil {
		if err := enter(); err != nil {
			return err
		}
	}
	if v == nil {
		return startPlainly(cmd)
	}
	need, err := v.enter(cmd.Path)
	if err != nil {
		return err
	}
	if need == nil {
		return startPlainly(cmd)
	}
	// Ambient capabilities apply only after exec, so the child could not use them to reach its program or directory.
	cmd.SysProcAttr.AmbientCaps = need
	if cmd.Args[0] == Self {
		cmd.Path = "/proc/self/exe"
	}
	dir, err := unix.Open(cmd.Dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("enter %q: %w", cmd.Dir, err)
	}
	defer unix.Close(dir)
	cmd.Dir = fmt.Sprintf("/proc/self/fd/%d", dir)
	if len(v.Write) > 0 { // /tmp is everybody's there
		cmd.Env = append(cmd.Env, "TMPDIR="+v.Write[0])
	}
	return startPlainly(cmd)
}

// startPlainly starts cmd with niceness 0 if the agent has a higher priority. A child inherits the niceness of its thread.
func startPlainly(cmd *exec.Cmd) error {
	if raw, err := syscall.Getpriority(syscall.PRIO_PROCESS, 0); err == nil && raw > 20 { // 20 less the niceness
		_ = syscall.Setpriority(syscall.PRIO_PROCESS, 0, 0)
		defer func() { _ = syscall.Setpriority(syscall.PRIO_PROCESS, 0, 20-raw) }()
	}
	return cmd.Start()
}

var errTimeout = errors.New("the program did not finish in time")

func prepare(ctx context.Context, c Command) (*exec.Cmd, *tail, context.CancelFunc, error) {
	c.Dirs = slices.DeleteFunc(slices.Clone(c.Dirs), func(dir string) bool { return !filepath.IsAbs(dir) })
	path, err := Find(c.Program, c.Dirs...)
	if err != nil {
		return nil, nil, nil, err
	}
	timeout := c.Timeout
	if timeout == 0 {
		timeout = DefaultTimeout
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w (%v)", errTimeout, timeout))
	cmd := exec.CommandContext(ctx, path, c.Args...)
	if c.Program == Self {
		cmd.Args[0] = Self
	}
	cmd.Env = append([]string{"PATH=" + strings.Join(append(slices.Clone(c.Dirs), Path), ":"), "HOME=/nonexistent", "LANG=C.UTF-8", "LC_ALL=C.UTF-8", "TZ=UTC"}, c.Env...)
	cmd.Dir, cmd.Stdin, cmd.Stdout = c.Dir, c.Stdin, c.Stdout
	if cmd.Dir == "" {
		cmd.Dir = "/"
	}
	t := &tail{}
	cmd.Stderr = t
	if c.Stderr != nil {
		if c.Stderr == c.Stdout { // each of the two pipes has a goroutine of its own
			c.Stderr = &lockedWriter{w: c.Stderr}
			cmd.Stdout = c.Stderr
		}
		cmd.Stderr = io.MultiWriter(t, c.Stderr)
	}
	cmd.WaitDelay = waitDelay
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if c.User != nil {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: c.User.UID, Gid: c.User.GID}
	}
	if c.Isolated && CanIsolate() {
		isolateInNamespaces(cmd.SysProcAttr)
		if c.SetsUp {
			allowNamespaceSetup(cmd.SysProcAttr)
		}
	}
	cmd.Cancel = func() error {
		t.cause = context.Cause(ctx)
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	}
	return cmd, t, cancel, nil
}

func failure(cmd *exec.Cmd, t *tail, err error) error {
	if err == nil {
		return nil
	}
	if t.cause != nil {
		err = t.cause
	}
	return &Error{Program: filepath.Base(cmd.Args[0]), Stderr: t.String(), Err: err}
}

// lockedWriter lets one goroutine at a time write to w.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

// tail keeps the end of what is written.
type tail struct {
	buf   []byte
	cause error
}

func (t *tail) Write(b []byte) (int, error) {
	t.buf = append(t.buf, b[max(0, len(b)-maxStderr):]...)
	t.buf = t.buf[max(0, len(t.buf)-maxStderr):]
	return len(b), nil
}

func (t *tail) String() string {
	lines := strings.FieldsFunc(strings.ToValidUTF8(string(t.buf), "?"), func(r rune) bool { return r == '\n' || r == '\r' || r == 0 })
	return strings.Join(lines, " | ")
}

// limited keeps the beginning of what is written, and remembers that there was more.
type limited struct {
	buf  bytes.Buffer
	max  int
	over bool
}

func (l *limited) Write(b []byte) (int, error) {
	if room := l.max - l.buf.Len(); len(b) > room {
		l.over = true
		l.buf.Write(b[:room])
	} else {
		l.buf.Write(b)
	}
	return len(b), nil
}
