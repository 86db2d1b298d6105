package mesh

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// Status is a node's liveness according to gossip.
type Status string

const (
	StatusAlive   Status = "alive"
	StatusSuspect Status = "suspect" // alive, but our last pings have had no answer
	StatusFailed  Status = "failed"
	StatusLeft    Status = "left" // announced that it leaves
)

// Member is a node as gossip sees it.
type Member struct {
	ID     string
	Name   string // the tag "name"
	Addr   string // host:port of its mesh
	Status Status
	Tags   map[string]string
}

const (
	ownTags = "_" // prefix of the tags that are reserved for mesh
	addrTag = "_a"
	nameTag = "name"

	// Gossip declares a dead node failed after 3 to 4 s. A probe starts within one interval, and times out after another.
	// The suspected node then has three intervals to refute, scaled by the logarithm of the cluster size
	// above ten nodes. An overloaded machine slows its own probes (memberlist's awareness) before it suspects others.
	probeInterval  = 700 * time.Millisecond
	gossipProbe    = 500 * time.Millisecond // a round trip of 400 ms, with jitter
	suspicionMult  = 3
	suspicionMax   = 2 // further factor while no other node confirms the suspicion
	gossipFanout   = 2 // with memberlist's interval, ten datagrams a second at most
	pushPull       = 20 * time.Second
	gossipStream   = 5 * time.Second
	leaveBroadcast = 2 * time.Second

	forgetNever = 100 * 365 * 24 * time.Hour
	eventQueue  = 1024
	heardLately = 1500 * time.Millisecond // a link with data this recent survives when gossip declares its node failed
)

// gossip wraps serf, which tracks the nodes and their liveness.
type gossip struct {
	m      *Mesh
	serf   *serf.Serf
	ring   *memberlist.Keyring
	guard  gossipValidator
	events chan serf.Event
	dials  jobLimiter // to suspects

	meeting sync.Mutex // held during meet

	mu      sync.Mutex // guards what follows
	status  map[string]serf.MemberStatus
	samples map[string]Sample
	tags    map[string]string // our own, addrTag not included
	addr    string            // what we advertise
}

func newGossip(m *Mesh) *gossip {
	return &gossip{m: m, events: make(chan serf.Event, eventQueue), status: map[string]serf.MemberStatus{}, samples: map[string]Sample{}}
}

// start creates serf. It contacts no other node: rejoin does that.
func (g *gossip) start(t *transport, tags map[string]string, addr string) error {
	if err := checkTags(tags); err != nil {
		return err
	}
	keys := append([][]byte{g.m.cfg.GossipKey}, g.m.cfg.OldGossipKeys...)
	var err error
	if g.ring, err = newKeyring(keys); err != nil {
		return err
	}
	if err := g.guard.setKeys(keys); err != nil {
		return err
	}
	g.tags, g.addr = tags, addr
	conf := g.serfConfig(t)
	if g.serf, err = serf.Create(conf); err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	// Serf would change its keys at the request of any member. So the keys are hidden from serf, and only memberlist
	// keeps them. This is safe here, because no packet is read yet.
	keyless := *conf.MemberlistConfig
	keyless.Keyring, keyless.SecretKey, conf.MemberlistConfig = nil, nil, &keyless
	return nil
}

func (g *gossip) serfConfig(t *transport) *serf.Config {
	conf := serf.DefaultConfig()
	conf.NodeName = g.m.id.ID
	conf.ValidateNodeNames = true
	conf.Tags = g.wireTags()
	conf.EventCh = g.events
	conf.Logger = log.New(&logBridge{log: g.m.log}, "", 0)
	conf.DisableCoordinates = true
	conf.EnableNameConflictResolution = false // conflicts are found by address, and the fake addresses never differ
	conf.ReconnectInterval = forgetNever      // rejoin does it
	conf.ReconnectTimeout = forgetNever       // Forget does it
	conf.TombstoneTimeout = 24 * time.Hour
	conf.QueryResponseSizeLimit = 1 // no query responses: serf would reveal all its keys to a node that has one
	conf.BroadcastTimeout = leaveBroadcast
	// Before serf v0.10 prunes a live member, it sleeps for the sum of these two, with all members locked. So the sum
	// is zero.
	conf.LeavePropagateDelay = -leaveBroadcast
	conf.MemberlistConfig = g.memberlistConfig(t, conf.Logger)
	return conf
}

func (g *gossip) memberlistConfig(t *transport, l *log.Logger) *memberlist.Config {
	conf := memberlist.DefaultLANConfig()
	conf.Transport = t
	conf.Logger = l
	conf.Keyring = g.ring
	conf.RequireNodeNames = false // memberlist passes names wherever our transport needs them
	conf.UDPBufferSize = gossipPacket
	conf.EnableCompression = false // allocates 64 KB per packet and saves few bytes; the guard refuses it
	conf.BindPort, conf.AdvertisePort = fakePort, fakePort
	conf.ProbeInterval, conf.ProbeTimeout = probeInterval, gossipProbe
	conf.SuspicionMult, conf.SuspicionMaxTimeoutMult = suspicionMult, suspicionMax
	conf.GossipNodes = gossipFanout
	conf.PushPullInterval = pushPull
	conf.TCPTimeout = gossipStream
	conf.Ping = pings{g.m}
	// memberlist calls this exactly when a direct probe had no answer. It reports that event in no other way.
	conf.DisableTcpPingsForNode = func(id string) bool { return !g.handleProbeTimeout(id) }
	return conf
}

// pings is notified of answered gossip probes.
type pings struct{ m *Mesh }

func (pings) AckPayload() []byte { return appendTimestamp(nil, time.Now()) }

func (p pings) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, clock []byte) {
	p.m.gossip.recordRTTSample(n.Name, newSample(time.Now(), rtt, clock))
	p.m.hear(p.m.table.get(n.Name), p.m.table.now())
}

// hear records that authenticated data came from the peer.
func (m *Mesh) hear(p *peer, now int64) {
	p.heard.Store(now)
}

func (g *gossip) missed(id string) {
	g.m.table.get(id).missed.Store(g.m.table.now())
}

// run handles serf's events until ctx ends. It must not block, or serf would block too.
func (g *gossip) run(ctx context.Context) {
	for {
		select {
		case e := <-g.events:
			if me, ok := e.(serf.MemberEvent); ok {
				for _, member := range me.Members {
					g.take(me.EventType(), member)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

func (g *gossip) take(kind serf.EventType, member serf.Member) {
	g.mu.Lock()
	if kind == serf.EventMemberReap {
		delete(g.status, member.Name)
	} else {
		g.status[member.Name] = member.Status
	}
	if kind == serf.EventMemberReap || member.Status != serf.StatusAlive {
		delete(g.samples, member.Name)
	}
	g.mu.Unlock()
	if member.Name == g.m.id.ID {
		return
	}
	switch kind {
	case serf.EventMemberFailed:
		g.m.dropFailed(member.Name)
		g.m.rejoin.lost(member.Name)
	case serf.EventMemberJoin, serf.EventMemberUpdate:
		if moved := g.m.table.advertise(member.Name, member.Tags[addrTag]); moved {
			g.m.dropMoved(member.Name)
		}
	}
}

// alive reports whether gossip considers the node alive (or suspect).
func (g *gossip) alive(id string) bool { return g.is(id, serf.StatusAlive) }

func (g *gossip) is(id string, s serf.MemberStatus) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	got, ok := g.status[id]
	return ok && got == s
}

// living returns the ids of the nodes that are alive, this one included. Unlike alive, it does not lag behind serf.
func (g *gossip) living() map[string]bool {
	ids := map[string]bool{}
	for _, n := range g.serf.Memberlist().Members() {
		ids[n.Name] = true
	}
	return ids
}

// gone reports whether the node left on purpose.
func (g *gossip) gone(id string) bool {
	return g.is(id, serf.StatusLeft) || g.is(id, serf.StatusLeaving)
}

// meet exchanges the full gossip state with the node.
func (g *gossip) meet(id string) error {
	g.meeting.Lock()
	defer g.meeting.Unlock()
	_, err := g.serf.Join([]string{fakeName(id)}, true)
	return err
}

func checkTags(tags map[string]string) error {
	for k := range tags {
		if strings.HasPrefix(k, ownTags) {
			return fmt.Errorf("cannot publish the node tag %q to the other nodes: tag names that begin with %q are reserved", k, ownTags)
		}
	}
	return nil
}

// wireTags returns the tags to gossip: the caller's tags and this node's address.
func (g *gossip) wireTags() map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[string]string{addrTag: g.addr}
	for k, v := range g.tags {
		out[k] = v
	}
	return out
}

func (g *gossip) setTags(tags map[string]string) error {
	if err := checkTags(tags); err != nil {
		return err
	}
	g.mu.Lock()
	g.tags = tags
	g.mu.Unlock()
	if err := g.serf.SetTags(g.wireTags()); err != nil {
		return fmt.Errorf("set tags: %w", err)
	}
	return nil
}

// setAddr announces this node's new address.
func (g *gossip) setAddr(addr string) error {
	g.mu.Lock()
	g.addr = addr
	g.mu.Unlock()
	return g.serf.SetTags(g.wireTags())
}

func (g *gossip) address() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.addr
}

// Members returns every node that gossip knows, this one included, sorted by id.
func (m *Mesh) Members() []Member {
	var out []Member
	for _, s := range m.gossip.serf.Members() {
		out = append(out, m.member(s))
	}
	sort.Slice(out, func(i, j int) bool { return out[i].ID < out[j].ID })
	return out
}

func (m *Mesh) member(s serf.Member) Member {
	tags := make(map[string]string, len(s.Tags))
	for k, v := range s.Tags {
		if !strings.HasPrefix(k, ownTags) {
			tags[k] = v
		}
	}
	out := Member{ID: s.Name, Name: tags[nameTag], Addr: s.Tags[addrTag], Status: status(s.Status), Tags: tags}
	if p := m.table.lookup(s.Name); p != nil && out.Status == StatusAlive && s.Name != m.id.ID && p.isSuspect() {
		out.Status = StatusSuspect
	}
	if a := m.table.active(s.Name); a.IsValid() {
		out.Addr = a.String()
	}
	return out
}

// Status returns one node's status, or "" if gossip does not know the node. It is much cheaper than Members.
func (m *Mesh) Status(id string) Status {
	m.gossip.mu.Lock()
	s, known := m.gossip.status[id]
	m.gossip.mu.Unlock()
	switch {
	case !known:
		return ""
	case s != serf.StatusAlive || id == m.id.ID:
		return status(s)
	}
	if p := m.table.lookup(id); p != nil && p.isSuspect() {
		return StatusSuspect
	}
	return StatusAlive
}

func status(s serf.MemberStatus) Status {
	switch s {
	case serf.StatusAlive:
		return StatusAlive
	case serf.StatusLeaving, serf.StatusLeft:
		return StatusLeft
	}
	return StatusFailed
}

// SetTags replaces this node's tags, which all nodes see in Members. Together the tags must stay well under 512 bytes.
// SetTags takes up to 2 s.
func (m *Mesh) SetTags(tags map[string]string) error { return m.gossip.setTags(tags) }

// Forget drops all memory of a node that was removed: its addresses, its
// connections, and gossip's entry.
func (m *Mesh) Forget(id string) error {
	if id == m.id.ID {
		return fmt.Errorf("forget: %w", ErrSelf)
	}
	m.drop(connUnauthorized, "removed", func(l *link) bool { return l.id == id })
	m.table.forget(id)
	err := m.gossip.serf.RemoveFailedNodePrune(id)
	if err != nil && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("forget %q: %w", id, err)
	}
	return nil
}
