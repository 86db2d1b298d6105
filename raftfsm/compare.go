package raftfsm

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// Raft servers compare their States every few thousand entries, and when State has not changed for a while. Each server
// asks the leader for its digest. If the two differ, both ask all voters. A server whose State differs from the
// majority's stops applying. The digest of each compared State is computed only once.

const (
	compareLook  = 10 * time.Second // between checks whether State is unchanged
	compareAgain = time.Second      // before an unanswered request is retried
	compareTime  = 5 * time.Second  // timeout for all answers
	maxSums      = 4                // digests that are cached
)

// sums caches the digests of recently compared States.
type sums struct {
	mu  sync.Mutex // held while a digest is computed, so that concurrent callers share the work
	of  []*state.State
	sum [][sha256.Size]byte
}

func (d *sums) digest(s *state.State) [sha256.Size]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, of := range d.of {
		if of == s {
			return d.sum[i]
		}
	}
	if len(d.of) == maxSums {
		d.of, d.sum = d.of[1:], d.sum[1:]
	}
	d.of, d.sum = append(d.of, s), append(d.sum, codec.Digest(s))
	return d.sum[len(d.sum)-1]
}

// comparison compares this server's State with those of the other servers.
type comparison struct {
	n       *Node
	sums    sums
	doubted chan *state.State // capacity 1: another server has a different digest for this State
}

func newComparison(n *Node) *comparison {
	return &comparison{n: n, doubted: make(chan *state.State, 1)}
}

// run compares until the node closes, or has stopped applying.
func (c *comparison) run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c.n.loops.Go(func() {
		select {
		case <-c.n.closing:
		case <-c.n.machine.stop:
		}
		cancel()
	})
	look := time.NewTicker(compareLook)
	defer look.Stop()
	var compared, rests uint64 // indexes of the State last compared and of the State last seen
	var since time.Time        // when rests was first seen
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-c.doubted:
			if err := c.arbitrate(ctx, s); err != nil {
				c.diverge(err)
			}
			continue
		case <-c.n.machine.newCompareAt:
		case <-look.C:
		case <-again:
		}
		again = nil
		s := c.n.machine.fromLog.Load().state
		if s.Index != rests {
			rests, since = s.Index, time.Now()
		}
		if time.Since(since) < checkQuiet || s.Index == compared {
			s = c.n.machine.compareAt.Load()
		}
		if s == nil || s.Index <= compared {
			continue
		}
		if c.compare(ctx, s) {
			compared = s.Index
		} else {
			again = time.After(compareAgain)
		}
	}
}

// compare reports whether s was compared with the leader's State or need not be.
func (c *comparison) compare(ctx context.Context, s *state.State) bool {
	r, _ := c.n.roles.look()
	switch {
	case r.Leading || !c.n.isServer() || c.n.follow.wasRemoved():
		return true
	case r.Leader == "":
		return false
	}
	sum, err := c.askSum(ctx, r.Leader, s)
	if err != nil {
		c.n.log.Debug("could not compare this node's cluster state with the raft leader's", "with", r.Leader, "at", s.Index, "reason", err)
		return false
	}
	if sum == c.sums.digest(s) {
		return true
	}
	if err := c.arbitrate(ctx, s); err != nil {
		c.diverge(err)
	}
	return true
}

// arbitrate asks all voters for their digest of the State with the index of s. It returns a *DivergedError when a
// majority agrees on a digest other than that of s.
func (c *comparison) arbitrate(ctx context.Context, s *state.State) error {
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	type answer struct {
		id  string
		sum [sha256.Size]byte
		err error
	}
	own := c.sums.digest(s)
	answers := make(chan answer)
	voters := 0
	for _, v := range c.n.Servers() {
		if !v.Voter {
			continue
		}
		voters++
		go func() {
			a := answer{id: v.ID, sum: own}
			if v.ID != c.n.cfg.ID {
				a.sum, a.err = c.askSum(ctx, v.ID, s)
			}
			answers <- a
		}()
	}
	count, has := map[[sha256.Size]byte]int{}, map[[sha256.Size]byte]string{}
	for range voters {
		if a := <-answers; a.err == nil {
			count[a.sum]++
			has[a.sum] = a.id
		}
	}
	for sum, votes := range count {
		if sum != own && votes > voters/2 {
			return &DivergedError{Index: s.Index, Server: has[sum]}
		}
	}
	c.n.log.Error("raft servers disagree about the cluster state", "log_entry", s.Index, "voters", voters, "voters_agreeing_with_this_server", count[own])
	return nil
}

// diverge stops applying. Only State is wrong, so a raft server keeps storing its log and voting. The divergence is
// recorded on disk, because the checkpoint may be wrong too.
func (c *comparison) diverge(err error) {
	if c.n.isServer() {
		if werr := markDiverged(c.n.cfg.Dir, err); werr != nil {
			c.n.log.Error("could not record that this node's cluster state has diverged: after a restart, the node would continue from the wrong state", "error", werr)
		}
	}
	c.n.machine.fail(err)
}

// askSum asks a server for its digest of the State with the index of s.
func (c *comparison) askSum(ctx context.Context, id string, s *state.State) (sum [sha256.Size]byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	conn, err := c.n.cfg.DialFeed(ctx, id)
	if err != nil {
		return sum, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	own := c.sums.digest(s)
	if _, err := conn.Write(hello{id: c.n.cfg.ID, epoch: s.Cluster.Epoch, index: s.Index, compare: true, digest: own}.encode()); err != nil {
		return sum, err
	}
	k, body, err := readFrame(bufio.NewReaderSize(conn, 4<<10), nil)
	switch {
	case err != nil:
		return sum, err
	case k == frameRefusal:
		r, err := decodeRefusal(body)
		return sum, errors.Join(err, r)
	case k != frameCheck:
		return sum, fmt.Errorf("expected a digest of the cluster state, but received a frame of kind %d", k)
	}
	got, err := decodeCheck(body)
	if err == nil && got.index != s.Index {
		err = fmt.Errorf("received the digest of the cluster state at log index %d instead of %d", got.index, s.Index)
	}
	return got.digest, err
}

// answerSum answers askSum. A server that learns of a differing digest asks all voters which State the majority has.
func (c *comparison) answerSum(f *feed) error {
	s := c.comparable(f.to)
	switch {
	case c.n.Err() != nil:
		return f.refuse(reasonUnable)
	case !c.n.isServer() || c.n.follow.wasRemoved():
		return f.refuse(reasonNoServer)
	case s == nil:
		return f.refuse(reasonBehind)
	}
	own := c.sums.digest(s)
	if !bytes.Equal(own[:], f.to.digest[:]) {
		select {
		case c.doubted <- s:
		default: // a check is already pending
		}
	}
	if err := f.check(s); err != nil {
		return err
	}
	return f.w.Flush()
}

// comparable returns the State with the index of h, if this server still has it.
func (c *comparison) comparable(h hello) *state.State {
	for _, s := range []*state.State{c.n.machine.fromLog.Load().state, c.n.machine.compareAt.Load(), c.n.machine.comparedBefore.Load()} {
		if s != nil && s.Index == h.index && s.Cluster.Epoch == h.epoch {
			return s
		}
	}
	return nil
}
