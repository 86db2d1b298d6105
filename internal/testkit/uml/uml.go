// Package uml runs Debian on User-Mode Linux: a kernel that is a process of this machine. It needs no KVM, and computes at full speed. It has one
// processor, runs only on amd64, and lacks PSI and the BPF features that restrict access to ports; package qemu has both.
package uml

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/guestdisk"
)

// debianRelease is the oldest supported Debian, because its kernel is linked with this machine's C library.
const debianRelease = "bookworm"

// mountMemoryScript mounts a tmpfs for the guest's memory file. On a disk, the host would keep writing that memory out.
const mountMemoryScript = `mkdir -p "$0"; mount -t tmpfs memory "$0"; TMPDIR=$0 exec "$@" uml_dir="$0"`

// Machine describes a User-Mode Linux guest to boot.
type Machine struct {
	Dir                        string // the directory that receives the disk image, and root's SSH key as the file key
	Hostname, Address, Gateway string
	TAP, HardwareAddress       string // the TAP device and MAC address of the guest's network card
	Megabytes                  int
	Number                     int      // machines with consecutive numbers use different processors
	Parameters                 []string // the kernel's command line
}

// Prepare makes the machine's disk, and returns the command line that boots from it. The command's output is the console.
// The kernel has many processes, so the caller should start it in a pid namespace that it can end.
func (m Machine) Prepare(t testing.TB) []string {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("Debian has User-Mode Linux only for amd64")
	}
	kernelDir := guestdisk.Make(t, guestdisk.UserMode, debianRelease, m.Dir, guestdisk.Network{Card: "vec0", Address: m.Address, Gateway: m.Gateway})
	testkit.NeedPrograms(t, "taskset", "unshare")
	return slices.Concat(
		[]string{"taskset", "--cpu-list", strconv.Itoa(m.chooseCPU(t))}, // pin the guest to one CPU, because each system call switches between two processes, which is slow across CPUs
		[]string{"unshare", "--mount", "--propagation", "slave", "sh", "-ec", mountMemoryScript, m.Dir + "/memory"},
		[]string{"env", "LD_PRELOAD=" + buildPaddedPtrace(t, m.Dir), kernelDir + "/kernel", fmt.Sprintf("mem=%dM", m.Megabytes), "ubd0=" + m.Dir + "/disk", "root=/dev/ubda", "rw", "quiet",
			"con=null", "con0=null,fd:1", "systemd.hostname=" + m.Hostname,
			fmt.Sprintf("vec0:transport=tap,ifname=%s,depth=128,gro=1,mac=%s", m.TAP, m.HardwareAddress)},
		m.Parameters)
}

// chooseCPU chooses one of the CPUs that this process may use.
func (m Machine) chooseCPU(t testing.TB) int {
	t.Helper()
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		t.Fatal(err)
	}
	var numbers []int
	for number := 0; len(numbers) < allowed.Count(); number++ {
		if allowed.IsSet(number) {
			numbers = append(numbers, number)
		}
	}
	return numbers[m.Number%len(numbers)]
}

// Processes holds the pids of a machine that a test may stop with a signal. Its other processes are guest programs, which its kernel traces.
type Processes struct {
	Kernel     int
	DiskServer int
}

// Find returns the processes of the machine that runs in a directory. All of them have the same command line, so the disk's
// server is recognised as the child of the kernel that has read most.
func Find(dir string) (found Processes, _ error) {
	mostRead := int64(0)
	lists, _ := filepath.Glob("/proc/[0-9]*/task/*/children")
	for _, list := range lists {
		parent := strings.Split(list, "/")[2]
		arguments, _ := os.ReadFile("/proc/" + parent + "/cmdline") // the error is ignored, because the process may have ended meanwhile
		if program, _ := os.Readlink("/proc/" + parent + "/exe"); filepath.Base(program) != "kernel" || !strings.Contains(string(arguments), dir) {
			continue
		}
		children, _ := os.ReadFile(list)
		for child := range strings.FieldsSeq(string(children)) {
			counters, _ := os.ReadFile("/proc/" + child + "/task/" + child + "/io")
			var read int64
			if _, err := fmt.Sscanf(string(counters), "rchar: %d", &read); err == nil && read > mostRead {
				mostRead = read
				found.Kernel, _ = strconv.Atoi(parent)
				found.DiskServer, _ = strconv.Atoi(child)
			}
		}
	}
	if found.Kernel == 0 {
		return found, fmt.Errorf("no machine runs in %s", dir)
	}
	return found, nil
}
