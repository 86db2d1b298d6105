package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// A keeper is replaced in place: its process executes the new program, so its children keep their parent and their process ids.
// The old program leaves a *will* to the new one: a JSON object in a file in memory, and descriptors that stay open.
//
// The forking thread calls exec: exec ends all other threads, and the end of that thread would kill the children by PDEATHSIG. The keeper
// waits for a moment in which no service starts or ends, and no connection is held or relayed. If exec fails, the old program continues.

const (
	willVersion     = 1
	willName        = "ISONOMIA_WILL"       // names the descriptor, in the environment
	calmPatience    = 5 * time.Second       // for such a moment
	logPatience     = 50 * time.Millisecond // for a log's writer, which is never idle during a flood unless the reading pauses
	programPatience = 10 * time.Second      // for the program to say that it understands the will
)

// ErrBusy says that there was no moment in which the keeper could be replaced.
var ErrBusy = errors.New("the keeper is busy")

// will is what one program leaves to the next. Later versions add fields; a program refuses a version that it does not know.
type will struct {
	Version   int              `json:"version"`
	Boot      string           `json:"boot"`
	Lock      int              `json:"lock"`   // descriptor, as all ints that follow
	Socket    int              `json:"socket"` // that clients connect to
	Base      string           `json:"base,omitempty"`
	Cgroups   string           `json:"cgroups,omitempty"`
	Former    string           `json:"former,omitempty"`
	Lease     Lease            `json:"lease"`
	Extended  Extensions       `json:"extensions,omitempty"`
	Starts    []bequest        `json:"starts"`
	Armed     []Spec           `json:"armed,omitempty"`
	Addresses address.Kept     `json:"addresses"`
	Hooks     sockhook.Kept    `json:"hooks,omitzero"`
	Proxy     proxyHandover    `json:"proxy"`
	Gateways  gateway.Kept     `json:"gateways,omitzero"`
	Launcher  launcherHandover `json:"launcher,omitzero"`
}

// bequest describes one start in a will.
type bequest struct {
	Spec    Spec      `json:"spec"`
	Status  Status    `json:"status"`
	Output  [2]int    `json:"output"`
	Cut     [2][]byte `json:"cut"`            // unfinished lines
	Open    [2]bool   `json:"open"`           // a piece of them is in the log
	Main    int       `json:"main,omitempty"` // the pid that it sent as MAINPID
	Watched bool      `json:"watched,omitempty"`
	Notify  int       `json:"notify,omitempty"`
	Dropped uint64    `json:"dropped,omitempty"`

	Terms notifySettings `json:"terms,omitzero"`
}

// Understands reports whether this program can read a will of that version.
func Understands(version string) bool {
	n, err := strconv.Atoi(version)
	return err == nil && n >= 1 && n <= willVersion
}

// replace executes the program at path in this process. It returns only on failure, and then nothing has changed.
func (s *server) replace(path string) error {
	s.replacing.Lock()
	defer s.replacing.Unlock()
	program, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open the new isonomia binary: %w", err)
	}
	defer program.Close()
	if err := s.k.tryProgram(path); err != nil {
		return err
	}
	s.k.startLauncherBeforeUpgrade()
	for give := time.Now().Add(calmPatience); ; time.Sleep(20 * time.Millisecond) {
		busy, err := s.tryReplace(program)
		switch {
		case err != nil:
			return fmt.Errorf("replace the keeper process with the new isonomia binary: %w", err)
		case time.Now().After(give):
			return fmt.Errorf("%w: %s", ErrBusy, busy)
		}
	}
}

// tryProgram asks the program whether it understands this keeper's will. A release from before wills fails the test.
func (k *keeper) tryProgram(path string) error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	attr := &syscall.ProcAttr{Dir: "/", Env: os.Environ(), Files: []uintptr{null.Fd(), null.Fd(), null.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}}
	pid, exit, err := k.children.fork(path, []string{path, "keeper", k.home.dir, strconv.Itoa(willVersion)}, attr, -1, nil)
	if err != nil {
		return fmt.Errorf("run the new isonomia binary: %w", err)
	}
	select {
	case ws := <-exit:
		if ws.ExitStatus() != 0 {
			return fmt.Errorf("the new isonomia binary cannot take over from this keeper process: exit status %d", ws.ExitStatus())
		}
		return nil
	case <-time.After(programPatience):
		k.children.signal(pid, syscall.SIGKILL)
		return errors.New("the new isonomia binary does not report whether it can take over from this keeper process")
	}
}

// tryReplace executes the program if the keeper is idle. Otherwise it returns what the keeper is busy with.
func (s *server) tryReplace(program *os.File) (busy string, err error) {
	k := s.k
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	k.network.mu.Lock()
	defer k.network.mu.Unlock()
	still.Lock()
	defer still.Unlock()
	busy, thaw := k.addresses.Freeze()
	defer thaw()
	if busy == "" {
		busy, thaw = k.gateways.Freeze()
		defer thaw()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.children.mu.Lock()
	defer k.children.mu.Unlock()
	if busy == "" {
		busy = k.unsettled()
	}
	if busy != "" {
		return busy, nil
	}
	var open inheritance
	defer open.close()
	w, err := s.write(&open)
	if err != nil {
		return "", err
	}
	fd, err := w.file(&open)
	if err != nil {
		return "", err
	}
	path := fmt.Sprintf("/proc/self/fd/%d", program.Fd())
	env := append(slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, willName+"=") }), fmt.Sprintf("%s=%d", willName, fd))
	k.log.Info("replacing the keeper process with the new isonomia binary", "path", program.Name())
	return "", k.children.onThread(func() error { return syscall.Exec(path, os.Args, env) })
}

// unsettled describes a start, stop or log write that is in progress; "" if there is none. Called with mu and children.mu held.
func (k *keeper) unsettled() string {
	if len(k.starting) > 0 || k.closing {
		return "services are starting or stopping"
	}
	for id, in := range k.instances {
		in.mu.Lock()
		state, ended, pid := in.state, in.exit != nil || in.frozen, cmp.Or(in.heir, in.pid)
		in.mu.Unlock()
		if state == Exited {
			continue
		}
		if _, lives := k.children.live[pid]; state != Running || ended || !lives || len(in.stops) > 0 {
			return id + " is stopping"
		}
	}
	for _, l := range k.logs {
		l.sync(logPatience)
		l.mu.Lock()
		writes := l.idle != nil || len(l.held.unwritten) > 0
		l.mu.Unlock()
		if writes {
			return "the output of a service is being written to its log"
		}
	}
	return ""
}

// inheritance is the descriptors that stay open when the process executes another program.
type inheritance []int

func (i *inheritance) add(fd int) (int, error) {
	kept, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD, 3)
	if err != nil {
		return 0, os.NewSyscallError("dup", err)
	}
	*i = append(*i, kept)
	return kept, nil
}

// of is like add, for a file or connection.
func (i *inheritance) of(c syscall.Conn) (kept int, err error) {
	err = unixnet.WithFD(c, func(fd int) (err error) {
		kept, err = i.add(fd)
		return err
	})
	return kept, err
}

func (i *inheritance) close() {
	for _, fd := range *i {
		_ = unix.Close(fd)
	}
}

// write builds the will. Called with all locks of tryReplace held.
func (s *server) write(open *inheritance) (w will, err error) {
	k := s.k
	w = will{Version: willVersion, Boot: s.boot, Starts: []bequest{}}
	if w.Lock, err = open.of(k.home.lock); err != nil {
		return w, err
	}
	if w.Socket, err = open.of(s.l); err != nil {
		return w, err
	}
	w.Base, w.Cgroups, w.Former = k.groups.Born, k.groups.Root, k.groups.Former
	k.lease.mu.Lock()
	w.Lease, w.Extended = k.lease.now, k.lease.extensions
	k.lease.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(k.instances)) {
		b, err := k.instances[id].bequeath(open)
		if err != nil {
			return w, fmt.Errorf("keep %q: %w", id, err)
		}
		w.Starts = append(w.Starts, b)
	}
	for _, id := range slices.Sorted(maps.Keys(k.armed)) {
		w.Armed = append(w.Armed, k.armed[id])
	}
	if w.Proxy, err = k.proxy.prepareHandover(open); err != nil {
		return w, err
	}
	if w.Launcher, err = k.launcher.prepareHandover(open); err != nil {
		return w, err
	}
	if w.Hooks, err = k.network.hooks.Keep(open.add); err != nil {
		return w, err
	}
	if w.Gateways, err = k.gateways.Keep(open.add); err != nil {
		return w, err
	}
	w.Addresses, err = k.addresses.Keep(open.add)
	return w, err
}

func (in *instance) bequeath(open *inheritance) (b bequest, err error) {
	b = bequest{Spec: in.spec, Status: in.status()}
	b.Dropped = b.Status.Dropped
	in.mu.Lock()
	b.Main, b.Watched, b.Terms = in.notices.main, in.notices.dog != nil, in.notices.terms
	in.mu.Unlock()
	if b.Status.State == Exited {
		return b, nil
	}
	for i := range in.out.ends {
		if b.Output[i], err = open.of(in.out.ends[i]); err != nil {
			return b, err
		}
		b.Cut[i], b.Open[i] = in.out.cut[i].partial, in.out.cut[i].open
	}
	if in.notify != nil {
		b.Notify, err = open.of(in.notify)
	}
	return b, err
}

// file writes the will to a memfd, never to disk: it has the environments of services.
func (w will) file(open *inheritance) (int, error) {
	fd, err := unix.MemfdCreate("will", 0)
	if err != nil {
		return 0, os.NewSyscallError("memfd_create", err)
	}
	*open = append(*open, fd)
	b, err := json.Marshal(w)
	if err != nil {
		return 0, err
	}
	for len(b) > 0 {
		n, err := unix.Write(fd, b)
		if err != nil {
			return 0, os.NewSyscallError("write", err)
		}
		b = b[n:]
	}
	_, err = unix.Seek(fd, 0, io.SeekStart)
	return fd, err
}

// readWill returns the will of the keeper's previous program; nil if there was none. It marks the will's descriptors close-on-exec.
func readWill() (*will, error) {
	fd, err := strconv.Atoi(os.Getenv(willName))
	if err != nil {
		return nil, nil //nolint:nilerr // there is no will
	}
	_ = os.Unsetenv(willName)
	f := os.NewFile(uintptr(fd), "will")
	defer f.Close()
	var w will
	if err := json.NewDecoder(f).Decode(&w); err != nil {
		return nil, err
	}
	if w.Version > willVersion {
		return nil, fmt.Errorf("the list of running services was handed over in format version %d, which is too new for this isonomia binary", w.Version)
	}
	w.Proxy.closeOnExec()
	kept := append(w.Addresses.Descriptors(), w.Lock, w.Socket, w.Launcher.Input)
	kept = append(kept, w.Gateways.Descriptors()...)
	kept = slices.AppendSeq(kept, maps.Values(w.Hooks.Maps))
	for _, b := range w.Starts {
		kept = append(kept, b.Output[0], b.Output[1], b.Notify)
	}
	for _, fd := range kept {
		if fd > 0 {
			unix.CloseOnExec(fd)
		}
	}
	return &w, nil
}

// home returns the home of the previous program; nil if there was none.
func (w *will) home(dir string) (*home, error) {
	if w == nil {
		return nil, nil
	}
	mark, err := homeMark(dir)
	return &home{dir: dir, lock: os.NewFile(uintptr(w.Lock), dir+"/keeper.lock"), mark: mark}, err
}

// inherit takes over the contents of a will, and returns the listener for clients and the boot id. Without a will it
// returns no listener and a new boot id.
func (k *keeper) inherit(w *will) (*net.UnixListener, string, error) {
	if w == nil {
		return nil, fmt.Sprintf("%x", randomBytes()), nil
	}
	f := os.NewFile(uintptr(w.Socket), "keeper.sock")
	defer f.Close()
	l, err := net.FileListener(f)
	if err != nil {
		return nil, "", fmt.Errorf("cannot take over the control socket of the previous keeper process: %w", err)
	}
	socket, ok := l.(*net.UnixListener)
	if !ok {
		return nil, "", errors.New("cannot take over the control socket of the previous keeper process: the inherited socket is not a Unix socket")
	}
	k.launcher.adoptHandover(w.Launcher)
	k.lease.setExtensions(w.Extended)
	if w.Lease.Until > 0 {
		if err := k.lease.renew(w.Lease); err != nil {
			k.log.Error("cannot take over the node's lease from the previous keeper process", "error", err)
		}
	}
	if err := k.network.hooks.Adopt(w.Hooks); err != nil {
		k.log.Error("cannot take over the redirects and closed ports from the previous keeper process", "error", err)
	}
	hostGateway := map[string]bool{}
	for _, b := range w.Starts {
		hostGateway[b.Spec.ID] = b.Spec.usesHostGateway()
	}
	if err := k.gateways.Adopt(w.Gateways, hostGateway); err != nil {
		k.log.Error("cannot take over the networks of containers from the previous keeper process", "error", err)
	}
	slices.SortStableFunc(w.Starts, func(a, b bequest) int { return cmp.Compare(a.Spec.OwnerStart, b.Spec.OwnerStart) }) // owners before their neighbours
	for _, b := range w.Starts {
		k.makeContainerReachable(b.Spec)
		if err := k.adopt(b); err != nil {
			k.log.Error("cannot take over an instance from the previous keeper process", "id", b.Spec.ID, "error", err)
		}
	}
	for _, spec := range w.Armed {
		k.armed[spec.ID] = spec
	}
	if err := k.addresses.Adopt(w.Addresses); err != nil {
		k.log.Error("cannot take over the services' listening sockets from the previous keeper process", "error", err)
	}
	if err := k.gateways.TakeOverSwitch(); err != nil {
		k.log.Error("cannot take over the connections between containers from the previous keeper process", "error", err)
	}
	k.log.Info("took over the running services from the previous keeper process", "starts", len(w.Starts), "addresses", len(w.Addresses.Addresses))
	return socket, w.Boot, nil
}

// adopt takes over one start. It supervises the process even if it returns an error.
func (k *keeper) adopt(b bequest) error {
	st := b.Status
	in := &instance{spec: b.Spec, pid: st.PID, started: time.Now().Add(-st.Age), state: st.State, exit: st.Exit,
		notices: notices{any: st.Notified, ready: st.Ready, text: st.Text, reloading: st.Reloading, hung: st.Hung, until: st.Until, main: b.Main,
			delegate: st.Delegate, terms: b.Terms},
		final: b.Dropped, stops: make(chan time.Duration, 1), said: make(chan struct{}, 1), gone: make(chan struct{})}
	if st.State == Exited {
		in.out = newOutput(newLogFile(logs.Path(b.Spec.LogDir, b.Spec.LogName)))
		close(in.gone)
		k.mu.Lock()
		defer k.mu.Unlock()
		k.instances[b.Spec.ID] = in
		return nil
	}
	k.mu.Lock()
	in.out = newOutput(k.useLog(b.Spec))
	k.instances[b.Spec.ID] = in
	k.mu.Unlock()
	in.out.dropped, in.out.discards = b.Dropped, b.Spec.discardsOutput()
	var failed error
	for i, fd := range b.Output {
		in.out.ends[i], in.out.cut[i] = os.NewFile(uintptr(fd), "output"), splitter{partial: b.Cut[i], open: b.Open[i]}
	}
	if b.Notify > 0 {
		f := os.NewFile(uintptr(b.Notify), "notify")
		c, err := net.FilePacketConn(f)
		f.Close()
		if err == nil {
			in.notify, _ = c.(*net.UnixConn)
		}
		failed = err
	}
	relative := &kin{mark: k.home.mark, id: b.Spec.ID, main: st.PID}
	in.family = relative
	g, err := k.groups.Find(b.Spec.ID, b.Spec.limits())
	if err != nil {
		failed, g = errors.Join(failed, err), new(confine.Group)
	}
	if in.group = g; g.HoldsFamily() {
		in.family = group{g}
	}
	in.kills.counted = g.Kills()
	failed = errors.Join(failed, k.applyNetworkRules(in))
	if b.Spec.IDBase != 0 {
		_, _ = k.ranges.Take(cmp.Or(b.Spec.OwnerUID, b.Spec.User.UID), b.Spec.IDBase) // no other service has it
	}
	k.reattachToNetworkOwner(in)
	_ = in.family.still(false) // the timer that would end a pause is gone
	if b.Watched {
		in.mu.Lock()
		k.resetWatchdog(in)
		in.mu.Unlock()
	}
	exit := k.children.adopt(st.PID)
	in.out.pump()
	k.minders.Go(func() { k.mind(in, exit) })
	return failed
}

// Replace has the keeper execute another program, with the same process id, while its services keep running. After ErrBusy, try again later.
func (c *Client) Replace(ctx context.Context, program string) error {
	before := c.Boot()
	_, err := c.call(ctx, request{Op: opReplace, Program: program})
	if !errors.Is(err, ErrNotRunning) {
		return err
	}
	same, err := c.Lives(ctx, before)
	if err == nil && !same {
		err = errors.New("the keeper process died while it was being replaced")
	}
	return err
}

// Lives reports whether the current keeper has the boot id boot, which means that its services kept running.
func (c *Client) Lives(ctx context.Context, boot string) (bool, error) {
	n, err := c.connect(ctx)
	if err != nil {
		return false, err
	}
	c.giveBack(n)
	return c.Boot() == boot, nil
}

// Outdated reports whether the keeper runs another program than the one at path.
func (c *Client) Outdated(path string) bool {
	runs, err := os.Stat(procPath(c.PID(), "exe"))
	if err != nil {
		return false
	}
	wanted, err := os.Stat(path)
	return err == nil && !os.SameFile(runs, wanted)
}
