package pgserver

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// TestInspectFindsTheEndOfTheWAL_Long compares the reader with the server, over pages, segments, a timeline and a lost end.
//
//soak:versions
func TestInspectFindsTheEndOfTheWAL_Long(t *testing.T) {
	r := newRig(t)
	r.in.Settings = map[string]string{"autovacuum": "off"}
	r.must(r.start())
	flushed := func() uint64 {
		rows, err := r.layout().Ask(t.Context(), "SELECT pg_current_wal_flush_lsn()")
		r.must(err)
		return uint64(parseLSN(rows[0][0]))
	}
	inspect := func() state.ServerCopy {
		c, err := r.layout().Inspect(t.Context())
		r.must(err)
		return c
	}
	var before uint64
	for _, statement := range []string{"CREATE TABLE public.t (n int)", "SELECT pg_switch_wal()", "SELECT pg_logical_emit_message(true, 'long', repeat('x', 20000000))",
		"INSERT INTO public.t SELECT generate_series(1, 5000)"} {
		before = flushed()
		r.exec(statement)
		if least, c, most := flushed(), inspect(), flushed(); c.End < least || c.End > most || c.Timeline != 1 || c.Clean || c.Standby {
			t.Fatalf("after %s: %+v, want the end within %d and %d", statement, c, least, most)
		}
	}

	pid, _ := r.layout().postmasterStatus()
	r.must(syscall.Kill(pid, syscall.SIGQUIT), r.Stop(t.Context(), r.in))
	hole := before + pageSize
	f, err := os.OpenFile(filepath.Join(r.layout().Data(), walDir, walSegment{1, hole / segmentSize}.String()), os.O_WRONLY, 0)
	r.must(err)
	_, err = f.WriteAt([]byte("a bad block"), int64(hole%segmentSize))
	r.must(err, f.Close())
	crashed := inspect()
	if crashed.End <= before || crashed.End > hole {
		t.Fatalf("with a hole at %d: %+v", hole, crashed)
	}

	s, err := Open(t.Context(), r.in)
	r.must(err, s.Branch(1), r.start())
	r.want("postgres", "SELECT count(*) FROM public.t", "0")
	history, err := r.layout().readSmallFile(walDir + "/00000002.history")
	r.must(err, r.Stop(t.Context(), r.in))
	if c, fork := inspect(), uint64(parseTimelineEndPositions(history)[1]); fork != crashed.End || c.Timeline != 2 || !c.Clean || fmt.Sprint(r.layout().uncheckedTimelines()) != "[1]" {
		t.Errorf("the server left the timeline at %d, not at %d; then %+v, unchecked %v", fork, crashed.End, c, r.layout().uncheckedTimelines())
	}
}

func FuzzWALEnd(f *testing.F) {
	f.Add([]byte("\x18\x00\x00\x00"), uint16(0))
	f.Add([]byte("\xff\xff\xff\xff"), uint16(flagContinuesRecord|flagOverwritesRecord))
	f.Fuzz(func(t *testing.T, records []byte, flags uint16) {
		l, wal := Layout(t.TempDir()), make([]byte, 2*pageSize)
		copy(wal[longPageHeaderSize:], records)
		nativeEndian.PutUint64(wal[8:], segmentSize)
		nativeEndian.PutUint64(wal[pageSize+8:], segmentSize+pageSize)
		nativeEndian.PutUint16(wal[pageSize+2:], flags)
		dir := filepath.Join(l.Data(), walDir)
		if os.MkdirAll(dir, 0o700) != nil || os.WriteFile(filepath.Join(dir, walSegment{1, 1}.String()), wal, 0o600) != nil {
			t.Fatal("the segment cannot be written")
		}
		w := &walReader{layout: l, end: segmentSize, timeline: 1}
		if err := w.readToEnd(t.Context()); err != nil || w.end < segmentSize || w.end > 2*segmentSize {
			t.Errorf("the end is %d: %v", w.end, err)
		}
	})
}
