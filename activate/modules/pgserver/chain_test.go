package pgserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

func TestContinuation(t *testing.T) {
	for name, c := range map[string]struct {
		history string
		end     walSegment
		missing walSegment
		want    string // "": a gap
	}{
		"one timeline":                   {"", walSegment{1, 12}, walSegment{}, "1/11 1/12 "},
		"a segment is lost":              {"", walSegment{1, 12}, walSegment{1, 11}, ""},
		"two promotions":                 {"1\t0/C0000A0\twhy\n\n2\t0/D000000\twhy\n", walSegment{3, 13}, walSegment{}, "1/11 2/12 3/13 "},
		"the replica lacked the end":     {"1\t0/A000100\twhy\n", walSegment{2, 11}, walSegment{}, "2/10 2/11 "},
		"it lacked the backup's end":     {"1\t0/5000100\twhy\n", walSegment{2, 11}, walSegment{}, ""},
		"another branch":                 {"2\t0/B000100\twhy\n", walSegment{3, 11}, walSegment{}, ""},
		"the server is behind the chain": {"", walSegment{1, 10}, walSegment{}, ""},
	} {
		history, err := parseTimelineHistory(c.history)
		if err != nil {
			t.Fatal(name, err)
		}
		needed, err := segmentsToExtendChain(walSegment{1, 5}, walSegment{1, 10}, c.end, history, func(g walSegment) bool { return g != c.missing })
		got := ""
		for _, g := range needed {
			got += fmt.Sprintf("%d/%d ", g.timeline, g.number)
		}
		if got != c.want || errors.Is(err, engine.ErrGap) != (c.want == "") {
			t.Errorf("%s: %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func FuzzContinuation(f *testing.F) {
	f.Add("1\t0/C0000A0\twhy\n", "00000002000000000000000D")
	f.Fuzz(func(t *testing.T, text, name string) {
		history, _ := parseTimelineHistory(text)
		end, _ := parseWALSegmentName(name)
		needed, err := segmentsToExtendChain(walSegment{1, 5}, walSegment{1, 10}, end, history, func(g walSegment) bool { return g.number < 100 })
		if err == nil && (needed[0].number > 11 || needed[len(needed)-1].number != end.number) {
			t.Errorf("%v does not lead to %v", needed, end)
		}
	})
}

func TestChainRecovers_Long(t *testing.T) {
	r := newRig(t)
	ctx, m, in, ok := t.Context(), r.Module, r.in, r.must
	s, err := Open(ctx, in)
	ok(err)
	ok(m.Create(ctx, in))
	ask := func(query string) string {
		t.Helper()
		rows, err := s.Ask(ctx, query)
		ok(err)
		return strings.Trim(fmt.Sprint(rows), "[]")
	}
	chain, crashed := t.TempDir(), t.TempDir()
	untar := func(dir string, write func(io.Writer) error) (size int) {
		var b bytes.Buffer
		ok(write(&b))
		cmd := exec.Command("tar", "-xC", dir)
		cmd.Stdin, size = &b, b.Len()
		ok(cmd.Run())
		return size
	}
	var between time.Time
	var end engine.Cut
	var table string
	ok(s.RunPrivately(ctx, Settings{"archive_mode": "always"}, func(ctx context.Context) error {
		ask("CREATE ROLE boss SUPERUSER PASSWORD 'x' IN ROLE pg_execute_server_program; CREATE TABLE public.t AS SELECT 1 n; CREATE TABLE public.cold AS SELECT 1")
		table = ask("SELECT pg_relation_filepath('public.cold')")
		begin, err := s.Cut(ctx)
		ok(err)
		untar(chain, func(w io.Writer) error { return s.BaseBackup(ctx, w) })
		ask("INSERT INTO public.t VALUES (2)")
		middle, err := s.Cut(ctx)
		ok(err)
		between = time.Now()
		ask("INSERT INTO public.t VALUES (3)")
		end, err = s.Cut(ctx)
		ok(err)
		overlooked, _ := parseWALSegmentName(middle.Segment)
		ok(os.Remove(s.spooledSegmentPath(middle.Lineage, overlooked)))
		if _, err := s.WAL(begin.Segment, begin.Segment, end); !errors.Is(err, engine.ErrGap) {
			t.Errorf("a segment that the spool has lost: %v", err)
		}
		ok(os.Remove(s.archiveStatusFile(overlooked, ".done"))) // as on a standby whose primary died just after it
		wal, err := s.WAL(begin.Segment, begin.Segment, end)
		ok(err)
		if size := untar(chain, wal); size > 1<<20 {
			t.Errorf("nearly empty segments take %d bytes", size)
		}
		if now, err := s.Activity(ctx); now != end.Activity {
			t.Errorf("an idle server went from %s to %s: %v", end.Activity, now, err)
		}
		ask("INSERT INTO public.t VALUES (4)")
		_ = exec.Command("cp", "-a", s.Data()+"/.", crashed).Run() // the archiver's marks may vanish meanwhile
		return nil
	}))
	payload := func(from string, change func(dir string)) activate.Payload {
		dir := filepath.Join(t.TempDir(), "p")
		ok(exec.Command("cp", "-a", from, dir).Run())
		if change != nil {
			change(dir)
		}
		return activate.Payload{Dir: dir, Facts: Facts(s.Major)}
	}
	until := func(at time.Time) func(string) {
		return func(dir string) {
			ok(os.WriteFile(filepath.Join(dir, engine.TargetFile), at.AppendFormat(nil, time.RFC3339Nano), 0o600))
		}
	}
	loads := func(what string, p activate.Payload, want string) {
		was, _ := s.Lineage()
		ok(m.Load(ctx, in, p))
		ok(s.RunPrivately(ctx, temporaryServerSettings, func(context.Context) error {
			got := ask("SELECT (SELECT max(n) FROM public.t), rolpassword IS NOT NULL OR pg_has_role(oid, 'pg_execute_server_program', 'member') FROM pg_authid WHERE rolname = 'boss'")
			if now, _ := s.Lineage(); got != want || now == was {
				t.Errorf("%s: %s, want %s; lineage %s, was %s", what, got, want, now, was)
			}
			return nil
		}))
	}
	loads("a crash", payload(crashed, nil), "4 true")
	loads("a standby", payload(crashed, func(dir string) { ok(os.WriteFile(dir+"/standby.signal", nil, 0o600)) }), "4 true")
	loads("a time", payload(chain, until(between)), "2 true")
	loads("after the last commit", payload(chain, until(end.At)), "3 true")
	loads("from elsewhere", activate.Payload{Dir: payload(chain, nil).Dir}, "3 false")

	lineage, _ := s.Lineage()
	for want, change := range map[string]func(string){
		"before the end of the snapshot": func(dir string) { ok(os.Truncate(filepath.Join(dir, walDir, end.Segment), 100)) },
		"recovery target":                until(time.Now()),
		"not a regular file":             func(dir string) { ok(os.Symlink(crashed, dir+"/pg_tblspc/1")) },
	} {
		err := m.Load(ctx, in, payload(chain, change))
		if now, _ := s.Lineage(); err == nil || !strings.Contains(err.Error(), want) || now != lineage {
			t.Errorf("want %q and the same data, got %v", want, err)
		}
	}
	err = m.TestLoad(ctx, in, payload(chain, func(dir string) {
		page, err := os.ReadFile(filepath.Join(dir, table))
		ok(err)
		page[len(page)-1]++
		ok(os.WriteFile(filepath.Join(dir, table), page, 0o600))
	}), t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "checksum verification failed") {
		t.Errorf("a damaged page: %v", err)
	}
}
