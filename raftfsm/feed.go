package raftfsm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Limits and timeouts of the server side of a feed.
const (
	maxFollowers = 64  // per server, while another server has room
	mostInsist   = 256 // per server, when all are full; nine servers then cover all nodes

	keepAlive    = 10 * time.Second // a status is sent after this much silence
	checkQuiet   = time.Minute      // digests are compared this long after the last entry
	helloTime    = 5 * time.Second  // timeout for a follower's hello
	outOfTouch   = 5 * time.Second  // a server without a leader for this long drops its followers
	maxUnhello   = 64               // connections that have not sent their hello yet
	chunkBytes   = 32 << 10
	feedBufBytes = 64 << 10
)

// feeds are the followers of this server.
type feeds struct {
	n    *Node
	mu   sync.Mutex
	open map[string]*feed // by the follower's id
	all  chan struct{}    // semaphore: one slot per connection
	wg   sync.WaitGroup
}

func newFeeds(n *Node) *feeds {
	return &feeds{n: n, open: map[string]*feed{}, all: make(chan struct{}, mostInsist+maxUnhello)}
}

// enter adds a follower, and reports whether there was room. It ends an older feed of the same follower, which must be
// broken.
func (fs *feeds) enter(f *feed) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	old, again := fs.open[f.to.id]
	room := maxFollowers
	if f.to.insist {
		room = mostInsist
	}
	if !again && len(fs.open) >= room {
		return false
	}
	if again {
		old.end()
	}
	fs.open[f.to.id] = f
	return true
}

func (fs *feeds) leave(f *feed) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.open[f.to.id] == f {
		delete(fs.open, f.to.id)
	}
}

func (fs *feeds) count() int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return len(fs.open)
}

// serve accepts followers until the node closes.
func (fs *feeds) serve() {
	ctx, cancel := context.WithCancel(context.Background())
	fs.wg.Go(func() {
		<-fs.n.closing
		cancel()
		_ = fs.n.cfg.Feed.Close()
	})
	defer fs.wg.Wait()
	for {
		c, err := fs.n.cfg.Feed.Accept()
		if err != nil {
			return
		}
		select {
		case fs.all <- struct{}{}:
		default:
			_ = c.Close()
			continue
		}
		fs.wg.Go(func() {
			defer func() { <-fs.all }()
			defer c.Close()
			if err := fs.serveOne(ctx, c); err != nil {
				fs.n.log.Debug("the stream of the raft log to a follower node ended", "reason", err)
			}
		})
	}
}

func (fs *feeds) serveOne(ctx context.Context, c net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_ = c.SetReadDeadline(time.Now().Add(helloTime))
	to, err := readHello(c)
	if err != nil {
		return err
	}
	if p, ok := c.(interface{ PeerID() string }); ok && p.PeerID() != to.id {
		return fmt.Errorf("node %s claims to be node %s", p.PeerID(), to.id)
	}
	_ = c.SetReadDeadline(time.Time{})
	f := &feed{n: fs.n, to: to, at: to.index, checked: to.index, conn: c, ctx: ctx, end: cancel, pings: make(chan struct{}, 1)}
	f.w = bufio.NewWriterSize(f, feedBufBytes)
	if to.compare {
		return fs.n.compare.answerSum(f)
	}
	return f.serve()
}

// feed is one follower of this server. Nothing is queued for it: entries are read from the log at the follower's index.
// A follower that is behind the log's beginning gets a checkpoint.
type feed struct {
	n     *Node
	to    hello
	conn  net.Conn
	w     *bufio.Writer
	ctx   context.Context
	end   context.CancelFunc
	pings chan struct{} // capacity 1

	at      uint64    // index of the follower's State, once it has read all that was sent
	checked uint64    // index at which digests were last compared
	moved   time.Time // when something was sent last
}

// Write sends to the follower. A follower that accepts no data for Timing.RPC is dropped.
func (f *feed) Write(b []byte) (int, error) {
	timeout := f.n.cfg.Timing.RPC + f.n.Slack(f.to.id)
	return writeWithDeadlineRenewal(f.conn, b, func() { _ = f.conn.SetWriteDeadline(time.Now().Add(timeout)) })
}

func (f *feed) serve() error {
	if r := f.n.feeds.refuse(f.to); r != 0 {
		return f.refuse(r)
	}
	if !f.n.feeds.enter(f) {
		return f.refuse(reasonFull)
	}
	defer f.n.feeds.leave(f)
	f.n.log.Debug("a follower node connected to receive the raft log", "node", f.to.id, "at", f.at)
	done := make(chan struct{})
	go func() { defer close(done); f.readPings() }()
	err := f.run()
	f.end()
	<-done
	return err
}

// readPings ends the feed when the follower is gone.
func (f *feed) readPings() {
	defer f.end()
	var b [1]byte
	for {
		if _, err := f.conn.Read(b[:]); err != nil || b[0] != pingByte {
			return
		}
		wait.Wake(f.pings)
	}
}

func (f *feed) run() error {
	wake, stop := f.n.Watch()
	defer stop()
	config, stopConfig := f.n.machine.config.watch()
	defer stopConfig()
	alive := time.NewTicker(keepAlive)
	defer alive.Stop()
	lost, tell := time.Time{}, true
	for {
		r, changed := f.n.roles.look()
		if r.Leader != "" {
			lost = time.Time{}
		} else if lost.IsZero() {
			lost = time.Now()
		}
		if err := f.send(tell, lost); err != nil {
			return err
		}
		tell = true
		select {
		case <-wake:
			tell = false
		case <-changed:
		case <-config:
		case <-until(lost, outOfTouch+f.n.Slack()):
		case <-f.pings:
		case <-alive.C:
		case <-f.n.machine.stop:
			return f.refuse(reasonUnable)
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
}

// until returns a channel that fires d after the leader was lost, or nil if lost is zero.
func until(lost time.Time, d time.Duration) <-chan time.Time {
	if lost.IsZero() {
		return nil
	}
	return time.After(time.Until(lost.Add(d)) + time.Millisecond)
}

// refuse returns the reason to reject a new follower, or 0.
func (fs *feeds) refuse(to hello) reason {
	lost := time.Time{}
	if r, _ := fs.n.roles.look(); r.Leader == "" {
		lost = time.Unix(1, 0) // no new followers without a leader
	}
	if r := fs.refuseNow(to, lost); r != 0 {
		return r
	}
	s := fs.n.machine.fromLog.Load().state
	if s.Cluster.Epoch < to.epoch || s.Cluster.Epoch == to.epoch && s.Index < to.index {
		return reasonBehind
	}
	return 0
}

// refuseNow returns the reason to send a follower to another server, or 0. lost is when the leader was lost, or zero.
func (fs *feeds) refuseNow(to hello, lost time.Time) reason {
	in := func(id string) bool {
		return slices.ContainsFunc(fs.n.configuration(), func(s raft.Server) bool { return string(s.ID) == id })
	}
	switch {
	case isClosed(fs.n.closing) || fs.n.Err() != nil:
		return reasonUnable
	case !in(fs.n.cfg.ID) || fs.n.follow.wasRemoved():
		return reasonNoServer
	case !lost.IsZero() && time.Since(lost) >= outOfTouch+fs.n.Slack():
		return reasonOutOfTouch
	case in(to.id):
		return reasonServer
	}
	return 0
}

func (f *feed) refuse(r reason) error {
	told := f.n.feeds.status()
	b, err := codec.Replies.Marshal(refusal{Reason: r, Leader: told.Leader, Servers: told.Servers})
	if err == nil {
		err = writeFrame(f.w, frameRefusal, b)
	}
	if err == nil {
		err = f.w.Flush()
	}
	if err != nil {
		return err
	}
	return refusal{Reason: r}
}

// status returns what this node knows of the raft servers.
func (fs *feeds) status() feedStatus {
	st := feedStatus{Leader: fs.n.Leader()}
	for _, s := range fs.n.Servers() {
		st.Servers = append(st.Servers, toldServer{ID: s.ID, Voter: s.Voter})
	}
	return st
}

// send brings the follower up to date. If tell is set, it first sends the status.
func (f *feed) send(tell bool, lost time.Time) error {
	if tell {
		if r := f.n.feeds.refuseNow(f.to, lost); r != 0 {
			return f.refuse(r)
		}
		b, err := codec.Replies.Marshal(f.n.feeds.status())
		if err == nil {
			err = writeFrame(f.w, frameStatus, b)
		}
		if err != nil {
			return err
		}
	}
	if err := f.catchUp(); err != nil {
		return err
	}
	s := f.n.machine.fromLog.Load().state
	if tell && f.at == s.Index && f.checked != f.at && time.Since(f.moved) >= checkQuiet {
		if err := f.check(s); err != nil {
			return err
		}
	}
	return f.w.Flush()
}

// catchUp sends the entries that this server has applied and the follower has not.
func (f *feed) catchUp() error {
	for {
		l := f.n.machine.fromLog.Load()
		if l.state.Index <= f.at && f.to.epoch == l.state.Cluster.Epoch {
			return nil
		}
		f.moved = time.Now()
		err := errShort
		if f.at >= l.base && f.to.epoch == l.state.Cluster.Epoch {
			err = f.entries(l)
		}
		if errors.Is(err, errShort) {
			err = f.checkpoint(l.state)
		}
		if err != nil {
			return err
		}
	}
}

var errShort = errors.New("the raft log no longer contains the requested entries")

// entries sends entries from the log, but only those that this process applied after the last installed checkpoint.
// Older entries in the log may never have been committed, so the follower must have at least the State of that
// checkpoint.
func (f *feed) entries(l *logState) error {
	mark := f.n.machine.compareAt.Load()
	for i := max(f.at+1, l.from); i <= l.state.Index; i++ {
		if f.ctx.Err() != nil {
			return f.ctx.Err()
		}
		var e raft.Log
		err := f.n.stores.logs.GetLog(i, &e)
		switch {
		case errors.Is(err, raft.ErrLogNotFound):
			return errShort
		case err != nil:
			return fmt.Errorf("read entry %d for a follower: %w", i, err)
		case e.Type != raft.LogCommand || inOtherTerm(&e):
			continue
		}
		fe := feedEntry{f.at, i, e.Data}
		if err := writeFrame(f.w, frameEntry, fe.head(), fe.entry); err != nil {
			return err
		}
		f.at = i
		if mark != nil && mark.Index == i {
			if err := f.check(mark); err != nil {
				return err
			}
		}
	}
	return nil
}

// check sends the digest of s, which the follower compares with its own.
func (f *feed) check(s *state.State) error {
	f.checked = s.Index
	return writeFrame(f.w, frameCheck, check{s.Index, f.n.compare.sums.digest(s)}.encode())
}

func (f *feed) checkpoint(s *state.State) error {
	f.n.log.Info("sending a full checkpoint of the cluster state to a follower node", "node", f.to.id, "follower_at_entry", f.at, "checkpoint_at_entry", s.Index)
	w := bufio.NewWriterSize(chunks{f.w}, chunkBytes)
	err := codec.WriteState(w, s)
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = writeFrame(f.w, frameEnd)
	}
	f.at, f.checked, f.to.epoch = s.Index, s.Index, s.Cluster.Epoch
	return err
}

// chunks is a writer that splits its input into frames of at most maxChunkBytes.
type chunks struct{ w *bufio.Writer }

func (c chunks) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, maxChunkBytes) {
		if err := writeFrame(c.w, frameChunk, piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}
