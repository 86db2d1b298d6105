package keeper

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// guest is the first program of the virtual machine. It does what systemd does before the agent runs: controllers are given to slices, and the
// agent is in a group of its own.
const guest = `#!/bin/sh
export PATH=/usr/bin:/bin:/usr/sbin:/sbin
mount -t proc proc /proc && mount -t sysfs sys /sys && mount -t devtmpfs dev /dev && mount -t tmpfs tmp /tmp && mount -t cgroup2 cgroup2 /sys/fs/cgroup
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
	qemu, err := exec.LookPath("qemu-system-x86_64")
	kernel := os.Getenv("ISONOMIA_KERNEL")
	if found, _ := filepath.Glob("/boot/vmlinuz-*"); kernel == "" && len(found) > 0 {
		kernel = found[0]
	}
	if err != nil {
		testkit.Missing(t, "needs qemu-system-x86: %v", err)
	}
	if kernel == "" {
		kernel = debianKernel(t)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	disk := archive{}
	disk.add("init", fs.ModePerm, []byte(guest))
	disk.add("tests", 0o644, []byte("^(TestMeasure|TestOutOfMemory|TestLimitsInEachMode|TestViewOfAService|TestCgroupsOfADeadKeeperAreSwept|TestKeeperIsReplacedInPlace)$"))
	for _, dir := range []string{"proc", "sys", "dev", "tmp", "var", "var/tmp", "bin", "usr", "usr/bin", "lib", "lib64"} {
		disk.add(dir, fs.ModeDir|fs.ModePerm, nil)
	}
	disk.program(t, self, "keeper.test")
	for _, name := range []string{"sh", "mount", "mkdir", "cat", "echo", "sleep", "head", "tail", "wc", "ls", "grep", "true", "seq", "ip"} {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatal(err)
		}
		disk.program(t, path, "usr/bin/"+name)
	}
	disk.program(t, "/bin/sh", "bin/sh")
	disk.program(t, "/bin/true", "bin/true")
	disk.add("TRAILER!!!", 0, nil)
	initrd := filepath.Join(t.TempDir(), "initrd")
	if err := os.WriteFile(initrd, disk.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, qemu, "-m", "2048", "-smp", "2", "-nographic", "-no-reboot", "-kernel", kernel, "-initrd", initrd,
		"-append", "console=ttyS0 quiet panic=-1").CombinedOutput()
	text := regexp.MustCompile(`\r`).ReplaceAllString(string(out), "")
	if err != nil || !strings.Contains(text, "\nended with 0\n") || !strings.Contains(text, "--- PASS: TestOutOfMemory") {
		t.Errorf("%v:\n%s", err, text)
	}
}

// archive is a file system as the kernel takes it at its start (cpio, newc).
type archive struct {
	bytes.Buffer
	names []string
}

func (a *archive) add(name string, mode fs.FileMode, data []byte) {
	if slices.Contains(a.names, name) {
		return
	}
	a.names = append(a.names, name)
	kind := uint32(0o100000)
	if mode.IsDir() {
		kind = 0o040000
	}
	fmt.Fprintf(a, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x", len(a.names), kind|uint32(mode.Perm()), 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name)+1, 0)
	a.WriteString(name + "\x00")
	a.pad()
	a.Write(data)
	a.pad()
}

func (a *archive) pad() { a.Write(make([]byte, (4-a.Len()%4)%4)) }

// program adds one with the libraries that it needs.
func (a *archive) program(t *testing.T, path, name string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	a.add(name, fs.ModePerm, b)
	said, _ := exec.Command("ldd", path).Output() // fails for one that needs none
	for _, lib := range regexp.MustCompile(`/\S+`).FindAllString(string(said), -1) {
		b, err := os.ReadFile(lib)
		if err != nil {
			t.Fatal(err)
		}
		dir := strings.TrimPrefix(filepath.Dir(lib), "/")
		for i, c := range dir + "/" {
			if c == '/' {
				a.add(dir[:i], fs.ModeDir|fs.ModePerm, nil)
			}
		}
		a.add(strings.TrimPrefix(lib, "/"), fs.ModePerm, b)
	}
}

// debianKernel unpacks a kernel from its package. To install it would change how this machine boots.
func debianKernel(t *testing.T) string {
	t.Helper()
	get := exec.CommandContext(t.Context(), "sh", "-ec", `apt-get download $(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ { print $2; exit }')
dpkg-deb --fsys-tarfile *.deb | tar -xO --wildcards './boot/vmlinuz-*' > kernel`)
	get.Dir = t.TempDir()
	if out, err := get.CombinedOutput(); err != nil {
		testkit.Missing(t, "no kernel by apt, so set ISONOMIA_KERNEL: %v: %s", err, out)
	}
	return filepath.Join(get.Dir, "kernel")
}
