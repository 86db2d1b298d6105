// Package qemu makes emulated machines from Debian's packages. They need no KVM.
package qemu

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/guestdisk"
)

// Arch is an architecture, as Go and Debian name it.
type Arch string

const (
	AMD64 Arch = "amd64"
	ARM64 Arch = "arm64"
)

var emulatorsByArch = map[Arch]struct {
	emulator, console string
	flags             []string
}{
	AMD64: {"qemu-system-x86_64", "ttyS0", nil},
	ARM64: {"qemu-system-aarch64", "ttyAMA0", []string{"-machine", "virt", "-cpu", "cortex-a72"}},
}

// Machine describes a virtual machine for qemu to boot.
type Machine struct {
	Arch           Arch
	Kernel, Initrd string
	Parameters     string   // the kernel's command line
	Flags          []string // additional flags for qemu
}

// Command returns the command that runs the machine in qemu. Its output is the console, and it ends when the kernel panics.
func (m Machine) Command(ctx context.Context, t testing.TB) *exec.Cmd {
	t.Helper()
	board := emulatorsByArch[m.Arch]
	testkit.NeedPrograms(t, board.emulator)
	common := []string{ // norandmaps turns off address randomisation, or qemu would translate the libraries anew for each process
		"-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio", "-kernel", m.Kernel, "-initrd", m.Initrd,
		"-append", fmt.Sprintf("console=%s quiet panic=-1 mitigations=off cryptomgr.notests norandmaps %s", board.console, m.Parameters),
	}
	return exec.CommandContext(ctx, board.emulator, slices.Concat(common, board.flags, m.Flags)...)
}

//go:embed kernel.sh
var kernelScript string

// Kernel returns a directory that contains a Linux kernel (the file kernel), a static busybox, and the virtio drivers in modules/.
func Kernel(t testing.TB, arch Arch) string {
	t.Helper()
	testkit.NeedPrograms(t, emulatorsByArch[arch].emulator, "apt-get")
	return testkit.CachedDir(t, "kernel", kernelScript, string(arch))
}

// Release is the code name of a Debian release.
type Release string

const (
	Debian12 Release = "bookworm"
	Debian13 Release = "trixie"
)

// Debian returns an AMD64 machine in a /16 network. It writes the files disk and key (root's SSH key) into dir.
func Debian(t testing.TB, release Release, dir, hostname, address, gateway string) Machine {
	t.Helper()
	testkit.NeedPrograms(t, emulatorsByArch[AMD64].emulator)
	made := guestdisk.Make(t, guestdisk.Qemu, string(release), dir, guestdisk.Network{Card: "eth0", Address: address, Gateway: gateway})
	return Machine{
		Arch: AMD64, Kernel: made + "/kernel", Initrd: made + "/initrd",
		Parameters: "init_on_alloc=0 audit=0 lsm=yama,apparmor highres=off net.ifnames=0 systemd.hostname=" + hostname,
		Flags:      []string{"-drive", "format=raw,if=virtio,cache=unsafe,file=" + dir + "/disk"},
	}
}

// Hardware returns the qemu flags for the machine's memory, and for a network card attached to a TAP device.
func Hardware(megabytes int, tap, hardwareAddress string) []string {
	return []string{"-m", strconv.Itoa(megabytes), "-device", "virtio-rng-pci",
		"-netdev", "tap,id=lan,script=no,downscript=no,ifname=" + tap, "-device", "virtio-net-pci,netdev=lan,romfile=,mac=" + hardwareAddress}
}

func failOnError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
