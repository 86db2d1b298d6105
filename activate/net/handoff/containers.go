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

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// ContainersName is the Unix socket in Dir at which the keeper (process supervisor), possibly of another release, hands out connections to instances.
// A request is an Entry as JSON. The answer is one byte, an errno; 0 comes with the connected socket's descriptor.
const ContainersName = "containers"

const maxConnectRequestBytes = 32 << 10

// Entry asks the keeper (process supervisor) for a connection to a port in one of several containers, or to an instance behind an address.
type Entry struct {
	Instances []string `json:"instances"` // keys of the containers' instances
	Port      uint16   `json:"port"`
	Datagrams bool     `json:"datagrams,omitempty"`

	// Address (HOST:PORT) and Index select an instance behind a service address, instead of Instances and Port.
	Address string `json:"address,omitempty"`
	Index   int    `json:"index,omitempty"`
	// Visitor, if set, is the client IP address that a container should see as the source.
	Visitor netip.Addr `json:"visitor,omitzero"`
	// Probe only asks whether an instance listens behind Address, without connecting. The answer is ErrPasses if so, and otherwise ErrHolds.
	Probe bool `json:"probe,omitempty"`
	// Question, if set, asks only who opened the given connection. The answer is the byte 0, followed by a routing.Sender.
	Question routing.Connection `json:"question,omitzero"`
}

// The answers to an Entry with Probe set: ErrHolds if a client of the address would have to wait, and ErrPasses if an instance listens there.
const (
	ErrHolds  = syscall.ENOTCONN
	ErrPasses = syscall.EISCONN
)

// listenerProbeTimeout limits the wait for the keeper (process supervisor). It is short: the kernel forwards connections even if that hangs.
const listenerProbeTimeout = 250 * time.Millisecond

// Holds asks the keeper (process supervisor) whether a client of address would have to wait now, because no instance listens behind it.
func Holds(dir, address string) bool {
	_, err := requestConnection(dir, Entry{Address: address, Probe: true}, listenerProbeTimeout) // a probe gets no connection
	return errors.Is(err, ErrHolds)
}

// Enter asks the keeper (process supervisor) in dir to connect to an instance. ECONNREFUSED means that a container runs but does not listen.
func Enter(dir string, e Entry) (net.Conn, error) { return requestConnection(dir, e, sendTimeout) }

const (
	connOwnerLookupTimeout    = 3 * time.Second // if the keeper (process supervisor) hangs, local clients of the ingress wait this long
	connOwnerLookupRetryDelay = 50 * time.Millisecond
)

// AskSender asks the keeper (process supervisor), whose socket is in dir, which local service or process opened a connection.
func AskSender(dir string, about routing.Connection) routing.Sender {
	sender, giveUp := routing.SenderUnknown, time.Now().Add(connOwnerLookupTimeout)
	wait.Retry(context.Background(), connOwnerLookupTimeout, connOwnerLookupRetryDelay, func() bool { // retry, because the socket of the keeper (process supervisor) is briefly closed during an upgrade
		answer, err := askWhoOpenedConnection(dir, about, time.Until(giveUp))
		if err == nil {
			sender = answer
		}
		return err == nil
	})
	return sender
}

func askWhoOpenedConnection(dir string, about routing.Connection, timeout time.Duration) (routing.Sender, error) {
	c, err := sendRequestToKeeper(dir, Entry{Question: about}, timeout)
	if errors.Is(err, os.ErrNotExist) { // no keeper (process supervisor) that supports this request has ever run on this node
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
	return routing.Sender(answer[1:n]), nil
}

func sendRequestToKeeper(dir string, e Entry, timeout time.Duration) (*net.UnixConn, error) {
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
	c, err := sendRequestToKeeper(dir, e, timeout)
	if err != nil { // the error is not wrapped, because callers would mistake its ECONNREFUSED for the container's answer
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

// Keeper holds the callbacks with which the keeper (process supervisor) answers a connection request (Entry).
type Keeper struct {
	Dial   func(Entry) (net.Conn, error)
	Sender func(routing.Connection) routing.Sender
}

// AnswerEntry runs in the keeper (process supervisor), and serves one request sent by Enter, Holds or AskSender. It closes c.
func AnswerEntry(c *net.UnixConn, keeper Keeper) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(sendTimeout))
	var e Entry
	request := make([]byte, maxConnectRequestBytes)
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
