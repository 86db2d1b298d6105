package pgserver

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func FuzzParseForks(f *testing.F) {
	f.Add("1\t0/3000158\tno recovery target specified\n\n# note\n", uint32(2), uint64(0x16B374D848))
	f.Fuzz(func(t *testing.T, before string, timeline uint32, at uint64) {
		got := parseTimelineEndPositions(fmt.Sprintf("%s\n%d\t%X/%X\twhy\n", before, timeline, at>>32, uint32(at)))
		if at != 0 && got[timeline] != engine.Position(at) {
			t.Errorf("timeline %d ends at %X, want %X", timeline, got[timeline], at)
		}
	})
}

// demotion is the rule with which the nodes of a test become replicas.
var demotion = state.CommitRule{Index: 5}

// other returns the rig of another node, under the same keeper.
func (r *rig) other(node string) *rig {
	o := *r
	o.in.ID, o.in.Service, o.in.StateDir, o.in.RunDir, o.in.Commits = node, node, r.in.StateDir+node, r.in.RunDir+node, demotion
	o.in.Spec.Ports, o.in.Settings = map[string]int{"main": 20_000 + int(rigPorts.Add(1))}, nil
	r.t.Cleanup(func() { o.must(o.StopStandby(context.Background(), o.in), o.Stop(context.Background(), o.in)) })
	return &o
}

func (r *rig) exec(statements string) {
	r.t.Helper()
	c, err := r.layout().Connect(r.t.Context())
	r.must(err)
	defer c.Close()
	r.must(c.Exec(r.t.Context(), statements))
}

func (r *rig) wayTo(primary *rig) engine.Upstream {
	return engine.Upstream{Host: primary.in.Spec.Host, Port: primary.in.Spec.Ports["main"], Node: r.in.Service}
}

// copyFrom makes a replica's data with Standby.Clone or Standby.Rewind.
func (r *rig) copyFrom(primary *rig, by func(Standby, context.Context, engine.Source) error) error {
	r.t.Helper()
	ctx := r.t.Context()
	c, err := primary.layout().Senders(ctx, engine.Primary)
	r.must(err)
	defer c.Close()
	offer, err := c.Admit(ctx, r.in.Service)
	s, openErr := r.Standby(ctx, r.in)
	r.must(err, openErr)
	r.must(s.Accept(offer), s.Stop(ctx), s.Release(ctx, demotion))
	return by(s, ctx, engine.Source{Upstream: r.wayTo(primary), Lineage: offer.Lineage, Progress: func(_, _ int64) {}})
}

// awaitRows streams until the standby has these rows.
func (r *rig) awaitRows(primary *rig, want string) {
	r.t.Helper()
	ctx := r.t.Context()
	s, err := r.Standby(ctx, r.in)
	r.must(err)
	var rows [][]string
	if !wait.Retry(ctx, 2*time.Minute, 100*time.Millisecond, func() bool {
		_, err = s.Follow(ctx, r.wayTo(primary))
		r.must(err)
		rows, err = s.Ask(ctx, listRows)
		return err == nil && rows[0][0] == want
	}) {
		r.t.Fatalf("%s has %q, want %q: %v", r.in.Service, rows, want, err)
	}
}

const listRows = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM public.t"

func TestPromotionsAndRewinds_Long(t *testing.T) {
	a, ctx := newRig(t), t.Context()
	b, c := a.other("b"), a.other("c")
	a.in.Settings["max_connections"] = "120" // more than the replicas have
	a.must(a.start())
	a.exec("CREATE TABLE public.t (n int)")
	a.must(b.copyFrom(a, Standby.Clone), c.copyFrom(a, Standby.Clone))
	a.exec("INSERT INTO public.t VALUES (1)")
	b.awaitRows(a, "1")
	if at := b.layout().Recovering(); at < 2*segmentSize {
		t.Errorf("the standby reads the segment at %X, which is before its base backup", at)
	}
	b.must(b.StopStandby(ctx, b.in))
	a.exec("INSERT INTO public.t VALUES (2)")
	c.awaitRows(a, "1 2")
	c.must(c.StopStandby(ctx, c.in))

	b.in.Commits.Index--
	b.refused(b.start(), "has become a replica")
	b.in.Commits, b.in.Settings = demotion, map[string]string{"wal_keep_size": "1GB"}
	s, err := Open(ctx, b.in)
	b.must(err, s.WriteData(promotionMarkerFile, ""), s.removeDataFiles(standbySignalFile)) // as after a crash in the middle of a promotion
	b.must(b.start())
	b.want("postgres", "SELECT timeline_id FROM pg_control_checkpoint()", "2")

	c.must(c.copyFrom(b, Standby.Rewind)) // it is ahead of the fork
	b.exec("INSERT INTO public.t SELECT 3 FROM pg_logical_emit_message(true, '', repeat('x', 33 << 20))")
	c.awaitRows(b, "1 3")
	c.must(c.start()) // in place first, after so much WAL
	c.want("postgres", "SELECT timeline_id FROM pg_control_checkpoint()", "4")
	c.want("postgres", listRows, "1 3")

	c.exec("SELECT pg_switch_wal(); CHECKPOINT")
	c.must(c.Stop(ctx, c.in), c.start(), b.Stop(ctx, b.in)) // its archiver has finished
	c.exec("CHECKPOINT")
	if err := b.copyFrom(c, Standby.Rewind); !errors.Is(err, engine.ErrGap) {
		t.Errorf("a rewind without the WAL since the fork: %v", err)
	}
	if role, err := b.layout().Role(); role != engine.NoData {
		t.Errorf("a failed rewind leaves role %d: %v", role, err)
	}
}
