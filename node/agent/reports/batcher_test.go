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

// A few reports are told at once. Of many, those between two beats are told together, and the last of all at once.
func TestReportsTravelTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var left atomic.Int32 // steps that have not reported yet
		r := &noted{}
		b := New("n1", r, func() int { return int(left.Load()) })
		done := make(chan struct{})
		go func() { defer close(done); b.Run(ctx) }()
		const reports, every = 100, Beat / 10
		left.Store(reports)
		began := time.Now()
		for range reports {
			time.Sleep(every)
			left.Add(-1)
			go func() { _, _, _ = b.Report(ctx, state.Report{}) }()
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
