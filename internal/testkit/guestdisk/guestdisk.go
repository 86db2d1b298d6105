// Package guestdisk makes the disk of a virtual machine: a small Debian with systemd, sshd, runc and DRBD.
package guestdisk

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

//go:embed disk.sh
var script string

// Kind is the emulator that runs the virtual machine. The guest's disk contains the kernel modules for that emulator.
type Kind string

const (
	Qemu     Kind = "qemu"
	UserMode Kind = "uml"
)

// Network is a machine's address configuration in a /16 network.
type Network struct {
	Card             string // the network interface's name in the guest kernel
	Address, Gateway string
}

// Make writes a disk image and root's SSH key into dir, as the files disk and key. It returns the directory with the kernel, and for Qemu the initrd.
func Make(t testing.TB, kind Kind, release, dir string, network Network) (kernelDir string) {
	t.Helper()
	testkit.NeedPrograms(t, "mmdebstrap", "unxz", "mkfs.ext4")
	made := testkit.CachedDir(t, "debian", script, release, string(kind))
	commands := fmt.Appendf(nil, "link set %[1]s addrgenmode none\nlink set %[1]s up\naddress add %[2]s/16 dev %[1]s\nroute add default via %[3]s\n",
		network.Card, network.Address, network.Gateway)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/wired", commands, 0o644)); err != nil {
		t.Fatal(err)
	}
	run := func(input, program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = dir
		cmd.Stdin = strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("make the disk: %s: %v\n%s", program, err, out)
		}
	}
	run("", "cp", "--sparse=always", made+"/disk", made+"/key", made+"/key.pub", ".")
	run("cd /etc\nwrite wired wired\n", "debugfs", "-w", "-f", "-", "disk")
	return made
}
