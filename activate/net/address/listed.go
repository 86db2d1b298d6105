package address

import (
	"bufio"
	"iter"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
)

// listed returns the IPv4 and IPv6 sockets of a protocol from /proc/net, listening ones first. Those files have no
// cookies, so the inode is used instead; it may be reused once the socket is closed.
func listed(protocol string) [2]iter.Seq[socket] {
	return [2]iter.Seq[socket]{listedIn("/proc/thread-self/net/"+protocol, unix.AF_INET), listedIn("/proc/thread-self/net/"+protocol+"6", unix.AF_INET6)}
}

func listedIn(path string, family uint8) iter.Seq[socket] {
	return func(yield func(socket) bool) {
		file, err := os.Open(path)
		if err != nil {
			return // a machine without IPv6
		}
		defer file.Close()
		for in := bufio.NewScanner(file); in.Scan(); {
			s, ok := activate.ParseSocket(in.Text())
			if ok && !yield(socket{family: family, state: s.State, local: s.Local, remote: s.Remote.Addr(), cookie: uint64(s.Inode), queue: s.Queue, inode: s.Inode}) {
				return
			}
		}
	}
}

// gets reports whether traffic for at reaches the socket.
func (s socket) gets(at netip.AddrPort) bool {
	host := s.local.Addr()
	return s.local.Port() == at.Port() && (host == at.Addr() || host.IsUnspecified() && (s.family == unix.AF_INET6 || at.Addr().Is4()))
}
