package runner

import (
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// CanIsolate reports whether Command.Isolated has an effect on this machine.
func CanIsolate() bool { return !feature.IsLack(testNamespaces()) }

var testNamespaces = feature.Once(func() error {
	probe := exec.Command("/bin/sh", "-c", ":")
	probe.SysProcAttr = &syscall.SysProcAttr{}
	isolateInNamespaces(probe.SysProcAttr)
	return feature.NamespaceError(probe.Run())
})

// isolateInNamespaces makes the program process 1 of new namespaces. When it ends, the kernel ends its children and frees their shared memory.
func isolateInNamespaces(attr *syscall.SysProcAttr) {
	attr.Cloneflags = syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC
	if uid, gid := os.Geteuid(), os.Getegid(); uid != 0 {
		attr.Cloneflags |= syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: gid, HostID: gid, Size: 1}}
	}
}

func allowNamespaceSetup(attr *syscall.SysProcAttr) {
	attr.Cloneflags |= syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS
	if os.Geteuid() != 0 { // these capabilities apply only inside the new user namespace
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN, unix.CAP_NET_ADMIN, unix.CAP_DAC_OVERRIDE}
	}
}
