package keeper

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/oci"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
)

// containerLauncher is the shell that runs the runtime of containers, and kills them when the keeper dies. The keeper can do
// neither: after an upgrade all its threads have no_new_privs, and PDEATHSIG ends with a change of user.
type containerLauncher struct {
	mu    sync.Mutex // guards what follows; taken before children.mu
	input *os.File   // nil until the launcher is first needed
	pid   int
}

// launcherHandover describes the launcher to the keeper's next binary during an in-place upgrade.
type launcherHandover struct {
	Input int `json:"input"`
	PID   int `json:"pid"`
}

// ensureLauncher starts the launcher unless it runs, and returns its input.
func (k *keeper) ensureLauncher() (*os.File, error) {
	l := &k.launcher
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isRunning() {
		return l.input, nil
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	defer null.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	l.input.Close()
	l.input = w
	argv := oci.LauncherCommand(k.groups.Root)
	attr := &syscall.ProcAttr{Dir: "/", Env: []string{markName + "=" + k.home.mark + ":launcher", "PATH=" + oci.Path},
		Files: []uintptr{r.Fd(), null.Fd(), null.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}}
	return w, ownthread.Run(func() (err error) {
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(priority.DefaultSlack), 0, 0, 0)
		k.children.mu.Lock()
		defer k.children.mu.Unlock()
		l.pid, err = syscall.ForkExec(argv[0], argv, attr)
		return err
	})
}

// isRunning reports whether the launcher still reads its input pipe. Called with mu held.
func (l *containerLauncher) isRunning() bool {
	if l.input == nil {
		return false
	}
	pipe := []unix.PollFd{{Fd: int32(l.input.Fd())}}
	_, _ = unix.Poll(pipe, 0)
	return pipe[0].Revents == 0
}

// startLauncherBeforeUpgrade starts the launcher before an upgrade, after which it would inherit no_new_privs.
func (k *keeper) startLauncherBeforeUpgrade() {
	if !k.views || k.groups.Root == "" {
		return
	}
	if _, err := k.ensureLauncher(); err != nil {
		k.log.Warn("cannot start the helper process that launches containers", "error", err)
	}
}

// endLauncher waits for the launcher's end, so that the keeper's control group can be removed.
func (k *keeper) endLauncher() {
	l := &k.launcher
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isRunning() {
		return
	}
	exit := k.children.foster(l.pid)
	l.input.Close()
	select {
	case <-exit:
	case <-time.After(clearPatience):
	}
}

// prepareHandover describes the launcher for the keeper's next binary. It needs no lock, because no process is being launched.
func (l *containerLauncher) prepareHandover(open *inheritance) (kept launcherHandover, err error) {
	if l.input != nil {
		kept.PID = l.pid
		kept.Input, err = open.of(l.input)
	}
	return kept, err
}

func (l *containerLauncher) adoptHandover(kept launcherHandover) {
	if kept.Input > 0 {
		l.input, l.pid = os.NewFile(uintptr(kept.Input), "launcher"), kept.PID
	}
}
