// Package unixnet closes listeners so that their port is free at once, identifies the process at the other end of a Unix socket,
// and gives access to descriptors.
package unixnet

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Release closes a listener, and guarantees that its port is free on return. A child process between fork and exec has a copy of every descriptor,
// and would keep the socket listening, so Release waits for such children with ForkLock. That lock does not cover children in a new user namespace,
// so Release also shuts the socket down first.
func Release(l net.Listener) {
	if c, ok := l.(syscall.Conn); ok {
		_ = WithFD(c, func(fd int) error { return syscall.Shutdown(fd, syscall.SHUT_RD) })
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	_ = l.Close()
}

// Peer is the process at the other end of a Unix socket, as the kernel recorded it at connection time.
type Peer struct {
	UID, GID, PID int
	handle        int // a pidfd, which guards against reuse of the PID; -1 if the kernel provides none
}

// PeerOf returns the process at the other end of c. The caller must close the Peer.
func PeerOf(c *net.UnixConn) (Peer, error) {
	var cred *unix.Ucred
	handle := -1
	err := WithFD(c, func(fd int) (err error) {
		cred, err = unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		if h, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEERPIDFD); err == nil {
			handle = h
		}
		return err
	})
	if err != nil {
		return Peer{}, fmt.Errorf("read the credentials of the Unix socket's peer: %w", err)
	}
	return Peer{UID: int(cred.Uid), GID: int(cred.Gid), PID: int(cred.Pid), handle: handle}, nil
}

// Close releases the Peer's pidfd.
func (p Peer) Close() {
	if p.handle >= 0 {
		_ = unix.Close(p.handle)
	}
}

// Below reports whether the peer is a descendant of the process ancestor. It returns an error if the peer has exited.
func (p Peer) Below(ancestor int) (bool, error) {
	below := false
	for pid := p.PID; pid > 1 && !below; {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return false, fmt.Errorf("cannot find the parent processes of process %d: %w", p.PID, err)
		}
		fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:])) // skip the program name, which may contain spaces and parentheses
		if len(fields) < 2 {
			return false, fmt.Errorf("cannot find the parent processes of process %d: a stat file in /proc has the unexpected content %q", p.PID, b)
		}
		if pid, err = strconv.Atoi(fields[1]); err != nil {
			return false, fmt.Errorf("cannot find the parent processes of process %d: %w", p.PID, err)
		}
		below = pid == ancestor
	}
	if p.handle >= 0 {
		if err := unix.PidfdSendSignal(p.handle, 0, nil, 0); err != nil {
			return false, fmt.Errorf("process %d has ended: %w", p.PID, err)
		}
	}
	return below, nil
}

// CheckPeer returns an error unless the process at the other end belongs to this user or to root.
func CheckPeer(c *net.UnixConn) error {
	p, err := PeerOf(c)
	if err != nil {
		return err
	}
	defer p.Close()
	if p.UID != 0 && p.UID != os.Geteuid() {
		return fmt.Errorf("refused a connection from uid %d: the process at the other end of the Unix socket must run as root or as the same user as this process", p.UID)
	}
	return nil
}

// Kill sends SIGKILL to the process, unless it has ended.
func (p Peer) Kill() (err error) {
	switch {
	case p.handle >= 0:
		err = unix.PidfdSendSignal(p.handle, unix.SIGKILL, nil, 0)
	case p.PID > 0:
		err = unix.Kill(p.PID, unix.SIGKILL)
	default:
		err = errors.New("the process at the other end of the Unix socket cannot be killed, because it is in another PID namespace")
	}
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	return nil
}

// WithFD calls use with the descriptor of a socket or file. Its Fd method would make it blocking, and so turn off its deadlines.
func WithFD(c syscall.Conn, use func(fd int) error) (failed error) {
	raw, err := c.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { failed = use(int(fd)) })
	}
	return cmp.Or(err, failed)
}
