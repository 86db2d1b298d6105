package relay

import (
	"errors"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/mirror/detached"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// A relay starts its TCP connection to another node with preambleMagic and the mirror's 16-byte tag. No TLS record starts with the first byte.
const preambleMagic = "isonomia-mirror/1\n"

var errBadPreamble = errors.New("the connection does not come from the relay of a mirrored disk")

func encodePreamble(pair detached.Tag) []byte { return append([]byte(preambleMagic), pair[:]...) }

func readPreamble(r io.Reader) (pair detached.Tag, err error) {
	var b [len(preambleMagic) + len(pair)]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return pair, err
	}
	if string(b[:len(preambleMagic)]) != preambleMagic {
		return pair, errBadPreamble
	}
	return detached.Tag(b[len(preambleMagic):]), nil
}

// Calls peeks at the first byte of a connection, and reports whether the connection comes from a mirror's relay.
func Calls(c *net.TCPConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	var first [1]byte
	_ = raw.Read(func(fd uintptr) bool { // an error is ignored here, because the next reader of the connection gets it again
		_, _, err := unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK)
		return err != unix.EAGAIN
	})
	return first[0] == preambleMagic[0]
}

// HandOver passes a copy of a connection's descriptor to the relay process that its preamble names. The caller closes its own copy.
func HandOver(proxyDir string, c *net.TCPConn) error {
	pair, err := readPreamble(c)
	if err != nil {
		return err
	}
	relay, err := relaySocketForTag(proxyDir, pair).Dial()
	if err != nil {
		return err
	}
	defer relay.Close()
	return unixnet.WithFD(c, func(fd int) error {
		_, _, err := relay.WriteMsgUnix([]byte{0}, unix.UnixRights(fd), nil)
		return err
	})
}

func receiveConnection(proxy *net.UnixConn) (*net.TCPConn, error) {
	control := make([]byte, unix.CmsgLen(4)) // room for one descriptor; the kernel drops any others
	_, n, _, _, err := proxy.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, _ := unix.ParseSocketControlMessage(control[:n])
	if len(messages) != 1 {
		return nil, unix.EBADMSG
	}
	fds, _ := unix.ParseUnixRights(&messages[0])
	if len(fds) != 1 {
		return nil, unix.EBADMSG
	}
	file := os.NewFile(uintptr(fds[0]), "link")
	defer file.Close()
	c, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		return tcp, nil
	}
	c.Close()
	return nil, unix.EPROTOTYPE
}
