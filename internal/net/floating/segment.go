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

// segment is the network in which machines answer for one address.
type segment interface {
	// ask has the machine that has the address answer. With letGo, a keeper whose claim is not current gives it up.
	ask(letGo bool) error
	// announce has the neighbours send the address's packets here.
	announce() error
	heard() <-chan word
	close()
}

// word is what another machine says about the address.
type word struct {
	from string // its hardware address
	asks bool   // it asks the holder to let go; else it has the address
	err  error  // nothing more can be heard
}

// ear passes on what a segment hears.
type ear struct {
	words  chan word
	closed chan struct{}
}

func newEar() ear { return ear{make(chan word, 1), make(chan struct{})} }

func (e ear) heard() <-chan word { return e.words }

// listen calls read until the segment is closed. It leaves out this machine's words: two of its interfaces may be in one network.
func (e ear) listen(read func() (w word, concerns bool)) {
	for {
		w, concerns := read()
		if w.err == nil && (!concerns || isOwn(w.from)) {
			continue
		}
		select {
		case e.words <- w:
		case <-e.closed:
			return
		}
	}
}

func isOwn(hardware string) bool {
	links, _ := net.Interfaces() // without them it counts as another machine's
	return slices.ContainsFunc(links, func(l net.Interface) bool { return l.HardwareAddr.String() == hardware })
}

func dial(link *net.Interface, ip netip.Addr) (s segment, err error) {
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

// routed is the segment of an address that a provider routes. Nobody else is there.
type routed struct{}

func (routed) ask(bool) error     { return nil }
func (routed) announce() error    { return nil }
func (routed) heard() <-chan word { return nil }
func (routed) close()             {}

// arpSegment asks to let go by a probe (RFC 5227), which has no sender address.
type arpSegment struct {
	ear
	client *arp.Client
	ip     netip.Addr
}

func dialARP(link *net.Interface, ip netip.Addr) (segment, error) {
	client, err := arp.Dial(link)
	if err != nil {
		return nil, err
	}
	s := arpSegment{newEar(), client, ip}
	go s.listen(s.read)
	return s, nil
}

func (s arpSegment) read() (w word, concerns bool) {
	p, _, err := s.client.Read()
	if err != nil {
		if _, ofSocket := errors.AsType[*net.OpError](err); ofSocket { // any other is about one bad packet
			w.err = err
		}
		return w, false
	}
	w = word{from: p.SenderHardwareAddr.String(), asks: p.SenderIP.IsUnspecified() && p.TargetIP == s.ip}
	return w, w.asks || p.SenderIP == s.ip
}

func (s arpSegment) ask(letGo bool) error {
	if letGo {
		return s.request(netip.IPv4Unspecified())
	}
	return s.client.Request(s.ip)
}

func (s arpSegment) announce() error { return s.request(s.ip) }

func (s arpSegment) request(sender netip.Addr) error {
	p, err := arp.NewPacket(arp.OperationRequest, s.client.HardwareAddr(), sender, make(net.HardwareAddr, ethernetAddrBytes), s.ip)
	if err != nil {
		return err
	}
	return s.client.WriteTo(p, slices.Repeat(net.HardwareAddr{0xff}, ethernetAddrBytes))
}

func (s arpSegment) close() {
	close(s.closed)
	_ = s.client.Close()
}

// ndpSegment asks to let go by a solicitation with a nonce, as the detection of duplicates sends one (RFC 7527).
type ndpSegment struct {
	ear
	conn     *ndp.Conn
	hardware net.HardwareAddr
	ip       netip.Addr
}

func dialNDP(link *net.Interface, ip netip.Addr) (segment, error) {
	conn, _, err := ndp.Listen(link, ndp.LinkLocal)
	if err != nil {
		return nil, err
	}
	s := ndpSegment{newEar(), conn, link.HardwareAddr, ip}
	go s.listen(s.read)
	return s, nil
}

func (s ndpSegment) read() (w word, concerns bool) {
	message, _, from, err := s.conn.ReadFrom()
	var options []ndp.Option
	switch m := message.(type) {
	case *ndp.NeighborAdvertisement:
		options, concerns = m.Options, m.TargetAddress == s.ip
	case *ndp.NeighborSolicitation:
		w.asks = slices.ContainsFunc(m.Options, func(o ndp.Option) bool { _, is := o.(*ndp.Nonce); return is })
		options, concerns = m.Options, m.TargetAddress == s.ip && w.asks
	}
	w.from, w.err = from.String(), err
	for _, o := range options {
		if hardware, is := o.(*ndp.LinkLayerAddress); is {
			w.from = hardware.Addr.String()
		}
	}
	return w, concerns
}

func (s ndpSegment) ask(letGo bool) error {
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

func (s ndpSegment) announce() error {
	return s.conn.WriteTo(&ndp.NeighborAdvertisement{Override: true, TargetAddress: s.ip,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: s.hardware}}}, nil, netip.IPv6LinkLocalAllNodes())
}

func (s ndpSegment) close() {
	close(s.closed)
	_ = s.conn.Close()
}
