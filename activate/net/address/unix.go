package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// An address with a Path is a Unix socket, and nothing listens on its number. The kernel cannot lead such connections, so all are relayed.

// unixDoor returns the door for a listener at the path of an address.
func unixDoor(s Spec, l *net.UnixListener) *door {
	l.SetUnlinkOnClose(true)
	return &door{at: netip.AddrPortFrom(netip.IPv6Unspecified(), uint16(s.Port)), path: s.Path, l: l, closed: make(chan struct{})}
}

// openUnix listens at the path of an address. Every user of the machine may connect, as to a port.
func openUnix(s Spec) (*door, error) {
	if err := os.MkdirAll(filepath.Dir(s.Path), 0o755); err != nil {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.Path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(s.Path, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return unixDoor(s, l), nil
}

// dialAs connects to an instance as the user and group of a client. A program that asks the kernel for its caller (SO_PEERCRED) must not see root.
func dialAs(ctx context.Context, client *net.UnixConn, path string) (c net.Conn, err error) {
	peer, err := unixnet.PeerOf(client)
	if err != nil {
		return nil, err
	}
	peer.Close()
	if peer.UID == os.Geteuid() {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	err = ownthread.Run(func() (err error) {
		if err = become(peer); err == nil {
			c, err = new(net.Dialer).DialContext(ctx, "unix", path)
		}
		return err
	})
	return c, err
}

// become gives only the calling thread the effective ids of a peer. For file access the thread stays root.
func become(peer unixnet.Peer) error {
	const same = ^uintptr(0)
	err := unix.Setgroups(nil)
	_, _, _ = unix.RawSyscall(unix.SYS_SETRESGID, same, uintptr(peer.GID), same) // the library's calls would change all threads
	_, _, _ = unix.RawSyscall(unix.SYS_SETRESUID, same, uintptr(peer.UID), same)
	if err != nil || unix.Geteuid() != peer.UID || unix.Getegid() != peer.GID {
		return fmt.Errorf("connect as user %d: only root can connect as another user", peer.UID)
	}
	return unix.Setfsuid(0)
}
