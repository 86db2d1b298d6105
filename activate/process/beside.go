package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// Beside is an operator's command that runs in the environment of a service's program.
type Beside struct {
	Env                   []string // added to the service's environment
	Argv                  []string
	Stdin, Stdout, Stderr *os.File
	Terminal              string // the value of TERM if the three files are a terminal; else ""

	// Given is what the service was started with. If it is nil, what the process has now must do.
	Given *Environment
	// As, unless nil, runs the command in place of the service's user.
	As *Account
	// Dir, unless "", replaces the working directory.
	Dir string
	// Outcome, unless nil, lets the command outlive the agent. It is an empty file, which gets the command's result: see AwaitOutcome.
	Outcome *os.File
}

// Environment is the variables and the working directory of a start.
type Environment = keeper.Environment

// Run runs the command with the environment, user, working directory, namespaces and cgroup of process pid. So the command ends with the
// service at the latest. It returns the exit code, or 128 plus the number of the signal. The command dies with ctx, and with the agent.
func (b Beside) Run(ctx context.Context, pid int) (code int, err error) {
	if b.Outcome != nil {
		return b.runInHelper(ctx, pid)
	}
	err = ownthread.Run(func() (err error) {
		code, err = b.run(ctx, pid)
		return err
	})
	return code, err
}

// RunFor runs the command with the programs, directory and user of c. It is for services that have data but no process.
// If c names a system, the command runs inside that: see runInside.
func (b Beside) RunFor(ctx context.Context, c runner.Command) (code int, err error) {
	if program, err := runner.Find(b.Argv[0], c.Dirs...); err == nil {
		b.Argv = append([]string{program}, b.Argv[1:]...)
	}
	dir := cmp.Or(c.Dir, "/")
	env := append([]string{"PATH=" + strings.Join(append(slices.Clone(c.Dirs), runner.Path), ":"), "HOME=" + dir, "LANG=C.UTF-8"}, b.Env...)
	if b.Terminal != "" {
		env = append(env, "TERM="+b.Terminal)
	}
	dir = cmp.Or(b.Dir, dir)
	sys := &syscall.SysProcAttr{Setsid: true, Setctty: b.Terminal != "", Pdeathsig: syscall.SIGKILL}
	sys.Credential = b.credentialWithoutProcess(c)
	return runInside(ctx, c, sys, func() (int, error) {
		argv, err := resolve(dir, b.Argv, env)
		if err != nil {
			return 0, err
		}
		return runUntil(ctx, &exec.Cmd{Path: argv[0], Args: b.Argv, Env: env, Dir: dir, SysProcAttr: sys, Stdin: b.Stdin, Stdout: b.Stdout, Stderr: b.Stderr})
	})
}

// runInside calls run, which forks with sys and waits. If c names a system, the process is in a runner.Enclosure, sees only the
// processes that it starts, and leaves none behind.
func runInside(ctx context.Context, c runner.Command, sys *syscall.SysProcAttr, run func() (int, error)) (code int, err error) {
	var inside runner.Enclosure
	if c.System != "" {
		if inside, err = runner.Enclose(ctx, c.System); err != nil {
			return 0, err
		}
	}
	defer inside.Close()
	err = ownthread.Run(func() error {
		end, err := prepareThread(c, sys)
		if err != nil {
			return err
		}
		defer end()
		return inside.Start(sys, func() (err error) {
			code, err = run()
			return err
		})
	})
	return code, err
}

// prepareThread gives the calling thread's children the namespaces of c. end kills the processes in them.
func prepareThread(c runner.Command, sys *syscall.SysProcAttr) (end func(), err error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	if c.Enter != nil {
		if err := c.Enter(); err != nil {
			return nil, err
		}
	}
	if c.System == "" {
		return func() {}, nil
	}
	first, end, err := runner.OwnProcesses()
	if err != nil || first == 0 {
		return end, err
	}
	if err := enterNamespaces(procDir(first)); err != nil {
		end()
		return nil, err
	}
	sys.Pdeathsig = 0 // the child cannot see its parent, and would take it for dead; the namespace ends with the agent
	return end, nil
}

// unheard are the variables of the service's program that the command does not inherit.
var unheard = []string{"NOTIFY_SOCKET=", "WATCHDOG_USEC=", "WATCHDOG_PID=", "LISTEN_FDS=", "LISTEN_PID=", "LISTEN_FDNAMES="}

func (b Beside) run(ctx context.Context, pid int) (int, error) {
	if container, ok := oci.BundleOf(pid); ok {
		return b.runInContainer(ctx, container, pid)
	}
	proc := filepath.Join("/proc", strconv.Itoa(pid))
	given, err := b.environment(proc)
	if err != nil {
		return 0, fmt.Errorf("read the environment of process %d: %w", pid, err)
	}
	dir := cmp.Or(b.Dir, given.Dir)
	env := slices.DeleteFunc(slices.Clone(given.Variables), func(v string) bool {
		return slices.ContainsFunc(unheard, func(name string) bool { return strings.HasPrefix(v, name) })
	})
	env = append(env, b.Env...)
	if b.Terminal != "" {
		env = append(env, "TERM="+b.Terminal)
	}
	who, err := b.credential(proc)
	if err != nil {
		return 0, err
	}
	sys := &syscall.SysProcAttr{Setsid: true, Setctty: b.Terminal != "", Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 {
		sys.Credential = who
	}
	defer bornBeside(sys, pid)()
	if err := confine.Join(pid); err != nil {
		return 0, err
	}
	if err := enterNamespaces(proc); err != nil {
		return 0, err
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	argv, err := resolve(dir, b.Argv, env)
	if err != nil {
		return 0, err
	}
	cmd := &exec.Cmd{Path: argv[0], Args: b.Argv, Env: env, Dir: dir, SysProcAttr: sys, Stdin: b.Stdin, Stdout: b.Stdout, Stderr: b.Stderr}
	return runUntil(ctx, cmd)
}

func (b Beside) environment(proc string) (*Environment, error) {
	if b.Given != nil {
		return b.Given, nil
	}
	raw, err := os.ReadFile(filepath.Join(proc, "environ"))
	if err != nil {
		return nil, err
	}
	dir, err := os.Readlink(filepath.Join(proc, "cwd"))
	return &Environment{Variables: strings.Split(strings.TrimRight(string(raw), "\x00"), "\x00"), Dir: dir}, err
}

// bornBeside sets up sys to fork into the control group of process pid. Call done after the fork.
func bornBeside(sys *syscall.SysProcAttr, pid int) (done func()) {
	group, err := confine.Of(strconv.Itoa(pid))
	if err != nil || !confine.IsOfAStart(group) { // other groups may not accept processes
		return func() {}
	}
	f, err := os.Open(group)
	if err != nil {
		return func() {}
	}
	sys.UseCgroupFD, sys.CgroupFD = true, int(f.Fd())
	return func() { f.Close() }
}

// runUntil runs cmd. When ctx ends, the command's process group gets SIGHUP, and the command is killed a second later.
func runUntil(ctx context.Context, cmd *exec.Cmd) (int, error) {
	dir, done, err := confine.WorkDir(cmd.Dir, cmd.SysProcAttr.Credential)
	if err == nil {
		cmd.Dir = dir
		err = cmd.Start()
		done()
	}
	if err != nil {
		return 0, fmt.Errorf("run %q: %w", cmd.Args[0], err)
	}
	_ = ownthread.Run(func() error { // the /proc of this thread may be that of another process namespace
		confine.SetScore(cmd.Process.Pid, max(confine.Score(), 0)) // the agent's may be lower
		return nil
	})
	stop := context.AfterFunc(ctx, func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGHUP)
		time.AfterFunc(time.Second, func() { _ = cmd.Process.Kill() })
	})
	defer stop()
	_ = cmd.Wait() // its state says how it ended
	status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if ok && status.Signaled() {
		return 128 + int(status.Signal()), nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

// credentialOf returns the user and groups of a process.
func credentialOf(proc string) (*syscall.Credential, error) {
	status, err := os.ReadFile(filepath.Join(proc, "status"))
	if err != nil {
		return nil, fmt.Errorf("read the user of the service: %w", err)
	}
	ids := map[string][]uint32{}
	for line := range bytes.Lines(status) {
		name, rest, _ := strings.Cut(string(line), ":")
		if name != "Uid" && name != "Gid" && name != "Groups" {
			continue
		}
		for _, f := range strings.Fields(rest) {
			n, err := strconv.ParseUint(f, 10, 32)
			if err != nil {
				return nil, fmt.Errorf("read the user of the service: %w", err)
			}
			ids[name] = append(ids[name], uint32(n))
		}
	}
	if len(ids["Uid"]) < 2 || len(ids["Gid"]) < 2 {
		return nil, errors.New("cannot determine which user the service runs as: /proc shows no user and group ids for its process")
	}
	return &syscall.Credential{Uid: ids["Uid"][1], Gid: ids["Gid"][1], Groups: ids["Groups"]}, nil
}

// enterNamespaces moves this thread, and so its children, into the namespaces of a process, and into its AppArmor profile if it runs an image.
func enterNamespaces(process string) error {
	proc, err := liveThread(process)
	if err != nil {
		return err
	}
	apparmor.EnterLike(proc)
	for _, ns := range []string{"net", "ipc", "uts", "pid", "mnt"} {
		there, err := os.Readlink(filepath.Join(proc, "ns", ns))
		here, _ := os.Readlink("/proc/thread-self/ns/" + ns)
		if err != nil || there == here {
			continue
		}
		f, err := os.Open(filepath.Join(proc, "ns", ns))
		if err != nil {
			return fmt.Errorf("enter the %s namespace of the service: %w", ns, err)
		}
		if ns == "mnt" {
			err = unix.Unshare(unix.CLONE_FS) // a thread that shares its root with others may not leave it
		}
		if err == nil {
			err = unix.Setns(int(f.Fd()), 0)
		}
		f.Close()
		if err != nil {
			return fmt.Errorf("enter the %s namespace of the service: %w", ns, err)
		}
	}
	return nil
}

// liveThread returns the directory of a process, or of another of its threads if the first has exited. A thread that has exited is in no
// namespace, so a command beside it would stay in those of the machine.
func liveThread(proc string) (string, error) {
	isAlive := func(thread string) bool {
		_, err := os.Readlink(filepath.Join(thread, "ns", "mnt"))
		return !errors.Is(err, os.ErrNotExist)
	}
	if isAlive(proc) {
		return proc, nil
	}
	threads, _ := filepath.Glob(filepath.Join(proc, "task", "*")) // the pattern is valid
	if i := slices.IndexFunc(threads, isAlive); i >= 0 {
		return threads[i], nil
	}
	return "", activate.ErrNotRunning
}

// OpenTerminal opens a pseudo-terminal and returns its master and slave.
func OpenTerminal() (ours, theirs *os.File, err error) {
	ours, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("open a terminal: %w", err)
	}
	var n int
	err = unixnet.WithFD(ours, func(fd int) (err error) {
		if n, err = unix.IoctlGetInt(fd, unix.TIOCGPTN); err != nil {
			return err
		}
		return unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	})
	if err == nil {
		theirs, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		ours.Close()
		return nil, nil, fmt.Errorf("open a terminal: %w", err)
	}
	return ours, theirs, nil
}

// ResizeTerminal sets the size of a terminal.
func ResizeTerminal(t *os.File, rows, columns uint16) error {
	return unixnet.WithFD(t, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: columns})
	})
}
