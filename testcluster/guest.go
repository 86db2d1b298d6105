//go:build linux

package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/qemu"
	"github.com/isonomia-mesh/isonomia/internal/testkit/uml"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// WithGuests runs the last count nodes as Debian 13 virtual machines under qemu, each with one processor and the given memory. The invariants cannot
// look into them, and are not checked. DESIGN.md says what a guest can do.
func WithGuests(count int, megabytes int) Option {
	return func(c *config) {
		c.guests = count
		c.guestMegabytes = megabytes
		c.invariants = false
	}
}

// WithUserModeGuests is WithGuests with Debian 12 on User-Mode Linux, which is several times as fast. It lacks PSI, AppArmor and crun, and cannot
// restrict who connects to a port. parameters are for its kernel.
func WithUserModeGuests(count int, megabytes int, parameters ...string) Option {
	return func(c *config) {
		WithGuests(count, megabytes)(c)
		c.userMode = true
		c.kernelParameters = parameters
	}
}

// WithGuestRelease selects another Debian release for the guest with this node index.
func WithGuestRelease(index int, release qemu.Release) Option {
	return func(c *config) { c.guestReleases = map[int]qemu.Release{index: release} }
}

const (
	guestBootTimeout = 5 * time.Minute // how long to wait for a boot, or for an agent's first answer
	guestSystemdUnit = "isonomia"
	snapshotSuffix   = ".snapshot"

	// guestMountScript creates a node's usual paths in a guest VM. qemuMounts and userModeMounts add the directories shared with this machine. The
	// guest caches the programs, so a name keeps its content until the next boot.
	guestMountScript = `mkdir -p /var/lib/node ` + dataDir + ` ` + binDir + ` ` + etcDir + `
mount --bind /var/lib/node ` + dataDir + "\n"
	qemuMounts = `mount -t 9p -o ro,msize=512000,cache=loose bin ` + binDir + `
mount -t 9p -o ro etc ` + etcDir
	userModeMounts = `mount -t hostfs -o ro,"$1" bin ` + binDir + `
mount -t hostfs -o ro,"$2" etc ` + etcDir
)

// guestVM is the virtual machine of a test node. The node's host runs the VM and ssh, both in the network namespace of the test switch.
type guestVM struct {
	m       *machine
	dir     string
	argv    []string // the command line of qemu or User-Mode Linux
	mounts  string   // a script; its arguments are the directories of the programs and of the node's settings
	console boundedBuffer
	ended   chan struct{} // closed when the virtual machine of the last boot has exited
}

// newGuestVM prepares a node's virtual machine without booting it. It must be called from the test's goroutine.
func newGuestVM(n *Node) *guestVM {
	m, config := n.machine, n.c.config
	g := &guestVM{m: m, dir: filepath.Join(n.dir, "guest")}
	tap := fmt.Sprint("p", m.number)
	if config.userMode {
		g.argv = uml.Machine{Dir: g.dir, Hostname: n.Name, Address: m.at().String(), Gateway: ObserverHost, TAP: tap, HardwareAddress: hardwareAddress(m.number),
			Megabytes: config.guestMegabytes, Number: m.number, Parameters: config.kernelParameters}.Prepare(n.c.t)
		g.mounts = userModeMounts
		return g
	}
	debian := qemu.Debian(n.c.t, cmp.Or(config.guestReleases[n.index], qemu.Debian13), g.dir, n.Name, m.at().String(), ObserverHost)
	debian.Flags = append(debian.Flags, qemu.Hardware(config.guestMegabytes, tap, hardwareAddress(m.number))...)
	for tag, dir := range map[string]string{"bin": n.c.bin, "etc": m.etc} {
		debian.Flags = append(debian.Flags, "-virtfs", fmt.Sprintf("local,path=%s,mount_tag=%s,security_model=none,readonly=on", dir, tag))
	}
	g.argv = debian.Command(context.Background(), n.c.t).Args
	g.mounts = qemuMounts
	return g
}

// boot starts the VM, and returns once it accepts commands.
func (g *guestVM) boot(h *host) error {
	if err := g.m.c.network.attachTAP(g.m.number); err != nil {
		return err
	}
	argv := g.inSwitchNetwork(g.argv...)
	emulator := &exec.Cmd{Path: argv[0], Args: argv, Stdout: &g.console, Stderr: &g.console}
	if err := h.start(emulator, guestNamespaces); err != nil {
		return err
	}
	ctx, ended := context.WithTimeout(context.Background(), guestBootTimeout)
	defer ended()
	exited := make(chan struct{})
	g.ended = exited
	go func() {
		defer close(exited)
		defer ended()
		_ = emulator.Wait() // the error is ignored, because the console output says why the VM exited
	}()
	if err := h.group.add(emulator.Process.Pid); err != nil {
		return err
	}
	err := Poll(guestBootTimeout, func() error {
		if ctx.Err() != nil {
			return giveUp{errors.New("the virtual machine has ended, or hangs")}
		}
		return g.run(ctx, "true").Failure()
	})
	if err != nil {
		return fmt.Errorf("boot: %w\n%s", err, g.console.String())
	}
	return g.run(ctx, "sh", "-ec", guestMountScript+g.mounts, "sh", g.m.c.bin, g.m.etc).Failure()
}

// guestNamespaces are the namespaces of a guest's VM and ssh processes, so that both end with the node's host, and stop when it is frozen.
var guestNamespaces = []space{spacePID}

func (g *guestVM) inSwitchNetwork(argv ...string) []string {
	return append([]string{"/usr/bin/nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", g.m.c.network.sw.pid)}, argv...)
}

func commandLineOf(argv []string) string {
	var words []string
	for _, word := range argv {
		words = append(words, shellword.Quote(word))
	}
	return strings.Join(words, " ")
}

// sshCommand returns the command line that runs argv as the guest's root.
func (g *guestVM) sshCommand(options []string, argv ...string) []string {
	login := []string{"ssh", "-F", os.DevNull, "-i", filepath.Join(g.dir, "key"), "-oBatchMode=yes", "-oLogLevel=error",
		"-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=" + os.DevNull, "-oKexAlgorithms=curve25519-sha256"} // the default key exchange takes seconds under emulation
	return g.inSwitchNetwork(slices.Concat(login, options, []string{"root@" + g.m.at().String(), commandLineOf(argv)})...)
}

func (g *guestVM) run(ctx context.Context, argv ...string) Result {
	argv = g.sshCommand(nil, argv...)
	return g.m.run(ctx, guestNamespaces, argv[0], argv[1:], nil)
}

// runAsUnitScript runs a command line as a systemd unit. It writes a unit file: a transient unit cannot be recreated while its processes live.
const runAsUnitScript = `cd /run; unit=systemd/system/${0%.service}.service
[ -e $unit ] || printf '%s\n' '[Unit]' 'After=network.target ssh.service dbus.service' \
  '[Service]' 'ExecStart=/bin/sh /run/agent.sh' Delegate=yes KillMode=process OOMScoreAdjust=-500 >$unit
printf 'exec env %s >/run/agent.out 2>&1\n' "$1" >agent.sh
rm -f agent.out; mkfifo agent.out; cat agent.out &
systemctl start --wait "$0"`

// agentCommand returns a command that runs an agent as a systemd unit, and ends with it. The agent's socket is at the same place as any node's.
func (g *guestVM) agentCommand(agent, env []string) []string {
	forward := []string{"-oStreamLocalBindUnlink=yes", "-L", filepath.Join(g.m.disk, "api.sock") + ":" + dataDir + "/api.sock"}
	return g.sshCommand(forward, "sh", "-ec", runAsUnitScript, guestSystemdUnit, commandLineOf(slices.Concat(env, agent)))
}

func (g *guestVM) signalAgent(sig syscall.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), guestBootTimeout)
	defer cancel()
	return g.run(ctx, "systemctl", "kill", "--kill-whom=main", fmt.Sprintf("--signal=%d", sig), guestSystemdUnit).Failure()
}

// ShutDown powers a guest VM off through its systemd, and waits until it is off.
func (n *Node) ShutDown() {
	n.c.t.Helper()
	g := n.machine.guest
	ctx, cancel := context.WithTimeout(context.Background(), guestBootTimeout)
	defer cancel()
	n.expectEnd()
	go g.run(ctx, "systemctl", "poweroff") // in a goroutine, because the ssh connection may never end
	select {
	case <-g.ended:
	case <-ctx.Done():
		n.c.t.Fatalf("%s does not shut down:\n%s", n.Name, g.console.String())
	}
	n.PowerOff()
}

// SnapshotDisk copies the disk of a guest on User-Mode Linux, like a hosting provider's disk snapshot. A running guest is paused meanwhile.
func (n *Node) SnapshotDisk() {
	n.c.t.Helper()
	if _, err := n.machine.running(); err == nil {
		defer n.Pause()()
	}
	disk := filepath.Join(n.machine.guest.dir, "disk")
	if out, err := exec.CommandContext(n.c.t.Context(), "cp", "--sparse=always", disk, disk+snapshotSuffix).CombinedOutput(); err != nil {
		n.c.t.Fatalf("copy the disk of %s: %v: %s", n.Name, err, out)
	}
}

// RestoreDisk cuts a guest's power, and puts its disk back to the last SnapshotDisk.
func (n *Node) RestoreDisk() {
	n.c.t.Helper()
	n.PowerOff()
	disk := filepath.Join(n.machine.guest.dir, "disk")
	if err := os.Rename(disk+snapshotSuffix, disk); err != nil {
		n.c.t.Fatal(err)
	}
}

// HangDisk keeps the disk of a guest on User-Mode Linux from answering any request, until resume is called.
func (n *Node) HangDisk() (resume func()) {
	n.c.t.Helper()
	return n.suspendUserModeProcess(func(p uml.Processes) int { return p.DiskServer })
}

// Pause is Freeze for a guest on User-Mode Linux, which does not survive a signal to all of its processes.
func (n *Node) Pause() (resume func()) {
	n.c.t.Helper()
	return n.suspendUserModeProcess(func(p uml.Processes) int { return p.Kernel })
}

func (n *Node) suspendUserModeProcess(choose func(uml.Processes) int) (resume func()) {
	n.c.t.Helper()
	processes, err := uml.Find(n.machine.guest.dir)
	if err == nil {
		err = syscall.Kill(choose(processes), syscall.SIGSTOP)
	}
	if err != nil {
		n.c.t.Fatalf("stop a process of %s: %v", n.Name, err)
	}
	return func() { _ = syscall.Kill(choose(processes), syscall.SIGCONT) } // the error is ignored, because the guest may be off by then
}
