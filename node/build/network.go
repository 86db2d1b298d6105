package build

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// cutNetwork isolates the build from the network. With namespaces it gets a private loopback, which tests often need.
// Without them, the kernel refuses it all sockets but local ones.
func (s initSpec) cutNetwork() error {
	if s.Namespaces {
		if err := loopbackUp(); err != nil {
			return fmt.Errorf("give the build its own loopback interface: %w", err)
		}
		return nil
	}
	if err := refuseSockets(); err != nil {
		return fmt.Errorf("block the build's network access: %w", err)
	}
	return nil
}

// loopbackUp switches on the only interface of a new network namespace.
func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

// refuseSockets has the kernel answer socket(2) with "network is unreachable", unless the socket is a local one. That holds for this
// thread and what it starts. Other ways to get a socket are as good as absent: io_uring, and system calls of another architecture.
func refuseSockets() error {
	arch := map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
	if arch == 0 {
		return fmt.Errorf("there is no seccomp filter to block network access on %s; add network = true to the build block", runtime.GOARCH)
	}
	const (
		load, equal, atLeast, answer = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, unix.BPF_RET | unix.BPF_K
		number, architecture, family = 0, 4, 16 // offsets in struct seccomp_data; the family is the low half of the first argument
	)
	filter := []unix.SockFilter{
		{Code: load, K: architecture},
		{Code: equal, K: arch, Jf: 8},
		{Code: load, K: number},
		{Code: atLeast, K: 0x40000000, Jt: 6}, // x32, on amd64
		{Code: equal, K: unix.SYS_IO_URING_SETUP, Jt: 5},
		{Code: equal, K: unix.SYS_SOCKET, Jf: 5},
		{Code: load, K: family},
		{Code: equal, K: unix.AF_UNIX, Jt: 3},
		{Code: equal, K: unix.AF_NETLINK, Jt: 2}, // asks for the machine's addresses
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENETUNREACH)},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: answer, K: unix.SECCOMP_RET_ALLOW},
	}
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&prog)), 0, 0)
}

// missedNetwork reports whether the build tried to use the network. It reads the namespace's counters of packets
// without a route, and of DNS queries to the empty loopback. It returns true if it cannot tell.
func (s initSpec) missedNetwork() bool {
	v4, err := os.ReadFile("/proc/self/net/snmp")
	if err != nil || !s.Namespaces {
		return true
	}
	v6, _ := os.ReadFile("/proc/self/net/snmp6")
	return counted(string(v4), string(v6))
}

// counted reads /proc/net/snmp, which has a line of names before each line of numbers, and /proc/net/snmp6 with one of each in a line.
func counted(v4, v6 string) bool {
	var names []string
	for line := range strings.Lines(v4) {
		f := strings.Fields(line)
		for i, n := range f {
			if len(names) == len(f) && names[0] == f[0] && (names[i] == "OutNoRoutes" || names[i] == "NoPorts") && n != "0" {
				return true
			}
		}
		names = f
	}
	for line := range strings.Lines(v6) {
		if f := strings.Fields(line); len(f) == 2 && (f[0] == "Ip6OutNoRoutes" || f[0] == "Udp6NoPorts") && f[1] != "0" {
			return true
		}
	}
	return false
}
