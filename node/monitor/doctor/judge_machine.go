package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/internal/text/units"
)

const (
	minOpenFiles          = 8192                   // with a lower open-file limit, the keeper (process supervisor) can relay fewer than about a thousand connections
	slowFsyncThreshold    = 100 * time.Millisecond // several times the fsync latency of a rotating disk
	stalledFsyncThreshold = 2 * time.Second        // at this fsync latency a Raft leader loses its leadership
	lowSpaceReserveFactor = 4                      // warn if the free space is below this multiple of the node's reserve

	remedyRunAsRoot      = "sudo isonomia doctor  # and run the agent as root"
	remedyDelegateCgroup = "systemd-run --user --scope -p Delegate=yes isonomia doctor  # and start the agent the same way"
	remedySyncClock      = "sudo timedatectl set-ntp true"
)

// optionalKernelFeatures are the kernel features that a node can do without, so a missing one is a warning.
var optionalKernelFeatures = []struct {
	code               Code
	has, lacks, effect string
	remedy, forUsers   string // forUsers, if set, replaces remedy when the command does not run as root
}{
	{CodePidfd, "pidfds work", "pidfds do not work", "The keeper process, which supervises services, must relay all connections, and may be unable to stop leftover processes.",
		"uname -r  # needs Linux 5.6; a container needs CAP_SYS_PTRACE", ""},
	{CodeNamespaces, "network and process namespaces work", "no namespaces can be created", "Restore drills do not run on this machine, and builds are not isolated.",
		"sysctl user  # none of the listed namespace limits may be 0; a container needs CAP_SYS_ADMIN", remedyRunAsRoot},
	{CodeMounts, "services get a private /tmp", "file systems cannot be mounted for services", "Services share /tmp, and container images do not run on this machine.",
		"sysctl user.max_mnt_namespaces  # must not be 0; a container needs CAP_SYS_ADMIN", ""},
	{CodeOverlay, "container images can be mounted", "no overlay file system can be mounted", "Container images do not run on this machine.",
		"sudo modprobe overlay  # and keep --data on ext4, xfs or btrfs", ""},
	{CodeAppArmor, "container images get an AppArmor profile of their own", "the AppArmor profile for container images cannot be loaded", "Images run, but the machine's profile for a program also restricts an image's program at the same path.",
		"sudo apt-get install apparmor  # needs AppArmor 3.0; then restart the affected services", ""},
	{CodeBPF, "the kernel can route connections to services with BPF", "BPF programs cannot be loaded", "The keeper process relays connections instead of the kernel. Relaying is slower, and services do not see their clients' addresses.",
		"uname -r  # needs Linux 5.9; a container needs CAP_BPF and CAP_NET_ADMIN", remedyRunAsRoot},
	{CodeCgroups, "processes can be started in a cgroup v2", "cgroup v2 cannot be used", "A process that detaches can outlive its service, and services with mapped ports do not start.",
		"grep cgroup2 /proc/mounts; cat /sys/fs/cgroup/cgroup.type  # needs Linux 5.14, and a mount that is rw and not threaded; if there is no cgroup2 mount, boot with systemd.unified_cgroup_hierarchy=1", remedyDelegateCgroup},
	{CodePortMap, "fixed ports of programs can be mapped", "ports cannot be mapped", "Services with mapped ports do not start.",
		"uname -r  # needs Linux 5.8; a container needs CAP_BPF and CAP_NET_ADMIN", ""},
	{CodeClosedPorts, "services can reach each other by name, and ports can be closed to outside machines", "ports cannot be closed to machines outside the cluster", "Other machines can reach every service port on this node. The node's services cannot reach other services by name, and their connections are not encrypted.",
		"uname -r  # needs Linux 5.14 and cgroup v2; a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN", remedyRunAsRoot},
	{CodeSecrets, "secrets can be kept in memory", "neither /run nor /dev/shm is a writable tmpfs", "Services with secrets do not start on this machine.",
		"sudo mount -t tmpfs tmpfs /dev/shm", ""},
}

// ErrRefused is the result of a failed feature test that gives no reason.
var ErrRefused = errors.New("refused")

func (j *checker) checkMachine(m Machine) {
	if m.Root {
		j.addFindingf(CodeUser, OK, "running as root, so each service gets its own user")
	} else {
		j.addFindingf(CodeUser, Warning, "not running as root").setEffectAndRemedy("Services can read each other's files and the node's key. Container images and mapped ports do not work.", remedyRunAsRoot)
	}
	for _, f := range optionalKernelFeatures {
		if !m.Root && f.forUsers != "" {
			f.remedy = f.forUsers
		}
		switch err, tried := m.Features[f.code]; {
		case errors.Is(err, ErrRefused):
			j.addFindingf(f.code, Warning, "%s", f.lacks).setEffectAndRemedy(f.effect, f.remedy)
		case err != nil:
			j.addFindingf(f.code, Warning, "%s: %v", f.lacks, stripPathFromError(err)).setEffectAndRemedy(f.effect, f.remedy)
		case tried:
			j.addFindingf(f.code, OK, "%s", f.has)
		}
	}
	j.checkContainers(m.Containers)
	j.checkDRBDSupport(m)
	j.checkResourceLimits(m)
	switch {
	case m.ClockErr != nil:
		j.addFindingf(CodeClock, Note, "the kernel does not say whether the clock is synchronised: %v", m.ClockErr)
	case m.ClockSynchronised:
		j.addFindingf(CodeClock, OK, "the clock is synchronised")
	default:
		j.addFindingf(CodeClock, Warning, "the clock is not synchronised").setEffectAndRemedy("As the clock drifts, scheduled tasks run at the wrong time, and logs from several nodes appear in the wrong order.", remedySyncClock)
	}
}

// checkDRBDSupport reports whether DRBD works. A failure is only a note, because most nodes need no mirror.
func (j *checker) checkDRBDSupport(m Machine) {
	switch err, tried := m.Features[CodeMirror]; {
	case err != nil:
		j.addFindingf(CodeMirror, Note, "this machine cannot have a mirror (a disk that DRBD replicates to another node): %v", err)
	case tried:
		j.addFindingf(CodeMirror, OK, "DRBD loads, so volumes can be mirrored")
	}
}

func (j *checker) checkContainers(c *Containers) {
	switch {
	case c == nil:
	case c.Err == nil:
		j.addFindingf(CodeContainers, OK, "a test container was run with %s", c.Runtime)
	case c.Runtime != "":
		j.addFindingf(CodeContainers, Note, "containers run with %s, because %v", c.Runtime, c.Err)
	default:
		j.addFindingf(CodeContainers, Warning, "no containers can be created: %v", c.Err).
			setEffectAndRemedy("Compose projects and other containers do not run on this machine.", c.suggestedFixCommand())
	}
}

func (c *Containers) suggestedFixCommand() string {
	switch {
	case c.LacksRuntime:
		return "sudo apt-get install runc  # or: sudo dnf install crun"
	case c.RuntimeFails:
		return "type -a runc crun  # repair the installed container runtime, or install the other one; no mount may cover a part of /proc or /sys"
	}
	return "uname -r; df -hT; findmnt -t cgroup2  # containers need free space in /run, --data on ext4, xfs or btrfs, and a cgroup v2 that is rw"
}

// cgroupControllerRemedy returns the advice on how root can enable the cgroup controllers that limit the given resources.
func cgroupControllerRemedy(resources []string) string {
	if slices.Equal(resources, []string{"memory"}) {
		return "cat /proc/cmdline  # boot with cgroup_enable=memory; on Raspberry Pi OS, add that to /boot/firmware/cmdline.txt"
	}
	return "cat /proc/cmdline /sys/fs/cgroup/cgroup.controllers  # needs the controllers cpu, memory and pids; boot without cgroup_disable, and with cgroup_enable=memory"
}

func (j *checker) checkResourceLimits(m Machine) {
	if len(m.UnlimitedResources) == 0 {
		j.addFindingf(CodeLimits, OK, "cgroups can limit cores, memory and tasks")
	} else {
		remedy := remedyDelegateCgroup
		if m.Root {
			remedy = cgroupControllerRemedy(m.UnlimitedResources)
		}
		j.addFindingf(CodeLimits, Warning, "no cgroup controller is available to limit %s", strings.Join(m.UnlimitedResources, ", ")).
			setEffectAndRemedy("Containers run without limits on these resources. Other services can be limited only per process, if at all.", remedy)
	}
	if m.OpenFiles < minOpenFiles {
		j.addFindingf(CodeOpenFiles, Warning, "a process may have only %d open files", m.OpenFiles).
			setEffectAndRemedy("Connections wait or fail under load.", "sudo prlimit --nofile=1048576 --pid $$  # then start the agent; in a systemd unit, set LimitNOFILE")
	} else {
		j.addFindingf(CodeOpenFiles, OK, "a process may have %d open files", m.OpenFiles)
	}
	if size := units.Bytes(int64(m.UDPBuffer)); m.UDPBuffer < WantedUDPBuffer {
		j.addFindingf(CodeUDPBuffers, Warning, "UDP buffers hold only %s", size).
			setEffectAndRemedy("Transfers of packages and snapshots between nodes cannot use the full speed of a fast network.", fmt.Sprintf("sudo sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", WantedUDPBuffer))
	} else {
		j.addFindingf(CodeUDPBuffers, OK, "UDP buffers hold %s", size)
	}
}

func (j *checker) checkDisk(d Disk) {
	const noWrites = "The node cannot store anything, and accepts no services."
	dir := j.Node.Dir
	if d.Stalls {
		j.addFindingf(CodeDataWrite, Failure, "the disk of %s has not answered within %v", dir, Timeout).setEffectAndRemedy(noWrites, "sudo dmesg --level=err,warn | tail")
		return
	}
	mount := `"$(stat -c %m ` + shellword.Quote(d.Path) + `)"`
	if d.WriteErr == nil {
		j.addFindingf(CodeDataWrite, OK, "%s can be written", dir)
	} else {
		j.addFindingf(CodeDataWrite, Failure, "%s cannot be written: %v", dir, stripPathFromError(d.WriteErr)).setEffectAndRemedy(noWrites, remedyForWriteError(d.WriteErr, dir, mount))
	}
	j.checkFreeSpace(CodeDataSpace, d.Size, d.Free, d.Reserve, units.Bytes(d.Free)+" of "+units.Bytes(d.Size), "sudo du -xh -d 2 "+mount+" | sort -h | tail")
	j.checkFreeSpace(CodeDataInodes, int64(d.Inodes), int64(d.InodesFree), int64(d.InodesReserve), fmt.Sprintf("%d of %d inodes", d.InodesFree, d.Inodes),
		"sudo du -x --inodes -d 2 "+mount+" | sort -n | tail")
	if d.WriteErr == nil {
		j.checkFileSystem(d, mount)
	}
	for _, closed := range d.Closed {
		j.addFindingf(CodeDataAccess, Warning, "other users cannot enter %s", closed).setEffectAndRemedy("Services may be unable to access their program files and their data.", "sudo chmod o+x "+shellword.Quote(closed))
	}
}

func remedyForWriteError(err error, dir, mount string) string {
	switch {
	case errors.Is(err, syscall.EROFS):
		return "sudo mount -o remount,rw " + mount + "  # first look for disk errors in dmesg"
	case errors.Is(err, fs.ErrPermission):
		return `sudo install -d -o "$(id -u)" ` + shellword.Quote(dir)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "df -h --output=avail,iavail " + mount + "  # free some space"
	}
	return "namei -l " + shellword.Quote(dir) + "  # or choose another --data"
}

func (j *checker) checkFreeSpace(code Code, total, free, reserve int64, amount, remedy string) {
	switch {
	case total <= 0: // the file system sets no limit
	case free < max(reserve, 1):
		j.addFindingf(code, Failure, "only %s are free", amount).setEffectAndRemedy("The node accepts no new services, packages or snapshots.", remedy)
	case free < lowSpaceReserveFactor*reserve:
		j.addFindingf(code, Warning, "only %s are free", amount).setEffectAndRemedy("If the disk fills further, the node will stop accepting new services, packages and snapshots.", remedy)
	default:
		j.addFindingf(code, OK, "%s are free", amount)
	}
}

func (j *checker) checkFileSystem(d Disk, mount string) {
	const otherDisk = "df -h -t ext4 -t xfs -t btrfs  # put --data on one of the listed file systems"
	if d.ExecErr != nil {
		j.addFindingf(CodeDataExec, Failure, "programs cannot be run from the data directory: %v", stripPathFromError(d.ExecErr)).setEffectAndRemedy("Services whose programs are stored in the data directory do not start.", "sudo mount -o remount,exec "+mount)
	} else {
		j.addFindingf(CodeDataExec, OK, "programs can be run from the data directory")
	}
	if d.ExchangeErr != nil {
		j.addFindingf(CodeDataExchange, Failure, "directories cannot be exchanged atomically: %v", d.ExchangeErr).setEffectAndRemedy("The data of services cannot be restored from snapshots on this node.", otherDisk)
	} else {
		j.addFindingf(CodeDataExchange, OK, "directories can be exchanged atomically")
	}
	const busyDisk = "vmstat 1 5  # if the disk is not busy, put --data on a faster disk"
	switch took := "fsync takes " + formatDuration(d.Sync); {
	case d.InMemory:
		j.addFindingf(CodeDataSync, Warning, "the data directory is in memory").setEffectAndRemedy("A reboot loses the node's identity and the data of its services.", otherDisk)
	case d.Sync >= stalledFsyncThreshold:
		j.addFindingf(CodeDataSync, Failure, "%s", took).setEffectAndRemedy("This node cannot remain the cluster's leader, and delays changes to the cluster.", busyDisk)
	case d.Sync >= slowFsyncThreshold:
		j.addFindingf(CodeDataSync, Warning, "%s", took).setEffectAndRemedy("Deployments and leader elections are slow.", busyDisk)
	default:
		j.addFindingf(CodeDataSync, OK, "%s", took)
	}
}
