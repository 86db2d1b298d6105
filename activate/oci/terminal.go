package oci

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// receiveTerminal returns the master of a terminal, which the runtime sends to a socket during create.
func receiveTerminal(socket string, create func() error) (*os.File, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	if err := cmp.Or(create(), l.SetDeadline(time.Now().Add(runtimeTimeout))); err != nil {
		return nil, err
	}
	fd, err := receiveDescriptor(l)
	if err != nil {
		return nil, fmt.Errorf("receive the terminal: %w", err)
	}
	if mode, err := unix.IoctlGetTermios(fd, unix.TCGETS); err == nil { // a log needs no carriage returns
		mode.Oflag &^= unix.ONLCR
		_ = unix.IoctlSetTermios(fd, unix.TCSETS, mode)
	}
	_ = unix.SetNonblock(fd, true) // read deadlines need a non-blocking descriptor
	return os.NewFile(uintptr(fd), "terminal"), nil
}

func receiveDescriptor(l *net.UnixListener) (int, error) {
	conn, err := l.AcceptUnix()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(runtimeTimeout))
	control := make([]byte, unix.CmsgSpace(unix.SizeofInt))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, unix.PathMax), control)
	if err != nil {
		return 0, err
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			return fds[0], nil
		}
	}
	return 0, errors.New("the container runtime sent no file descriptor for the terminal")
}
