// Package resolver is the DNS server for programs that do not read /etc/hosts. It answers for the names of services, and forwards
// other questions to the machine's resolvers. It has no cache.
package resolver

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	maxForwards       = 256              // questions of one system that wait for an upstream
	maxUpstreams      = 3                // as in glibc
	upstreamTimeout   = 15 * time.Second // longer than clients usually wait
	nextUpstreamAfter = 2 * time.Second
	maxDatagram       = 4096
)

// Resolver answers questions.
type Resolver struct {
	// OnUnknownHost, if set, is told the hosts whose address a resolver without upstreams is asked for in vain.
	OnUnknownHost func(name string)

	upstreams func() []string
	zone      atomic.Pointer[zone]

	mu       sync.Mutex
	forwards map[string]int // by system
}

// New returns a resolver without names. upstreams returns the servers for other names, as HOST:PORT; if it is nil, none exist.
func New(upstreams func() []string) *Resolver {
	r := &Resolver{upstreams: upstreams, forwards: map[string]int{}}
	r.SetNames(nil)
	return r
}

// MachineUpstreams returns the servers that /etc/resolv.conf names now.
func MachineUpstreams() []string { return upstreamsIn("/etc/resolv.conf") }

func upstreamsIn(path string) (servers []string) {
	conf, err := dns.ClientConfigFromFile(path)
	if err != nil || len(conf.Servers) == 0 {
		return []string{"127.0.0.1:53"} // as resolv.conf(5) says
	}
	for _, host := range conf.Servers[:min(len(conf.Servers), maxUpstreams)] {
		servers = append(servers, net.JoinHostPort(host, conf.Port))
	}
	return servers
}

// SetNames replaces the names.
func (r *Resolver) SetNames(names []routing.Name) { r.zone.Store(newZone(names)) }

// handle passes the answer to a message of a system's service to send, at once or from another goroutine. It reports false for
// what is no query, which gets no answer.
func (r *Resolver) handle(system, network string, message []byte, send func([]byte)) bool {
	query := new(dns.Msg)
	if query.Unpack(message) != nil || query.Response {
		return false
	}
	if reply := r.answer(system, query); reply != nil {
		send(pack(network, query, reply))
	} else if !r.countForward(system, 1) {
		send(pack(network, query, replyTo(query, dns.RcodeServerFailure)))
	} else {
		go func() {
			reply := r.forward(network, query)
			r.countForward(system, -1)
			send(pack(network, query, reply))
		}()
	}
	return true
}

// answer returns nil if the query is for an upstream.
func (r *Resolver) answer(system string, query *dns.Msg) *dns.Msg {
	if query.Opcode != dns.OpcodeQuery {
		return replyTo(query, dns.RcodeNotImplemented)
	}
	if len(query.Question) != 1 {
		return replyTo(query, dns.RcodeFormatError)
	}
	q := query.Question[0]
	switch records, known := r.zone.Load().lookUp(system, q); {
	case q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR:
		return replyTo(query, dns.RcodeRefused)
	case known:
		reply := replyTo(query, dns.RcodeSuccess)
		reply.Authoritative, reply.Answer = true, records
		return reply
	case r.upstreams == nil:
		if r.OnUnknownHost != nil && q.Qtype == dns.TypeA {
			r.OnUnknownHost(strings.TrimSuffix(q.Name, "."))
		}
		return replyTo(query, dns.RcodeNameError)
	}
	return nil
}

func replyTo(query *dns.Msg, code int) *dns.Msg {
	reply := new(dns.Msg).SetRcode(query, code)
	reply.RecursionAvailable = true
	if query.IsEdns0() != nil {
		reply.SetEdns0(maxDatagram, false)
	}
	return reply
}

func pack(network string, query, reply *dns.Msg) []byte {
	size := dns.MinMsgSize
	if network == "tcp" {
		size = dns.MaxMsgSize
	} else if opt := query.IsEdns0(); opt != nil {
		size = min(int(opt.UDPSize()), maxDatagram)
	}
	reply.Truncate(size)
	message, err := reply.Pack()
	if err != nil {
		message, _ = replyTo(query, dns.RcodeServerFailure).Pack() // it has only what was unpacked
	}
	return message
}

// countForward changes the number of a system's waiting questions, unless there would be too many.
func (r *Resolver) countForward(system string, by int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.forwards[system]+by > maxForwards {
		return false
	}
	if r.forwards[system] += by; r.forwards[system] == 0 {
		delete(r.forwards, system)
	}
	return true
}

// forward asks the upstreams in turn, by the client's protocol. So the client learns of a truncated answer, and comes again by TCP.
// One that is slow may still answer while the next is asked.
func (r *Resolver) forward(network string, query *dns.Msg) *dns.Msg {
	ctx, cancel := context.WithTimeout(context.Background(), upstreamTimeout)
	defer cancel()
	servers := r.upstreams()
	replies := make(chan *dns.Msg, len(servers))
	for asked, failed := 0, 0; failed < len(servers); {
		if asked < len(servers) {
			server, own := servers[asked], query.Copy()
			go func() { replies <- askUpstream(ctx, network, server, own) }()
			asked++
		}
		select {
		case reply := <-replies:
			if reply != nil {
				reply.Id = query.Id
				return reply
			}
			failed++
		case <-time.After(nextUpstreamAfter):
		}
	}
	return replyTo(query, dns.RcodeServerFailure)
}

// askUpstream returns nil if the server fails. It changes the query.
func askUpstream(ctx context.Context, network, server string, query *dns.Msg) *dns.Msg {
	query.Id = dns.Id()
	if opt := query.IsEdns0(); opt != nil {
		opt.SetUDPSize(min(opt.UDPSize(), maxDatagram))
	}
	client := dns.Client{Net: network, Timeout: upstreamTimeout, UDPSize: maxDatagram}
	conn, err := client.DialContext(ctx, server)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	reply, _, err := client.ExchangeWithConnContext(ctx, query, conn)
	if err != nil || reply.Rcode == dns.RcodeServerFailure || reply.Rcode == dns.RcodeRefused {
		return nil
	}
	return reply
}
