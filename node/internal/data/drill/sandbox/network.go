package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

const loopbackIndex = 1

// setUpNetwork switches the loopback on, and makes the hosts lead to it.
func setUpNetwork(hosts []string) error {
	if err := configure("lo", unix.SIOCSIFFLAGS, func(r *unix.Ifreq) error { r.SetUint16(unix.IFF_UP); return nil }); err != nil {
		return err
	}
	var names []byte
	named := netip.AddrFrom4([4]byte{127, 255, 0, 0})
	for i, host := range hosts {
		ip, notIP := netip.ParseAddr(host)
		var err error
		switch {
		case host == "" || hostaddr.IsLoopback(host) || ip.IsUnspecified():
		case notIP != nil:
			named = named.Next()
			names = fmt.Appendf(names, "%s %s\n", named, host)
		case ip.Is4():
			err = addIPv4("lo:"+strconv.Itoa(i), ip)
		default:
			err = addIPv6(ip)
		}
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the address %s: %w", host, err)
		}
	}
	return addNames(names)
}

func configure(device string, request uint, fill func(*unix.Ifreq) error) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	r, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	return cmp.Or(fill(r), unix.IoctlIfreq(fd, request, r))
}

func addIPv4(alias string, ip netip.Addr) error {
	return cmp.Or(configure(alias, unix.SIOCSIFADDR, func(r *unix.Ifreq) error { return r.SetInet4Addr(ip.AsSlice()) }),
		configure(alias, unix.SIOCSIFNETMASK, func(r *unix.Ifreq) error { return r.SetInet4Addr([]byte{255, 255, 255, 255}) }))
}

func addIPv6(ip netip.Addr) error {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	request := struct { // in6_ifreq
		address       [16]byte
		prefix, index uint32
	}{ip.As16(), 128, loopbackIndex}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCSIFADDR, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	return os.WriteFile("/proc/sys/net/ipv6/ip_nonlocal_bind", []byte("1"), 0) // the address is tentative for a moment
}

// addNames puts lines before those of /etc/hosts.
func addNames(lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	known, _ := os.ReadFile("/etc/hosts") // the mount fails if there is none
	if err := os.WriteFile(Own+"/hosts", append(lines, known...), 0o644); err != nil {
		return err
	}
	return mount(Own+"/hosts", "/etc/hosts", "", unix.MS_BIND, "")
}
