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
	// Question asks for no connection either, but for the sender of this one. The answer is the byte 0 and a routing.Sender.
	Question routing.Connection `json:"question,omitzero"`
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

const (
	senderTimeout = 3 * time.Second // a keeper that hangs delays the connections of its machine to an ingress for so long
	senderPause   = 50 * time.Millisecond
)

// AskSender asks the keeper whose socket is in dir who has made a connection.
func AskSender(dir string, about routing.Connection) routing.Sender {
	sender, giveUp := routing.SenderUnknown, time.Now().Add(senderTimeout)
	wait.Retry(context.Background(), senderTimeout, senderPause, func() bool { // the socket is closed for a moment in an upgrade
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
	if errors.Is(err, os.ErrNotExist) { // no keeper that could tell has ever run here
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
	if answer[0] != 0 { // from an earlier release
		return routing.SenderMachine, nil
	}
	return routing.Sender(answer[1:n]), nil
}

// sendEntry returns the connection on which the keeper answers.
func sendEntry(dir string, e Entry, timeout time.Duration) (*net.UnixConn, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	c, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: filepath.Join(fmt.Sprint("/proc/self/fd/", d.Fd()), ContainersName)}) // dir may be too long
	if err != nil {
		return nil, err
	}
	if err := errors.Join(c.SetDeadline(time.Now().Add(timeout)), json.NewEncoder(c).Encode(e)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func enter(dir string, e Entry, timeout time.Duration) (net.Conn, error) {
	c, err := sendEntry(dir, e, timeout)
	if err != nil { // not wrapped, because ECONNREFUSED would stand for the container's answer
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

// Keeper is what the keeper does for an Entry.
type Keeper struct {
	Dial   func(Entry) (net.Conn, error)
	Sender func(routing.Connection) routing.Sender
}

// AnswerEntry is the keeper's side of Enter and AskSender. It closes c.
func AnswerEntry(c *net.UnixConn, keeper Keeper) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(sendTimeout))
	var e Entry
	request := make([]byte, maxEntry)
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
