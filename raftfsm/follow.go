package raftfsm

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Limits and timeouts of the follower side of a feed.
const (
	feedSilence  = 25 * time.Second       // a server that is silent for this long counts as dead
	doubtSilence = 750 * time.Millisecond // the same, after a ping
	doubtMost    = 5 * time.Second        // the same, if its last answer was slow
	dialFeed     = 3 * time.Second        // timeout for connecting, and for the first frame
	firstRound   = 500 * time.Millisecond // delay before an empty node follows: it may become a raft server at once
	shortPause   = 100 * time.Millisecond // between rounds, doubled up to longPause
	longPause    = 4 * time.Second
	askPause     = time.Second            // at most, between two nodes of one round
	seatEvery    = 250 * time.Millisecond // how often a new raft server checks whether it can stop following
	leaderless   = 3 * time.Second        // a raft server without a leader for this long asks whether it was removed
	firstContact = time.Second            // the same, after a start: a leader contacts its servers much sooner
	askedAtMost  = 24                     // nodes per round
	maxUnstored  = 64 << 20               // bytes of entries since the last checkpoint
)

// DivergedError means that this node's State differs from that of the raft servers at the same index. The node keeps
// its State, keeps its services running, and applies no more entries. A follower's stored State is set aside, so that a
// restart fetches it again. A raft server keeps storing the log and voting until ResetLog.
type DivergedError struct {
	Index   uint64
	Server  string // a server that has the majority's State
	Earlier bool   `json:"-"` // the divergence was found before this process started
}

func (e *DivergedError) Error() string {
	if e.Earlier {
		return fmt.Sprintf("this node's cluster state differed from that of server %.8s at log entry %d: this node fetches the state again when there is a leader", e.Server, e.Index)
	}
	return fmt.Sprintf("this node's cluster state differs from that of server %.8s at log entry %d: restart this agent, and report this as a bug", e.Server, e.Index)
}

// following gets State from the feed of a raft server. It is idle while this node is a raft server itself.
type following struct {
	n     *Node
	began time.Time
	store *followed     // used only by run's goroutine
	lost  string        // used only by run's goroutine: the server that failed last
	doubt chan struct{} // capacity 1: the followed server may be dead

	mu         sync.Mutex // guards what follows
	lastStatus feedStatus // from the last server that answered
	from       string     // the followed server; "" = none
	outside    time.Time  // when a server confirmed that this node is not a raft server; zero = never
	outSet     atomic.Bool
}

func newFollowing(n *Node) *following {
	return &following{n: n, began: time.Now(), store: newFollowed(n.cfg.Dir, n.log), doubt: make(chan struct{}, 1)}
}

// wasRemoved reports whether this node was told that it is not a raft server, and has heard no leader since.
func (f *following) wasRemoved() bool {
	if !f.outSet.Load() {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.n.lastLeaderContact().After(f.outside) {
		f.outside = time.Time{}
		f.outSet.Store(false)
		return false
	}
	return true
}

func (f *following) lastTold() feedStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastStatus
}

// Following returns the raft server whose feed this node follows; "" on a raft server, and while there is none.
func (n *Node) Following() string {
	n.follow.mu.Lock()
	defer n.follow.mu.Unlock()
	return n.follow.from
}

// suspect records that the leader did not answer. The feed may be dead, and the leader that it named out of date.
func (f *following) suspect() {
	wait.Wake(f.doubt)
}

// isServer reports whether this node is in its own copy of raft's configuration.
func (n *Node) isServer() bool {
	return slices.ContainsFunc(n.configuration(), func(s raft.Server) bool { return string(s.ID) == n.cfg.ID })
}

// follows reports whether State must come from a feed. That is true for a node that is not a raft server, and for a new
// server until raft has caught up. It is also true for a server that has long heard no leader: it may have been removed
// without knowing.
func (n *Node) follows() bool {
	if n.Err() != nil && n.isServer() {
		return false
	}
	if !n.isServer() || n.follow.wasRemoved() {
		return true
	}
	if r, _ := n.roles.look(); r.Leading {
		return false
	}
	heard := n.lastLeaderContact()
	if heard.IsZero() {
		heard = n.follow.began.Add(firstContact - leaderless)
	}
	line, state := n.machine.fromLog.Load().state, n.State()
	behind := line.Cluster.Epoch < state.Cluster.Epoch || line.Index+caughtUpWithin < state.Index
	return behind || time.Since(heard) > leaderless+n.Slack()
}

// run follows a feed whenever this node is not a raft server, until the node closes.
func (f *following) run() {
	defer f.store.close()
	if f.n.State().Index == 0 && !f.sleep(firstRound) {
		return
	}
	pauses := wait.Backoff{First: shortPause, Most: longPause}
	for {
		if !f.n.follows() {
			if !f.awaitRemoved() {
				return
			}
			pauses.Reset()
		}
		if f.round() {
			pauses.Reset()
		} else {
			f.n.roles.hear("") // the leader that the last server named may be gone with it
		}
		if !f.sleep(pauses.Next()) {
			return
		}
	}
}

// sleep waits for d. It returns false if the node closes first.
func (f *following) sleep(d time.Duration) bool {
	wait.For(context.Background(), d, f.n.closing)
	return !isClosed(f.n.closing)
}

// rest drops the follower's state on a raft server: the leader named by the feed, and the files once raft's log has caught up.
func (f *following) rest() {
	f.n.roles.hear("")
	if f.store.any() && !f.n.State().Newer(f.n.machine.fromLog.Load().state) {
		f.store.drop()
	}
}

// awaitRemoved returns true when this node must follow, false when it closes.
func (f *following) awaitRemoved() bool {
	config, stop := f.n.machine.config.watch()
	defer stop()
	look := time.NewTicker(time.Second)
	defer look.Stop()
	for !f.n.follows() {
		f.rest()
		select {
		case <-config:
		case <-look.C:
		case <-f.n.closing:
			return false
		}
	}
	return true
}

// round asks one node after another for a feed, and follows the first feed that it gets to its end. It reports whether
// there was a feed.
func (f *following) round() bool {
	r := asking{f: f, asked: map[string]bool{f.n.cfg.ID: true}, servers: f.lastTold().Servers}
	pauses := wait.Backoff{First: shortPause, Most: askPause}
	for range askedAtMost {
		id := r.next()
		if id == "" || isClosed(f.n.closing) {
			break
		}
		if r.failed > 1 { // more than one server is in trouble, and each further node costs a handshake
			f.n.roles.hear("")
			if !f.sleep(pauses.Next()) || !f.n.follows() {
				return false
			}
		}
		if r.ask(id, false) {
			return true
		}
	}
	for _, id := range r.full { // all servers are full: insist
		if r.ask(id, true) {
			return true
		}
	}
	return false
}

// asking is the state of one round.
type asking struct {
	f       *following
	asked   map[string]bool
	servers []toldServer // known or supposed raft servers
	found   bool         // a raft server answered
	failed  int          // nodes that did not answer, or have no leader
	full    []string     // servers that are full
}

// next returns the raft servers in this node's rendezvous order; the one that just failed comes last. A node that knows
// no reachable raft server asks any member for the list.
func (a *asking) next() string {
	var servers, others []string
	for _, s := range a.servers {
		if !a.asked[s.ID] {
			servers = append(servers, s.ID)
		}
	}
	if len(servers) > 0 {
		servers = byRendezvous(a.f.n.cfg.ID, servers)
		if servers[0] == a.f.lost && len(servers) > 1 {
			return servers[1]
		}
		return servers[0]
	}
	if a.found {
		return ""
	}
	if a.f.n.cfg.Members != nil {
		others = a.f.n.cfg.Members()
	}
	for id, node := range a.f.n.State().Nodes.All() {
		if !node.Down && !node.Left {
			others = append(others, id)
		}
	}
	others = slices.DeleteFunc(others, func(id string) bool { return a.asked[id] })
	if len(others) == 0 {
		return ""
	}
	return others[rand.IntN(len(others))]
}

// ask requests a feed from a server and follows it to its end. It reports whether there was a feed.
func (a *asking) ask(id string, insist bool) bool {
	a.asked[id] = true
	carried, err := a.f.followServer(id, insist)
	r := refusal{}
	if !errors.As(err, &r) {
		a.f.lost = id
		a.failed++
		return carried
	}
	if r.Reason == reasonOutOfTouch {
		a.failed++
	}
	a.found = a.found || r.Reason != reasonNoServer
	if r.Reason == reasonFull {
		a.full = append(a.full, id)
	}
	for _, s := range r.Servers {
		if !slices.Contains(a.servers, s) {
			a.servers = append(a.servers, s)
		}
	}
	return carried
}

// byRendezvous sorts servers by a rendezvous hash with the follower's id. So followers spread evenly, and the loss of a
// server moves only its own followers.
func byRendezvous(follower string, servers []string) []string {
	weight := func(id string) uint64 {
		h := fnv.New64a()
		_, _ = io.WriteString(h, id+"\x00"+follower)
		x := h.Sum64() // FNV's high bits hardly depend on the last bytes: mix them
		x ^= x >> 33
		x *= 0xff51afd7ed558ccd
		x ^= x >> 33
		x *= 0xc4ceb9fe1a85ec53
		return x ^ x>>33
	}
	servers = slices.Clone(servers)
	slices.SortFunc(servers, func(a, b string) int {
		return cmp.Or(cmp.Compare(weight(b), weight(a)), cmp.Compare(a, b))
	})
	return servers
}

// followServer follows one server until its feed ends. It reports whether there was a feed.
func (f *following) followServer(id string, insist bool) (carried bool, err error) {
	began := time.Now()
	c, err := f.dial(id)
	if err != nil {
		f.n.log.Debug("cannot connect to a raft server to receive the raft log", "of", id, "reason", err)
		return false, err
	}
	defer c.Close()
	in := progressReader{c, func() { _ = c.SetReadDeadline(time.Now().Add(feedSilence)) }}
	s := &session{f: f, id: id, slack: f.n.Slack(id), conn: c, r: bufio.NewReaderSize(in, 64<<10), first: true}
	s.asked.Store(&began)
	st := f.n.State()
	err = s.run(hello{id: f.n.cfg.ID, epoch: st.Cluster.Epoch, index: st.Index, insist: insist})
	f.mu.Lock()
	f.from = ""
	leads := f.lastStatus.Leader == id
	f.mu.Unlock()
	if leads {
		f.n.roles.hear("") // it was the leader's feed
	}
	f.n.log.Debug("the stream of the raft log from a raft server ended", "of", id, "carried", !s.first, "reason", err)
	return !s.first, err
}

func (f *following) dial(id string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialFeed+f.n.Slack(id))
	defer cancel()
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-f.n.closing:
			cancel()
		case <-done:
		}
	}()
	return f.n.cfg.DialFeed(ctx, id)
}

// session is a feed that this node follows.
type session struct {
	f     *following
	id    string        // of the server
	slack time.Duration // when the feed began
	conn  net.Conn
	r     *bufio.Reader
	buf   []byte
	first bool // no frame has arrived yet

	asked atomic.Pointer[time.Time] // since when the hello or a ping awaits its answer
	took  atomic.Int64              // how long the last answer took
}

func (s *session) run(h hello) error {
	_ = s.conn.SetDeadline(time.Now().Add(dialFeed + s.slack))
	if _, err := s.conn.Write(h.encode()); err != nil {
		return err
	}
	_ = s.conn.SetWriteDeadline(time.Time{})
	done, ended := make(chan struct{}), make(chan struct{})
	go func() { defer close(ended); s.watch(done) }()
	err := s.read()
	s.f.store.sync()
	close(done)
	<-ended
	return err
}

// read takes frames until the feed ends.
func (s *session) read() error {
	for {
		k, body, err := readFrame(s.r, s.buf)
		if err != nil {
			return err
		}
		s.buf = body[:0]
		if asked := s.asked.Swap(nil); asked != nil {
			s.took.Store(int64(time.Since(*asked)))
		}
		_ = s.conn.SetReadDeadline(time.Now().Add(feedSilence))
		if err := s.frame(k, body); err != nil {
			return err
		}
		if s.r.Buffered() == 0 {
			s.f.store.sync()
		}
	}
}

// watch closes the connection when this node closes or becomes a raft server. It pings the server after a call of
// suspect.
func (s *session) watch(done <-chan struct{}) {
	n := s.f.n
	config, stop := n.machine.config.watch()
	defer stop()
	for {
		var look <-chan time.Time
		if n.isServer() {
			if !n.follows() {
				_ = s.conn.Close()
				return
			}
			look = time.After(seatEvery)
			if n.follow.wasRemoved() {
				look = time.After(8 * seatEvery) // the local raft configuration is stale, and may stay so
			}
		}
		select {
		case <-done:
			return
		case <-n.closing:
			_ = s.conn.Close()
			return
		case <-config:
		case <-look:
		case <-s.f.doubt:
			s.ping()
		}
	}
}

// ping ends the feed unless the server answers. A slow server gets more time: if its followers left, they would overload the next.
func (s *session) ping() {
	now := time.Now()
	if !s.asked.CompareAndSwap(nil, &now) {
		return // an answer is outstanding, and its deadline stands
	}
	by := now.Add(min(doubtSilence+3*time.Duration(s.took.Load()), doubtMost) + s.slack)
	_ = s.conn.SetWriteDeadline(by)
	_ = s.conn.SetReadDeadline(by)
	if _, err := s.conn.Write([]byte{pingByte}); err != nil {
		_ = s.conn.Close()
	}
}

var errFirstFrame = errors.New("the raft log stream does not begin with a status frame")

func (s *session) frame(k frameKind, body []byte) error {
	if s.first && k != frameStatus && k != frameRefusal {
		return fmt.Errorf("%w but with a frame of kind %d", errFirstFrame, k)
	}
	switch k {
	case frameStatus:
		return s.status(body)
	case frameRefusal:
		return s.refused(body)
	}
	if s.f.n.Err() != nil {
		return nil // this node has stopped applying, and needs only the leader's name
	}
	switch k {
	case frameEntry:
		return s.entry(body)
	case frameChunk:
		return s.checkpoint(body)
	case frameCheck:
		return s.check(body)
	}
	return nil
}

func (s *session) status(body []byte) error {
	st, err := decodeStatus(body)
	if err != nil {
		return err
	}
	f := s.f
	f.mu.Lock()
	f.lastStatus, f.from = st, s.id
	if s.first {
		f.outside = time.Now() // the server would have refused a raft server
		f.outSet.Store(true)
	}
	f.mu.Unlock()
	f.n.roles.hear(st.Leader)
	if s.first {
		s.first = false
		f.n.log.Info("following", "detail", "this node now receives changes to the cluster state from a raft server", "server", s.id, "from", f.n.State().Index)
	}
	return nil
}

func (s *session) refused(body []byte) error {
	r, err := decodeRefusal(body)
	if err != nil {
		return err
	}
	f := s.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(r.Servers) > 0 && r.Reason != reasonNoServer { // only a raft server's list is reliable
		f.lastStatus.Servers = r.Servers
	}
	return r
}

func (s *session) entry(body []byte) error {
	e, err := decodeFeedEntry(body)
	if err != nil {
		return err
	}
	m := s.f.n.machine
	if err := m.follow(e.prev, e.index, e.entry); err != nil {
		if m.err() != nil {
			return nil // this binary is too old
		}
		return err
	}
	s.f.store.add(e, m.state.Load())
	if s.f.store.tooLong(m.every) {
		s.f.store.save(m.state.Load())
	}
	return nil
}

// checkpoint reads a checkpoint, whose first piece has arrived, to its end.
func (s *session) checkpoint(first []byte) error {
	m := s.f.n.machine
	pieces := &pieces{s: s, rest: first}
	st, err := codec.ReadState(pieces)
	if must := (*codec.MustUpgradeError)(nil); errors.As(err, &must) {
		m.fail(must)
	}
	if err != nil {
		return err
	}
	if have := m.state.Load(); have.Cluster.ID != "" && have.Cluster.ID != st.Cluster.ID {
		return fmt.Errorf("server %s sends the state of cluster %q, but this node belongs to cluster %q", s.id, st.Cluster.ID, have.Cluster.ID)
	}
	m.publish(st)
	s.f.n.epoch.hear(st.Cluster.Epoch)
	s.f.store.save(m.state.Load())
	return nil
}

// maxCheckpoint bounds a checkpoint that is received, in bytes.
const maxCheckpoint = 4 << 30

// pieces reads the frames of a checkpoint as one stream.
type pieces struct {
	s    *session
	rest []byte
	size int64
	end  bool
}

// Read returns data as they arrive.
func (p *pieces) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		if p.end {
			return 0, io.EOF
		}
		k, body, err := readFrame(p.s.r, p.s.buf)
		if err != nil {
			return 0, codec.NoEOF(err)
		}
		p.s.buf = body[:0]
		_ = p.s.conn.SetReadDeadline(time.Now().Add(feedSilence))
		switch k {
		case frameChunk:
			p.rest = body
		case frameEnd:
			p.end = true
		default:
			return 0, fmt.Errorf("received an unexpected frame of kind %d within a checkpoint", k)
		}
		if p.size += int64(len(body)); p.size > maxCheckpoint {
			return 0, fmt.Errorf("the checkpoint of the cluster state is larger than %d bytes", int64(maxCheckpoint))
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// check compares this node's State with the server's. It also writes a checkpoint if there are many entries since the
// last.
func (s *session) check(body []byte) error {
	c, err := decodeCheck(body)
	if err != nil {
		return err
	}
	m := s.f.n.machine
	st := m.state.Load()
	if st.Index != c.index {
		return nil // raft's own log has advanced State meanwhile
	}
	var sum [32]byte
	if s.f.store.worthSaving(m.every) {
		sum = s.f.store.save(st)
	} else {
		sum = codec.Digest(st)
	}
	if sum == c.digest {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), compareTime)
	defer cancel()
	if err := s.f.n.compare.arbitrate(ctx, st); err != nil {
		s.f.n.compare.diverge(err)
		s.f.store.setAside()
		return nil
	}
	return fmt.Errorf("server %s has a different cluster state at log entry %d", s.id, c.index)
}

// tooLong reports whether a restart would have too many entries to replay. worthSaving reports whether enough entries
// have accumulated to save a checkpoint when State is encoded anyway.
func (f *followed) tooLong(every uint64) bool { return f.count > 2*every || f.bytes > maxUnstored }

func (f *followed) worthSaving(every uint64) bool { return f.count > every/2 || f.file == nil }

// loadFollowed restores the State that this node stored as a follower, unless raft's State is newer.
func (n *Node) loadFollowed() error {
	s, err := n.follow.store.load(func(s *state.State, e feedEntry) (*state.State, error) {
		next, _, err := n.machine.next(s, e.index, e.entry)
		return next, err
	})
	if s != nil {
		n.machine.publish(s)
	}
	return err
}
