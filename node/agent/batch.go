package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// batcher gathers a node's reports. Reports that arrive while one log entry is being proposed go into the next entry.
type batcher struct {
	node    string
	replica Replica
	coming  func() int // how many steps have not reported yet: see own.toReport
	in      chan pendingReport
}

type pendingReport struct {
	rep   state.Report
	calm  bool // it can wait for the beat
	reply chan reportReply
}

type reportReply struct {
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
	entryBeat  = 200 * time.Millisecond
	entryBurst = 3
	// entryLinger is how long an entry of the burst waits for other steps: those that began together end together.
	entryLinger = 10 * time.Millisecond
	// crowd is the number of steps under way from which the reports of services that nothing depends on are calm.
	crowd = 8
	// slowBeat is the beat of calm reports while more than maxSteps others are still to come. Each batch of new instances
	// causes three more entries in an upgrade: its proof, and the claim and the report of the stops.
	slowBeat = 3 * entryBeat
)

func newBatcher(node string, r Replica, coming func() int) *batcher {
	return &batcher{node: node, replica: r, coming: coming, in: make(chan pendingReport, maxBatch)}
}

// report sends one report and waits for its verdict. A calm report begins no entry ahead of the beat.
func (b *batcher) report(ctx context.Context, rep state.Report, calm bool) (uint64, state.Verdict, error) {
	p := pendingReport{rep, calm, make(chan reportReply, 1)}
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

func (b *batcher) run(ctx context.Context) {
	var paid time.Time // the time at which the entries so far would be done, at one per beat
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-b.in:
			now := time.Now()
			until := now.Add(entryLinger)
			switch {
			case first.calm && b.coming() > maxSteps:
				until = nextBeat(slowBeat)
			case first.calm || paid.Sub(now) > entryBurst*entryBeat:
				until = nextBeat(entryBeat)
			}
			batch := b.gather(ctx, first, until)
			now = time.Now()
			paid = now.Add(min(max(paid.Sub(now), 0), entryBurst*entryBeat) + entryBeat)
			b.flush(ctx, batch)
		}
	}
}

func nextBeat(beat time.Duration) time.Time { return time.Now().Truncate(beat).Add(beat) }

// gather collects reports until the deadline, or until no more can come. A report that is not calm waits for one entryBeat at most.
func (b *batcher) gather(ctx context.Context, first pendingReport, until time.Time) []pendingReport {
	batch := []pendingReport{first}
	late := time.NewTimer(time.Until(until))
	defer late.Stop()
	add := func(p pendingReport) {
		batch = append(batch, p)
		if beat := nextBeat(entryBeat); !p.calm && beat.Before(until) {
			until = beat
			late.Reset(time.Until(until))
		}
	}
	for len(batch) < maxBatch {
		select {
		case p := <-b.in:
			add(p)
			continue
		default:
		}
		if !time.Now().Before(until) || b.coming() == 0 {
			break
		}
		select {
		case p := <-b.in:
			add(p)
		case <-late.C:
			until = time.Time{} // it has passed, even if the wall clock was set back
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}

// flush proposes a batch and answers each report. If the proposal fails, the steps are repeated, which is safe because they are idempotent.
func (b *batcher) flush(ctx context.Context, batch []pendingReport) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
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
		r := reportReply{err: err}
		if err == nil {
			r.index, r.verdict = res[0].Index, state.Verdict{Code: res[0].Code, Reason: res[0].Message}
			if res[0].Code == state.OK {
				r.verdict = res[0].Verdicts[i]
			}
		}
		p.reply <- r
	}
}
