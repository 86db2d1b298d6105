package relay

import (
	"errors"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/mirror/detached"
)

// A relay's connection to the link port of another node begins with magic and the 16 bytes of the pair's tag. No record of TLS
// begins with that first byte.
const magic = "isonomia-mirror/1\n"

var errPreamble = errors.New("the connection does not come from the relay of a mirrored disk")

func preamble(pair detached.Tag) []byte { return append([]byte(magic), pair[:]...) }

// readPreamble reads not a byte beyond it.
func readPreamble(r io.Reader) (pair detached.Tag, err error) {
	var b [len(magic) + len(pair)]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return pair, err
	}
	if string(b[:len(magic)]) != magic {
		return pair, errPreamble
	}
	return detached.Tag(b[len(magic):]), nil
}

// Calls waits for the first byte of a connection, leaves it unread, and reports whether it is that of a relay.
func Calls(c *net.TCPConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	var first [1]byte
	_ = raw.Read(func(fd uintptr) bool { // the next reader meets the same error
		_, _, err := unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK)
		return err != unix.EAGAIN
	})
	return first[0] == magic[0]
}

// HandOver gives a copy of a connection to the relay that its preamble names. The caller closes its own.
func HandOver(proxyDir string, c *net.TCPConn) error {
	pair, err := readPreamble(c)
	if err != nil {
		return err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	relay, err := socket(proxyDir, pair).Dial()
	if err != nil {
		return err
	}
	defer relay.Close()
	var unsent error
	err = raw.Control(func(fd uintptr) { _, _, unsent = relay.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil) })
	return errors.Join(err, unsent)
}

// receive is the relay's side of HandOver.
func receive(proxy *net.UnixConn) (*net.TCPConn, error) {
	control := make([]byte, unix.CmsgLen(4)) // the kernel drops all descriptors but one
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
