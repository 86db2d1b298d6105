//go:build !linux

package mesh

import (
	"net"
	"syscall"
)

// Other systems lack these options. They only run logins, which work without them.

func preferStableSource(*net.UDPConn) {}

func reportUnreachable(_, _ string, _ syscall.RawConn) error { return nil }

func segmentation(_ []byte, total int) (size int, msg []byte) { return total, nil }

func unfragmented(_, _ string, _ syscall.RawConn) error { return nil }
