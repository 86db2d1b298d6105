// Package resolver is the DNS server for programs that do not read /etc/hosts. It answers queries for service names, and forwards all other queries
// to the machine's resolvers. It has no cache.
package resolver

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	maxForwards       = 256              // queries of one system that may wait for an upstream server at the same time
	maxUpstreams      = 3                // glibc, too, uses at most three name servers
	upstreamTimeout   = 15 * time.Second // longer than DNS clients usually wait
	nextUpstreamDelay = 2 * time.Second
	maxDatagramBytes  = 4096
)

// Resolver answers DNS queries.
type Resolver struct {
	// OnUnknownHost, if set, is called for each A query for an unknown name. It is used only by a Resolver without upstream servers.
	OnUnknownHost func(name string)

	upstreams func() []string
	zone      atomic.Pointer[zone]
	copies    atomic.Pointer[routing.Copies]

	mu       sync.Mutex
	forwards map[string]int // number of forwarded queries in flight, by system
}

// New returns a Resolver without names. upstreams returns the servers (HOST:PORT) for all other names; if it is nil, other names do not exist.
func New(upstreams func() []string) *Resolver {
	r := &Resolver{upstreams: upstreams, forwards: map[string]int{}}
	r.SetNames(nil)
	r.SetCopies(routing.Copies{})
	return r
}

// MachineUpstreams returns the name servers that /etc/resolv.conf currently lists.
func MachineUpstreams() []string { return readUpstreams("/etc/resolv.conf") }

func readUpstreams(path string) (servers []string) {
	conf, err := dns.ClientConfigFromFile(path)
	if err != nil || len(conf.Servers) == 0 {
		return []string{"127.0.0.1:53"} // the default of resolv.conf(5)
	}
	for _, host := range conf.Servers[:min(len(conf.Servers), maxUpstreams)] {
		servers = append(servers, net.JoinHostPort(host, conf.Port))
	}
	return servers
}

// SetNames replaces the service names that the resolver answers for.
func (r *Resolver) SetNames(names []routing.Name) { r.zone.Store(newZone(names)) }

// SetCopies replaces the host names that do not exist for the copies of systems.
func (r *Resolver) SetCopies(c routing.Copies) { r.copies.Store(&c) }

// client describes the sender of a query.
type client struct {
	system    string
	container netip.Addr // the client's address in state.ContainerRange, if it has one
	network   string     // "tcp" or "udp"
	internal  bool       // the client may not reach the outside, and a forwarded name could carry data there
}

// handleQuery answers a DNS message by calling send, at once or from another goroutine. If the message is not a query, it sends nothing and returns
// false.
func (r *Resolver) handleQuery(from client, message []byte, send func([]byte)) bool {
	system, network := from.system, from.network
	query := new(dns.Msg)
	if query.Unpack(message) != nil || query.Response {
		return false
	}
	if reply := r.answerLocally(from, query); reply != nil {
		send(packReply(network, query, reply))
	} else if from.internal || !r.tryCountForwardedQueries(system, 1) {
		send(packReply(network, query, newReply(query, dns.RcodeServerFailure)))
	} else {
		go func() {
			reply := r.forwardQuery(network, query)
			r.tryCountForwardedQueries(system, -1)
			send(packReply(network, query, reply))
		}()
	}
	return true
}

// answerLocally returns the reply to a query, or nil if the query must be forwarded to an upstream server.
func (r *Resolver) answerLocally(from client, query *dns.Msg) *dns.Msg {
	if query.Opcode != dns.OpcodeQuery {
		return newReply(query, dns.RcodeNotImplemented)
	}
	if len(query.Question) != 1 {
		return newReply(query, dns.RcodeFormatError)
	}
	q := query.Question[0]
	switch records, known := r.zone.Load().lookUp(from, q); {
	case q.Qclass != dns.ClassINET || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR:
		return newReply(query, dns.RcodeRefused)
	case known:
		reply := newReply(query, dns.RcodeSuccess)
		reply.Authoritative, reply.Answer = true, records
		return reply
	case r.copies.Load().Hides(from.system, strings.ToLower(strings.TrimSuffix(q.Name, "."))):
		return newReply(query, dns.RcodeNameError)
	case r.upstreams == nil:
		if r.OnUnknownHost != nil && q.Qtype == dns.TypeA {
			r.OnUnknownHost(strings.TrimSuffix(q.Name, "."))
		}
		return newReply(query, dns.RcodeNameError)
	}
	return nil
}

func newReply(query *dns.Msg, code int) *dns.Msg {
	reply := new(dns.Msg).SetRcode(query, code)
	reply.RecursionAvailable = true
	if query.IsEdns0() != nil {
		reply.SetEdns0(maxDatagramBytes, false)
	}
	return reply
}

func packReply(network string, query, reply *dns.Msg) []byte {
	size := dns.MinMsgSize
	if network == "tcp" {
		size = dns.MaxMsgSize
	} else if opt := query.IsEdns0(); opt != nil {
		size = min(int(opt.UDPSize()), maxDatagramBytes)
	}
	reply.Truncate(size)
	message, err := reply.Pack()
	if err != nil {
		message, _ = newReply(query, dns.RcodeServerFailure).Pack() // cannot fail: this reply contains only what was unpacked from the query
	}
	return message
}

// tryCountForwardedQueries adds by to a system's count of forwarded queries. It returns false, and adds nothing, if that would exceed the limit.
func (r *Resolver) tryCountForwardedQueries(system string, by int) bool {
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

// forwardQuery tries the upstream servers in turn; a slow server may still answer while the next is tried. It uses the client's own protocol, so a UDP
// client sees a truncated reply and retries over TCP.
func (r *Resolver) forwardQuery(network string, query *dns.Msg) *dns.Msg {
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
		case <-time.After(nextUpstreamDelay):
		}
	}
	return newReply(query, dns.RcodeServerFailure)
}

// askUpstream sends a query to one server, and returns nil if the server fails. It modifies query.
func askUpstream(ctx context.Context, network, server string, query *dns.Msg) *dns.Msg {
	query.Id = dns.Id()
	if opt := query.IsEdns0(); opt != nil {
		opt.SetUDPSize(min(opt.UDPSize(), maxDatagramBytes))
	}
	asker := dns.Client{Net: network, Timeout: upstreamTimeout, UDPSize: maxDatagramBytes}
	conn, err := asker.DialContext(ctx, server)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	reply, _, err := asker.ExchangeWithConnContext(ctx, query, conn)
	if err != nil || reply.Rcode == dns.RcodeServerFailure || reply.Rcode == dns.RcodeRefused {
		return nil
	}
	return reply
}
