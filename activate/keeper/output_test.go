package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSplitterKeepsEveryByte(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		line := rapid.OneOf(
			rapid.StringMatching(`[a-c]{0,5}`),
			rapid.Custom(func(t *rapid.T) string {
				return strings.Repeat("x", rapid.IntRange(logs.MaxLine-2, 3*logs.MaxLine).Draw(t, "long"))
			}))
		lines := rapid.SliceOfN(line, 0, 8).Draw(t, "lines")
		in := []byte(strings.Join(lines, "\n"))
		var s splitter
		var got bytes.Buffer
		emit := func(text []byte, cut bool) bool {
			if len(text) > logs.MaxLine || bytes.Contains(text, []byte("\n")) {
				t.Fatalf("piece of %d bytes", len(text))
			}
			got.Write(text)
			if !cut {
				got.WriteByte('\n')
			}
			return true
		}
		for rest := in; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "chunk")
			s.feed(rest[:n], emit)
			rest = rest[n:]
		}
		s.end(emit)
		want := in
		if len(in) > 0 && in[len(in)-1] != '\n' {
			want = append(slices.Clone(in), '\n')
		}
		if !bytes.Equal(got.Bytes(), want) {
			t.Fatalf("got %d bytes, want %d", got.Len(), len(want))
		}
	})
}

func TestSplitterCountsWhatItSkips(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		in := []byte(rapid.StringMatching(`[a\n]{0,200}`).Draw(t, "in"))
		refuse := rapid.SliceOfN(rapid.Bool(), 500, 500).Draw(t, "refuse")
		var s splitter
		emitted, skipped := 0, 0
		emit := func(text []byte, cut bool) bool {
			emitted++
			return !refuse[emitted]
		}
		for rest := in; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "chunk")
			skipped += s.feed(rest[:n], emit)
			rest = rest[n:]
		}
		s.end(emit)
		want := bytes.Count(in, []byte("\n"))
		if len(in) > 0 && in[len(in)-1] != '\n' {
			want++
		}
		if emitted+skipped != want {
			t.Fatalf("emitted %d, skipped %d, of %d", emitted, skipped, want)
		}
	})
}

func TestBucket(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	b := newBucket(10, 20, now)
	take := func() (n int) {
		for b.take(now) {
			n++
		}
		return n
	}
	for _, c := range []struct {
		after time.Duration
		want  int
	}{{0, 20}, {0, 0}, {time.Second, 10}, {50 * time.Millisecond, 0}, {50 * time.Millisecond, 1}, {-time.Hour, 0}, {3 * time.Hour, 20}} {
		now = now.Add(c.after)
		if got := take(); got != c.want {
			t.Fatalf("after %v: %d tokens, want %d", c.after, got, c.want)
		}
	}
}

// smallLog is a log with small files.
func smallLog(t testing.TB, size int64, files int) *logFile {
	l := newLogFile(logs.Path(t.TempDir(), "a"))
	l.files = files
	l.allow(logs.Allowance{Size: size * int64(files)})
	t.Cleanup(l.close)
	return l
}

func (l *logFile) read(t testing.TB, tail int) []logs.Line {
	t.Helper()
	var lines []logs.Line
	for line, err := range logs.Read(context.Background(), filepath.Dir(l.path), "a", tail) {
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, line)
	}
	return lines
}

func TestRotation(t *testing.T) {
	t.Parallel()
	l := smallLog(t, 1000, 3)
	const n = 200
	for i := range n {
		if !l.append(time.Now(), 'o', false, fmt.Appendf(nil, "line %d", i)) {
			t.Fatal("no room")
		}
		if i%7 == 0 {
			l.sync(time.Minute)
		}
	}
	l.sync(time.Minute)
	names, _ := filepath.Glob(l.path + "*")
	if len(names) != 3 {
		t.Fatalf("files %v", names)
	}
	for _, name := range names {
		if fi, err := os.Stat(name); err != nil || fi.Size() > 1000 || fi.Size() == 0 {
			t.Errorf("%s: %v, %v", name, fi.Size(), err)
		}
	}
	lines := l.read(t, 0)
	for i, line := range lines {
		if want := fmt.Sprintf("line %d", n-len(lines)+i); line.Text != want {
			t.Fatalf("record %d is %q, want %q", i, line.Text, want)
		}
	}
	if len(lines) < 52 { // 3 files of 937 bytes, 20 a mark and 35 a record, the newest perhaps nearly empty
		t.Errorf("only %d records left", len(lines))
	}
	for _, tail := range []int{1, 10, 29, 30, 31, 50, len(lines), n} {
		got := l.read(t, tail)
		if want := lines[max(0, len(lines)-tail):]; !slices.Equal(got, want) {
			t.Errorf("tail %d: %d records, want %d", tail, len(got), len(want))
		}
	}
}

func TestTailAcrossChunks(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		l := smallLog(t, rapid.Int64Range(50, 200_000).Draw(rt, "size"), rapid.IntRange(1, 4).Draw(rt, "files"))
		n := rapid.IntRange(0, 40).Draw(rt, "lines")
		for range n {
			text := strings.Repeat("y", rapid.IntRange(0, logs.MaxLine).Draw(rt, "len"))
			for !l.append(time.Now(), 'o', false, []byte(text)) {
				l.sync(time.Minute)
			}
		}
		l.sync(time.Minute)
		all := l.read(t, 0)
		tail := rapid.IntRange(1, 50).Draw(rt, "tail")
		if got := l.read(t, tail); !slices.Equal(got, all[max(0, len(all)-tail):]) {
			rt.Fatalf("tail %d of %d: got %d", tail, len(all), len(got))
		}
		l.close()
	})
}

func TestATornRecordIsPassedOver(t *testing.T) {
	t.Parallel()
	l := smallLog(t, 1<<20, 3)
	if err := os.WriteFile(l.path, []byte("2026-01-02T03:04:05.678Z o good\n2026-01-02T03:04:05.678Z o to"), 0o600); err != nil {
		t.Fatal(err)
	}
	l.append(time.Now(), 'o', false, []byte("after"))
	l.sync(time.Minute)
	var got []string
	for _, line := range l.read(t, 0) {
		got = append(got, line.Text)
	}
	if !slices.Equal(got, []string{"good", "to", "after"}) {
		t.Fatalf("got %q", got)
	}
}

// TestPositionsIgnoreTheClock reads on from every kind of place in a log that an earlier release began, while the clock jumps.
func TestPositionsIgnoreTheClock(t *testing.T) {
	t.Parallel()
	l := smallLog(t, 300_000, 8)
	const old, all = 10_000, 30_000
	at := func(i int) time.Time {
		return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).Add(time.Duration(i%7-i/1000) * time.Hour)
	}
	var unmarked [2][]byte
	for i := range old {
		unmarked[i*2/old] = logs.Append(unmarked[i*2/old], at(i), 'o', false, strconv.Itoa(i))
	}
	testkit.Check(t, errors.Join(os.WriteFile(logs.Rotated(l.path, 1), unmarked[0], 0o600), os.WriteFile(l.path, unmarked[1], 0o600)))
	before := l.read(t, 0)
	for i := old; i < all; i++ {
		if l.append(at(i), 'o', false, []byte(strconv.Itoa(i))); i == 2*old { // the service restarts
			l.sync(time.Minute)
			l.close()
			l = newLogFile(l.path)
			defer l.close()
		}
	}
	l.sync(time.Minute)
	lines := l.read(t, 0)
	if len(lines) != all || !slices.Equal(lines[:old], before) || lines[all-1].End != logs.End(l.path) || !slices.Equal(l.read(t, 25_000), lines[5000:]) {
		t.Fatalf("%d lines, or their positions differ", len(lines))
	}
	for _, i := range []int{0, 4999, 7777, old - 1, old, 15_000, 2 * old, 2*old + 1, all - 2} {
		for got, err := range logs.Follow(t.Context(), l.path, lines[i].End) {
			if err != nil || got != lines[i+1] || got.Text != strconv.Itoa(i+1) {
				t.Errorf("after line %d: %v, %v", i, got, err)
			}
			break
		}
	}
}

func TestAFloodDoesNotRotateTheOtherStreamAway(t *testing.T) {
	t.Parallel()
	for _, streams := range [][2]byte{{'o', 'e'}, {'e', 'o'}} {
		l := smallLog(t, 128<<10, 8)
		slow := logs.NewCursor(l.path, 0)
		defer slow.Close()
		const rounds, flood = 40, 2000
		for i := range rounds {
			l.append(time.Now(), streams[1], false, []byte(strconv.Itoa(i)))
			for range flood {
				l.append(time.Now(), streams[0], false, []byte("a line of a flood"))
			}
			l.sync(time.Minute)
			testkit.Check(t, slow.Refresh())
		}
		rare, read := 0, uint64(0)
		for line, err := slow.Next(); err == nil; line, err = slow.Next() {
			if read++; line.Stream == streams[1] && line.Text == strconv.Itoa(rare) {
				rare++
			}
		}
		if missed := slow.TakeMissed(); rare != rounds || missed.Lines == 0 || missed != (logs.Missed{Lines: rounds*(flood+1) - read}) {
			t.Errorf("%d of %d lines of %c are kept; %d lines are read, and %+v missed", rare, rounds, streams[1], read, missed)
		}
		names, _ := filepath.Glob(l.path + "*")
		size := int64(0)
		for _, name := range names {
			fi, err := os.Stat(name)
			testkit.Check(t, err)
			size += fi.Size()
		}
		if size > 1<<20 {
			t.Errorf("the log has %d bytes", size)
		}
	}
}

// A follower reads every record once, whatever is rotated under it, as long as it is not slower than the rotation.
func TestFollow(t *testing.T) {
	t.Parallel()
	l := smallLog(t, 2000, 4)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const n = 400
	got := make(chan string, n)
	go func() {
		defer close(got)
		for line, err := range logs.Follow(ctx, l.path, 0) {
			if err != nil {
				got <- err.Error()
				return
			}
			got <- line.Text
		}
	}()
	for i := range n {
		l.append(time.Now(), 'o', false, []byte(strconv.Itoa(i)))
		if i%50 == 49 { // within what the files hold
			l.sync(time.Minute)
			for j := i - 49; j <= i; j++ {
				if text := <-got; text != strconv.Itoa(j) {
					t.Fatalf("got %q, want %d", text, j)
				}
			}
		}
	}
	cancel()
	if text, ok := <-got; ok {
		t.Fatalf("got %q after the end", text)
	}
}

// Lines that a slow disk cannot take are dropped and counted, and memory stays bounded.
func TestSlowDiskDropsAndCounts(t *testing.T) {
	t.Parallel()
	l := smallLog(t, 1<<30, 3)
	hold := make(chan struct{})
	l.write = func(f *os.File, b []byte) (int, error) {
		<-hold
		return f.Write(b)
	}
	o := newOutput(l)
	const n = 20_000
	text := bytes.Repeat([]byte("z"), 100)
	for range n {
		o.line(time.Now(), 0, false, text)
	}
	if c := cap(l.buf); c > 2*l.room {
		t.Errorf("buffer of %d bytes", c)
	}
	close(hold)
	l.sync(time.Minute)
	o.finish(time.Minute)
	written, noted := counts(t, l)
	if o.lost() == 0 || uint64(written)+o.lost() != n || noted != o.lost() {
		t.Fatalf("written %d, dropped %d, noted %d, of %d", written, o.lost(), noted, n)
	}
}

// counts returns the output records of a log and the sum of what its notes say is missing.
func counts(t testing.TB, l *logFile) (written int, noted uint64) {
	t.Helper()
	for _, line := range l.read(t, 0) {
		var n uint64
		if line.Stream != 'k' {
			written++
		} else if _, err := fmt.Sscanf(line.Text, "dropped %d lines", &n); err == nil {
			noted += n
		} else if _, err := fmt.Sscanf(line.Text, "lost %d lines", &n); err == nil {
			noted += n
		}
	}
	return written, noted
}

// TestFullDisk: a driver gets every line while the disk is full. The log gets the newest ones later, and a note for the others.
func TestFullDisk(t *testing.T) {
	for _, refused := range []int{10, 3 * maxHeldBytes / 2 >> 10} {
		synctest.Test(t, func(t *testing.T) {
			l := smallLog(t, 1<<30, 3)
			var full atomic.Bool
			l.write = func(f *os.File, b []byte) (int, error) {
				if full.Load() {
					n, _ := f.Write(b[:min(len(b)/2, 500)])
					return n, unix.ENOSPC
				}
				return f.Write(b)
			}
			driver := logs.NewCursor(l.path, 0)
			defer driver.Close()
			driver.AskKeeper = l.heldAfter
			all, got := refused+20, 0
			text := func(i int) string { return fmt.Sprintf("%1024d", i) }
			for i := range all {
				if i == 10 || i == all-10 {
					l.sync(time.Minute)
					full.Store(i == 10)
				}
				l.append(time.Now(), 'o', false, []byte(text(i)))
				if i%900 != 899 && i != all-11 && i != all-1 {
					continue
				}
				l.sync(time.Minute)
				time.Sleep(2 * time.Second) // virtual
				synctest.Wait()
				testkit.Check(t, driver.Refresh())
				for line, err := driver.Next(); err == nil; line, err = driver.Next() {
					if got++; line.Text != text(got-1) {
						t.Fatalf("line %d is %q", got, strings.TrimSpace(line.Text))
					}
				}
				if missed := driver.TakeMissed(); got != i+1 || missed != (logs.Missed{}) {
					t.Fatalf("the driver has %d of %d lines, and has missed %+v", got, i+1, missed)
				}
			}
			written, noted := counts(t, l)
			if written+int(noted) != all || noted != l.lostLines() || (noted == 0) != (refused == 10) || l.holdsRecords() {
				t.Fatalf("of %d lines, %d are written, %d noted and %d lost", all, written, noted, l.lostLines())
			}
		})
	}
}

// The note about dropped lines does not wait for the next line.
func TestDropNoteComesByItself(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLogFile(logs.Path(dir, "a"))
		const linesBurst = 1000
		l.allow(logs.Allowance{Burst: linesBurst})
		o := newOutput(l)
		for range linesBurst + 5 {
			o.line(time.Now(), 0, false, []byte("x"))
		}
		time.Sleep(2 * dropNotes) // virtual
		synctest.Wait()
		written, noted := counts(t, l)
		if written != linesBurst || noted != 5 || o.lost() != 5 {
			t.Errorf("written %d, noted %d, dropped %d", written, noted, o.lost())
		}
		l.close()
	})
}

func TestRateLimitCountsExactlyThroughTheKeeper(t *testing.T) {
	inEachMode(t, func(b *bench) {
		const n = 200_000
		b.allow(logs.Allowance{Burst: 20_000})
		b.start(b.sh("a", fmt.Sprintf("exec seq 1 %d", n)))
		st := b.exited("a")
		l := newLogFile(logs.Path(b.dir, "a"))
		written := len(b.said("a", 'o'))
		var noted uint64
		for _, text := range b.said("a", 'k') {
			var k uint64
			if _, err := fmt.Sscanf(text, "dropped %d lines", &k); err == nil {
				noted += k
			}
		}
		if uint64(written)+st.Dropped != n || noted != st.Dropped || st.Dropped == 0 {
			b.Fatalf("written %d, dropped %d, noted %d, of %d in %s", written, st.Dropped, noted, n, l.path)
		}
	})
}

func TestLongAndOddLinesThroughTheKeeper(t *testing.T) {
	inEachMode(t, func(b *bench) {
		b.start(b.sh("a", `head -c 40000 /dev/zero | tr '\0' x; echo; printf '\r\n\n\377\n'; head -c 20000 /dev/zero | tr '\0' y`))
		b.exited("a")
		x, y := strings.Repeat("x", logs.MaxLine), strings.Repeat("y", logs.MaxLine)
		want := []string{x, x, x[:40000-2*logs.MaxLine], "\r", "", "\xff", y, y[:20000-logs.MaxLine]}
		if got := b.said("a", 'o'); !slices.Equal(got, want) {
			b.Errorf("got %d records", len(got))
		}
	})
}

func TestNotifySocket(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	spec := b.sh("a", "")
	spec.Argv = []string{"/proc/self/exe", "notify", b.dir} // what the keeper is, this test's binary
	spec.Notify = b.NotifyPath("a")
	spec.Env = append(spec.Env, "NOTIFY_SOCKET="+spec.Notify)
	b.start(spec)
	err := b.Watch(t.Context(), "a", func(s Status) bool {
		if s.Ready || s.State != Running {
			t.Errorf("too early: %+v", s)
		}
		return s.Text != "warming up"
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(b.dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The agent that asks is another one than the agent that was there.
	c, err := Connect(t.Context(), b.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.Watch(t.Context(), "a", func(s Status) bool { return !(s.Ready && s.Text == "serving") && s.State == Running })
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(t.Context(), "a", 0); err != nil {
		t.Fatal(err)
	}
	b.exited("a")
	if _, err := os.Stat(spec.Notify); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the notify socket is left: %v", err)
	}
}

// TestWhatServersTell goes through what servers say to their notify socket, and what becomes of it.
func TestWhatServersTell(t *testing.T) {
	inEachMode(t, func(b *bench) {
		spec := func(id, script string) Spec {
			s := b.sh(id, script)
			s.Notify = b.NotifyPath(id)
			s.Env = append(s.Env, "NOTIFY_SOCKET="+s.Notify, "TELL="+own(b)+" tell")
			s.Grace = 50 * time.Millisecond
			return s
		}
		sees := func(id, what string, is func(Status) bool) {
			b.Helper()
			ctx, cancel := context.WithTimeout(b.Context(), 30*time.Second)
			defer cancel()
			var last Status
			if err := b.Watch(ctx, id, func(s Status) bool { last = s; return !is(s) }); err != nil {
				b.Fatalf("%s of %s: %v: %+v", what, id, err, last)
			}
		}
		b.start(spec("slow-end", `trap '$TELL EXTEND_TIMEOUT_USEC=60000000; sleep 3; echo done > done; exit 0' TERM; echo up > up; while :; do sleep 0.01; done`))
		b.await("up", func() string { return missing(b.dir, "up") })
		if err := b.Stop(b.Context(), "slow-end", 2500*time.Millisecond); err != nil {
			b.Fatal(err)
		}
		if b.exited("slow-end"); missing(b.dir, "done") != "" {
			b.Error("it asked for more time to end, and was killed")
		}

		b.start(spec("reload", `$TELL READY=1; $TELL RELOADING=1; while [ ! -e on ]; do sleep 0.01; done; $TELL READY=1; exec sleep 100`))
		sees("reload", "reloading", func(s Status) bool { return s.Ready && s.Reloading })
		if err := os.WriteFile(filepath.Join(b.dir, "on"), nil, 0o600); err != nil {
			b.Fatal(err)
		}
		sees("reload", "end of reloading", func(s Status) bool { return s.Ready && !s.Reloading })

		b.start(spec("ends", `trap '' TERM; $TELL STOPPING=1; while :; do sleep 1; done`))
		if end := b.exited("ends"); end.Exit.Signal != syscall.SIGKILL {
			b.Errorf("it said that it ends, and did not: %v", end.Exit)
		}

		dog := spec("dog", `$TELL WATCHDOG=1; while [ ! -e bark ]; do sleep 0.01; done; $TELL WATCHDOG=1; $TELL WATCHDOG=trigger; exec sleep 100`)
		dog.Watchdog = 100 * time.Millisecond
		b.start(dog)
		sees("dog", "silence", func(s Status) bool { return s.Hung })

		first := b.start(spec("daemon", `sh -c '$TELL MAINPID=$$ READY=1; while [ ! -e over ]; do sleep 0.01; done; exit 7' & while [ ! -e forked ]; do sleep 0.01; done`))
		sees("daemon", "a new main process", func(s Status) bool { return s.Ready })
		if err := os.WriteFile(filepath.Join(b.dir, "forked"), nil, 0o600); err != nil {
			b.Fatal(err)
		}
		sees("daemon", "the new main process", func(s Status) bool { return s.PID != first.PID && s.State == Running })
		if err := os.WriteFile(filepath.Join(b.dir, "over"), nil, 0o600); err != nil {
			b.Fatal(err)
		}
		if end := b.exited("daemon"); end.Exit.Code != 7 {
			b.Errorf("the end of the daemon: %v", end.Exit)
		}
	})
}

func own(t testing.TB) string {
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// TestAFloodLeavesTheErrors: each stream has an allowance of its own.
func TestAFloodLeavesTheErrors(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	b.start(b.sh("a", `yes debug & i=0; while [ $i -lt 20 ]; do echo error >&2; sleep 0.02; i=$((i+1)); done; kill $!`))
	b.exited("a")
	if got := b.said("a", 'e'); len(got) != 20 {
		t.Errorf("%d of 20 errors kept", len(got))
	}
}

// TestAQuestionIsSeen: output without a newline is in the log while the program waits, and its line goes on afterwards.
func TestAQuestionIsSeen(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	b.start(b.sh("a", `printf 'Loading ...'; while [ ! -e go ]; do sleep 0.01; done; echo ' done'; printf end`))
	b.await("the piece", func() string {
		if got := b.said("a", 'o'); !slices.Equal(got, []string{"Loading ..."}) {
			return fmt.Sprintf("said %q", got)
		}
		return ""
	})
	if err := os.WriteFile(filepath.Join(b.dir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	b.exited("a")
	if got := b.said("a", 'o'); !slices.Equal(got, []string{"Loading ...", " done", "end"}) {
		t.Errorf("said %q", got)
	}
}

// TestLongLinesAreWhole: they lie in several records, and are read as one line each.
func TestLongLinesAreWhole(t *testing.T) {
	t.Parallel()
	b := newBench(t, "keeper")
	b.start(b.sh("a", `for n in 16384 40000 300000; do head -c $n /dev/zero | tr '\0' x; echo; echo between >&2; done; printf 'so far'; sleep 1.5`))
	b.exited("a")
	var got []string
	for l, err := range logs.Whole(logs.Read(t.Context(), b.dir, "a", 0), false) {
		if err != nil {
			t.Fatal(err)
		}
		if l.Stream == 'o' {
			got = append(got, fmt.Sprint(len(l.Text), l.Cut))
		}
	}
	if want := []string{"16384 false", "40000 false", fmt.Sprint(logs.MaxWhole, true), fmt.Sprint(300000-logs.MaxWhole, false), "6 false"}; !slices.Equal(got, want) {
		t.Errorf("lines %q, want %q", got, want)
	}
}

func TestParseNotify(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]notice{
		"READY=1":                               {ready: true},
		"READY=0":                               {},
		"XREADY=1\n":                            {},
		"STATUS=a=b\nREADY=1\nMAINPID":          {ready: true, hasText: true, text: "a=b"},
		"STATUS=\xff":                           {hasText: true, text: "?"},
		"EXTEND_TIMEOUT_USEC=1500000":           {more: 1500 * time.Millisecond},
		"EXTEND_TIMEOUT_USEC=99999999999999999": {more: maxMore},
		"EXTEND_TIMEOUT_USEC=-1":                {},
		"RELOADING=1\nMONOTONIC_USEC=5":         {reloading: true},
		"STOPPING=1\nMAINPID=12":                {stopping: true, main: 12},
		"WATCHDOG=1":                            {ping: true},
		"WATCHDOG=trigger":                      {hung: true},
		"":                                      {},
	} {
		if got := parseNotify([]byte(in)); got != want {
			t.Errorf("%q: %+v", in, got)
		}
	}
	long := parseNotify([]byte("STATUS=" + strings.Repeat("é", 1000)))
	if len(long.text) > maxNotifyText || strings.ContainsRune(long.text, '\ufffd') {
		t.Errorf("text of %d bytes", len(long.text))
	}
}
