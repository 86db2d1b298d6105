package handoff

import (
	"context"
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

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// ContainersName is the Unix socket in Dir at which the keeper hands out connections to instances. Client and keeper may be of different releases. A
// request is an Entry as JSON. The answer is one byte, an errno; 0 comes with the connected socket's descriptor.
const ContainersName = "containers"

const maxEntryBytes = 32 << 10

// Entry is a request to the keeper for a connection, either to a port inside one of several containers, or to one of the instances behind an address.
type Entry struct {
	Instances []string `json:"instances"` // keys of the containers' instances
	Port      uint16   `json:"port"`
	Datagrams bool     `json:"datagrams,omitempty"`

	// Address (HOST:PORT) and Index select an instance behind a service address, instead of the fields above. Older keepers answer with an error.
	Address string `json:"address,omitempty"`
	Index   int    `json:"index,omitempty"`
	// Visitor, if set, is the client IP address that the container behind Address should see as the source.
	Visitor netip.Addr `json:"visitor,omitzero"`
	// Probe asks only whether an instance listens behind Address. The answer is ErrHolds or ErrPasses.
	Probe bool `json:"probe,omitempty"`
	// Question, if set, asks only who opened the given connection. The answer is the byte 0, followed by a routing.Sender.
	Question routing.Connection `json:"question,omitzero"`
}

// The answers to a probe: ErrHolds if the address would make a client wait, and ErrPasses if an instance listens behind it.
const (
	ErrHolds  = syscall.ENOTCONN
	ErrPasses = syscall.EISCONN
)

// probeTimeout is short, because the kernel keeps serving an address even while the keeper hangs.
const probeTimeout = 250 * time.Millisecond

// Holds asks the keeper whether a client of address would have to wait now, because no instance listens behind it.
func Holds(dir, address string) bool {
	c, err := requestConnection(dir, Entry{Address: address, Probe: true}, probeTimeout)
	if err == nil { // a keeper of an earlier release ignores Probe, and connects
		c.Close()
	}
	return errors.Is(err, ErrHolds)
}

// Enter asks the keeper whose socket is in dir for a connection. The error is ECONNREFUSED only if a container runs but does not listen.
func Enter(dir string, e Entry) (net.Conn, error) { return requestConnection(dir, e, sendTimeout) }

const (
	senderLookupTimeout = 3 * time.Second // a hanging keeper delays connections from its machine to an ingress by this long
	senderRetryPause    = 50 * time.Millisecond
)

// AskSender asks the keeper whose socket is in dir who opened a connection.
func AskSender(dir string, about routing.Connection) routing.Sender {
	sender, giveUp := routing.SenderUnknown, time.Now().Add(senderLookupTimeout)
	wait.Retry(context.Background(), senderLookupTimeout, senderRetryPause, func() bool { // retry, because the keeper's socket is briefly closed during an upgrade
		answer, err := askSender(dir, about, time.Until(giveUp))
		if err == nil {
			sender = answer
		}
		return err == nil
	})
	return sender
}

func askSender(dir string, about routing.Connection, timeout time.Duration) (routing.Sender, error) {
	c, err := sendEntry(dir, Entry{Question: about}, timeout)
	if errors.Is(err, os.ErrNotExist) { // no keeper that supports this request has ever run here
		return routing.SenderMachine, nil
	}
	if err != nil {
		return "", err
	}
	defer c.Close()
	const maxAnswer = 256
	answer := make([]byte, maxAnswer)
	n, err := c.Read(answer)
	if err != nil {
		return "", err
	}
	if answer[0] != 0 { // the keeper is of an earlier release
		return routing.SenderMachine, nil
	}
	return routing.Sender(answer[1:n]), nil
}

func sendEntry(dir string, e Entry, timeout time.Duration) (*net.UnixConn, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	c, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: filepath.Join(fmt.Sprint("/proc/self/fd/", d.Fd()), ContainersName)}) // through /proc/self/fd, because dir may be too long for a socket path
	if err != nil {
		return nil, err
	}
	if err := errors.Join(c.SetDeadline(time.Now().Add(timeout)), json.NewEncoder(c).Encode(e)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func requestConnection(dir string, e Entry, timeout time.Duration) (net.Conn, error) {
	c, err := sendEntry(dir, e, timeout)
	if err != nil { // not wrapped, because callers would mistake ECONNREFUSED for the container's answer
		return nil, errors.New("ask the keeper process for a connection to a container: " + err.Error())
	}
	defer c.Close()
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

// Keeper holds the functions with which the keeper process answers an Entry.
type Keeper struct {
	Dial   func(Entry) (net.Conn, error)
	Sender func(routing.Connection) routing.Sender
}

// AnswerEntry serves one request of Enter, Holds or AskSender in the keeper process. It closes c.
func AnswerEntry(c *net.UnixConn, keeper Keeper) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(sendTimeout))
	var e Entry
	request := make([]byte, maxEntryBytes)
	if n, err := c.Read(request); err != nil || json.Unmarshal(request[:n], &e) != nil {
		return
	}
	if e.Question.From.IsValid() {
		_, _ = c.Write(append([]byte{0}, keeper.Sender(e.Question)...))
		return
	}
	socket, err := keeper.Dial(e)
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
