package mesh

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// memberlist forgets dead nodes after a while and never calls them again. rejoin keeps trying every known node that
// gossip does not see. So any partition heals, and a node whose address changed is found again.
//
// One exchange of state finds all the nodes that the other side knows, and gossip passes them on. So tries begin one
// after the other, and the living nodes share the search.

const (
	retryFirst   = 500 * time.Millisecond
	retryMost    = 8 * time.Second
	retryLook    = 5 * time.Second // between rounds while no node is missing
	rejoinAtOnce = 8               // concurrent dials
	rejoinDial   = 4 * time.Second
	rejoinGap    = 50 * time.Millisecond // between the starts of two tries

	searchers   = 3  // a cluster of any size tries a missing node about as often as twice this many nodes would
	mostStretch = 32 // the largest factor by which that lengthens the pauses of one node
	fewNodes    = 8  // a cluster up to this size can afford a handshake with each join address

	exchangeRest = 2 // times as long as the exchange took
	followUps    = 4 // exchanges after one that brought news, at most
)

// backoff schedules retries after 0.5, 1, 2, 4, 8, 8, ... s, each with 20 % jitter.
type backoff struct {
	next time.Time
	wait time.Duration
	turn float64 // from 0.1 to 1: this node's place among all that search
}

func (b *backoff) due(now time.Time) bool { return !now.Before(b.next) }

func (b *backoff) failed(now time.Time) {
	b.wait = min(max(2*b.wait, retryFirst), retryMost)
	b.next = now.Add(b.wait*4/5 + rand.N(b.wait*2/5))
	b.turn = 0.1 + 0.9*rand.Float64()
}

// among returns the schedule of one of so many nodes that all search.
func (b *backoff) among(living int) *backoff {
	stretch := min(max(living/searchers, 1), mostStretch)
	return &backoff{next: b.next.Add(time.Duration(float64(stretch-1) * b.turn * float64(b.wait)))}
}

// begun postpones the next retry while a try is in progress.
func (b *backoff) begun(now time.Time) { b.next = now.Add(3 * rejoinDial) }

type rejoin struct {
	m     *Mesh
	woken chan struct{} // capacity 1
	slots chan struct{} // one per try under way
	begun time.Time     // when the last try began; used only by run's goroutine

	exchanges jobLimiter
}

func newRejoin(m *Mesh) *rejoin {
	return &rejoin{m: m, woken: make(chan struct{}, 1), slots: make(chan struct{}, rejoinAtOnce)}
}

// wake requests a round now.
func (r *rejoin) wake() {
	wait.Wake(r.woken)
}

// lost schedules the first try of a node that gossip has declared failed. If it lives, it usually refutes that sooner.
func (r *rejoin) lost(id string) {
	t := r.m.table
	t.mu.Lock()
	if p := t.peers[id]; p != nil {
		p.retry = backoff{}
		p.retry.failed(time.Now())
	}
	t.mu.Unlock()
	r.wake()
}

func (r *rejoin) run(ctx context.Context) {
	for ctx.Err() == nil {
		pause := r.round(ctx)
		select {
		case <-r.woken:
			wait.For(ctx, 10*time.Millisecond) // merges a burst of wake-ups into one round
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// round starts one try that is due, and returns the longest wait until the next round. It does not wait for the
// try, so that dead nodes do not delay live ones.
func (r *rejoin) round(ctx context.Context) time.Duration {
	now := time.Now()
	if early := rejoinGap - now.Sub(r.begun); early > 0 {
		return early
	}
	if !r.exchanges.canRunNow() || len(r.slots) == cap(r.slots) {
		return retryFirst / 4
	}
	living := r.m.gossip.living()
	ids, next1 := r.dueNodes(now, len(living))
	joins, next2 := r.dueAddrs(now, living)
	switch pick := rand.N(max(len(joins)+len(ids), 1)); {
	case pick < len(joins):
		r.begin(&joins[0].retry, now, func() { r.tryAddr(ctx, joins[0]) })
	case len(ids) > 0:
		r.begin(&r.m.table.get(ids[0]).retry, now, func() { r.tryNode(ctx, ids[0]) })
	default:
		return max(min(next1, next2), retryFirst/4)
	}
	return rejoinGap
}

// begin starts a try. A slot must be free.
func (r *rejoin) begin(b *backoff, now time.Time, try func()) {
	r.slots <- struct{}{}
	r.begun = now
	r.m.table.mu.Lock()
	b.begun(now)
	r.m.table.mu.Unlock()
	r.m.spawn(func(context.Context) {
		try()
		<-r.slots
		r.wake()
	})
}

// dueNodes returns the missing nodes to try now, and the time until the next one is due.
func (r *rejoin) dueNodes(now time.Time, living int) (ids []string, next time.Duration) {
	t, next := r.m.table, retryLook
	for _, id := range t.ids() {
		if r.m.gossip.gone(id) || r.m.gossip.alive(id) && t.active(id).IsValid() {
			continue
		}
		t.mu.RLock()
		if p := t.peers[id]; p != nil && (len(p.addrs) > 0 || p.advertised != "") {
			retry := &p.retry
			if !r.m.gossip.alive(id) { // else only this node lacks its address
				retry = retry.among(living)
			}
			if retry.due(now) {
				ids = append(ids, id)
			} else {
				next = min(next, retry.next.Sub(now))
			}
		}
		t.mu.RUnlock()
	}
	rand.Shuffle(len(ids), func(a, b int) { ids[a], ids[b] = ids[b], ids[a] })
	return ids, next
}

// dueAddrs is like dueNodes, for the join addresses at which no live member is known.
func (r *rejoin) dueAddrs(now time.Time, living map[string]bool) (joins []*joinAddr, next time.Duration) {
	t, next := r.m.table, retryLook
	t.mu.RLock()
	defer t.mu.RUnlock()
	taken := map[string]bool{}
	for id := range living {
		if p := t.peers[id]; p != nil && len(living) > fewNodes {
			for _, addr := range p.addrs {
				taken[addr] = true
			}
		}
	}
	for _, j := range t.join {
		if taken[j.addr] || j.id == r.m.id.ID || j.id != "" && (r.m.gossip.alive(j.id) || r.m.gossip.gone(j.id)) {
			continue
		}
		if retry := j.retry.among(len(living)); retry.due(now) {
			joins = append(joins, j)
		} else {
			next = min(next, retry.next.Sub(now))
		}
	}
	slices.SortStableFunc(joins, func(a, b *joinAddr) int { return a.retry.next.Compare(b.retry.next) })
	return joins, next
}

func (r *rejoin) tryNode(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, rejoinDial)
	defer cancel()
	_, err := r.m.linkTo(ctx, id, control)
	if err == nil {
		err = r.meet(ctx, id)
	}
	if err != nil {
		r.m.log.Debug("cannot reconnect to a known node", "node", id, "error", err)
	}
	t := r.m.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[id]; p != nil {
		p.retry.failed(time.Now()) // also after success: gossip needs a moment to see it
	}
}

// tryAddr connects to a join address and records which node answers there.
func (r *rejoin) tryAddr(ctx context.Context, j *joinAddr) {
	ctx, cancel := context.WithTimeout(ctx, rejoinDial)
	defer cancel()
	l, err := r.m.dialAddr(ctx, j.addr, "", control)
	id := ""
	switch {
	case err == nil:
		id = l.id
		err = r.meet(ctx, l.id)
	case errors.Is(err, ErrSelf):
		id = r.m.id.ID
	}
	if err != nil {
		r.m.log.Debug("cannot reconnect to the cluster at this address", "address", j.addr, "error", err)
	}
	r.m.table.mu.Lock()
	defer r.m.table.mu.Unlock()
	j.id = id
	j.retry.failed(time.Now())
}

// meet exchanges state with a node that has answered, unless gossip learns of it while it waits for its turn.
func (r *rejoin) meet(ctx context.Context, id string) error {
	for ; ctx.Err() == nil && !r.m.gossip.alive(id); wait.For(ctx, rejoinGap) {
		var found int
		var err error
		if r.exchanges.tryRun(exchangeRest, rejoinDial/2, func() { found, err = r.exchange(id) }) {
			if found > 1 {
				r.m.spawn(func(ctx context.Context) { r.followUp(ctx, id) })
			}
			return err
		}
	}
	return ctx.Err()
}

// exchange returns how many more nodes are alive after an exchange of state.
func (r *rejoin) exchange(id string) (found int, err error) {
	list := r.m.gossip.serf.Memberlist()
	before := list.NumMembers()
	err = r.m.gossip.meet(id)
	return list.NumMembers() - before, err
}

// followUp repeats an exchange while it brings news. Gossip passes this node by until the others have heard of it.
func (r *rejoin) followUp(ctx context.Context, id string) {
	pauses := wait.Backoff{First: 2 * time.Second, Most: retryMost}
	for range followUps {
		if wait.For(ctx, pauses.Next()); ctx.Err() != nil {
			return
		}
		if found, err := r.exchange(id); err != nil || found <= 0 {
			return
		}
	}
}

// Rejoin remembers join addresses (HOST:PORT; names are resolved at every try). It then retries all missing nodes at
// once, without waiting for them. Of too many addresses it keeps the first.
func (m *Mesh) Rejoin(addrs ...string) error {
	for i, a := range addrs {
		add := m.table.addJoin
		if i >= maxJoinAddrs {
			add = checkAddr
		}
		if err := add(a); err != nil {
			return err
		}
	}
	m.table.mu.Lock()
	for _, p := range m.table.peers {
		p.retry = backoff{}
	}
	m.table.mu.Unlock()
	m.rejoin.wake()
	return nil
}
