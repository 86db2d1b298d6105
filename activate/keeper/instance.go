package keeper

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// drainPatience is how long an ended start waits for its remaining output, and then again for the disk.
const drainPatience = 2 * time.Second

// instance is one start, from fork until it is forgotten.
type instance struct {
	spec    Spec
	pid     int
	started time.Time
	group   *confine.Group // nil: it has ended before this program became the keeper
	family  family
	hooked  uint64 // the id of its cgroup, if that is under the network's rules
	out     *output
	base    uint64 // lines the log had lost before this start
	notify  *net.UnixConn
	stops   chan time.Duration // grace of a stop; holds one, the shortest wins
	said    chan struct{}      // capacity 1: a notify message needs the attention of mind
	last    atomic.Pointer[Measurement]
	kills   oomKillTracker
	joined  *joinedNetwork // nil unless it is a neighbour

	mu       sync.Mutex // guards what follows
	state    State
	exit     *Exit
	heir     int // the process that counts as the main one, once the first has ended; 0: none
	notices  notices
	silent   int           // steps of the watchdog since the last WATCHDOG=1
	unleased bool          // stopped because the lease expired
	frozen   bool          // its lease ended during a pause of the machine
	bounded  bool          // it has a hard deadline: EXTEND_TIMEOUT_USEC is ignored
	final    uint64        // the count of dropped lines, fixed at Exited
	gone     chan struct{} // closed at Exited
	stopped  bool          // it was told to end
	killed   bool          // see Status.Killed
	thaw     *time.Timer   // ends a pause; nil: there is none
}

// main returns the main process.
func (in *instance) main() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return cmp.Or(in.heir, in.pid)
}

func (in *instance) status() Status {
	in.mu.Lock()
	defer in.mu.Unlock()
	return Status{
		ID: in.spec.ID, State: in.state, PID: cmp.Or(in.heir, in.pid), StartedAt: in.started.UTC(), Age: time.Since(in.started),
		Notified: in.notices.any, Ready: in.notices.ready, Text: in.notices.text, Exit: in.exit,
		Reloading: in.notices.reloading, Hung: in.notices.hung, Until: in.notices.until, Delegate: in.notices.delegate,
		Dropped: in.dropped(), Ports: in.spec.Ports, Woken: in.spec.Woken, Killed: in.killed,
	}
}

// dropped returns how many lines of this start are not in its log. All lines that the disk refused while it ran count, even if
// another start shares the log. Called with mu held.
func (in *instance) dropped() uint64 {
	if in.state == Exited {
		return in.final
	}
	return in.out.lost() + in.out.log.lostLines() - in.base
}

// launch forks the process of spec. On error nothing is left of it.
func (k *keeper) launch(spec Spec, log *logFile) (_ *instance, err error) {
	in := &instance{spec: spec, out: newOutput(log), base: log.lostLines(), state: Running,
		stops: make(chan time.Duration, 1), said: make(chan struct{}, 1), gone: make(chan struct{})}
	defer func() {
		if err != nil {
			k.removeNetworkRules(in)
			k.removeContainer(in)
			in.discard()
		}
	}()
	k.prefetchProgramFiles(spec)
	var files [3]*os.File
	if files[0], err = os.Open(os.DevNull); err != nil {
		return nil, err
	}
	defer closeAll(files[:])
	for i := range in.out.ends {
		if files[i+1], err = in.out.pipe(i, spec.User); err != nil {
			return nil, err
		}
	}
	if spec.Notify != "" {
		if in.notify, err = listenNotify(spec.Notify, spec.User); err != nil {
			return nil, err
		}
	}
	handed, err := spec.sockets()
	if err != nil {
		return nil, err
	}
	defer closeAll(handed)
	exit, err := k.forkInto(in, append(files[:], handed...))
	if err != nil {
		return nil, err
	}
	in.out.say("%s", in.began())
	if in.out.discards = spec.discardsOutput(); in.out.discards {
		in.out.say("the output is not kept, because the log driver is none")
	}
	in.out.pump()
	k.minders.Go(func() { k.mind(in, exit) })
	return in, nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		if f != nil {
			f.Close()
		}
	}
}

// forkInto forks the main process, into its own cgroup if possible.
func (k *keeper) forkInto(in *instance, files []*os.File) (<-chan syscall.WaitStatus, error) {
	spec := in.spec
	sys := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	var user *confine.User
	if spec.User != nil {
		user = &confine.User{UID: spec.User.UID, GID: spec.User.GID}
		sys.Credential = &syscall.Credential{Uid: spec.User.UID, Gid: spec.User.GID, Groups: spec.User.Groups}
		for name := range strings.FieldsSeq(spec.Launch.Capabilities) {
			sys.AmbientCaps = append(sys.AmbientCaps, uintptr(slices.Index(rights.Capabilities, name)))
		}
	}
	relative := &kin{mark: k.home.mark, id: spec.ID}
	var err error
	if in.group, err = k.groups.Group(spec.ID, spec.limits()); err != nil {
		return nil, err
	}
	in.family = relative
	if in.group.HoldsFamily() {
		in.family, sys.UseCgroupFD, sys.CgroupFD = group{in.group}, true, int(in.group.FD.Fd())
	}
	if err := k.applyNetworkRules(in); err != nil {
		return nil, err
	}
	if spec.Container != nil {
		return k.forkContainer(in, files[1], files[2])
	}
	root, err := k.rootOf(spec)
	if err != nil {
		return nil, err
	}
	if root != nil {
		defer root.Close()
	}
	if err := in.mapPorts(); err != nil && len(spec.Own) > 0 || feature.IsTransient(err) {
		return nil, err
	} else if err != nil {
		k.log.Info("cannot give a service from an image its own port numbers, so the service shares those of the machine", "id", spec.ID, "reason", err)
	}
	argv, env := spec.withSockets(len(files) - firstHanded)
	attr := &syscall.ProcAttr{
		Dir: spec.Dir, Sys: sys,
		Env: k.withInstanceMarkEnv(spec.ID, env),
	}
	for _, f := range files {
		attr.Files = append(attr.Files, f.Fd())
	}
	view := k.withImageAppArmorProfile(in, k.withHostsFile(in, k.viewOf(spec, root)))
	var exit <-chan syscall.WaitStatus
	in.started = time.Now()
	in.pid, exit, err = k.children.run(forkJob{path: argv[0], argv: argv, attr: attr, mask: spec.umask(), view: view, user: user, group: in.group})
	relative.main = in.pid
	in.group.Born()
	if in.pid != 0 {
		confine.SetScore(in.pid, k.budget.oomScoreForNewStart())
	}
	var errno syscall.Errno
	if in.pid == 0 && errors.As(err, &errno) && errors.Unwrap(err) == nil { // a wrapped one is the view's
		err = &ExecError{Path: spec.Argv[0], Errno: errno}
	}
	return exit, err
}

func (in *instance) mapPorts() error {
	if len(in.spec.Own) == 0 && in.spec.Root == nil {
		return nil
	}
	return feature.WithBPF(func() error { return address.GiveOwn(in.group.FD, in.spec.Own, in.spec.Root != nil) })
}

// viewOf returns a function that moves the forking thread into the start's mount namespace; nil if the start needs
// none. root is the namespace of its image, or nil.
func (k *keeper) viewOf(spec Spec, root *os.File) func() (leave func(), err error) {
	switch {
	case root != nil:
		return func() (func(), error) { return confine.Enter(root) }
	case spec.Tmp != "" && k.views, len(spec.Closures) > 0, k.needsHostsFile(spec):
		return confine.View{Tmp: spec.Tmp, Keep: []string{k.home.dir}, Closures: spec.Closures}.Enter
	}
	return nil
}

// discard undoes a launch that did not get as far as a process.
func (in *instance) discard() {
	closeAll(in.out.ends[:])
	in.spec.removeSockets()
	if in.notify != nil {
		in.notify.Close()
		_ = os.Remove(in.spec.Notify)
	}
	if in.group != nil {
		in.group.Close()
	}
}

// mind follows one start to its end. The main process ends by itself or is told to, and the rest of the family follows
// within the grace time. When the output has been read to its end, the start is Exited.
func (k *keeper) mind(in *instance, exit <-chan syscall.WaitStatus) {
	if in.spec.OwnerStart != "" {
		go k.stopWithNetworkOwner(in)
	}
	var notices sync.WaitGroup
	if in.notify != nil {
		notices.Go(func() { readNotify(in.notify, func(n notice, pid int) { k.noticed(in, n, pid) }) })
	}
	if err := in.group.OnOutOfMemory(func() { k.recordOOMKills(in) }); err != nil {
		k.log.Warn("cannot watch for out-of-memory kills, so they will be noticed about a second late", "id", in.spec.ID, "error", err)
	}
	k.outlive(in, exit)
	in.kills.end()
	in.spec.removeSockets()
	in.out.drain(drainPatience)
	if in.notify != nil {
		in.notify.Close()
		_ = os.Remove(in.spec.Notify)
	}
	notices.Wait()
	k.meter.recordFinalMeasurement(in)
	k.removeContainer(in)
	k.removeNetworkRules(in)
	in.group.Close()
	in.out.say("ended %s: %v", in.spec.ID, *in.exit)
	in.out.finish(drainPatience)
	in.mu.Lock()
	in.final, in.state = in.dropped(), Exited
	in.mu.Unlock()
	k.releaseLog(in)
	close(in.gone)
	k.changed(in.spec.ID)
}

// stop tells in to end, or to end sooner. It does not wait.
func (in *instance) stop(grace time.Duration) {
	in.mu.Lock()
	in.stopped = true
	if in.frozen { // another node may have taken over, so it must not run again
		grace = 0
	}
	in.mu.Unlock()
	for {
		select {
		case in.stops <- grace:
			return
		case other := <-in.stops: // a pending stop: the shorter grace wins
			grace = min(grace, other)
		case <-in.gone:
			return
		}
	}
}

func (s Spec) discardsOutput() bool { return s.Launch.Logging.Driver == state.LogNone }

// began returns the log line that marks the beginning of this start.
func (in *instance) began() string { return fmt.Sprintf("started %s as pid %d", in.spec.ID, in.pid) }

// lastOutput returns at most the last n lines of this start's output. Other starts may share the log.
func (in *instance) lastOutput(n int) []string {
	in.out.log.sync(drainPatience)
	var lines []string
	for l, err := range logs.Tail(in.out.log.path, n+8, 0) {
		switch {
		case err != nil:
			return lines
		case l.Stream == 'k' && l.Text == in.began():
			lines = lines[:0]
		case l.Stream != 'k':
			lines = append(lines, l.Text)
		}
	}
	return lastLines(lines, n)
}

// lastLines cuts to n lines and 32 KiB: it has to fit a frame.
func lastLines(lines []string, n int) []string {
	lines = lines[max(0, len(lines)-n):]
	size := 0
	for i, l := range slices.Backward(lines) {
		if size += len(l); size > 32<<10 {
			return lines[i+1:]
		}
	}
	return lines
}
