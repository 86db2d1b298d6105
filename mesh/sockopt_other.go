//go:build !linux

package mesh

import (
	"net"
	"syscall"
)

// Other operating systems lack these socket options. They run only the client, which works without them.

func preferStableSource(*net.UDPConn) {}

func enableICMPErrors(_, _ string, _ syscall.RawConn) error { return nil }

func segmentSize(_ []byte, total int) (size int, msg []byte) { return total, nil }

func disableFragmentation(_, _ string, _ syscall.RawConn) error { return nil }
