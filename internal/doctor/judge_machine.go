package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

const (
	minOpenFiles          = 8192                   // with fewer, the keeper can relay less than about a thousand connections
	slowSync              = 100 * time.Millisecond // several times that of a rotating disk
	stalledSync           = 2 * time.Second        // at this latency a raft leader loses its office
	lowSpaceReserveFactor = 4                      // warn if the free space is below this multiple of the node's reserve

	remedyRunAsRoot      = "sudo isonomia doctor  # and run the agent as root"
	remedyDelegateCgroup = "systemd-run --user --scope -p Delegate=yes isonomia doctor  # and start the agent the same way"
	remedySyncClock      = "sudo timedatectl set-ntp true"
)

// optionalFeatures are the kernel features that a node can do without, so a missing one is a warning.
var optionalFeatures = []struct {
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
	{CodeCgroups, "processes can be started in a cgroup v2", "cgroup v2 cannot be used", "A process that detaches can outlive its service, and services with `to` in a port block do not start.",
		"grep cgroup2 /proc/mounts; cat /sys/fs/cgroup/cgroup.type  # needs Linux 5.14, and a mount that is rw and not threaded; if there is no cgroup2 mount, boot with systemd.unified_cgroup_hierarchy=1", remedyDelegateCgroup},
	{CodePortMap, "fixed ports of programs can be mapped", "ports cannot be mapped", "Services with `to` in a port block do not start.",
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
		j.addf(CodeUser, OK, "running as root, so each service gets its own user")
	} else {
		j.addf(CodeUser, Warning, "not running as root").advise("Services can read each other's files and the node's key. Container images and `to` in a port block do not work.", remedyRunAsRoot)
	}
	for _, f := range optionalFeatures {
		if !m.Root && f.forUsers != "" {
			f.remedy = f.forUsers
		}
		switch err, tried := m.Features[f.code]; {
		case errors.Is(err, ErrRefused):
			j.addf(f.code, Warning, "%s", f.lacks).advise(f.effect, f.remedy)
		case err != nil:
			j.addf(f.code, Warning, "%s: %v", f.lacks, withoutPath(err)).advise(f.effect, f.remedy)
		case tried:
			j.addf(f.code, OK, "%s", f.has)
		}
	}
	j.checkContainers(m.Containers)
	j.checkMirror(m)
	j.checkLimits(m)
	switch {
	case m.ClockErr != nil:
		j.addf(CodeClock, Note, "the kernel does not say whether the clock is synchronised: %v", m.ClockErr)
	case m.ClockSynchronised:
		j.addf(CodeClock, OK, "the clock is synchronised")
	default:
		j.addf(CodeClock, Warning, "the clock is not synchronised").advise("As the clock drifts, scheduled tasks run at the wrong time, and logs from several nodes appear in the wrong order.", remedySyncClock)
	}
}

// checkMirror reports whether DRBD works. A failure is only a note, because most nodes need no mirror.
func (j *checker) checkMirror(m Machine) {
	switch err, tried := m.Features[CodeMirror]; {
	case err != nil:
		j.addf(CodeMirror, Note, "this machine cannot have a mirror (a disk that DRBD replicates to another node): %v", err)
	case tried:
		j.addf(CodeMirror, OK, "DRBD loads, so volumes can be mirrored")
	}
}

func (j *checker) checkContainers(c *Containers) {
	switch {
	case c == nil:
	case c.Err == nil:
		j.addf(CodeContainers, OK, "a test container was run with %s", c.Runtime)
	case c.Runtime != "":
		j.addf(CodeContainers, Note, "containers run with %s, because %v", c.Runtime, c.Err)
	default:
		j.addf(CodeContainers, Warning, "no containers can be created: %v", c.Err).
			advise(`Compose files and services with isolation = "container" do not run on this machine.`, c.remedy())
	}
}

func (c *Containers) remedy() string {
	switch {
	case c.LacksRuntime:
		return "sudo apt-get install runc  # or: sudo dnf install crun"
	case c.RuntimeFails:
		return "type -a runc crun  # repair the installed container runtime, or install the other one; no mount may cover a part of /proc or /sys"
	}
	return "uname -r; df -hT; findmnt -t cgroup2  # containers need free space in /run, --data on ext4, xfs or btrfs, and a cgroup v2 that is rw"
}

// controllerRemedy tells root how to get the controllers that limit those resources.
func controllerRemedy(resources []string) string {
	if slices.Equal(resources, []string{"memory"}) {
		return "cat /proc/cmdline  # boot with cgroup_enable=memory; on Raspberry Pi OS, add that to /boot/firmware/cmdline.txt"
	}
	return "cat /proc/cmdline /sys/fs/cgroup/cgroup.controllers  # needs the controllers cpu, memory and pids; boot without cgroup_disable, and with cgroup_enable=memory"
}

func (j *checker) checkLimits(m Machine) {
	if len(m.UnlimitedResources) == 0 {
		j.addf(CodeLimits, OK, "cgroups can limit cores, memory and tasks")
	} else {
		remedy := remedyDelegateCgroup
		if m.Root {
			remedy = controllerRemedy(m.UnlimitedResources)
		}
		j.addf(CodeLimits, Warning, "no cgroup controller is available to limit %s", strings.Join(m.UnlimitedResources, ", ")).
			advise("Containers run without limits on these resources. Other services can be limited only per process, if at all.", remedy)
	}
	if m.OpenFiles < minOpenFiles {
		j.addf(CodeOpenFiles, Warning, "a process may have only %d open files", m.OpenFiles).
			advise("Connections wait or fail under load.", "sudo prlimit --nofile=1048576 --pid $$  # then start the agent; in a systemd unit, set LimitNOFILE")
	} else {
		j.addf(CodeOpenFiles, OK, "a process may have %d open files", m.OpenFiles)
	}
	if size := words.ByteSize(int64(m.UDPBuffer)); m.UDPBuffer < WantedUDPBuffer {
		j.addf(CodeUDPBuffers, Warning, "UDP buffers hold only %s", size).
			advise("Transfers of packages and snapshots between nodes cannot use the full speed of a fast network.", fmt.Sprintf("sudo sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", WantedUDPBuffer))
	} else {
		j.addf(CodeUDPBuffers, OK, "UDP buffers hold %s", size)
	}
}

func (j *checker) checkDisk(d Disk) {
	const noWrites = "The node cannot store anything, and accepts no services."
	dir := j.Node.Dir
	if d.Stalls {
		j.addf(CodeDataWrite, Failure, "the disk of %s has not answered within %v", dir, Timeout).advise(noWrites, "sudo dmesg --level=err,warn | tail")
		return
	}
	mount := `"$(stat -c %m ` + shellword.Quote(d.Path) + `)"`
	if d.WriteErr == nil {
		j.addf(CodeDataWrite, OK, "%s can be written", dir)
	} else {
		j.addf(CodeDataWrite, Failure, "%s cannot be written: %v", dir, withoutPath(d.WriteErr)).advise(noWrites, writeRemedy(d.WriteErr, dir, mount))
	}
	j.checkFreeSpace(CodeDataSpace, d.Size, d.Free, d.Reserve, words.ByteSize(d.Free)+" of "+words.ByteSize(d.Size), "sudo du -xh -d 2 "+mount+" | sort -h | tail")
	j.checkFreeSpace(CodeDataInodes, int64(d.Inodes), int64(d.InodesFree), int64(d.InodesReserve), fmt.Sprintf("%d of %d inodes", d.InodesFree, d.Inodes),
		"sudo du -x --inodes -d 2 "+mount+" | sort -n | tail")
	if d.WriteErr == nil {
		j.checkFileSystem(d, mount)
	}
	for _, closed := range d.Closed {
		j.addf(CodeDataAccess, Warning, "other users cannot enter %s", closed).advise("Services may be unable to access their program files and their data.", "sudo chmod o+x "+shellword.Quote(closed))
	}
}

func writeRemedy(err error, dir, mount string) string {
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
		j.addf(code, Failure, "only %s are free", amount).advise("The node accepts no new services, packages or snapshots.", remedy)
	case free < lowSpaceReserveFactor*reserve:
		j.addf(code, Warning, "only %s are free", amount).advise("If the disk fills further, the node will stop accepting new services, packages and snapshots.", remedy)
	default:
		j.addf(code, OK, "%s are free", amount)
	}
}

func (j *checker) checkFileSystem(d Disk, mount string) {
	const otherDisk = "df -h -t ext4 -t xfs -t btrfs  # put --data on one of the listed file systems"
	if d.ExecErr != nil {
		j.addf(CodeDataExec, Failure, "programs cannot be run from the data directory: %v", withoutPath(d.ExecErr)).advise("Services whose programs are stored in the data directory do not start.", "sudo mount -o remount,exec "+mount)
	} else {
		j.addf(CodeDataExec, OK, "programs can be run from the data directory")
	}
	if d.ExchangeErr != nil {
		j.addf(CodeDataExchange, Failure, "directories cannot be exchanged atomically: %v", d.ExchangeErr).advise("The data of services cannot be restored from snapshots on this node.", otherDisk)
	} else {
		j.addf(CodeDataExchange, OK, "directories can be exchanged atomically")
	}
	const busyDisk = "vmstat 1 5  # if the disk is not busy, put --data on a faster disk"
	switch took := "fsync takes " + formatDuration(d.Sync); {
	case d.InMemory:
		j.addf(CodeDataSync, Warning, "the data directory is in memory").advise("A reboot loses the node's identity and the data of its services.", otherDisk)
	case d.Sync >= stalledSync:
		j.addf(CodeDataSync, Failure, "%s", took).advise("This node cannot remain the cluster's leader, and delays changes to the cluster.", busyDisk)
	case d.Sync >= slowSync:
		j.addf(CodeDataSync, Warning, "%s", took).advise("Deployments and leader elections are slow.", busyDisk)
	default:
		j.addf(CodeDataSync, OK, "%s", took)
	}
}
