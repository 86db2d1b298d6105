package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/process"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	pidFile            = "postmaster.pid"
	fastShutdownSignal = "SIGINT"
	// The poll interval for a starting server is a twentieth of the time waited so far, within these bounds.
	minPollInterval, maxPollInterval = 2 * time.Millisecond, 500 * time.Millisecond
	pingTimeout                      = 10 * time.Second
)

func (s Server) postgresArguments() []string {
	args := []string{"-D", s.Data(), "--config_file=" + s.Conf(configFile)}
	if s.Major >= 17 {
		args = append(args, "--allow_alter_system=off")
	}
	return args
}

// Process returns the instance description with which a process.Module runs the postgres executable.
func (s Server) Process() activate.Instance {
	in := s.In
	in.Spec.Command, in.Spec.Args = []string{filepath.Join(s.Bin, "postgres")}, s.postgresArguments()
	in.StateDir, in.Spec.Dir, in.Spec.Health = s.Data(), "/", nil
	in.Spec.Launch.StopSignal, in.Spec.Launch.Supervision.NotifyAccess = fastShutdownSignal, state.NotifyNone
	if s.image != nil {
		in.Spec.Launch.Bare, in.Spec.StateAt = true, s.image.DataDir
	}
	return in
}

// Launch writes the configuration and has the keeper (process supervisor) start the server. It returns once the port is open; see AwaitReady.
func (s Server) Launch(ctx context.Context, run *process.Module, role Settings) error {
	if err := s.prepareLaunch(role); err != nil {
		return err
	}
	return run.Start(ctx, s.Process())
}

func (s Server) prepareLaunch(role Settings) error {
	if err := s.WriteConfig(role); err != nil {
		return err
	}
	if err := statedir.Adopt(s.Data(), s.Owner); err != nil {
		return err
	}
	if err := s.WriteConf(programsFile, s.Bin); err != nil {
		return err
	}
	if err := s.forbidAlterSystem(); err != nil {
		return err
	}
	return s.ClearStale()
}

// postmasterStatus returns the pid and status from postmaster.pid. The pid is 0 if that process has exited or the pid has been reused.
func (l Layout) postmasterStatus() (pid int, status string) {
	text, _ := l.readSmallFile(pidFile) // an unreadable or empty file, as after a power cut, gives pid 0
	return l.parsePIDFile(text)
}

func (l Layout) parsePIDFile(text string) (pid int, status string) {
	const statusLine = 7
	lines := strings.Split(text, "\n")
	if pid, _ = strconv.Atoi(strings.TrimPrefix(lines[0], "-")); pid <= 0 { // the pid is negative in single-user mode
		return 0, ""
	}
	data, _ := os.Stat(l.Data())
	cwd, err := os.Stat(fmt.Sprintf("/proc/%d/cwd", pid))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(cwd, data) || err != nil && !runsAsOwner(pid, data) {
		return 0, ""
	}
	if len(lines) > statusLine {
		status = strings.TrimSpace(lines[statusLine])
	}
	return pid, status
}

// runsAsOwner reports whether a process runs as the owner of PGDATA. It is the fallback when the agent may not read the process's working directory.
func runsAsOwner(pid int, data fs.FileInfo) bool {
	var proc syscall.Stat_t
	if data == nil || syscall.Stat(fmt.Sprintf("/proc/%d", pid), &proc) != nil {
		return false
	}
	owner, ok := data.Sys().(*syscall.Stat_t)
	return ok && owner.Uid == proc.Uid
}

// Runs reports whether a server may have the data open. Deletions depend on it, so it returns true if a lack of resources prevents the check.
func (l Layout) Runs() bool {
	text, err := l.readSmallFile(pidFile)
	pid, _ := l.parsePIDFile(text)
	return pid != 0 || isResourceShortage(err)
}

// isResourceShortage reports whether a read failed for lack of memory or file descriptors, and so says nothing about the file.
func isResourceShortage(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// ClearStale removes the lock files and socket of a killed server, because after a reboot its pid may belong to another process. PostgreSQL still
// detects surviving backends by their shared memory.
func (l Layout) ClearStale() error {
	if l.Runs() {
		return nil
	}
	left, err := os.ReadDir(l.Sockets())
	for _, e := range left {
		err = errors.Join(err, os.RemoveAll(filepath.Join(l.Sockets(), e.Name())))
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(l.Data(), pidFile)))
}

// Ping returns nil if the server answers, as a primary or as a standby. It commits nothing.
func (l Layout) Ping(ctx context.Context) error {
	if _, status := l.postmasterStatus(); status == "starting" { // do not connect: each refused session adds a line to the server's log
		return errors.New("the PostgreSQL server is starting or recovering")
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if _, err := l.Ask(ctx, "SELECT 1"); !pglocal.IsBusy(err) {
		return err
	}
	return nil
}

// AwaitReady polls a launched server until ready (for example Ping) returns nil. The start deadline restarts whenever recovery makes progress. After
// any error except that of ctx, the server is not running.
func (s Server) AwaitReady(ctx context.Context, run *process.Module, ready func(context.Context) error) error {
	began, within := time.Now(), s.In.Spec.ReadyWithin()
	for advanced, was := began, ""; ctx.Err() == nil; wait.For(ctx, growingPollInterval(began)) {
		err := ready(ctx)
		if err == nil {
			return nil
		}
		pid, _ := s.postmasterStatus()
		if pid == 0 {
			if err := run.Start(ctx, s.Process()); err != nil { // Start does not launch the same attempt again; it only reports how the process ended
				return err
			}
		} else if now := recoveryProgress(pid); now != was {
			advanced, was = time.Now(), now
		}
		if time.Since(advanced) > within && s.In.Holds.Left(within) == 0 && ctx.Err() == nil {
			output, _ := run.Output(ctx, s.In) // the not-ready error is useful even if the server's output cannot be read
			return errors.Join(&activate.NotReadyError{Within: within, Last: err.Error(), Output: output}, run.Stop(ctx, s.In))
		}
	}
	return context.Cause(ctx)
}

func growingPollInterval(began time.Time) time.Duration {
	return min(max(time.Since(began)/20, minPollInterval), maxPollInterval)
}

// recoveryProgress returns a text that changes while a server's recovery advances: the WAL segment being replayed, and its disk I/O counters.
func recoveryProgress(postmaster int) string {
	read := func(path ...string) string {
		b, _ := os.ReadFile("/proc/" + filepath.Join(path...)) // the error is ignored, because the process may have ended
		return string(b)
	}
	var b strings.Builder
	parent := strconv.Itoa(postmaster)
	for pid := range strings.FieldsSeq(read(parent, "task", parent, "children")) {
		if title := read(pid, "cmdline"); strings.Contains(title, ": startup") || strings.Contains(title, ": checkpointer") {
			_, traffic, _ := strings.Cut(read(pid, "io"), "read_bytes")
			b.WriteString(title + traffic)
			if strings.Contains(read(pid, "stat"), ") D ") { // fsync does not show in the I/O counters, so use the scheduler's statistics
				b.WriteString(read(pid, "schedstat"))
			}
		}
	}
	return b.String()
}

// RunPrivately runs the server without a TCP port as a child of the agent, calls use once it answers, and shuts it down cleanly. It is for
// maintenance that no client may see.
func (s Server) RunPrivately(ctx context.Context, role Settings, use func(context.Context) error) error {
	private := Settings{"listen_addresses": "", "ssl": "off", "archive_mode": "off", "autovacuum": "off", "max_logical_replication_workers": "0", "restart_after_crash": "off", "log_checkpoints": "off",
		"dynamic_shared_memory_type": "mmap"} // the server's private mount namespace has no /dev/shm
	maps.Copy(private, role)
	if err := s.prepareLaunch(private); err != nil {
		return err
	}
	c := s.Command("postgres", append(s.postgresArguments(), "--synchronous_standby_names=")...)
	alive, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	using, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ended := make(chan error, 1)
	go func() {
		err := runner.Run(alive, c)
		stop(cmp.Or(err, errors.New("the server ended")))
		ended <- err
	}()
	for began := time.Now(); using.Err() == nil && s.Ping(using) != nil; {
		wait.For(using, growingPollInterval(began))
	}
	err := context.Cause(using)
	if err == nil {
		err = use(using)
	}
	// A killed server would leak its shared memory, so give it time to shut down even after a failure.
	if pid, _ := s.postmasterStatus(); pid == 0 || syscall.Kill(pid, syscall.SIGINT) != nil || err != nil {
		defer time.AfterFunc(pingTimeout, kill).Stop()
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(pingTimeout, kill) })()
	if end := <-ended; !errors.Is(err, end) {
		err = errors.Join(err, end)
	}
	return err
}
