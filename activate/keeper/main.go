package keeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/linux/footprint"
	"github.com/isonomia-mesh/isonomia/internal/linux/priority"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	lockPatience  = 10 * time.Second // for an earlier keeper to end
	clearPatience = 10 * time.Second // for the processes of a dead keeper to end
	homeEvery     = 5 * time.Second  // how often the keeper checks that DIR still exists
)

// Main is the keeper of dir. It returns after a shutdown request or SIGTERM, or at once if another keeper of dir
// answers. It takes over the whole process: signals, umask, children, cgroup.
func Main(dir string) error { return exitIfTransient(run(dir, withBudget)) }

// exitIfTransient tells the agent by the exit status that a later start may succeed. keeper.log cannot tell that while the disk is full.
func exitIfTransient(err error) error {
	if feature.IsTransient(err) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(feature.ExitTransient)
	}
	return err
}

// confinement is how far a keeper uses control groups, where there are any.
type confinement int

const (
	withoutCgroups confinement = iota
	withCgroups
	withBudget // it also shares out the node's memory
)

// run forks on the thread that it is called on.
func run(dir string, how confinement) error {
	left, err := readWill()
	if err != nil {
		return fmt.Errorf("cannot take over from the previous keeper process: %w", err)
	}
	// The keeper lives for years beside the agent and has little to do: trade CPU for memory.
	debug.SetGCPercent(50)
	debug.SetMemoryLimit(128 << 20)
	runtime.MemProfileRate = 0 // only agents are asked for profiles
	closeInherited()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if err := priority.Renice(0); err != nil { // the agent's may be another, and services inherit the keeper's
		log.Info("cannot reset the nice value, so services inherit the agent's nice value", "reason", err)
	}
	if err := priority.Slacken(); err != nil {
		log.Info("cannot set the timer slack, so the keeper process uses the inherited value", "reason", err)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	h, err := left.home(dir)
	if h == nil && err == nil {
		h, err = awaitHome(dir)
	}
	if h == nil {
		return err
	}
	defer h.lock.Close()
	children, err := newChildren()
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() {
		defer close(children.jobs)
		ended <- keep(h, children, left, how, log)
	}()
	children.forkLoop()
	return <-ended
}

// keep runs the services of a home until the keeper must end. left is the will of the keeper's previous program, or nil.
func keep(h *home, children *children, left *will, how confinement, log *slog.Logger) (err error) {
	unix.Umask(0o022)
	stopReaping := func() {}
	defer func() { stopReaping() }() // after all that waits for processes to be gone
	groups := &confine.Tree{}
	if left == nil {
		clearLeftovers(h, log)
		if err := clearNotify(h.dir); err != nil {
			return err
		}
		if err := os.RemoveAll(filepath.Join(h.dir, types.SocketDir)); err != nil {
			return err
		}
	}
	if how != withoutCgroups {
		groups, err = claimGroups(h, children, left)
		defer groups.Close()
		if feature.IsTransient(err) { // without its cgroups, this keeper would run no container and close no port for as long as it lives
			return fmt.Errorf("create the services' control groups: %w", err)
		}
		if err != nil {
			log.Info("cgroup v2 is not available, so the processes of each service are identified by their session and environment", "reason", err)
		}
	}
	lease, err := newLeaseClock()
	if err != nil {
		return err
	}
	defer lease.timer.Close()
	k := newKeeper(h, children, groups, lease, log)
	defer k.endLauncher()
	if err := k.recordCgroups(); err != nil {
		log.Warn("cannot record the paths of the services' control groups; will try again", "error", err)
	}
	if how == withBudget {
		k.budget.open(groups)
	}
	if left == nil {
		k.addresses.LoadTraffic(trafficFile(h.dir))
	}
	l, boot, err := k.inherit(left)
	k.proxy.adoptHandover(left)
	stopReaping = children.reap()
	if l == nil && err == nil {
		l, err = listen(h.dir)
	}
	if err != nil {
		return err
	}
	return attend(h, k, l, boot)
}

// closeInherited closes the descriptors that the agent's parent left open. Services must not get them, and a keeper must not hold
// them for years. Descriptors that this process opened itself are close-on-exec.
func closeInherited() {
	entries, _ := os.ReadDir("/proc/self/fd")
	for _, e := range entries {
		fd, err := strconv.Atoi(e.Name())
		if err != nil || fd <= 2 {
			continue
		}
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
			unix.Close(fd)
		}
	}
}

// awaitHome takes the lock of dir. It returns nil, nil if another keeper answers there.
func awaitHome(dir string) (*home, error) {
	give := time.Now().Add(lockPatience)
	for {
		h, err := openHome(dir)
		if !errors.Is(err, errLocked) {
			return h, err
		}
		if c, err := Connect(context.Background(), dir); err == nil {
			c.Close()
			return nil, nil
		}
		if time.Now().After(give) {
			return nil, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// clearLeftovers ends every process that an earlier keeper of this DIR started. Most died with it; the rest had
// forked away.
func clearLeftovers(h *home, log *slog.Logger) {
	note, _ := os.ReadFile(cgroupNote(h.dir))
	roots := append(strings.Split(strings.TrimSpace(string(note)), "\n"), confine.PossibleRoots(h.mark)...) // on a full disk the note may be missing
	for _, g := range confine.Leftovers(roots, h.mark) {
		killAll(group{g}, clearPatience)
		g.Close()
	}
	left := strays{h.mark}
	if !killAll(left, clearPatience) {
		log.Error("cannot kill the processes that an earlier keeper process left running", "pids", left.members())
	}
	confine.Remove(roots)
}

func cgroupNote(dir string) string { return filepath.Join(dir, "keeper.cgroup") }

// claimGroups creates or takes over the control groups. An error says why cgroup v2 cannot be used.
func claimGroups(h *home, c *children, left *will) (*confine.Tree, error) {
	if left != nil {
		return confine.Tree{Born: left.Base, Root: left.Cgroups, Former: left.Former}.Inherit(h.mark, c.bornIn), nil
	}
	return confine.Open(h.mark, c.bornIn)
}

// recordCgroups writes the paths of the control groups for the next keeper, which may begin in other cgroups, unless the file has them already.
func (k *keeper) recordCgroups() error {
	path, want := cgroupNote(k.home.dir), strings.Join(k.groups.Roots(), "\n")+"\n"
	if have, _ := os.ReadFile(path); string(have) == want {
		return nil
	}
	return durable.WriteFile(path, []byte(want), 0o600)
}

// finishSetup repeats the steps that a keeper can do without for a while, such as on a full disk, until they have succeeded.
func (k *keeper) finishSetup(ctx context.Context) {
	for recorded := false; ctx.Err() == nil; wait.For(ctx, homeEvery) {
		recorded = recorded || k.recordCgroups() == nil
		if k.gateways.listenFailed.Load() {
			_ = k.listenForProxyDials() // the first failure has been logged
		}
	}
}

// bornIn tests whether a process can be forked into a control group. It runs a program that does not exist: ENOENT means success.
func (c *children) bornIn(group *os.File) error {
	attr := &syscall.ProcAttr{Sys: &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}}
	if _, _, err := c.fork("/nonexistent/program", []string{"try"}, attr, -1, nil); !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("fork into a cgroup: %w", err)
	}
	return nil
}

// attend serves clients until the keeper must end. Then it refuses new starts, stops all services, and closes the socket, in this order.
func attend(h *home, k *keeper, l *net.UnixListener, boot string) error {
	ends, ignored := make(chan os.Signal, 1), make(chan os.Signal, 1)
	signal.Notify(ends, unix.SIGTERM, unix.SIGINT)
	signal.Notify(ignored, unix.SIGHUP, unix.SIGPIPE) // not Ignore: an ignored signal stays ignored in children
	defer signal.Stop(ends)
	defer signal.Stop(ignored)
	s := &server{k: k, l: l, boot: boot, quit: make(chan struct{}), open: map[*net.UnixConn]struct{}{}}
	limits, _ := confine.Held()
	k.log.Info("keeper is ready", "pid", os.Getpid(), "cgroups", k.groups.Root != "", "limits", limits)
	served := make(chan struct{})
	go func() { defer close(served); s.serve(l) }()
	ctx, stopFollowing := context.WithCancel(context.Background())
	var budget sync.WaitGroup
	defer budget.Wait()
	defer stopFollowing()
	budget.Go(func() { k.enforceMemoryBudget(ctx) })
	go k.keepHostsFilesUpdated(ctx)
	go k.finishSetup(ctx)
	go k.watchLease() // until run closes the timer
	go footprint.ReleaseAfterBursts(ctx)
	waitForEnd(h, s, ends)
	k.stopAll(func(Spec) time.Duration { return 0 })
	k.floating.Close()
	k.proxy.close()
	stopFollowing()
	k.gateways.closeProxyDialSocket()
	if !h.replaced() {
		_ = os.Remove(filepath.Join(handoff.Dir(h.dir), handoff.ContainersName))
		_ = os.Remove(socketPath(h.dir))
	}
	l.Close()
	<-served
	k.saveTraffic()
	k.addresses.Close()
	return nil
}

// waitForEnd returns when the keeper has to end: asked by a client, by a signal, or because its DIR is gone.
func waitForEnd(h *home, s *server, ends <-chan os.Signal) {
	look := time.NewTicker(homeEvery)
	defer look.Stop()
	save := time.NewTicker(trafficEvery)
	defer save.Stop()
	relayed := burst{many: manyRelayed}
	for {
		select {
		case <-save.C:
			go s.k.saveTraffic() // a disk that hangs must not hold up the keeper's end
		case <-s.quit:
			return
		case sig := <-ends:
			s.k.log.Info("stopping all services", "signal", sig)
			s.k.stopAll(request{OwnGrace: true}.graceOf)
			return
		case <-look.C:
			if h.replaced() {
				s.k.log.Error("the data directory is gone: stopping all services", "dir", h.dir)
				return
			}
			if relayed.ended(s.k.addresses.Relayed()) {
				runtime.GC() // only the second collection closes the pipes
				runtime.GC()
			}
		}
	}
}

// manyRelayed is the number of relayed connections after which an idle keeper closes their pipes. Each leaves up to four descriptors.
const manyRelayed = 8

// burst watches a counter for the end of much activity.
type burst struct {
	many        uint64
	seen, since uint64 // the count at the last look, and at the end of the last burst
}

// ended reports whether the count has not changed since the last look, and has grown by more than many since the last burst.
func (b *burst) ended(count uint64) bool {
	over := count == b.seen && count-b.since > b.many
	if b.seen = count; over {
		b.since = count
	}
	return over
}

// trafficEvery is how often the traffic counts are saved. A power cut loses the traffic since the last save.
const trafficEvery = time.Minute

func trafficFile(dir string) string { return filepath.Join(dir, "traffic.json") }

func (k *keeper) saveTraffic() {
	if k.home.replaced() {
		return
	}
	if err := k.addresses.SaveTraffic(trafficFile(k.home.dir)); err != nil {
		k.log.Warn("cannot save the traffic statistics of the services' ports", "error", err)
	}
}
