package activate

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// TryPort listens on host:port for TCP, and releases the port at once.
func TryPort(ctx context.Context, host string, port int) error {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false) // Go's default makes a second socket in the kernel
	l, err := plain.Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	return l.Close()
}

// CheckPort tries to bind host:port. If the port is in use, mine reports whether the process that holds it will release
// it. The pid is 0 if that process cannot be found. If mine returns false, the error is a *PortTakenError.
func CheckPort(ctx context.Context, name, host string, port int, mine func(pid int) bool) error {
	err := TryPort(ctx, host, port)
	if err == nil {
		return nil
	}
	if !errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("bind port %d (%s): %w", port, name, err)
	}
	pids := portHolders(host, port)
	strangers := slices.DeleteFunc(slices.Clone(pids), mine)
	if len(strangers) > 0 && len(strangers) < len(pids) {
		// A server may fork for each connection, and mine cannot recognise a child that has ended meanwhile.
		still := portHolders(host, port)
		strangers = slices.DeleteFunc(strangers, func(pid int) bool { return !slices.Contains(still, pid) })
	}
	if len(strangers) > 0 {
		return &PortTakenError{Name: name, Port: port, PID: strangers[0], Program: program(strangers[0])}
	}
	if len(pids) == 0 && !mine(0) {
		return &PortTakenError{Name: name, Port: port}
	}
	return nil
}

// Socket is one line of /proc/net/tcp, tcp6, udp or udp6.
type Socket struct {
	Local, Remote netip.AddrPort
	State         uint8  // as in the kernel's include/net/tcp_states.h
	Queue         int    // unread bytes; for a listener, connections not yet accepted
	Inode         uint32 // 0: no process has it
}

// Listens reports whether s is a listening socket.
func (s Socket) Listens() bool { return s.State == 10 }

// ParseSocket parses one line. ok is false for the header and for malformed lines.
func ParseSocket(line string) (s Socket, ok bool) {
	f := strings.Fields(line)
	if len(f) < 10 {
		return Socket{}, false
	}
	local, err1 := parseListedAddress(f[1])
	remote, err2 := parseListedAddress(f[2])
	state, err3 := strconv.ParseUint(f[3], 16, 8)
	_, waiting, _ := strings.Cut(f[4], ":")
	queue, err4 := strconv.ParseUint(waiting, 16, 32)
	inode, err5 := strconv.ParseUint(f[9], 10, 32)
	if errors.Join(err1, err2, err3, err4, err5) != nil {
		return Socket{}, false
	}
	return Socket{local, remote, uint8(state), int(queue), uint32(inode)}, true
}

func parseListedAddress(field string) (netip.AddrPort, error) {
	addr, port, _ := strings.Cut(field, ":")
	raw, err1 := hex.DecodeString(addr)
	n, err2 := strconv.ParseUint(port, 16, 16)
	if err := errors.Join(err1, err2); err != nil || len(raw) != 4 && len(raw) != 16 {
		return netip.AddrPort{}, strconv.ErrSyntax
	}
	for i := 0; i < len(raw); i += 4 { // words in the machine's order, which is little-endian wherever we run
		slices.Reverse(raw[i : i+4])
	}
	ip, _ := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(ip.Unmap(), uint16(n)), nil
}

// overlaps reports whether s prevents binding host:port. A wildcard address conflicts with every host.
func (s Socket) overlaps(host string, port int) bool {
	if int(s.Local.Port()) != port {
		return false
	}
	want, err := netip.ParseAddr(host)
	return err != nil || want.IsUnspecified() || s.Local.Addr().IsUnspecified() || want.Unmap() == s.Local.Addr()
}

// Listening returns the TCP addresses, sorted by port, on which the processes listen for which its(pid) is true.
func Listening(its func(pid int) bool) []netip.AddrPort {
	sockets, at := map[string]bool{}, map[string]netip.AddrPort{}
	for s := range socketsOf("tcp") {
		if s.Listens() {
			name := fmt.Sprintf("socket:[%d]", s.Inode)
			sockets[name], at[name] = true, s.Local
		}
	}
	var out []netip.AddrPort
	known := map[int]bool{}
	eachOwner(sockets, func(pid int, socket string) {
		if _, asked := known[pid]; !asked {
			known[pid] = its(pid)
		}
		if known[pid] {
			out = append(out, at[socket])
		}
	})
	slices.SortFunc(out, func(a, b netip.AddrPort) int { return cmp.Or(cmp.Compare(a.Port(), b.Port()), a.Compare(b)) })
	return slices.Compact(out)
}

// TakesDatagrams reports whether an unconnected UDP socket is bound to host:port.
func TakesDatagrams(host string, port int) bool {
	const unconnected = 7
	for s := range socketsOf("udp") {
		if s.State == unconnected && s.overlaps(host, port) {
			return true
		}
	}
	return false
}

// socketsOf returns the "tcp" or "udp" sockets of this thread's network namespace.
func socketsOf(protocol string) iter.Seq[Socket] {
	return func(yield func(Socket) bool) {
		for _, name := range []string{"/proc/thread-self/net/" + protocol, "/proc/thread-self/net/" + protocol + "6"} {
			f, err := os.Open(name)
			if err != nil {
				continue
			}
			defer f.Close()
			for in := bufio.NewScanner(f); in.Scan(); {
				if s, ok := ParseSocket(in.Text()); ok && !yield(s) {
					return
				}
			}
		}
	}
}

// portHolders finds the processes that have a socket in the way of host:port, listening ones before others.
func portHolders(host string, port int) []int {
	inodes := map[string]bool{} // true for a listening socket
	for s := range socketsOf("tcp") {
		if s.overlaps(host, port) {
			inodes[fmt.Sprintf("socket:[%d]", s.Inode)] = s.Listens()
		}
	}
	if len(inodes) == 0 {
		return nil
	}
	return socketOwners(inodes)
}

// socketOwners returns the processes that have one of the sockets open: first the listeners, then the others, each sorted by pid.
func socketOwners(sockets map[string]bool) []int {
	var listening, others []int
	eachOwner(sockets, func(pid int, socket string) {
		if sockets[socket] {
			listening = append(listening, pid)
		} else {
			others = append(others, pid)
		}
	})
	slices.Sort(listening)
	slices.Sort(others)
	return slices.Compact(append(slices.Compact(listening), slices.Compact(others)...))
}

// eachOwner calls found for every process that has one of the sockets open.
func eachOwner(sockets map[string]bool, found func(pid int, socket string)) {
	fds, _ := filepath.Glob("/proc/[1-9]*/fd")
	for _, dir := range fds {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(dir)))
		if err != nil {
			continue
		}
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			target, err := os.Readlink(filepath.Join(dir, e.Name()))
			if _, ok := sockets[target]; ok && err == nil {
				found(pid, target)
			}
		}
	}
}

// program returns a process's command line for people, at most 80 bytes; its name if it has none.
func program(pid int) string {
	dir := filepath.Join("/proc", strconv.Itoa(pid))
	b, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
	b = bytes.TrimRight(b, "\x00")
	if len(b) == 0 {
		b, _ = os.ReadFile(filepath.Join(dir, "comm"))
	}
	s := strings.ToValidUTF8(strings.TrimSpace(strings.ReplaceAll(string(b), "\x00", " ")), "?")
	if len(s) > 80 {
		s = strings.ToValidUTF8(s[:77], "") + "..."
	}
	return s
}
