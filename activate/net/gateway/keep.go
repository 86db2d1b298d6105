package gateway

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
)

// Kept is the state of a Set that survives an in-place upgrade of this process. UDP flows restart, and containers retransmit unanswered SYNs.
type Kept struct {
	Gateways []gatewayHandover    `json:"gateways,omitempty"`
	Pairs    [][2]splice.KeptSide `json:"pairs,omitempty"`
	Names    []routing.Name       `json:"names,omitempty"`
	// Switch is the descriptor of the switch's namespace. The next binary brings its own program and maps.
	Switch   int        `json:"switch,omitempty"`
	NextPort switchPort `json:"next_port,omitempty"`
}

type gatewayHandover struct {
	Owner
	Files    map[string]int `json:"files"`
	Port     switchPort     `json:"port,omitempty"`
	ListedAs *routing.Name  `json:"listed_as,omitempty"`
}

// Descriptors returns all file descriptors in k. A 0 in the result means "no descriptor".
func (k Kept) Descriptors() (all []int) {
	all = append(all, k.Switch)
	for _, g := range k.Gateways {
		for _, fd := range g.Files {
			all = append(all, fd)
		}
	}
	for _, pair := range k.Pairs {
		for _, side := range pair {
			all = append(all, side.Socket, side.Pipe[0], side.Pipe[1])
		}
	}
	return all
}

// Freeze pauses all TCP relaying until thaw is called. A non-empty busy says why an exec would lose a connection right now.
func (s *Set) Freeze() (busy string, thaw func()) {
	s.arriving.Lock()
	if s.handshakes.Load() > 0 {
		return "a container is connecting", s.arriving.Unlock
	}
	resume := s.pool.Freeze()
	return "", func() { resume(); s.arriving.Unlock() }
}

// Keep describes a frozen Set, so that Adopt can restore it after this process's upgrade. inherit duplicates a descriptor to survive an exec.
func (s *Set) Keep(inherit func(fd int) (int, error)) (k Kept, err error) {
	k.Pairs, err = s.pool.Keep(inherit)
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if k.Names = s.peers.names; s.peers.hub != nil && err == nil {
		k.NextPort = s.peers.hub.next
		err = unixnet.WithFD(s.peers.hub.namespace, func(fd int) (err error) { k.Switch, err = inherit(fd); return err })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.byStart {
		files := map[string]int{}
		for name, c := range map[string]syscall.Conn{"inner": g.inner, "outer": g.outer, "steering": g.socketLookupLink, "tcp": g.tcp, "udp": g.udp, "raw": g.raw} {
			err = cmp.Or(err, unixnet.WithFD(c, func(fd int) (err error) { files[name], err = inherit(fd); return err }))
		}
		k.Gateways = append(k.Gateways, gatewayHandover{g.Owner, files, g.port, g.listedAs.Load()})
	}
	return k, err
}

// Adopt restores the gateways that Keep described. hostGateway has Owner.HostGateway by start id, because earlier releases did not save it.
func (s *Set) Adopt(k Kept, hostGateway map[string]bool) (failed error) {
	failed = s.SetNames(k.Names)
	if k.Switch > 0 {
		failed = feature.Retry(func() error { return feature.WithBPF(func() error { return s.adoptSwitch(k) }) })
	}
	for _, pair := range k.Pairs {
		failed = cmp.Or(failed, s.pool.Adopt(context.Background(), pair))
	}
	for _, kept := range k.Gateways {
		kept.HostGateway = hostGateway[kept.Start]
		_, err := s.addGateway(kept.Owner, kept.restore)
		failed = errors.Join(failed, err)
	}
	return failed
}

// adoptSwitch leaves the inherited descriptor open if it fails, because the running containers lose their interfaces with the switch's namespace.
func (s *Set) adoptSwitch(k Kept) error {
	namespace, err := dupFile(k.Switch)
	if err != nil {
		return err
	}
	if s.peers.hub, err = openSwitch(namespace, k.NextPort); err != nil {
		return err
	}
	return syscall.Close(k.Switch)
}

// TakeOverSwitch completes Adopt, once the declared ports are known. Until then the switch runs the previous binary's program.
func (s *Set) TakeOverSwitch() error {
	s.peers.mu.Lock()
	defer s.peers.mu.Unlock()
	if s.peers.hub == nil {
		return nil
	}
	return feature.Retry(s.peers.hub.takeOver)
}

func (k gatewayHandover) restore(g *Gateway) error {
	g.port = k.Port
	g.listedAs.Store(k.ListedAs)
	files := map[string]*os.File{}
	for name, fd := range k.Files {
		files[name] = os.NewFile(uintptr(fd), name)
	}
	g.inner, g.outer, g.socketLookupLink = files["inner"], files["outer"], files["steering"]
	tcp, tcpErr := net.FileListener(files["tcp"])
	udp, udpErr := net.FilePacketConn(files["udp"])
	raw, rawErr := net.FilePacketConn(files["raw"])
	g.tcp, _ = tcp.(*net.TCPListener)
	g.udp, _ = udp.(*net.UDPConn)
	g.raw, _ = raw.(*net.IPConn)
	return errors.Join(tcpErr, udpErr, rawErr, files["tcp"].Close(), files["udp"].Close(), files["raw"].Close())
}
