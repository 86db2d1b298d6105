package testcluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/qemu"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// armInit is the first program of the machine. When it fails, the kernel panics and qemu ends.
const armInit = `#!/bin/busybox sh
set -e
export PATH=/bin HOME=/root
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t devtmpfs dev /dev
mount -t tmpfs tmp /tmp
mount -t tmpfs -o mode=755 run /run
mv /modules /lib/modules/$(uname -r)
depmod
modprobe -a virtio_pci virtio_net
hostname $(uname -m)
ip link set lo up
ip link set eth0 up
ip address add $cidr dev eth0
ip route add default via $gateway

isonomia agent --bootstrap &
until [ -S /var/lib/isonomia/api.sock ] && isonomia members; do kill -0 $!; sleep 1; done
isonomia deploy --yes /project
isonomia snapshot web
isonomia check --restore
isonomia doctor
echo ` + armDone + `
wait
`

const armDone = "all commands have succeeded"

// TestARM64 has the program for linux/arm64 found a cluster and deploy a service, which a visitor reaches by HTTPS.
//
//soak:kernel
func TestARM64(t *testing.T) {
	soak.Only(t)
	l := newKernelLab(t)
	debian, programs := qemu.Kernel(t, qemu.ARM64), t.TempDir()
	const unoptimised = "-gcflags=all=-dwarf=false -N -l" // as in make dist-check, whose build cache saves minutes
	runHere(t, "env", "GOARCH=arm64", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", unoptimised, "-ldflags=-s -w", "-o", programs, "..", "./testservice")

	var root qemu.Initramfs
	root.File("init", armInit)
	root.Dirs("proc", "sys", "dev", "tmp", "run", "etc", "root", "var/lib", "var/tmp", "lib/modules")
	root.Copy(t, debian+"/busybox", "bin/busybox")
	root.Copy(t, debian+"/modules", "modules")
	root.Copy(t, programs+"/isonomia", "bin/isonomia")
	root.Copy(t, programs+"/testservice", "project/app/testservice")
	root.File("project/services.hcl", fmt.Sprintf(kernelProcess, 1))
	l.powerOn(qemu.Machine{
		Arch: qemu.ARM64, Kernel: debian + "/kernel", Initrd: root.Finish(t),
		Parameters: fmt.Sprintf("cidr=%s gateway=%s", emulatedCIDR, ObserverHost), // they become the environment of init
	})

	l.eventually(armDone, func() error {
		if !strings.Contains(l.console.String(), armDone) {
			return errors.New("see the console")
		}
		return nil
	})
	l.awaitPage("web", "/", "web v1 aarch64")
}
