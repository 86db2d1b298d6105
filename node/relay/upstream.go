package relay

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/address"
	"github.com/isonomia-mesh/isonomia/internal/splice"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	minStagger = 200 * time.Millisecond // before another instance is tried beside one that has not answered
	suspectFor = 10 * time.Second       // a node that did not answer is tried last for so long
	firstPause = 20 * time.Millisecond  // between two attempts; it doubles
	lastPause  = time.Second
)

// upstream is the outcome of an attempt to reach an instance.
type upstream struct {
	instance state.InstanceSpec
	conn     net.Conn
	tunnel   string // its id; "": conn carries plain bytes
	err      error
}

// relay leads one client to an instance. A client whose instance cannot be reached is reset: an orderly end would
// look like an empty answer.
func (r *Relay) relay(ctx context.Context, of state.Reservation, turn int, client net.Conn) {
	up := r.await(ctx, of, turn)
	if up.err != nil {
		r.cfg.Log.Debug("relaying", "service", of.Service, "port", of.Name, "err", up.err)
		splice.Reset(client)
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if up.instance.Exclusive {
		r.exclusive.Store(&up.instance, func() { splice.Reset(client); cancel() })
		defer r.exclusive.Delete(&up.instance)
	}
	if up.tunnel == "" {
		splice.Join(ctx, client, up.conn)
		return
	}
	r.newSession(up.tunnel, up.instance.Node, client, verbResume).run(ctx, up.conn)
}

// resetTakenOver ends the connections to instances whose place another node has taken.
func (r *Relay) resetTakenOver(s *state.State) {
	for instance, reset := range r.exclusive.Range {
		if reconcile.TakenOver(s, *instance.(*state.InstanceSpec)) {
			reset.(func())()
		}
	}
}

// await connects to an instance, and waits for one as long as an address does. Attempts overlap, so a silent node
// delays a client only briefly.
func (r *Relay) await(ctx context.Context, of state.Reservation, turn int) upstream {
	ctx, cancel := context.WithTimeout(ctx, address.DefaultHold)
	defer cancel()
	results := make(chan upstream)
	pending, failed := map[string]bool{}, map[string]bool{} // by node
	last := upstream{err: fmt.Errorf("%s is active nowhere", of.Service)}
	for pause := firstPause; ; {
		s, delay, trying := r.cfg.Known(), pause, ""
		left := slices.DeleteFunc(r.candidates(s, of, turn), func(i state.Instance) bool { return pending[i.Node] || failed[i.Node] })
		switch {
		case len(left) > 0:
			trying = left[0].Node
			pending[trying], delay = true, r.latencies.stagger(trying)
			r.conns.Go(func() { offer(ctx, results, r.reach(ctx, s, left[0].InstanceSpec, of.Name)) })
		case len(pending) == 0 && !reconcile.Expected(s, of):
			return last
		default:
			clear(failed)
			pause = min(2*pause, lastPause)
		}
		select {
		case last = <-results:
			if last.err == nil {
				return last
			}
			delete(pending, last.instance.Node)
			failed[last.instance.Node] = true
		case <-time.After(delay):
			if trying != "" {
				r.latencies.missed(trying)
			}
		case <-ctx.Done():
			return last
		}
	}
}

// offer hands over the outcome of an attempt, or discards it if nobody waits any more.
func offer(ctx context.Context, to chan<- upstream, up upstream) {
	select {
	case to <- up:
	case <-ctx.Done():
		if up.err == nil {
			splice.Reset(up.conn)
		}
	}
}

// candidates returns the instances to try, in order: they take turns, but those on silent nodes come last. An instance
// of this node counts once its address no longer leads back to the relay.
func (r *Relay) candidates(s *state.State, of state.Reservation, turn int) []state.Instance {
	var good, doubtful []state.Instance
	for _, inst := range reconcile.Upstreams(s, of) {
		switch {
		case inst.Node == r.cfg.Node && r.listens(of):
		case !inst.Answers() || r.latencies.suspect(inst.Node):
			doubtful = append(doubtful, inst)
		default:
			good = append(good, inst)
		}
	}
	turn %= max(len(good), 1)
	return slices.Concat(good[turn:], good[:turn], doubtful)
}

// reach makes one attempt.
func (r *Relay) reach(ctx context.Context, s *state.State, inst state.InstanceSpec, port string) upstream {
	up, began := upstream{instance: inst}, time.Now()
	req := request{system: inst.System, service: inst.Service, port: port}
	switch {
	case inst.Node == r.cfg.Node:
		up.conn, up.err = r.dialInstance(ctx, req)
	case s.Nodes.At(inst.Node).Away > 0: // only its keeper runs
		d := net.Dialer{Timeout: dialPatience}
		up.conn, up.err = d.DialContext(ctx, "tcp", net.JoinHostPort(s.AnnouncedHost(inst), strconv.Itoa(inst.Spec.Ports[port])))
	default:
		req.verb, req.tunnel = verbOpen, rand.Text()
		if up.conn, up.err = r.reachThrough(ctx, inst.Node, req); errors.Is(up.err, errMalformed) { // an earlier release
			req.verb, req.tunnel = verbPlain, ""
			up.conn, up.err = r.reachThrough(ctx, inst.Node, req)
		}
		up.tunnel = req.tunnel
	}
	if up.err == nil {
		r.latencies.answered(inst.Node, time.Since(began))
	}
	return up
}

// latencies remembers how the last attempt at each node went.
type latencies struct{ byNode sync.Map }

type latency struct {
	took   time.Duration // the last attempt that succeeded
	missed time.Time     // when a later one was overdue
}

func (l *latencies) of(node string) latency {
	stored, _ := l.byNode.Load(node)
	last, _ := stored.(latency)
	return last
}

func (l *latencies) answered(node string, took time.Duration) {
	l.byNode.Store(node, latency{took: took})
}
func (l *latencies) missed(node string)       { l.byNode.Store(node, latency{l.of(node).took, time.Now()}) }
func (l *latencies) suspect(node string) bool { return time.Since(l.of(node).missed) < suspectFor }

// stagger returns the time after which an attempt at a node is overdue.
func (l *latencies) stagger(node string) time.Duration {
	return min(max(2*l.of(node).took, minStagger), lastPause)
}
