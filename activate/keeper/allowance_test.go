package keeper

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// allow does what an agent does that starts with this allowance.
func (b *bench) allow(a logs.Allowance) {
	b.Helper()
	testkit.Check(b, SetAllowance(b.dir, a))
	b.ensure().Close()
}

func TestABurstStaysWholeOnASlowerDisk(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		const lines, width = 100_000, 1 << 10
		l := newLogFile(logs.Path(dir, "a"))
		defer l.close()
		l.write = func(f *os.File, b []byte) (int, error) {
			time.Sleep(diskPatience / 64) // virtual
			return f.Write(b)
		}
		o := newOutput(l)
		for i := range lines {
			o.line(time.Now(), 0, false, fmt.Appendf(nil, "%*d", width, i))
		}
		o.finish(time.Hour)
		read := 0
		for line, err := range logs.Read(t.Context(), dir, "a", 0) {
			if err != nil || line.Text != fmt.Sprintf("%*d", width, read) {
				t.Fatalf("line %d: %v, %v", read, line, err)
			}
			read++
		}
		if read != lines {
			t.Errorf("%d of %d lines", read, lines)
		}
	})
}

func TestAVerySlowDiskHoldsAServiceUpOnce(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLogFile(logs.Path(dir, "a"))
		defer l.close()
		l.write = func(f *os.File, b []byte) (int, error) {
			time.Sleep(diskPatience / 8) // virtual
			return f.Write(b)
		}
		o, waited := newOutput(l), time.Duration(0)
		for range 60 {
			began := time.Now()
			for range 2000 {
				o.line(began, 0, false, make([]byte, 1<<10))
			}
			waited += time.Since(began)
			time.Sleep(time.Second) // virtual
		}
		if o.finish(time.Hour); waited > 2*diskPatience || o.lost() == 0 {
			t.Errorf("the service has waited for %v, and %d lines are dropped", waited, o.lost())
		}
	})
}

func TestAllowanceReachesAServiceThatRuns(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	b.allow(logs.Allowance{Rate: 1, Burst: 10})
	b.start(b.sh("limited", "seq 1000"))
	if st := b.exited("limited"); st.Dropped < 900 {
		t.Errorf("only %d lines dropped", st.Dropped)
	}
	b.start(b.sh("running", "while [ ! -e go ]; do sleep 0.01; done; seq 1000"))
	b.allow(logs.Allowance{})
	os.WriteFile(filepath.Join(b.dir, "go"), nil, 0o600)
	b.exited("running")
	if got := len(b.said("running", 'o')); got != 1000 {
		t.Errorf("%d of 1000 lines", got)
	}
}
