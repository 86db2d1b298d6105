package reports

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// noted is a replica that notes how many reports each entry has, and takes them all.
type noted struct {
	entries []int
}

func (n *noted) State() *state.State { return &state.State{} }

func (n *noted) Propose(_ context.Context, cmds ...state.Command) ([]state.Result, error) {
	c := cmds[0].(state.Reports)
	n.entries = append(n.entries, len(c.Items))
	return []state.Result{{Code: state.OK, Verdicts: make([]state.Verdict, len(c.Items))}}, nil
}

func never() bool { return false }

// A few reports are told at once. Of many, those between two beats are told together, and the last of all at once.
func TestReportsTravelTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var left atomic.Int32 // steps that have not reported yet
		r := &noted{}
		b := NewBatcher("n1", r, func() int { return int(left.Load()) }, never)
		done := make(chan struct{})
		go func() { defer close(done); b.Run(ctx) }()
		const reports, every = 100, Beat / 10
		left.Store(reports)
		began := time.Now()
		for range reports {
			time.Sleep(every)
			left.Add(-1)
			go func() { _, _, _ = b.Send(ctx, state.Report{}, false) }()
		}
		synctest.Wait()
		if took := time.Since(began); took != reports*every {
			t.Errorf("the last report was told %v after the first, not %v", took, reports*every)
		}
		cancel()
		<-done
		total := 0
		for _, n := range r.entries {
			total += n
		}
		if beats := int(reports * every / Beat); total != reports || len(r.entries) > entryBurst+beats+2 {
			t.Errorf("%d reports in %d entries: %v", total, len(r.entries), r.entries)
		}
		if !slices.Equal(r.entries[:entryBurst], []int{1, 1, 1}) {
			t.Errorf("the first entries are %v", r.entries)
		}
	})
}

func TestCalmReportsWaitForTheBeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &noted{}
		b := NewBatcher("n1", r, func() int { return 1 }, never)
		go b.Run(t.Context())
		for range 3 {
			go func() { _, _, _ = b.Send(t.Context(), state.Report{}, true) }()
			time.Sleep(2 * entryLinger)
		}
		time.Sleep(Beat)
		synctest.Wait()
		if !slices.Equal(r.entries, []int{3}) {
			t.Errorf("the entries are %v", r.entries)
		}
	})
}

// While the keeper launches, calm reports skip beats, but not for ever. Any other report takes them along at the next beat.
func TestLaunchesComeFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(nextBeat()))
		end := time.Now().Add(launchesFirst + 3*Beat + Beat/2)
		b := NewBatcher("n1", &noted{}, func() int { return 1 }, func() bool { return time.Now().Before(end) })
		go b.Run(t.Context())
		took := func(calm bool) time.Duration {
			began := time.Now()
			_, _, _ = b.Send(t.Context(), state.Report{}, calm)
			return time.Since(began)
		}
		if d := took(true); d != launchesFirst {
			t.Errorf("a calm report waited for %v", d)
		}
		go took(true)
		synctest.Wait()
		if d := took(false); d != Beat {
			t.Errorf("a report behind a calm one waited for %v", d)
		}
		if d := took(true); d != 3*Beat {
			t.Errorf("a calm report waited for %v, not until the first beat after the launches", d)
		}
	})
}
