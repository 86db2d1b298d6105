package floating

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
)

// neighbourProtocol queries and announces one IP address on the local network, by ARP or NDP.
type neighbourProtocol interface {
	// queryIPHolder sends an ARP or NDP query, which the holder of the IP answers. With letGo, a holder with a stale assignment releases the IP.
	queryIPHolder(letGo bool) error
	// announceIP tells the neighbours to send the address's packets to this machine.
	announceIP() error
	incomingMessages() <-chan neighbourMessage
	close()
}

// neighbourMessage is an ARP or NDP packet from another machine about the floating address.
type neighbourMessage struct {
	from        string // the sender's MAC address
	asksRelease bool   // the sender asks the holder to release the address; if false, the sender holds it
	err         error  // reading has failed, and no more messages will come
}

type neighbourMessageListener struct {
	messages chan neighbourMessage
	closed   chan struct{}
}

func newMessageListener() neighbourMessageListener {
	return neighbourMessageListener{make(chan neighbourMessage, 1), make(chan struct{})}
}

func (e neighbourMessageListener) incomingMessages() <-chan neighbourMessage { return e.messages }

// listen calls read until the listener is closed. It drops this machine's own messages, because two of its interfaces may be on the same network.
func (e neighbourMessageListener) listen(read func() (w neighbourMessage, concerns bool)) {
	for {
		w, concerns := read()
		if w.err == nil && (!concerns || isOwnMAC(w.from)) {
			continue
		}
		select {
		case e.messages <- w:
		case <-e.closed:
			return
		}
	}
}

func isOwnMAC(hardware string) bool {
	links, _ := net.Interfaces() // on error, the MAC address counts as another machine's
	return slices.ContainsFunc(links, func(l net.Interface) bool { return l.HardwareAddr.String() == hardware })
}

func openNeighbourProtocol(link *net.Interface, ip netip.Addr) (s neighbourProtocol, err error) {
	if ip.Is4() {
		s, err = dialARP(link, ip)
	} else {
		s, err = dialNDP(link, ip)
	}
	if err != nil {
		return nil, fmt.Errorf("the floating address cannot be announced on %s: %w", link.Name, err)
	}
	return s, nil
}

// noopNeighbourProtocol is the no-op neighbourProtocol for an address that the hosting provider routes, which needs no ARP or NDP.
type noopNeighbourProtocol struct{}

func (noopNeighbourProtocol) queryIPHolder(bool) error                  { return nil }
func (noopNeighbourProtocol) announceIP() error                         { return nil }
func (noopNeighbourProtocol) incomingMessages() <-chan neighbourMessage { return nil }
func (noopNeighbourProtocol) close()                                    {}

// arpProtocol implements neighbourProtocol for IPv4. A release request is an ARP probe (RFC 5227), which has no sender IP address.
type arpProtocol struct {
	neighbourMessageListener
	client *arp.Client
	ip     netip.Addr
}

func dialARP(link *net.Interface, ip netip.Addr) (neighbourProtocol, error) {
	client, err := arp.Dial(link)
	if err != nil {
		return nil, err
	}
	s := arpProtocol{newMessageListener(), client, ip}
	go s.listen(s.readMessage)
	return s, nil
}

func (s arpProtocol) readMessage() (w neighbourMessage, concerns bool) {
	p, _, err := s.client.Read()
	if err != nil {
		if _, ofSocket := errors.AsType[*net.OpError](err); ofSocket { // only a socket error ends reading; any other error means one malformed packet
			w.err = err
		}
		return w, false
	}
	w = neighbourMessage{from: p.SenderHardwareAddr.String(), asksRelease: p.SenderIP.IsUnspecified() && p.TargetIP == s.ip}
	return w, w.asksRelease || p.SenderIP == s.ip
}

func (s arpProtocol) queryIPHolder(letGo bool) error {
	if letGo {
		return s.sendARPRequest(netip.IPv4Unspecified())
	}
	return s.client.Request(s.ip)
}

func (s arpProtocol) announceIP() error { return s.sendARPRequest(s.ip) }

func (s arpProtocol) sendARPRequest(sender netip.Addr) error {
	p, err := arp.NewPacket(arp.OperationRequest, s.client.HardwareAddr(), sender, make(net.HardwareAddr, ethernetAddrBytes), s.ip)
	if err != nil {
		return err
	}
	return s.client.WriteTo(p, slices.Repeat(net.HardwareAddr{0xff}, ethernetAddrBytes))
}

func (s arpProtocol) close() {
	close(s.closed)
	_ = s.client.Close()
}

// ndpProtocol implements neighbourProtocol for IPv6. A release request is a neighbour solicitation with a nonce (RFC 7527).
type ndpProtocol struct {
	neighbourMessageListener
	conn     *ndp.Conn
	hardware net.HardwareAddr
	ip       netip.Addr
}

func dialNDP(link *net.Interface, ip netip.Addr) (neighbourProtocol, error) {
	conn, _, err := ndp.Listen(link, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}
	s := ndpProtocol{newMessageListener(), conn, link.HardwareAddr, ip}
	go s.listen(s.readMessage)
	return s, nil
}

func (s ndpProtocol) readMessage() (w neighbourMessage, concerns bool) {
	message, _, from, err := s.conn.ReadFrom()
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		options, concerns = m.Options, m.TargetAddress == s.ip
	case *ndp.NeighborSolicitation:
		w.asksRelease = slices.ContainsFunc(m.Options, func(o ndp.Option) bool { _, is := o.(*ndp.Nonce); return is })
		options, concerns = m.Options, m.TargetAddress == s.ip && w.asksRelease
	}
	w.from, w.err = from.String(), err
	for _, o := range options {
		if hardware, is := o.(*ndp.LinkLayerAddress); is {
			w.from = hardware.Addr.String()
		}
	}
	return w, concerns
}

func (s ndpProtocol) queryIPHolder(letGo bool) error {
	group, err := ndp.SolicitedNodeMulticast(s.ip)
	if err != nil {
		return err
	}
	options := []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: s.hardware}}
	if letGo {
		options = append(options, ndp.NewNonce())
	}
	return s.conn.WriteTo(&ndp.NeighborSolicitation{TargetAddress: s.ip, Options: options}, nil, group)
}

func (s ndpProtocol) announceIP() error {
	return s.conn.WriteTo(&ndp.NeighborAdvertisement{Override: true, TargetAddress: s.ip,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: s.hardware}}}, nil, netip.IPv6LinkLocalAllNodes())
}

func (s ndpProtocol) close() {
	close(s.closed)
	_ = s.conn.Close()
}
