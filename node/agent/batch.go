package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// batcher gathers the reports of a node: those that arrive while one entry is on its way go into the next.
type batcher struct {
	node    string
	replica Replica
	more    func() bool // whether steps are under way that have not reported yet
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

// An entry costs every node more than what is in it. So a node writes entryBurst of them at once, and then one at each beat, with
// all that was reported meanwhile. It waits no longer than there is a step that could report. The beat is that of the wall clock:
// what all nodes report then reaches the leader together, and is written, sent and looked at together.
const (
	entryBeat  = 200 * time.Millisecond
	entryBurst = 3
	// entryLinger is how long an entry of the burst waits for other steps: those that began together end together.
	entryLinger = 10 * time.Millisecond
	// crowd is the number of steps under way from which the reports of services that nothing depends on are calm.
	crowd = 8
)

func newBatcher(node string, r Replica, more func() bool) *batcher {
	return &batcher{node: node, replica: r, more: more, in: make(chan pendingReport, maxBatch)}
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
	var paid time.Time // until when the entries at once would have taken, one at each beat
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-b.in:
			now := time.Now()
			until := now.Add(entryLinger)
			if first.calm || paid.Sub(now) > entryBurst*entryBeat {
				until = now.Truncate(entryBeat).Add(entryBeat)
			}
			batch := b.gather(ctx, first, until)
			now = time.Now()
			paid = now.Add(min(max(paid.Sub(now), 0), entryBurst*entryBeat) + entryBeat)
			b.flush(ctx, batch)
		}
	}
}

// gather returns what there is to report, and what comes until then, as long as more can come.
func (b *batcher) gather(ctx context.Context, first pendingReport, until time.Time) []pendingReport {
	batch := []pendingReport{first}
	late := time.NewTimer(time.Until(until))
	defer late.Stop()
	for len(batch) < maxBatch {
		select {
		case p := <-b.in:
			batch = append(batch, p)
			continue
		default:
		}
		if !time.Now().Before(until) || !b.more() {
			break
		}
		select {
		case p := <-b.in:
			batch = append(batch, p)
		case <-late.C:
		case <-ctx.Done():
			return batch
		}
	}
	return batch
}

// flush proposes a batch. A report is a fact. It is repeated until it got through, or is told to have failed so that the step is
// done again, which is idempotent.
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
