// Package reports writes the reports of a node's steps to the log, many in one entry.
package reports

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Replica is this node's copy of State, and the way to change it.
type Replica interface {
	State() *state.State
	Propose(context.Context, ...state.Command) ([]state.Result, error)
}

// Batcher gathers a node's reports. Reports that arrive while one log entry is being proposed go into the next entry.
type Batcher struct {
	node      string
	replica   Replica
	coming    func() int
	launching func() bool
	in        chan pending
}

type pending struct {
	rep   state.Report
	calm  bool // it can wait for the beat
	reply chan reply
}

type reply struct {
	index   uint64
	verdict state.Verdict
	err     error
}

// maxBatch bounds the reports in one entry.
const maxBatch = 200

// A log entry has a fixed cost on every node. So a node writes entryBurst entries without delay, and then one per beat. It waits for the
// beat only while a running step could still report. Beats follow the wall clock, so the entries of all nodes reach the leader together and
// are handled together.
const (
	Beat       = 200 * time.Millisecond
	entryBurst = 3
	// entryLinger is how long an entry of the burst waits for other steps: those that began together end together.
	entryLinger = 10 * time.Millisecond
	// A deployment ends one trial after its last launch. So calm reports wait up to launchesFirst while processes wait for their launch.
	// Their entries, and the stops that follow, would take processor time from the launches.
	launchesFirst = 5 * time.Second
)

// NewBatcher returns a Batcher that writes nothing before Run. coming returns the number of steps that have not reported yet.
// launching reports whether a process waits for its launch.
func NewBatcher(node string, r Replica, coming func() int, launching func() bool) *Batcher {
	return &Batcher{node: node, replica: r, coming: coming, launching: launching, in: make(chan pending, maxBatch)}
}

// Send writes one report, and returns the log index of its entry and its verdict. A calm report begins no entry ahead of the beat.
func (b *Batcher) Send(ctx context.Context, rep state.Report, calm bool) (uint64, state.Verdict, error) {
	p := pending{rep, calm, make(chan reply, 1)}
	select {
	case b.in <- p:
	case <-ctx.Done():
		return 0, state.Verdict{}, ctx.Err()
	}
	select {
	case r := <-p.reply:
		return r.index, r.verdict, r.err
	case <-ctx.Done():
		return 0, state.Verdict{}, ctx.Err()
	}
}

// Run writes entries until ctx ends.
func (b *Batcher) Run(ctx context.Context) {
	var paid time.Time // the time at which the entries so far would be done, at one per beat
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-b.in:
			now := time.Now()
			until := now.Add(entryLinger)
			if first.calm || paid.Sub(now) > entryBurst*Beat {
				until = nextBeat()
			}
			batch := b.gather(ctx, first, until)
			now = time.Now()
			paid = now.Add(min(max(paid.Sub(now), 0), entryBurst*Beat) + Beat)
			b.flush(ctx, batch)
		}
	}
}

func nextBeat() time.Time { return time.Now().Truncate(Beat).Add(Beat) }

// gather collects reports until the deadline, or until no more can come. Calm reports skip beats while the keeper is launching.
func (b *Batcher) gather(ctx context.Context, first pending, until time.Time) []pending {
	batch, calm, began := []pending{first}, first.calm, time.Now()
	late := time.NewTimer(time.Until(until))
	defer late.Stop()
	add := func(p pending) { batch, calm = append(batch, p), calm && p.calm }
	for over := false; len(batch) < maxBatch; {
		select {
		case p := <-b.in:
			add(p)
			continue
		default:
		}
		if over || b.coming() == 0 {
			break
		}
		select {
		case p := <-b.in:
			add(p)
		case <-late.C:
			if over = !calm || !b.launching() || time.Since(began) >= launchesFirst; !over {
				late.Reset(time.Until(nextBeat()))
			}
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}

// flush proposes a batch and answers each report. If the proposal fails, the steps are repeated, which is safe because they are idempotent.
func (b *Batcher) flush(ctx context.Context, batch []pending) {
	s := b.replica.State()
	c := state.Reports{Node: b.node, Epoch: s.Nodes.At(b.node).Epoch, At: time.Now().UTC()}
	for _, p := range batch {
		c.Items = append(c.Items, p.rep)
	}
	res, err := b.replica.Propose(ctx, c)
	if err == nil && res[0].Code == state.OK && len(res[0].Verdicts) != len(batch) {
		err = fmt.Errorf("%d verdicts for %d reports", len(res[0].Verdicts), len(batch))
	}
	for i, p := range batch {
		r := reply{err: err}
		if err == nil {
			r.index, r.verdict = res[0].Index, state.Verdict{Code: res[0].Code, Reason: res[0].Message}
			if res[0].Code == state.OK {
				r.verdict = res[0].Verdicts[i]
			}
		}
		p.reply <- r
	}
}
