package drbd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Installed returns an error if this machine lacks what a mirror needs, as far as it can tell without loading modules or starting processes.
func Installed() error {
	if os.Geteuid() != 0 {
		return errors.New("the node's agent does not run as root")
	}
	var reasons []string
	if missing := MissingPackages(); len(missing) > 0 {
		reasons = append(reasons, "install "+strings.Join(missing, " and "))
	}
	if err := checkKernel(); err != nil {
		reasons = append(reasons, err.Error())
	}
	if len(reasons) > 0 {
		return errors.New(strings.Join(reasons, "; "))
	}
	return nil
}

// Check loads the kernel modules that a mirror needs, and returns an error if this machine cannot run a mirror.
func Check(ctx context.Context) error {
	if err := Installed(); err != nil {
		return err
	}
	if !exists(underFakeRoot(procDRBDPath)) || !exists("/sys/fs/xfs") { // load the kernel modules now, so that a failover does not have to
		if err := runProgram(ctx, "modprobe", "--all", "loop", "xfs", "drbd"); err != nil {
			return err
		}
	}
	if !exists(loopControl) {
		return errors.New("the node has no loop devices: a mirror needs a machine, not a container")
	}
	return checkKernel()
}

// MissingPackages returns the distribution's packages that a mirror needs and this machine lacks.
func MissingPackages() (missing []string) {
	for _, need := range []struct{ program, from string }{{"drbdsetup", "drbd-utils"}, {"mkfs.xfs", "xfsprogs"}} {
		if _, err := lookPath(need.program); err != nil {
			missing = append(missing, need.from)
		}
	}
	return missing
}

func checkKernel() error {
	if proc, err := os.ReadFile(underFakeRoot(procDRBDPath)); err == nil {
		if !bytes.HasPrefix(proc, []byte("version: 8.4.")) {
			return errors.New("the node has loaded a DRBD module other than the kernel's own 8.4, and DRBD 9 is not supported: remove its package, such as drbd-dkms, and reboot")
		}
		return nil
	}
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return err
	}
	return checkDRBDKernelModule(unix.ByteSliceToString(name.Release[:]), bytes.Contains(name.Version[:], []byte("Ubuntu")))
}

// checkDRBDKernelModule returns an error if modprobe would not load the kernel's own DRBD 8.4 module.
func checkDRBDKernelModule(release string, isUbuntu bool) error {
	for _, modules := range []string{"/lib/modules/", "/run/booted-system/kernel-modules/lib/modules/"} { // the second path is for NixOS
		dir := underFakeRoot(modules + release)
		for _, pattern := range []string{"/updates/drbd.ko*", "/updates/*/drbd.ko*", "/extra/drbd.ko*", "/extra/*/drbd.ko*", "/weak-updates/*/drbd.ko*"} {
			if preferred, _ := filepath.Glob(dir + pattern); len(preferred) > 0 {
				return fmt.Errorf("%s replaces the kernel's own DRBD 8.4, and DRBD 9 is not supported: remove its package, such as drbd-dkms", preferred[0])
			}
		}
		if entries, _ := os.ReadDir(dir + "/kernel/drivers/block/drbd"); len(entries) > 0 {
			return nil
		}
	}
	if isUbuntu {
		return fmt.Errorf("the node's kernel lacks the module drbd: install linux-modules-extra-%s, and %s so that later kernels have it too", release, ubuntuMetaPackage(release))
	}
	return fmt.Errorf("the node's kernel %s lacks the module drbd: boot a kernel that has it, such as Debian's", release)
}

func ubuntuMetaPackage(release string) string {
	switch flavour := release[strings.LastIndex(release, "-")+1:]; flavour {
	case "aws", "azure", "gcp", "raspi":
		return "linux-modules-extra-" + flavour
	default:
		return "linux-image-" + flavour
	}
}
