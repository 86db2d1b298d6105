package handoff

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ContainersName is the socket in Dir at which the keeper hands out connections to instances. Its ends may be of different releases.
// A request is the JSON of an Entry. The answer is one byte, an errno; with 0 comes the connected socket.
const ContainersName = "containers"

const maxEntry = 32 << 10

// Entry asks for a connection to a port inside one of some containers, or to one of the instances behind an address.
type Entry struct {
	Instances []string `json:"instances"` // keys
	Port      uint16   `json:"port"`
	Datagrams bool     `json:"datagrams,omitempty"`

	// Address is HOST:PORT, and Index that of the instance. They replace the other fields. Earlier releases answer with an error.
	Address string `json:"address,omitempty"`
	Index   int    `json:"index,omitempty"`
	// Visitor is the client that a container at Address is to see. Optional.
	Visitor netip.Addr `json:"visitor,omitzero"`
	// Probe asks for no connection. The answer is ErrHolds or ErrPasses.
	Probe bool `json:"probe,omitempty"`
}

// The answers to a probe.
const (
	ErrHolds  = syscall.ENOTCONN
	ErrPasses = syscall.EISCONN
)

// probeTimeout is short, because the kernel serves an address while its keeper hangs.
const probeTimeout = 250 * time.Millisecond

// Holds reports whether the keeper says that an address would hold a client now, since no instance listens behind it.
func Holds(dir, address string) bool {
	c, err := enter(dir, Entry{Address: address, Probe: true}, probeTimeout)
	if err == nil { // from an earlier release
		c.Close()
	}
	return errors.Is(err, ErrHolds)
}

// Enter asks the keeper whose socket is in dir. The error is ECONNREFUSED only if a container runs, and does not listen.
func Enter(dir string, e Entry) (net.Conn, error) { return enter(dir, e, sendTimeout) }

func enter(dir string, e Entry, timeout time.Duration) (net.Conn, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	c, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: filepath.Join(fmt.Sprint("/proc/self/fd/", d.Fd()), ContainersName)}) // dir may be too long
	if err != nil {
		return nil, errors.New("ask the keeper process for a connection to a container: " + err.Error())
	}
	defer c.Close()
	if err := errors.Join(c.SetDeadline(time.Now().Add(timeout)), json.NewEncoder(c).Encode(e)); err != nil {
		return nil, err
	}
	errno, control := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := c.ReadMsgUnix(errno, control)
	if err != nil {
		return nil, err
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			socket := os.NewFile(uintptr(fds[0]), "container")
			defer socket.Close()
			return net.FileConn(socket)
		}
	}
	return nil, fmt.Errorf("port %d of the container: %w", e.Port, syscall.Errno(errno[0]))
}

// AnswerEntry is the keeper's side of Enter. It closes c.
func AnswerEntry(c *net.UnixConn, dial func(Entry) (net.Conn, error)) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(sendTimeout))
	var e Entry
	request := make([]byte, maxEntry)
	if n, err := c.Read(request); err != nil || json.Unmarshal(request[:n], &e) != nil {
		return
	}
	socket, err := dial(e)
	if err != nil {
		errno := syscall.EHOSTUNREACH
		errors.As(err, &errno)
		_, _ = c.Write([]byte{byte(errno)})
		return
	}
	defer socket.Close()
	if raw, err := socket.(syscall.Conn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _, _ = c.WriteMsgUnix([]byte{0}, unix.UnixRights(int(fd)), nil) })
	}
}
