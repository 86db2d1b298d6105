package mesh

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var _ quic.OOBCapablePacketConn = (*batchSocket)(nil) // or quic-go silently takes its slow path

// gather joins all hosts to the first, and waits until gossip shows each to each.
func gather(t *testing.T, all ...*host) {
	t.Helper()
	for i, h := range all[1:] {
		testkit.Check(t, h.m.Rejoin(all[0].m.Addr()))
		await(t, "gossip", func() error {
			for _, o := range all[:i+1] {
				if h.m.Status(o.m.ID()) != StatusAlive || o.m.Status(h.m.ID()) != StatusAlive {
					return fmt.Errorf("%v and %v", h.m.Members(), o.m.Members())
				}
			}
			return nil
		})
	}
}

// converse opens a control and a bulk stream. Each call of the result has many packets echoed on these same streams.
func converse(t *testing.T, from, to *Mesh) func() {
	t.Helper()
	var streams []net.Conn
	for _, p := range []Proto{ProtoRPC, ProtoBlob} {
		c, err := from.Dial(t.Context(), to.ID(), p)
		testkit.Check(t, err)
		t.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		var caller string
		if _, err := fmt.Fscanln(c, &caller); err != nil || caller != from.ID() {
			t.Fatalf("%v: the peer saw %q, not %q: %v", p, caller, from.ID(), err)
		}
		streams = append(streams, c)
	}
	return func() {
		t.Helper()
		begun := time.Now()
		for _, c := range streams {
			sent, back := make([]byte, 50_000), make([]byte, 50_000)
			rand.Read(sent)
			c.Write(sent)
			if _, err := io.ReadFull(c, back); err != nil || !bytes.Equal(sent, back) {
				t.Fatalf("no true echo: %v", err)
			}
		}
		t.Logf("echo after %v", time.Since(begun))
	}
}

func awaitVia(t *testing.T, a, b *host, relay string) {
	t.Helper()
	await(t, "path", func() error {
		if there, back := a.m.Via(b.m.ID()), b.m.Via(a.m.ID()); there != relay || back != relay {
			return fmt.Errorf("via %q and back via %q, want %q", there, back, relay)
		}
		return nil
	})
}

func TestStreamsOutliveABrokenPath(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]struct{ there, back bool }{"both ways": {true, true}, "there": {there: true}, "back": {back: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNetwork(t)
			r, a, b := n.add("r", false), n.add("a", false), n.add("b", false)
			gather(t, r, a, b)
			talk := converse(t, a.m, b.m)
			if lost.there {
				n.cut(a, b)
			}
			if lost.back {
				n.cut(b, a)
			}
			talk()
			awaitVia(t, a, b, r.m.ID())
			n.heal()
			awaitVia(t, a, b, "")
			crash(r.m)
			talk()
		})
	}
}

func TestAnotherRelayTakesOver(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	r, s, a, b := n.add("r", false), n.add("s", false), n.add("a", false), n.add("b", false)
	n.cut(a, b)
	gather(t, r, s, a, b)
	talk := converse(t, a.m, b.m)
	if a.m.Via(b.m.ID()) == s.m.ID() {
		r, s = s, r
	}
	crash(r.m)
	talk()
	awaitVia(t, a, b, s.m.ID())
}

func TestTwoNATs(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	r, a, b := n.add("r", false), n.add("a", true), n.add("b", true)
	n.cut(a, b) // as between NATs that take another port for each destination
	n.cut(b, a)
	gather(t, r, a, b)
	across, inward := converse(t, a.m, b.m), converse(t, r.m, b.m)
	across()
	b.rebind()
	across()
	inward()
	awaitVia(t, a, b, r.m.ID())
	n.heal() // now holes can be punched
	awaitVia(t, a, b, "")
	crash(r.m)
	across()
}

// On real sockets QUIC writes many packets at once. Each needs an envelope of its own.
func TestRelayOnRealSockets(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	a, b := c.pair(t)
	r := c.start(t, "r", a)
	awaitStatus(t, StatusAlive, a, b, r)
	echo(t, b, ProtoRPC)
	echo(t, b, ProtoBlob)
	talk := converse(t, a, b)
	p, l := a.table.get(b.ID()), b.links.pick(linkKey{a.ID(), bulk})
	await(t, "relayed packets", func() error {
		a.paths.mu.Lock()
		p.finding.pinged = a.table.now()
		a.paths.switchPathLocked(p, networkPath{}, networkPath{relay: a.table.get(r.ID())})
		a.paths.mu.Unlock()
		if talk(); !isVirtualNodeAddr(l.remoteAddr()) {
			return fmt.Errorf("they come from %v", l.remoteAddr())
		}
		return nil
	})
	talk()
}

// At 400 ms a handshake takes longer than each of these callers waits.
func TestImpatientCallersGetALink(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	a, b := n.add("a", false), n.add("b", false)
	gather(t, a, b)
	n.change(func() { n.delay, n.loss = 200*time.Millisecond, 0.05 })
	await(t, "link", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
		defer cancel()
		_, err := a.m.linkTo(ctx, b.m.ID(), bulk)
		return err
	})
}

// idlePaths returns the paths of a mesh that has no socket and knows two members.
func idlePaths(t *testing.T) (ps *pathRouter, a, b *peer) {
	m, err := prepare(newTestCluster(t).config(t, "m"))
	testkit.Check(t, err)
	t.Cleanup(m.cancel)
	m.paths.setKeys([][]byte{[]byte("new"), []byte("old")})
	return m.paths, m.table.get(fingerprint([]byte("a"))), m.table.get(fingerprint([]byte("b")))
}

func TestRelayServesMembersOnly(t *testing.T) {
	t.Parallel()
	ps, a, b := idlePaths(t)
	removed := ps.m.table.get(fingerprint([]byte("removed")))
	ps.m.table.forget(removed.id)
	queued := func(key string, from, to *peer, receiver shortNodeID) bool {
		before := len(ps.inbox)
		ps.receiveEnvelope(envelope{hopToRelay, from.short, to.short, []byte("@")}.encodeWithMAC(deriveMACKey([]byte(key)), receiver), &net.UDPAddr{})
		return len(ps.inbox) > before
	}
	for name, taken := range map[string]bool{
		"with a wrong key":    queued("wrong", a, b, ps.self),
		"from a removed node": queued("new", removed, b, ps.self),
		"to a removed node":   queued("new", a, removed, ps.self),
		"for another relay":   queued("new", a, b, b.short),
	} {
		if taken {
			t.Errorf("a packet %s was taken", name)
		}
	}
	for i := range inboxSize + 1 {
		if got := queued("old", a, b, ps.self); got != (i < inboxSize) {
			t.Fatalf("packet %d queued: %v", i, got)
		}
	}
}

func TestOnlyAFreshPongChangesThePath(t *testing.T) {
	t.Parallel()
	ps, p, relay := idlePaths(t)
	ps.m.table.start = ps.m.table.start.Add(-time.Hour)
	now := ps.m.table.now()
	for i, c := range []struct {
		pong ping
		via  string
	}{{ping{Boot: boot{1}, Sent: now}, ""}, {ping{Boot: ps.m.boot, Sent: now / 2}, ""}, {ping{Boot: ps.m.boot, Sent: now * 2}, ""},
		{ping{Boot: ps.m.boot, Sent: now}, relay.id}} {
		if ps.handlePong(p, networkPath{relay: relay}, c.pong); ps.m.Via(p.id) != c.via {
			t.Errorf("pong %d: via %q, want %q", i, ps.m.Via(p.id), c.via)
		}
	}
}

func TestDeadNodeIsSeldomPinged(t *testing.T) {
	t.Parallel()
	var f pathProbeState
	rounds := 0
	for now := time.Second; now <= 10*deadNodeSearchInterval; now += time.Second {
		for round := range pathSearchRounds {
			if f.shouldPing(round, false, int64(now)) {
				f.pinged = int64(now)
				rounds++
			}
		}
	}
	if rounds != 10 {
		t.Errorf("%d rounds in ten rests", rounds)
	}
}

func TestMissingRouteIsLossOnlyForOpenLinks(t *testing.T) {
	t.Parallel()
	noRoute := writeError(os.NewSyscallError("sendmsg", syscall.ENETUNREACH))
	if err := ignoreTransientSendError([]byte{0x40}, noRoute); err != nil {
		t.Errorf("an open link sees %v", err)
	}
	if ignoreTransientSendError([]byte{0xc0}, noRoute) == nil || ignoreTransientSendError([]byte{0x40}, net.ErrClosed) == nil {
		t.Error("the error of a handshake or of a closed socket is hidden")
	}
}

func FuzzEnvelope(f *testing.F) {
	f.Add(ping{Kind: kindPingWithInvite, Sent: 7, To: toWireAddr(netip.MustParseAddrPort(blackholeAddr))}.encode(), uint(20))
	f.Add([]byte{byte(hopDirect)}, uint(3))
	keys, self := []macKey{{1}}, shortNodeID{2}
	f.Fuzz(func(t *testing.T, data []byte, flip uint) {
		if p, ok := parsePing(data); ok && !bytes.HasPrefix(data, p.encode()) {
			t.Errorf("%x became %+v", data, p)
		}
		if _, ok := parseAndVerifyEnvelope(data, keys, self); ok {
			t.Error("opened what was not sealed")
		}
		b := envelope{hopToRelay, shortNodeID{3}, shortNodeID{4}, data}.encodeWithMAC(keys[0], self)
		if e, ok := parseAndVerifyEnvelope(b, keys, self); ok != (len(data) > 0) || ok && !slices.Equal(e.encodeWithMAC(keys[0], self), b) {
			t.Errorf("opened %+v, %v", e, ok)
		}
		b[flip%uint(len(b))] ^= 1
		if _, ok := parseAndVerifyEnvelope(b, keys, self); ok {
			t.Error("opened a changed envelope")
		}
	})
}
