package pgserver

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// testChain is a chain in a directory, kept as a node keeps one.
type testChain struct {
	dir, first, last string
}

func (c *testChain) add(r *rig, write func(io.Writer) error) {
	r.t.Helper()
	var b bytes.Buffer
	r.must(write(&b))
	untar := exec.Command("tar", "-xC", c.dir)
	untar.Stdin = &b
	r.must(untar.Run())
}

func (c *testChain) extend(r *rig, cut func(Layout, context.Context) (engine.Cut, error)) engine.Cut {
	r.t.Helper()
	to, err := cut(r.layout(), r.t.Context())
	r.must(err)
	wal, err := r.layout().WAL(c.first, c.last, to)
	r.must(err)
	c.add(r, wal)
	c.last = to.Segment
	_, err = r.layout().PruneSpool(func(string) string { return c.last })
	r.must(err)
	return to
}

// rows recovers a copy of the chain, after a change.
func (c *testChain) rows(r *rig, change func(dir string) error) (rows string, err error) {
	r.t.Helper()
	p := activate.Payload{Dir: filepath.Join(r.t.TempDir(), "p"), Facts: Facts(0)}
	r.must(exec.Command("cp", "-a", c.dir, p.Dir).Run(), change(p.Dir))
	err = r.ServePayload(r.t.Context(), r.in, p, testkit.OpenDir(r.t), func(ctx context.Context, sockets string) error {
		got, err := Layout(filepath.Dir(sockets)).Ask(ctx, listRows)
		if err == nil {
			rows = got[0][0]
		}
		return err
	})
	return rows, err
}

func (c *testChain) has(r *rig, want string, change func(dir string) error) {
	r.t.Helper()
	if got, err := c.rows(r, change); got != want {
		r.t.Fatalf("the chain has %q, want %q: %v", got, want, err)
	}
}

// TestChainGrowsWithinASegment_Long also has a failover that branches off inside the chain's tail.
func TestChainGrowsWithinASegment_Long(t *testing.T) {
	a, ctx := newRig(t), t.Context()
	b, asItIs := a.other("b"), func(string) error { return nil }
	a.must(a.start())
	a.exec("CREATE TABLE public.t AS SELECT 1 n")
	s, err := Open(ctx, a.in)
	begin, cutErr := s.Cut(ctx)
	a.must(err, cutErr)
	chain := &testChain{t.TempDir(), begin.Segment, begin.Segment}
	chain.add(a, func(w io.Writer) error { return s.BaseBackup(ctx, w) })
	chain.first = chain.extend(a, Layout.Cut).Segment
	a.must(b.copyFrom(a, Standby.Clone))

	a.exec("INSERT INTO public.t VALUES (2)")
	earlier := chain.extend(a, Layout.CutWithin) // with the segments that the clone has ended
	a.exec("INSERT INTO public.t VALUES (3)")
	later := chain.extend(a, Layout.CutWithin)
	if activity, err := s.Activity(ctx); later.Tail <= earlier.Tail || later.Tail > earlier.Tail+64<<10 || activity != later.Activity {
		t.Errorf("a row and a cut lead from %+v to %+v, and to activity %s: %v", earlier, later, activity, err)
	}
	chain.has(a, "1 2 3", func(dir string) error {
		return os.WriteFile(filepath.Join(dir, engine.TargetFile), later.At.AppendFormat(nil, time.RFC3339Nano), 0o600)
	})
	_, err = chain.rows(a, func(dir string) error {
		return os.Truncate(filepath.Join(dir, walDir, walSegment{1, uint64(later.Tail) / segmentSize}.String()), int64(earlier.Tail%segmentSize))
	})
	a.refused(err, "before the end of the snapshot")

	b.awaitRows(a, "1 2 3")
	b.must(b.StopStandby(ctx, b.in))
	a.exec("INSERT INTO public.t VALUES (4)") // the replica lacks it
	chain.extend(a, Layout.CutWithin)
	chain.has(a, "1 2 3 4", asItIs)
	b.must(b.start())
	b.exec("INSERT INTO public.t VALUES (5)")
	chain.extend(b, Layout.CutWithin)
	b.exec("INSERT INTO public.t VALUES (6)")
	if chain.extend(b, Layout.CutWithin).Tail == 0 {
		t.Error("the second cut of a timeline ends a segment")
	}
	chain.has(b, "1 2 3 5 6", asItIs)
}
