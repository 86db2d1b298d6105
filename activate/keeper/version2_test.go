package keeper

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/qemu"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// guest is the first program of the virtual machine. It does what systemd does before the agent runs: controllers are given to slices, and the
// agent is in a group of its own.
const guest = `#!/bin/sh
export PATH=/usr/bin:/bin:/usr/sbin:/sbin
mount -t proc proc /proc && mount -t sysfs sys /sys && mount -t devtmpfs dev /dev && mount -t tmpfs tmp /tmp && mount -t cgroup2 cgroup2 /sys/fs/cgroup
chmod 1777 /var/tmp
ip link set lo up
cd /sys/fs/cgroup
mkdir -p system.slice/isonomia.service
echo "+memory +pids +cpu" > cgroup.subtree_control
echo "+memory +pids" > system.slice/cgroup.subtree_control
echo $$ > system.slice/isonomia.service/cgroup.procs
cd /
/keeper.test -test.v -test.run "$(cat /tests)"
echo "ended with $?"
echo o > /proc/sysrq-trigger
sleep 100
`

// TestVersion2 runs tests where control groups are of version 2 only, as on most machines: in a virtual one. The kernel is that of ISONOMIA_KERNEL, or
// one of /boot, or else Debian's.
//
//soak:machines
func TestVersion2(t *testing.T) {
	soak.Only(t)
	kernel := os.Getenv("ISONOMIA_KERNEL")
	if found, _ := filepath.Glob("/boot/vmlinuz-*"); kernel == "" && len(found) > 0 {
		kernel = found[0]
	}
	if kernel == "" {
		kernel = filepath.Join(qemu.Kernel(t, qemu.AMD64), "kernel")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var disk qemu.Initramfs
	disk.File("init", guest)
	disk.File("tests", "^(TestMeasure|TestOutOfMemory|TestLimitsInEachMode|TestViewOfAService|TestCgroupsOfADeadKeeperAreSwept|TestKeeperIsReplacedInPlace)$")
	disk.Dirs("proc", "sys", "dev", "tmp", "var/tmp", "lib", "lib64")
	disk.Program(t, self, "keeper.test")
	for _, name := range []string{"sh", "mount", "mkdir", "chmod", "cat", "echo", "sleep", "head", "tail", "wc", "ls", "grep", "true", "seq", "ip"} {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatal(err)
		}
		disk.Program(t, path, "usr/bin/"+name)
	}
	disk.Program(t, "/bin/sh", "bin/sh")
	disk.Program(t, "/bin/true", "bin/true")
	machine := qemu.Machine{Arch: qemu.AMD64, Kernel: kernel, Initrd: disk.Finish(t), Flags: []string{"-m", "2048", "-smp", "2"}}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	out, err := machine.Command(ctx, t).CombinedOutput()
	text := regexp.MustCompile(`\r`).ReplaceAllString(string(out), "")
	if err != nil || !strings.Contains(text, "\nended with 0\n") || !strings.Contains(text, "--- PASS: TestOutOfMemory") {
		t.Errorf("%v:\n%s", err, text)
	}
}
