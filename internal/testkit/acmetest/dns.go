package acmetest

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// SetHost replaces the IPv4 addresses of a name.
func (c *CA) SetHost(name string, addresses ...netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hosts[dns.Fqdn(name)] = addresses
}

// FailDNS switches on or off the failure of every DNS query, as at a resolver that reaches no name server of the zone.
func (c *CA) FailDNS(fail bool) { c.dnsFails.Store(fail) }

// FindTextsAt makes the name server get the TXT records of a name from f, instead of from the directory Records.
func (c *CA) FindTextsAt(f func(name string) []string) { c.findTexts.Store(&f) }

func (c *CA) txtRecords(name string) []string {
	if f := c.findTexts.Load(); f != nil {
		return (*f)(name)
	}
	text, _ := os.ReadFile(filepath.Join(c.Records, name))
	return strings.Fields(string(text))
}

func (c *CA) hostAddresses(name string) []netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[dns.Fqdn(name)]
}

// serveDNS starts the name server at Resolver. It returns the address of a second one, which sends pebble to forwardChallenge for every host.
func (c *CA) serveDNS(t testing.TB) string {
	t.Helper()
	c.Records = testkit.OpenDir(t)
	failOnError(t, os.Chmod(c.Records, 0o777)) // DNS hook commands run as the user nobody
	var packets net.PacketConn
	failOnError(t, c.cfg.Inside(func() (err error) {
		packets, err = net.ListenPacket("udp4", c.cfg.Host+":0")
		return err
	}))
	streams, err := net.Listen("tcp4", loopback+":0")
	failOnError(t, err)
	t.Cleanup(func() { _, _ = packets.Close(), streams.Close() })
	toVisit := func(string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(loopback)} }
	go func() { _ = dns.ActivateAndServe(nil, packets, c.dnsHandler(c.hostAddresses)) }()
	go func() { _ = dns.ActivateAndServe(streams, nil, c.dnsHandler(toVisit)) }()
	c.Resolver = packets.LocalAddr().String()
	return streams.Addr().String()
}

func (c *CA) dnsHandler(addresses func(name string) []netip.Addr) dns.HandlerFunc {
	return func(w dns.ResponseWriter, query *dns.Msg) {
		if c.dnsFails.Load() {
			_ = w.WriteMsg(new(dns.Msg).SetRcode(query, dns.RcodeServerFailure))
			return
		}
		reply, q := new(dns.Msg).SetReply(query), query.Question[0]
		reply.Authoritative, reply.RecursionAvailable = true, true
		header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
		for _, line := range c.cfg.Zone {
			if rr, err := dns.NewRR(line); err == nil && rr.Header().Name == q.Name && rr.Header().Rrtype == q.Qtype {
				reply.Answer = append(reply.Answer, rr)
			}
		}
		switch q.Qtype {
		case dns.TypeA:
			for _, address := range addresses(q.Name) {
				reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: address.AsSlice()})
			}
		case dns.TypeTXT:
			for _, value := range c.txtRecords(q.Name) {
				reply.Answer = append(reply.Answer, &dns.TXT{Hdr: header, Txt: []string{value}})
			}
		}
		_ = w.WriteMsg(reply)
	}
}
