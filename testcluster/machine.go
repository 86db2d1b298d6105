//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit/fakedrbd"
)

// machine is the machine of a node: a disk, a port of the switch and, while it is switched on, a host.
type machine struct {
	c      *Cluster
	number int               // of its port on the switch
	disk   string            // the data directory, as the test sees it
	etc    string            // the directory that the node sees as /run/node/etc
	guest  *guestVM          // nil: the node runs on its host
	drbd   *fakedrbd.Machine // nil without WithFakeDRBD

	stall  atomic.Pointer[chan struct{}] // closed when the disk works again; nil: it works
	broken atomic.Bool                   // every sync fails

	mu      sync.Mutex
	host    *host      // nil: switched off. Guarded by mu, as all below
	address netip.Addr // of eth0
	frozen  bool
	used    cpuUsage // by its earlier hosts
}

func (m *machine) at() netip.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.address
}

// running returns the host if the machine is switched on.
func (m *machine) running() (*host, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.host == nil {
		return nil, fmt.Errorf("n%d is switched off", m.number)
	}
	return m.host, nil
}

// switchOn makes the machine run, without an agent.
func (m *machine) switchOn(hostname string) error {
	if err := m.makeDisk(); err != nil {
		return err
	}
	if m.c.config.ext4 { // what the test has written meanwhile
		if err := ext4Disk(m.disk).sync(); err != nil {
			return err
		}
	}
	h, err := startHost(m.c.tools.hostinit, m.c.log())
	if err != nil {
		return err
	}
	if err := m.bringUp(h, hostname); err != nil {
		h.kill()
		return errors.Join(err, h.group.remove())
	}
	m.mu.Lock()
	m.host, m.frozen = h, false
	m.mu.Unlock()
	if m.guest != nil {
		return m.guest.boot(h)
	}
	if m.c.config.hostPaths {
		return m.mountRemovableDisk()
	}
	return nil
}

func (m *machine) bringUp(h *host, hostname string) (err error) {
	if len(m.c.groups) > 0 {
		name := filepath.Base(m.c.dir) + "-" + fmt.Sprintf("n%d", m.number)
		if h.group, err = newCgroup(name, h.pid, m.c.groups); err != nil {
			return err
		}
	}
	if m.guest != nil { // its host needs only a /proc, to be frozen
		return h.setup(hostSetup{Hostname: hostname})
	}
	if err := m.c.network.attach(h, m.number, m.at()); err != nil {
		return err
	}
	binds := map[string]string{dataDir: m.disk, etcDir: m.etc, binDir: m.c.bin, "/etc/hosts": m.hostsFile()}
	if m.c.config.hostPaths {
		if err := m.makeHostPathDirs(); err != nil {
			return err
		}
		binds[hostPathsDir] = m.hostPath(hostPathsDir)
	}
	return h.setup(hostSetup{
		Hostname: hostname,
		Hide:     append([]string{baseDir()}, privateDirs...),
		Binds:    binds,
		Cgroups:  m.c.groups,
	})
}

// makeDisk makes the directories of the node that outlive a power cut.
func (m *machine) makeDisk() error {
	if _, err := os.Stat(m.disk); err == nil {
		return nil
	}
	for _, dir := range []string{m.disk, m.etc} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := m.writeHosts(nil); err != nil {
		return err
	}
	if m.c.config.smallDisk != "" {
		return mountSmallDisk(m.c.config.smallDisk, m.disk)
	}
	if m.c.config.disk == 0 {
		return nil
	}
	if m.c.config.ext4 {
		return ext4Disk(m.disk).format(m.c.config.disk)
	}
	size := fmt.Sprintf("size=%d,mode=755", m.c.config.disk)
	if err := unix.Mount("tmpfs", m.disk, "tmpfs", 0, size); err != nil {
		return fmt.Errorf("make disk: %w", err)
	}
	return nil
}

func (m *machine) hostsFile() string { return filepath.Join(m.etc, "hosts") }

// writeHosts sets the names that the node resolves besides localhost. It changes the file in place, because the file is
// a bind mount.
func (m *machine) writeHosts(names map[string]netip.Addr) error {
	text := "127.0.0.1 localhost\n"
	for name, address := range names {
		text += address.String() + " " + name + "\n"
	}
	return os.WriteFile(m.hostsFile(), []byte(text), 0o644)
}

// off ends everything of the machine at the same instant.
func (m *machine) off() error {
	h, err := m.running()
	if err != nil {
		return err
	}
	if err := m.c.network.plug(m.number, false); err != nil {
		return err
	}
	m.cutPower(func() {
		if m.c.config.ext4 { // first, because the end of a mount namespace syncs
			err = ext4Disk(m.disk).cutPower()
		}
		m.forgetHost()
		h.kill()
	})
	if m.c.config.ext4 && err == nil {
		err = ext4Disk(m.disk).remountAfterPowerCut()
	}
	// The device dies with its namespace, but not at once, and its name must be free.
	_ = m.c.network.detach(m.number) // fails if it is gone already
	return errors.Join(err, h.group.remove())
}

func (m *machine) forgetHost() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.host != nil {
		m.used = m.used.plus(m.host.group.readCPUUsage())
	}
	m.host = nil
}

// destroy is off for the end of the test: it does not stop at errors.
func (m *machine) destroy() error {
	h, err := m.running()
	if err != nil {
		return nil
	}
	m.forgetHost()
	m.cutPower(h.kill)
	return h.group.remove()
}

// readdress gives the running machine another address.
func (m *machine) readdress(address netip.Addr) error {
	h, err := m.running()
	if err == nil {
		err = m.c.network.readdress(h, address)
	}
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.address = address
	return nil
}

// signalAgent signals the agent itself, not a wrapper around it.
func (m *machine) signalAgent(sig syscall.Signal) error {
	if m.guest != nil {
		return m.guest.signalAgent(sig)
	}
	h, err := m.running()
	if err != nil {
		return err
	}
	processes, err := h.processes()
	if err != nil {
		return err
	}
	for _, p := range processes {
		forked := slices.ContainsFunc(processes, func(o Process) bool { return o.PID == p.PPID && o.isAgent() }) // a child looks the same until its exec
		if p.isAgent() && !forked {
			return h.signal(p.PID, sig)
		}
	}
	return errors.New("no process of an agent")
}

// signalKeepers signals every isonomia process but the agent and the proxy; there may be none.
func (m *machine) signalKeepers(sig syscall.Signal) error {
	if m.guest != nil {
		return errors.New("the processes of a guest cannot be seen: use Exec")
	}
	h, err := m.running()
	if err != nil {
		return err
	}
	processes, err := h.processes()
	for _, p := range processes {
		if !p.isKeeper() {
			continue
		}
		if e := h.signal(p.PID, sig); e != nil && !gone(e) {
			err = errors.Join(err, e)
		}
	}
	return err
}

func (m *machine) signalAll(sig syscall.Signal) error {
	h, err := m.running()
	if err != nil {
		return err
	}
	return h.signal(-1, sig)
}

// stopped is nil if no thread of the processes meant can run.
func (m *machine) stopped(meant func(Process) bool) error {
	h, err := m.running()
	if err != nil {
		return giveUp{err}
	}
	processes, err := h.processes()
	for _, p := range processes {
		if meant(p) && !p.zombie() && h.runs(p.PID) {
			err = errors.Join(err, fmt.Errorf("process %v still runs", p))
		}
	}
	return err
}

func (m *machine) setFrozen(frozen bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.frozen = frozen
}

func (m *machine) isFrozen() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.frozen
}

func (m *machine) run(ctx context.Context, spaces []space, program string, args, env []string) Result {
	r := Result{Code: -1, args: args}
	h, err := m.running()
	if err != nil {
		r.Err = err
		return r
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(m.environment(), env...)
	cmd.WaitDelay = 20 * time.Second // a concurrent fork of this process holds the pipes until its exec, which is late on a busy machine
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var stdout, stderr boundedBuffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if r.Err = h.start(cmd, spaces); r.Err != nil {
		return r
	}
	err = cmd.Wait()
	r.Stdout, r.Stderr, r.Code = stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || r.Code < 0 {
		r.Err = errors.Join(err, ctx.Err())
	}
	return r
}
