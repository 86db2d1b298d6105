package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// sockets asks the kernel about TCP sockets of this network namespace (sock_diag(7)).
type sockets struct {
	files    atomic.Bool // sock_diag is missing: /proc/net has what is needed, and costs more
	tested   atomic.Bool // it is known whether sock_diag is missing
	withInfo bool        // below also asks when each connection has last sent

	mu  sync.Mutex // held over a question and its answer
	fd  int        // 0: not open
	buf []byte

	asking sync.Mutex // held by the round that is under way
	coming sync.Mutex // guards next
	next   *round     // which callers may still join; nil: none
}

// round is one query for the connections of several ports: the kernel takes as long for one port as for many.
type round struct {
	ports []uint16
	done  chan struct{} // closed when what follows is there
	found []socket
	err   error
}

const portsPerRound = 64

// socket is a socket as sock_diag describes it.
type socket struct {
	family uint8 // AF_INET or AF_INET6, which may have connections of both
	state  uint8
	local  netip.AddrPort
	remote netip.Addr // known only from /proc/net
	cookie uint64     // unique, never reused
	queue  int        // of a listener: connections that wait to be accepted
	inode  uint32     // 0: no process has it
	uid    uint32     // of the process that made it; 0 also if that is not known

	hasSent bool          // see sockets.withInfo
	silence time.Duration // since then
}

const (
	diagRequest  = 56 // bytes of struct inet_diag_req_v2
	diagAnswer   = 72 // bytes of struct inet_diag_msg
	diagByFamily = 20 // SOCK_DIAG_BY_FAMILY
	allStates    = 1<<13 - 1
)

// The states of a connection, as in include/net/tcp_states.h.
const (
	stateEstablished = 1
	stateHalfOpen    = 3 // TCP_SYN_RECV
	stateFinWait1    = 4
	stateFinWait2    = 5
	stateCloseWait   = 8
	stateListen      = 10
)

// try tests sock_diag by asking for the listener at own. sock_diag may need a kernel module that is no longer on the disk.
func (s *sockets) try(own netip.AddrPort) {
	if s.tested.Load() {
		return
	}
	found := false
	err := s.ask(question(own, allStates), func(l socket) { found = found || l.state == stateListen })
	if s.tested.Store(!feature.IsTransient(err)); !found && s.tested.Load() {
		s.files.Store(true)
	}
}

// listener finds the socket that a connection to at would reach: one of that address, or of all.
func (s *sockets) listener(at netip.AddrPort) (found socket, ok bool) {
	if s.files.Load() {
		for _, file := range listed("tcp") {
			for l := range file {
				if l.state != stateListen {
					break
				}
				if l.gets(at) {
					return l, true
				}
			}
		}
		return socket{}, false
	}
	_ = s.ask(question(at, allStates), func(l socket) {
		if l.state == stateListen {
			found, ok = l, true
		}
	})
	return found, ok
}

// receiver reports whether there is a socket that a datagram to at would reach.
func (s *sockets) receiver(at netip.AddrPort) (ok bool) {
	if s.files.Load() {
		for _, file := range listed("udp") {
			for l := range file {
				if l.gets(at) {
					return true
				}
			}
		}
		return false
	}
	q := question(at, allStates)
	r := q[unix.NLMSG_HDRLEN:]
	r[1] = unix.IPPROTO_UDP
	copy(r[10:12], r[8:10]) // for UDP, the kernel takes the local address where the remote one stands
	copy(r[28:44], r[12:28])
	clear(r[8:10])
	clear(r[12:28])
	_ = s.ask(q, func(socket) { ok = true })
	return ok
}

// below calls each for the sockets of the families that have one of the local ports and are in one of the states. The
// kernel scans all its sockets for that, which takes some milliseconds for each family.
func (s *sockets) below(families []uint8, ports []uint16, states uint32, each func(socket)) error {
	if len(ports) == 0 {
		return nil
	}
	if s.files.Load() {
		for _, file := range listed("tcp") {
			for c := range file {
				if states>>c.state&1 == 1 && slices.Contains(ports, c.local.Port()) {
					each(c)
				}
			}
		}
		return nil
	}
	for _, family := range families {
		q := append(question(netip.AddrPort{}, states), onePort(ports)...)
		q[unix.NLMSG_HDRLEN] = family
		if s.withInfo {
			q[unix.NLMSG_HDRLEN+2] = 1 << (inetDiagInfo - 1)
		}
		binary.NativeEndian.PutUint32(q, uint32(len(q)))
		binary.NativeEndian.PutUint16(q[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
		if err := s.ask(q, each); err != nil {
			return err
		}
	}
	return nil
}

// roundStates are the TCP states of listeners and of connections in use.
const roundStates = usedStates | 1<<stateListen

// at returns the sockets that have one of the local ports and are in one of roundStates. The answer is newer than the call. Callers that come while another
// question is under way share the next one.
func (s *sockets) at(ports ...uint16) (found []socket, err error) {
	s.coming.Lock()
	r, first := s.next, false
	if r == nil || len(r.ports) >= portsPerRound {
		r, first = &round{done: make(chan struct{})}, true
		s.next = r
	}
	r.ports = append(r.ports, ports...)
	s.coming.Unlock()
	if first {
		s.settle(r)
	}
	<-r.done
	for _, c := range r.found {
		if slices.Contains(ports, c.local.Port()) {
			found = append(found, c)
		}
	}
	return found, r.err
}

// settle runs the query of a round, once the previous round has ended.
func (s *sockets) settle(r *round) {
	s.asking.Lock()
	defer s.asking.Unlock()
	defer close(r.done)
	s.coming.Lock()
	if s.next == r {
		s.next = nil
	}
	s.coming.Unlock()
	r.err = s.below([]uint8{unix.AF_INET, unix.AF_INET6}, r.ports, roundStates, func(c socket) { r.found = append(r.found, c) })
}

// ask sends one question and reads its answer.
func (s *sockets) ask(question []byte, each func(socket)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.open(); err != nil {
		return err
	}
	if err := unix.Sendto(s.fd, question, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fmt.Errorf("ask for sockets: %w", err)
	}
	for {
		n, _, err := unix.Recvfrom(s.fd, s.buf, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			s.shut() // a late reply must not be taken for the reply to the next query
			return fmt.Errorf("receive from sock_diag: %w", err)
		}
		messages, err := syscall.ParseNetlinkMessage(s.buf[:n])
		if err != nil {
			s.shut()
			return fmt.Errorf("read about sockets: %w", err)
		}
		for _, m := range messages {
			switch {
			case m.Header.Type == unix.NLMSG_DONE:
				return nil
			case m.Header.Type == unix.NLMSG_ERROR && len(m.Data) >= 4:
				return syscall.Errno(-int32(binary.NativeEndian.Uint32(m.Data)))
			case len(m.Data) >= diagAnswer:
				c := parseSocket(m.Data)
				c.parseTCPInfo(m.Data[diagAnswer:])
				each(c)
				if m.Header.Flags&unix.NLM_F_MULTI == 0 {
					return nil
				}
			}
		}
	}
}

func (s *sockets) open() error {
	if s.fd != 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return fmt.Errorf("open sock_diag: %w", err)
	}
	wait := unix.NsecToTimeval(int64(5 * time.Second)) // the kernel answers at once, or something is very wrong
	_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &wait)
	s.fd, s.buf = fd, make([]byte, 32<<10)
	return nil
}

// shut closes the socket; the next question opens another. Called with mu held.
func (s *sockets) shut() {
	if s.fd != 0 {
		unix.Close(s.fd)
		s.fd = 0
	}
}

func (s *sockets) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shut()
}

// question returns a netlink message with a struct inet_diag_req_v2: about the socket that has a local address.
func question(at netip.AddrPort, states uint32) []byte {
	b := make([]byte, unix.NLMSG_HDRLEN+diagRequest)
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint16(b[4:], diagByFamily)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST)
	r := b[unix.NLMSG_HDRLEN:]
	r[0] = unix.AF_INET6
	if at.Addr().Is4() {
		r[0] = unix.AF_INET
	}
	r[1] = unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(r[4:], states)
	binary.BigEndian.PutUint16(r[8:], at.Port())
	copy(r[12:28], at.Addr().AsSlice())
	binary.NativeEndian.PutUint64(r[48:], ^uint64(0)) // any cookie
	return b
}

// onePort returns the attribute INET_DIAG_REQ_BYTECODE, a program with which the kernel leaves out sockets with other local ports:
//
//	if port 1: yes, go on; no, jump to "if port 2"
//	jump to the end
//	if port 2: yes, go on to the end; no, jump beyond it, which refuses
func onePort(ports []uint16) []byte {
	const attribute, jump, sourceEquals = 1, 1, 11 // INET_DIAG_REQ_BYTECODE, INET_DIAG_BC_JMP, INET_DIAG_BC_S_EQ
	var b []byte
	op := func(code, yes byte, no int) {
		b = binary.NativeEndian.AppendUint16(append(b, code, yes), uint16(no))
	}
	size := 12*len(ports) - 4
	b = binary.NativeEndian.AppendUint16(b, uint16(4+size))
	b = binary.NativeEndian.AppendUint16(b, attribute)
	for i, port := range ports {
		op(sourceEquals, 8, 12)
		op(0, 0, int(port))
		if i < len(ports)-1 {
			op(jump, 4, size+4-len(b))
		}
	}
	return b
}

// parseSocket reads a struct inet_diag_msg.
func parseSocket(b []byte) socket {
	local, _ := netip.AddrFromSlice(b[8:24])
	if b[0] == unix.AF_INET {
		local, _ = netip.AddrFromSlice(b[8:12])
	}
	return socket{
		family: b[0], state: b[1], local: netip.AddrPortFrom(local.Unmap(), binary.BigEndian.Uint16(b[4:])),
		cookie: binary.NativeEndian.Uint64(b[44:]), queue: int(binary.NativeEndian.Uint32(b[56:])),
		inode: binary.NativeEndian.Uint32(b[68:]), uid: binary.NativeEndian.Uint32(b[64:]),
	}
}
