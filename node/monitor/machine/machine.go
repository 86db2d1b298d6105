// Package machine tests whether this machine's kernel has the features that an agent needs, for isonomia doctor. Each test cleans up after itself.
package machine

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/mirror/drbd"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/linux/apparmor"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// TryKernel runs all tests that need no data directory. agent is the pid whose resource limits are reported, or 0 for this process.
func TryKernel(agent int) *doctor.Machine {
	m := &doctor.Machine{Root: os.Geteuid() == 0, UDPBuffer: maxUDPBufferSize(), Features: map[doctor.Code]error{
		doctor.CodePidfd: probePidfd(), doctor.CodeNamespaces: errRefusedUnless(runner.CanIsolate()), doctor.CodeBPF: address.TryKernel(), doctor.CodeSecrets: probeSecretsDir()}}
	if m.Root {
		m.Features[doctor.CodeMounts] = errRefusedUnless(confine.CanView())
		m.Features[doctor.CodeMirror] = probeDRBD()
		if apparmor.Needed() {
			m.Features[doctor.CodeAppArmor] = apparmor.Load()
		}
		if _, err := keeper.ContainerRuntime(); err != nil {
			m.Containers = &doctor.Containers{Err: err, LacksRuntime: errors.Is(err, keeper.ErrNoRuntime)}
		}
	}
	m.Features[doctor.CodeClosedPorts] = doctor.ErrRefused
	err := confine.TryGroup(func(group *os.File) {
		if m.Root {
			m.Features[doctor.CodeClosedPorts] = keeper.TryNetwork(group)
			m.Features[doctor.CodePortMap] = address.GiveOwn(group, []address.Own{{Says: 80, Gets: 8000}}, false)
		}
	})
	m.Features[doctor.CodeCgroups] = err
	held, undecided := confine.Held()
	m.UnlimitedResources = []string{}
	for _, limit := range cgroup.Limits {
		if undecided == nil && !slices.Contains(held, limit.Name) {
			m.UnlimitedResources = append(m.UnlimitedResources, limit.Name)
		}
	}

	var files unix.Rlimit
	if unix.Prlimit(agent, unix.RLIMIT_NOFILE, nil, &files) != nil {
		_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &files) // Getrlimit cannot fail for this process
	}
	m.OpenFiles = files.Max // the hard limit counts, because a Go program raises its soft limit at start
	var name unix.Utsname
	_ = unix.Uname(&name) // Uname cannot fail with a valid pointer
	m.Kernel = unix.ByteSliceToString(name.Release[:])
	var clock unix.Timex
	_, m.ClockErr = unix.Adjtimex(&clock)
	m.ClockSynchronised = clock.Maxerror < unsyncedClockErrorMicros
	return m
}

// unsyncedClockErrorMicros is the kernel's estimate of the clock's error, in microseconds, while nothing synchronises the clock. The flag STA_UNSYNC would
// mislead, because chrony leaves it set unless the kernel is to set the hardware clock.
const unsyncedClockErrorMicros = 16_000_000

func errRefusedUnless(works bool) error {
	if works {
		return nil
	}
	return doctor.ErrRefused
}

func probePidfd() error {
	self, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return err
	}
	defer unix.Close(self)
	fd, err := unix.PidfdGetfd(self, self, 0)
	if err != nil {
		return err
	}
	return cmp.Or(unix.Close(fd), unix.PidfdSendSignal(self, 0, nil, 0))
}

func probeSecretsDir() error {
	memory := disk.Memory{Data: rand.Text()} // a random name, so that the agent's own secrets directory is not touched
	defer memory.Leave()
	_, err := memory.Find()
	return errRefusedUnless(err == nil)
}

// maxUDPBufferSize enlarges a test socket's send and receive buffers as quic-go does, and returns the size of the smaller one in bytes.
func maxUDPBufferSize() int {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	enlarge := func(option, forced int) int {
		if unix.SetsockoptInt(fd, unix.SOL_SOCKET, forced, doctor.WantedUDPBuffer) != nil {
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, doctor.WantedUDPBuffer) // a failure shows in the size that is read back
		}
		size, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option)
		return size
	}
	return min(enlarge(unix.SO_RCVBUF, unix.SO_RCVBUFFORCE), enlarge(unix.SO_SNDBUF, unix.SO_SNDBUFFORCE))
}

// probeDRBD tests whether DRBD works. If DRBD's programs are installed, it leaves the kernel modules loaded.
func probeDRBD() error {
	ctx, cancel := context.WithTimeout(context.Background(), doctor.Timeout)
	defer cancel()
	return drbd.Check(ctx)
}
