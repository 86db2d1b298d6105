package forward

import (
	"container/list"
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/ipv4"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

const (
	maxFlows         = 2048 // beyond this limit, the least recently used UDP flow is closed
	flowIdleTimeout  = 2 * time.Minute
	flowQueueLength  = 256             // datagrams queued per flow
	maxQueuedBytes   = 16 << 20        // total for all flows; one flow may queue only as many bytes as are still free
	flowAckTimeout   = 5 * time.Second // how long a UDP flow's data may stay unacknowledged; short, because a new flow can take another path
	maxDatagramBytes = 1<<16 - 1
)

type flowKey struct {
	client netip.AddrPort
	to     netip.Addr // the address to which the client sent; invalid for IPv6
	route  redirectDestination
}

type udpFlow struct {
	key    flowKey
	queue  chan []byte // datagrams from the client, each with its length prefix
	queued atomic.Int64
	end    context.CancelFunc
	idle   *time.Timer
	place  *list.Element
}

type udpFlowTable struct {
	f      *Forwarder
	socket *net.UDPConn
	queued atomic.Int64
	work   sync.WaitGroup

	mu     sync.Mutex // guards the fields below, and sends to a flow's queue
	byKey  map[flowKey]*udpFlow
	recent list.List // elements are *udpFlow, most recently used first
}

// ServeDatagrams forwards UDP datagrams, whose destination address identifies their route, until the socket is closed or ctx ends.
func (f *Forwarder) ServeDatagrams(ctx context.Context, socket *net.UDPConn) {
	f.serveDatagrams(ctx, socket, decodeRouteAddress)
}

// ServeSharedDatagrams is like ServeShared, for UDP: it forwards all datagrams to target.
func (f *Forwarder) ServeSharedDatagrams(ctx context.Context, socket *net.UDPConn, target routing.Target) {
	f.serveDatagrams(ctx, socket, func(netip.Addr) (redirectDestination, bool) { return redirectDestination{target: target}, true })
}

func (f *Forwarder) serveDatagrams(ctx context.Context, socket *net.UDPConn, read addressDecoder) {
	all := &udpFlowTable{f: f, socket: socket, byKey: map[flowKey]*udpFlow{}}
	defer all.work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	if err := ipv4.NewPacketConn(socket).SetControlMessage(ipv4.FlagDst, true); err != nil {
		f.cfg.Log.Warn("UDP datagrams cannot be forwarded to other nodes", "err", err)
		return
	}
	for buf, control := make([]byte, maxDatagramBytes), ipv4.NewControlMessage(ipv4.FlagDst); ; {
		n, controlBytes, _, client, err := socket.ReadMsgUDPAddrPort(buf, control)
		if err != nil && !isTemporaryAcceptError(err) {
			return
		}
		var header ipv4.ControlMessage
		if err != nil || header.Parse(control[:controlBytes]) != nil {
			continue
		}
		to, _ := netip.AddrFromSlice(header.Dst)
		if id, ok := read(to); !ok || !all.enqueue(ctx, flowKey{client, to, id}, addLengthPrefix(buf[:n])) {
			f.counts.dropped.Add(1)
		}
	}
}

// enqueue queues a datagram for its flow, and opens the flow if needed. It never blocks, and returns false if the queue is full.
func (all *udpFlowTable) enqueue(ctx context.Context, key flowKey, frame []byte) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	fl := all.byKey[key]
	if fl == nil {
		fl = all.openFlow(ctx, key)
	}
	all.markUsed(fl)
	if len(fl.queue) == flowQueueLength || fl.queued.Load() >= maxQueuedBytes-all.queued.Load() {
		return false
	}
	all.addQueuedBytes(fl, len(frame))
	fl.queue <- frame
	return true
}

func (all *udpFlowTable) addQueuedBytes(fl *udpFlow, bytes int) {
	fl.queued.Add(int64(bytes))
	all.queued.Add(int64(bytes))
}

// markUsed restarts the flow's idle timer. The caller must hold all.mu.
func (all *udpFlowTable) markUsed(fl *udpFlow) {
	fl.idle.Reset(flowIdleTimeout)
	all.recent.MoveToFront(fl.place)
}

// closeFlow ends a flow, so that the client's next datagram starts a new one. The caller must hold all.mu.
func (all *udpFlowTable) closeFlow(fl *udpFlow) {
	if fl.end(); all.byKey[fl.key] == fl {
		delete(all.byKey, fl.key)
		all.recent.Remove(fl.place)
	}
}

// openFlow starts forwarding a new flow. The caller must hold all.mu.
func (all *udpFlowTable) openFlow(ctx context.Context, key flowKey) *udpFlow {
	if len(all.byKey) >= min(maxFlows, all.f.cfg.MaxConnections/4+1) { // this limit keeps the UDP flows well below one service's share of the connection limit
		all.closeFlow(all.recent.Back().Value.(*udpFlow))
	}
	ctx, end := context.WithCancel(ctx)
	fl := &udpFlow{key: key, queue: make(chan []byte, flowQueueLength), end: end, idle: time.AfterFunc(flowIdleTimeout, end)}
	all.byKey[key], fl.place = fl, all.recent.PushFront(fl)
	all.work.Go(func() {
		client := all.flowAsConn(ctx, fl)
		var open sync.WaitGroup
		caller, _ := routing.CallerAt(key.client.Addr())
		all.f.serveRoute(ctx, key.route, upstreamSearch{datagrams: true, shared: key.route.isSharedPort(), visitor: caller.Container}, client, &open)
		open.Wait()
		client.close()
		fl.idle.Stop()
		all.queued.Add(-fl.queued.Load())
	})
	return fl
}

// flowAsConn wraps a flow as a client connection. Replies are sent from the address to which the client sent.
func (all *udpFlowTable) flowAsConn(ctx context.Context, fl *udpFlow) *datagramStream {
	source := (&ipv4.ControlMessage{Src: fl.key.to.AsSlice()}).Marshal()
	locked := func(change func(*udpFlow)) {
		all.mu.Lock()
		defer all.mu.Unlock()
		change(fl)
	}
	return &datagramStream{
		Conn:  all.socket,
		close: func() { locked(all.closeFlow) },
		send: func(datagram []byte) {
			locked(all.markUsed)
			_, _, _ = all.socket.WriteMsgUDPAddrPort(datagram, source, fl.key.client)
		},
		receive: func() ([]byte, error) {
			select {
			case next := <-fl.queue:
				all.addQueuedBytes(fl, -len(next))
				return next, nil
			case <-ctx.Done():
				return nil, net.ErrClosed
			}
		},
	}
}
