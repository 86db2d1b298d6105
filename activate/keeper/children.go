package keeper

import (
	"errors"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
)

// children forks and reaps. It reaps every child, including orphans that the keeper got as subreaper. So no other code
// in the process may wait for a child.
type children struct {
	jobs chan forkJob
	held chan heldJob // stopped processes to resume; only the thread that forked them can do that

	// mu is held during a fork and during a wait. So a pid is registered before it can be reaped.
	mu sync.Mutex
	// signals is locked last, for a wait and for a change of live. So a pid is never signalled after it was reaped, and no
	// signal waits for a fork that hangs on a disk.
	signals sync.Mutex
	live    map[int]chan syscall.WaitStatus
	// holds is read-locked while a job's hold runs, and locked after mu for a wait. So the process is not reaped, and
	// its pid not reused, during the hold.
	holds sync.RWMutex

	ownMask bool // the forking thread has a umask of its own; used by that thread only
}

type forkJob struct {
	path  string
	argv  []string
	attr  *syscall.ProcAttr
	mask  int // umask; -1: the keeper's own
	hold  func(pid int) error
	view  func() (leave func(), err error) // enters the child's mount namespace; nil: the keeper's
	user  *confine.User                    // for the limits of group
	group *confine.Group                   // the child's control group, which decides on hold; nil: the keeper's
	done  chan forked

	instead func() error // unless nil, called on the forking thread in the place of a fork
}

type forked struct {
	pid  int
	exit <-chan syscall.WaitStatus
	err  error
}

// heldJob is a process that was stopped for its job's hold, after the hold has returned.
type heldJob struct {
	forked
	traced bool
	done   chan forked
}

// newChildren makes this process the subreaper of its descendants. The caller runs forkLoop until jobs is closed. It
// calls reap after adopting the process's existing children.
func newChildren() (*children, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	return &children{jobs: make(chan forkJob), held: make(chan heldJob), live: map[int]chan syscall.WaitStatus{}}, nil
}

// reap reaps children in the background until stop is called. Call stop only when no child is left.
func (c *children) reap() (stop func()) {
	chld, quit := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(chld, unix.SIGCHLD)
	chld <- unix.SIGCHLD
	var wg sync.WaitGroup
	wg.Go(func() { c.reapLoop(chld, quit) })
	return func() {
		signal.Stop(chld)
		close(quit)
		wg.Wait()
	}
}

// The process's first thread forks: PDEATHSIG fires when the *thread* that forked ends, and the first thread survives
// even an exec. Only init can lock the main goroutine to that thread.
func init() {
	if len(os.Args) > 2 && strings.HasPrefix(os.Args[1], "keeper") {
		runtime.LockOSThread()
	}
}

// forkLoop forks from the thread that it is called on, which lives as long as the keeper.
func (c *children) forkLoop() {
	runtime.LockOSThread()
	unix.Umask(0o022) // children inherit it, and the timer slack of this thread
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(priority.DefaultSlack), 0, 0, 0)
	// Set-uid programs and file capabilities have no effect for children: one service cannot become another user.
	_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	c.ownMask = feature.Retry(func() error { return unix.Unshare(unix.CLONE_FS) }) == nil
	for {
		select {
		case h := <-c.held:
			if h.traced {
				_ = syscall.PtraceDetach(h.pid)
			}
			h.done <- h.forked
		case j, more := <-c.jobs:
			switch {
			case !more:
				return
			case j.instead != nil:
				j.done <- forked{err: j.instead()}
			default:
				c.forkOne(j)
			}
		}
	}
}

// forkOne forks the process of a job. The job's hold runs concurrently with the next fork, because it mostly waits for the kernel.
func (c *children) forkOne(j forkJob) {
	f, still := c.forkStill(&j)
	if !still {
		j.done <- f
		return
	}
	go func() {
		f.err = j.hold(f.pid)
		c.holds.RUnlock()
		if f.err != nil {
			c.signal(f.pid, syscall.SIGKILL)
		}
		c.held <- heldJob{f, j.attr.Sys.Ptrace, j.done}
	}()
}

// forkStill forks a process. If still is true, the job has a hold to run, and holds is read-locked. The process is then
// stopped at its first instruction, provided that it can be traced.
func (c *children) forkStill(j *forkJob) (f forked, still bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pid, err := c.execInGroup(j)
	if err != nil {
		return forked{err: err}, false
	}
	f = forked{pid: pid, exit: c.expect(pid)}
	if j.hold == nil || j.attr.Sys.Ptrace && !c.stands(pid) {
		return f, false
	}
	c.holds.RLock()
	return f, true
}

// execInGroup forks the process of a job in its group. The job gets a hold if some limits can only be applied after the fork.
func (c *children) execInGroup(j *forkJob) (pid int, err error) {
	if j.group == nil {
		return c.exec(j)
	}
	j.group.Fork(func() {
		if j.group.Stops(j.user) {
			j.hold = func(pid int) error { return j.group.Admit(pid, j.user) }
		}
		pid, err = c.exec(j)
	})
	return pid, err
}

// exec forks the process of a job with its view and its umask. A child has those of the thread that forks it.
func (c *children) exec(j *forkJob) (int, error) {
	if !c.ownMask && (j.view != nil || j.mask >= 0) {
		return 0, errors.New("the keeper process may not call unshare(CLONE_FS) on this node, so services here cannot use umask or images")
	}
	if j.view != nil {
		leave, err := j.view()
		if err != nil {
			return 0, err
		}
		defer leave()
	}
	dir, opened, err := confine.WorkDir(j.attr.Dir, j.attr.Sys.Credential)
	if err != nil {
		return 0, err
	}
	defer opened()
	j.attr.Dir = dir
	if j.mask >= 0 {
		defer syscall.Umask(syscall.Umask(j.mask))
	}
	j.attr.Sys.Ptrace = j.hold != nil
	pid, err := syscall.ForkExec(j.path, j.argv, j.attr)
	if errors.Is(err, syscall.EPERM) && j.attr.Sys.Ptrace { // the keeper is traced itself, or tracing is forbidden
		j.attr.Sys.Ptrace = false
		return syscall.ForkExec(j.path, j.argv, j.attr)
	}
	return pid, err
}

// stands waits until a traced process stops, and reports whether it did: it may be killed first. Called with mu held.
func (c *children) stands(pid int) bool {
	var ws syscall.WaitStatus
	_, err := syscall.Wait4(pid, &ws, 0, nil)
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(pid, &ws, 0, nil)
	}
	if err == nil && !ws.Stopped() {
		c.signals.Lock()
		defer c.signals.Unlock()
		c.live[pid] <- ws
		delete(c.live, pid)
		return false
	}
	return true
}

// expect returns a channel for the wait status of a child. Called with mu held.
func (c *children) expect(pid int) <-chan syscall.WaitStatus {
	exit := make(chan syscall.WaitStatus, 1)
	c.signals.Lock()
	defer c.signals.Unlock()
	c.live[pid] = exit
	return exit
}

// fork starts one process, with a umask unless mask is -1. hold, unless nil, is called before the program's first
// instruction. The channel gets the wait status once.
func (c *children) fork(path string, argv []string, attr *syscall.ProcAttr, mask int, hold func(pid int) error) (int, <-chan syscall.WaitStatus, error) {
	return c.run(forkJob{path: path, argv: argv, attr: attr, mask: mask, hold: hold})
}

// run is like fork, but takes a complete job.
func (c *children) run(j forkJob) (int, <-chan syscall.WaitStatus, error) {
	j.done = make(chan forked, 1)
	c.jobs <- j
	f := <-j.done
	return f.pid, f.exit, f.err
}

func (c *children) reapLoop(chld <-chan os.Signal, quit <-chan struct{}) {
	for {
		select {
		case <-chld:
			for c.reapOne() {
			}
		case <-quit:
			return
		}
	}
}

// reapOne takes one dead child, if there is one.
func (c *children) reapOne() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holds.Lock()
	defer c.holds.Unlock()
	c.signals.Lock()
	defer c.signals.Unlock()
	var ws syscall.WaitStatus
	pid, err := syscall.Wait4(-1, &ws, syscall.WNOHANG, nil)
	if errors.Is(err, syscall.EINTR) {
		return true
	}
	if err != nil || pid <= 0 {
		return false
	}
	if exit, ok := c.live[pid]; ok {
		exit <- ws
		delete(c.live, pid)
	}
	return true
}

// adopt returns a channel for the wait status of a child that the keeper's previous program forked.
func (c *children) adopt(pid int) <-chan syscall.WaitStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expect(pid)
}

// onThread calls f on the thread that forks.
func (c *children) onThread(f func() error) error {
	j := forkJob{instead: f, done: make(chan forked, 1)}
	c.jobs <- j
	return (<-j.done).err
}

// signal sends sig to pid, unless it is already reaped, and SIGCONT to its group. A stopped (SIGSTOP, SIGTTIN) process
// handles a signal only once it runs again.
func (c *children) signal(pid int, sig syscall.Signal) {
	c.signals.Lock()
	defer c.signals.Unlock()
	if _, ok := c.live[pid]; ok {
		_ = syscall.Kill(pid, sig)
		_ = syscall.Kill(-pid, syscall.SIGCONT)
	}
}

// foster returns a channel for the wait status of an orphan that the keeper got as subreaper; nil if pid is no such orphan.
func (c *children) foster(pid int) <-chan syscall.WaitStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, ok := readProc(strconv.Itoa(pid)); !ok || p.parent != os.Getpid() || c.live[pid] != nil {
		return nil
	}
	return c.expect(pid)
}
