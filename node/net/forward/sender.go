package forward

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
)

const (
	// connOpenerAnswerPrefix starts the answer to "who opened this connection?" (Request.Question). It is sent as a refusal, as no data follows.
	connOpenerAnswerPrefix = "sender: "
	senderLookupTimeout    = 5 * time.Second
)

var _ routing.Senders = (*Forwarder)(nil)

// Sender implements routing.Senders. To learn who opened c, it asks the keeper (process supervisor) of each node that has c's source address.
func (f *Forwarder) Sender(ctx context.Context, c routing.Connection) routing.Sender {
	if local, _ := localsock.IsLocal(c.From.Addr()); local || c.From.Addr() == c.To.Addr() { // on error local is false, which is right: an address without a route is not local
		sender := handoff.AskSender(f.cfg.Dir, c)
		if sender == routing.SenderAbsent {
			return routing.SenderUnknown
		}
		return sender
	}
	nodes := f.table.Load().nodesAt[c.From.Addr()]
	if len(nodes) == 0 {
		return routing.SenderMachine
	}
	ctx, cancel := context.WithTimeout(ctx, senderLookupTimeout)
	defer cancel()
	sender := routing.SenderAbsent
	for _, node := range nodes {
		switch answer := f.askNodeWhoOpenedConn(ctx, node, c); answer {
		case routing.SenderAbsent:
		case routing.SenderMachine:
			sender = answer
		default:
			return answer
		}
	}
	// No node has the client's socket. Either the client is another machine behind the same NAT, or it has already reset the connection.
	if sender == routing.SenderAbsent && !c.Datagrams && isConnectionClosed(c) {
		return routing.SenderUnknown
	}
	return routing.SenderMachine
}

func isConnectionClosed(c routing.Connection) bool {
	own, err := localsock.Find(localsock.TCP, c.To, c.From)
	return err == nil && !own.Established // if the connection was reset, Find returns the listening socket instead
}

func (f *Forwarder) askNodeWhoOpenedConn(ctx context.Context, node string, c routing.Connection) routing.Sender {
	p := f.peerByID(node)
	l, err := p.openConnection(ctx, Request{Node: node, Question: c})
	if err == nil {
		l.Reset()
	}
	refusal, refused := errors.AsType[Refusal](err)
	if !refused || !nodeAnswered(err) {
		return routing.SenderUnknown
	}
	f.runInBackground(p.openSpareLink)
	if sender, ok := strings.CutPrefix(string(refusal), connOpenerAnswerPrefix); ok {
		return routing.Sender(sender)
	}
	return routing.SenderUnknown
}

func (f *Forwarder) answerWhoOpenedConn(c routing.Connection) Refusal {
	return Refusal(connOpenerAnswerPrefix + handoff.AskSender(f.cfg.Dir, c))
}

// nodesByAddress maps each IP address to the ids of the other nodes that use it. It omits nodes that are known to be off, because other machines may
// share their address.
func nodesByAddress(t routing.Table) map[netip.Addr][]string {
	nodes := map[netip.Addr][]string{}
	for id, p := range t.Peers {
		if p.Down && p.Unreachable {
			continue
		}
		addresses := slices.Concat(t.Hosts[id], p.Published)
		for _, text := range p.Addresses {
			if at, err := netip.ParseAddrPort(text); err == nil {
				addresses = append(addresses, at.Addr().Unmap())
			}
		}
		for _, address := range addresses {
			if !slices.Contains(nodes[address], id) {
				nodes[address] = append(nodes[address], id)
			}
		}
	}
	return nodes
}
