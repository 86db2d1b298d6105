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

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

const (
	maxFlows       = 2048 // a further one ends the flow that has been idle longest
	flowIdle       = 2 * time.Minute
	flowQueue      = 256             // datagrams
	maxQueued      = 16 << 20        // bytes in all queues; one flow may have as many as are still free
	flowAckTimeout = 5 * time.Second // a new flow finds another way, and old datagrams are worth nothing
	maxDatagram    = 1<<16 - 1
)

type flowKey struct {
	client netip.AddrPort
	to     netip.Addr // where it has sent; invalid for IPv6
	route  destination
}

// flow is the datagrams between one socket of a client and one route.
type flow struct {
	key    flowKey
	queue  chan []byte // frames
	queued atomic.Int64
	end    context.CancelFunc
	idle   *time.Timer
	place  *list.Element
}

// flows serves the UDP socket of the front.
type flows struct {
	f      *Forwarder
	socket *net.UDPConn
	queued atomic.Int64
	work   sync.WaitGroup

	mu     sync.Mutex // guards what follows, and sending to a queue
	byKey  map[flowKey]*flow
	recent list.List // of *flow, the last used first
}

// ServeDatagrams serves datagrams whose destination names their route, until the socket is closed or ctx ends.
func (f *Forwarder) ServeDatagrams(ctx context.Context, socket *net.UDPConn) {
	f.serveDatagrams(ctx, socket, mainFront)
}

// ServeSharedDatagrams is to ServeShared what ServeDatagrams is to ServeFront.
func (f *Forwarder) ServeSharedDatagrams(ctx context.Context, socket *net.UDPConn, target routing.Target) {
	f.serveDatagrams(ctx, socket, func(netip.Addr) (destination, bool) { return destination{target: target}, true })
}

func (f *Forwarder) serveDatagrams(ctx context.Context, socket *net.UDPConn, read front) {
	all := &flows{f: f, socket: socket, byKey: map[flowKey]*flow{}}
	defer all.work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	if err := ipv4.NewPacketConn(socket).SetControlMessage(ipv4.FlagDst, true); err != nil {
		f.cfg.Log.Warn("UDP datagrams cannot be forwarded to other nodes", "err", err)
		return
	}
	for buf, control := make([]byte, maxDatagram), ipv4.NewControlMessage(ipv4.FlagDst); ; {
		n, controlBytes, _, client, err := socket.ReadMsgUDPAddrPort(buf, control)
		if err != nil && !isTemporary(err) {
			return
		}
		var header ipv4.ControlMessage
		if err != nil || header.Parse(control[:controlBytes]) != nil {
			continue
		}
		to, _ := netip.AddrFromSlice(header.Dst)
		if id, ok := read(to); !ok || !all.take(ctx, flowKey{client, to, id}, frame(buf[:n])) {
			f.counts.dropped.Add(1)
		}
	}
}

// take reports whether there is room for a frame. It never waits.
func (all *flows) take(ctx context.Context, key flowKey, frame []byte) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	fl := all.byKey[key]
	if fl == nil {
		fl = all.open(ctx, key)
	}
	all.touch(fl)
	if len(fl.queue) == flowQueue || fl.queued.Load() >= maxQueued-all.queued.Load() {
		return false
	}
	all.charge(fl, len(frame))
	fl.queue <- frame
	return true
}

func (all *flows) charge(fl *flow, bytes int) {
	fl.queued.Add(int64(bytes))
	all.queued.Add(int64(bytes))
}

// touch is called with mu held.
func (all *flows) touch(fl *flow) {
	fl.idle.Reset(flowIdle)
	all.recent.MoveToFront(fl.place)
}

// forget ends a flow, so that the next datagram begins another. It is called with mu held.
func (all *flows) forget(fl *flow) {
	if fl.end(); all.byKey[fl.key] == fl {
		delete(all.byKey, fl.key)
		all.recent.Remove(fl.place)
	}
}

// open is called with mu held.
func (all *flows) open(ctx context.Context, key flowKey) *flow {
	if len(all.byKey) >= min(maxFlows, all.f.cfg.MaxConnections/4+1) { // well below a service's share of the slots
		all.forget(all.recent.Back().Value.(*flow))
	}
	ctx, end := context.WithCancel(ctx)
	fl := &flow{key: key, queue: make(chan []byte, flowQueue), end: end, idle: time.AfterFunc(flowIdle, end)}
	all.byKey[key], fl.place = fl, all.recent.PushFront(fl)
	all.work.Go(func() {
		client := all.frameFlow(ctx, fl)
		var open sync.WaitGroup
		all.f.serveRoute(ctx, key.route, search{datagrams: true, shared: key.route.isShared()}, client, &open)
		open.Wait()
		client.close()
		fl.idle.Stop()
		all.queued.Add(-fl.queued.Load())
	})
	return fl
}

// frameFlow returns a flow as a client. Replies come from the address to which it has sent.
func (all *flows) frameFlow(ctx context.Context, fl *flow) *framed {
	source := (&ipv4.ControlMessage{Src: fl.key.to.AsSlice()}).Marshal()
	locked := func(change func(*flow)) {
		all.mu.Lock()
		defer all.mu.Unlock()
		change(fl)
	}
	return &framed{
		Conn:  all.socket,
		close: func() { locked(all.forget) },
		send: func(datagram []byte) {
			locked(all.touch)
			_, _, _ = all.socket.WriteMsgUDPAddrPort(datagram, source, fl.key.client)
		},
		receive: func() ([]byte, error) {
			select {
			case next := <-fl.queue:
				all.charge(fl, -len(next))
				return next, nil
			case <-ctx.Done():
				return nil, net.ErrClosed
			}
		},
	}
}
