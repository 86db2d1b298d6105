package forward

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/localsock"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	// senderPrefix begins the answer to a Request with a Question. That answer has the form of a refusal, because no connection follows.
	senderPrefix  = "sender: "
	senderTimeout = 5 * time.Second
)

var _ routing.Senders = (*Forwarder)(nil)

// Sender implements routing.Senders. It asks the keeper of each node that has the connection's source address.
func (f *Forwarder) Sender(ctx context.Context, c routing.Connection) routing.Sender {
	if local, _ := localsock.IsLocal(c.From.Addr()); local || c.From.Addr() == c.To.Addr() { // an address without a route is not local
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
	ctx, cancel := context.WithTimeout(ctx, senderTimeout)
	defer cancel()
	sender := routing.SenderAbsent
	for _, node := range nodes {
		switch answer := f.askSender(ctx, node, c); answer {
		case routing.SenderAbsent:
		case routing.SenderMachine:
			sender = answer
		default:
			return answer
		}
	}
	// No node has the socket. Either the client is another machine behind the same NAT, or it has already reset the connection.
	if sender == routing.SenderAbsent && !c.Datagrams && hasEnded(c) {
		return routing.SenderUnknown
	}
	return routing.SenderMachine
}

func hasEnded(c routing.Connection) bool {
	own, err := localsock.Find(localsock.TCP, c.To, c.From)
	return err == nil && !own.Established // the listener is found in place of a connection that was reset
}

func (f *Forwarder) askSender(ctx context.Context, node string, c routing.Connection) routing.Sender {
	p := f.peer(node)
	l, err := p.open(ctx, Request{Node: node, Question: c})
	if err == nil {
		l.Reset()
	}
	refusal, refused := errors.AsType[Refusal](err)
	if !refused || !answered(err) {
		return routing.SenderUnknown
	}
	f.background(p.keepSpare)
	if sender, ok := strings.CutPrefix(string(refusal), senderPrefix); ok {
		return routing.Sender(sender)
	}
	if strings.HasPrefix(string(refusal), noInstancePrefix) || refusal == ErrMalformed { // from an earlier release
		return routing.SenderMachine
	}
	return routing.SenderUnknown
}

// answerQuestion is the other end of askSender.
func (f *Forwarder) answerQuestion(c routing.Connection) Refusal {
	return Refusal(senderPrefix + handoff.AskSender(f.cfg.Dir, c))
}

// nodesByAddress returns the ids of the other nodes at each of their addresses. It leaves out a node that is known to be
// off, because other machines may share its address.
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
