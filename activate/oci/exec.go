package oci

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// Exec is an additional command in a running container. It has the user, directory, environment and restrictions of the main command.
type Exec struct {
	Argv                  []string
	Env                   []string // added to the container's environment
	Stdin, Stdout, Stderr *os.File
	Terminal              bool        // Stdin, Stdout and Stderr are the same terminal
	User                  *specs.User // overrides the main command's user
	Dir                   string      // overrides the main command's directory
}

const (
	hangUpGrace      = time.Second
	thawPollInterval = 20 * time.Millisecond
	killedExitCode   = 128 + int(syscall.SIGKILL)
)

// Exec runs a command, and returns its exit code as a shell would. When ctx ends, the command gets SIGHUP, and then
// SIGKILL. The calling thread must be locked, and end afterwards.
func (b Bundle) Exec(ctx context.Context, e Exec) (int, error) {
	dir, err := os.MkdirTemp(b.path(""), execDirPrefix)
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	process, log, pid := filepath.Join(dir, configFile), filepath.Join(dir, logFile), filepath.Join(dir, pidFile)
	for b.isFrozen() && ctx.Err() == nil { // the container is frozen for a snapshot, and the runtime would refuse to exec
		wait.For(ctx, thawPollInterval)
	}
	if err := cmp.Or(b.writeExecProcessSpec(process, e), hideCgroupV1Mounts(b.Cgroup)); err != nil {
		return 0, err
	}
	for _, f := range []*os.File{e.Stdin, e.Stdout, e.Stderr} { // crun passes these descriptors on to the command, which may open /dev/stdout as any user
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			_ = f.Chmod(0o666)
		}
	}
	b.enterAppArmorProfile()
	argv := b.runtimeCommand(log, "exec", "--process", process, "--pid-file", pid)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.Dir = []string{"PATH=" + Path}, "/"
	cmd.Stdin, cmd.Stdout, cmd.Stderr = e.Stdin, e.Stdout, e.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: e.Terminal, Pdeathsig: syscall.SIGHUP} // the runtime forwards signals
	cmd.Cancel, cmd.WaitDelay = func() error { b.signalExecCommand(pid, syscall.SIGHUP); return nil }, hangUpGrace
	if err := cmd.Run(); cmd.ProcessState == nil {
		return 0, fmt.Errorf("run %q: %w", e.Argv[0], err)
	}
	if status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		b.signalExecCommand(pid, syscall.SIGKILL)
		return exitCode(status), nil
	}
	// Without a pid file, the runtime has failed to start the command. But the file also goes with a container that ends, as after redis-cli shutdown.
	code := cmd.ProcessState.ExitCode()
	if _, err := os.Stat(pid); err != nil && code != 0 && code != killedExitCode {
		return 0, fmt.Errorf("run %q: %w", e.Argv[0], cmp.Or(lastErrorInRuntimeLog(log), err))
	}
	return code, nil
}

// enterAppArmorProfile gives the calling thread the container's AppArmor profile, which a command then inherits from the runtime. A container that
// began without that profile may have one of the machine's, which lets only an unconfined runtime enter its namespaces.
func (b Bundle) enterAppArmorProfile() {
	if pid, err := readNumberFile(b.path(pidFile)); err == nil {
		apparmor.EnterLike(filepath.Join("/proc", strconv.Itoa(pid)))
	}
}

func (b Bundle) isFrozen() bool {
	text, _ := os.ReadFile(filepath.Join(b.Cgroup, "cgroup.freeze"))
	return bytes.HasPrefix(text, []byte("1"))
}

// Process returns the OCI process configuration of the container's main command.
func (b Bundle) Process() (specs.Process, error) {
	var config struct{ Process specs.Process }
	text, err := os.ReadFile(b.path(configFile))
	if err == nil {
		err = json.Unmarshal(text, &config)
	}
	return config.Process, err
}

func (b Bundle) writeExecProcessSpec(path string, e Exec) error {
	p, err := b.Process()
	if err != nil {
		return err
	}
	p.Args, p.Env, p.Terminal = e.Argv, append(p.Env, e.Env...), e.Terminal
	p.Cwd = cmp.Or(e.Dir, p.Cwd)
	if u := e.User; u != nil {
		p.User.UID, p.User.GID, p.User.AdditionalGids = u.UID, u.GID, u.AdditionalGids
	}
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}

// execDirPrefix begins the name of the directory that the bundle has for each running Exec.
const execDirPrefix = "exec"

// Commands returns the pids of the commands that Exec is running in the container.
func (b Bundle) Commands() (pids []int) {
	for _, file := range b.execPidFiles() {
		if pid, runs := b.execCommand(file); runs {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (b Bundle) execPidFiles() []string {
	files, _ := filepath.Glob(filepath.Join(b.path(execDirPrefix+"*"), pidFile)) // the pattern is valid
	return files
}

const commandPollInterval = 200 * time.Millisecond

// KillLeftovers waits for the end of the first command that Exec runs, and then kills the container's processes, except the one with the pid first.
// Exec would otherwise wait for those that have inherited the command's output. KillLeftovers returns when ctx ends.
func (b Bundle) KillLeftovers(ctx context.Context, first int) {
	var files []string
	for ; ctx.Err() == nil; wait.For(ctx, commandPollInterval) {
		if len(files) == 0 {
			files = b.execPidFiles()
		} else if _, runs := b.execCommand(files[0]); !runs {
			b.killAllBut(first)
		}
	}
}

// killAllBut spares the runtime too, which is in the container's cgroup but not in its namespaces.
func (b Bundle) killAllBut(first int) {
	namespaceOf := func(pid int) string {
		namespace, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid)) // a process that has ended has none
		return namespace
	}
	members, _ := os.ReadFile(filepath.Join(b.Cgroup, "cgroup.procs")) // the container may have ended
	for member := range strings.FieldsSeq(string(members)) {
		if pid, _ := strconv.Atoi(member); pid > 0 && pid != first && namespaceOf(first) != "" && namespaceOf(pid) == namespaceOf(first) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// execCommand returns the pid of a command, and whether it is still one of the container.
func (b Bundle) execCommand(pidFile string) (pid int, runs bool) {
	pid, _ = readNumberFile(pidFile)
	group, err := confine.Of(strconv.Itoa(pid))
	return pid, err == nil && filepath.Base(group) == filepath.Base(b.Cgroup)
}

// signalExecCommand signals the process group of a command.
func (b Bundle) signalExecCommand(pidFile string, sig syscall.Signal) {
	if pid, runs := b.execCommand(pidFile); runs {
		_ = syscall.Kill(-pid, sig)
	}
}

func exitCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
