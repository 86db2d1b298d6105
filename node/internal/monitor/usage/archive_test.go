package usage

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var midnight = time.Date(2030, 1, 31, 0, 0, 0, 0, time.UTC)

type values map[measure]float64

func (v values) figures() *figures {
	f := unknown
	for m, n := range v {
		f[m] = n
	}
	return &f
}

// minuteOf returns the sample of a minute after midnight.
func minuteOf(n int, r rows) sample {
	return sample{midnight.Add(time.Duration(n+1) * time.Minute), time.Minute, r}
}

func quietMinute(n int) sample {
	return minuteOf(n, rows{wholeMachine: values{cpu: 6, cpuStall: 0.6}.figures(), web.subject(): values{cpu: 3, peak: 1000}.figures()})
}

// crowdedMinute has so many working services, the later the larger. A fifth are published.
func crowdedMinute(n, services int) sample {
	s := quietMinute(n)
	s.rows[isonomia] = values{cpu: 1, peak: 50e6, diskIO: 1e5}.figures()
	s.rows[foreign] = values{cpu: 1, peak: 50e6, diskIO: 1e5}.figures()
	for i := range services {
		f := values{cpu: 1, peak: float64(i+1) * 1e7, diskIO: 1e5, connections: 50, received: 1e4, sent: 1e6}.figures()
		if i%5 == 0 {
			f.addAll(values{waited: 5, answered + 2: 30, answered + 3: 15, answered + 6: 5}.figures())
		}
		s.rows[Service{"shop", fmt.Sprint("worker", i)}.subject()] = f
	}
	return s
}

func store(t testing.TB, a *archive, samples ...sample) {
	t.Helper()
	for _, s := range samples {
		a.add(s)
	}
	testkit.Check(t, a.flush())
}

func storedMinutes(a *archive) (minutes []int) {
	a.read(context.Background(), midnight, midnight.Add(2*Retention), everything, func(s sample) { minutes = append(minutes, int(s.minute().Sub(midnight).Minutes())) })
	return minutes
}

func TestVersion1StaysReadable(t *testing.T) {
	t.Parallel()
	const stored = "ff736d01310000006254db2fe0cc95aa9737e0d403010473686f7003776562ffff03904e0203040506070809a08d06b0db06c0a907d0f7070ef0930910"
	record, _ := hex.DecodeString(stored)
	want := minuteOf(0, rows{web.subject(): values{cpu: 1, memory: 2, peak: 3, diskIO: 4, connections: 5, received: 6, sent: 7, kills: 8, disk: 9,
		cpuStall: 10, memoryStall: 11, diskStall: 12, steal: 13, failed: 14, waited: 15, answered: 16}.figures()})
	got := slices.Collect(decode(record, everything))
	if len(got) != 1 || !got[0].end.Equal(want.end) || fmt.Sprint(got[0].rates(web.subject())) != fmt.Sprint(want.rates(web.subject())) {
		t.Errorf("read %v; today's record is %x", got, encode(want))
	}
}

func TestDamageCostsOneMinute(t *testing.T) {
	t.Parallel()
	record := encode(quietMinute(1))
	for i := range record {
		flipped := slices.Clone(record)
		flipped[i] ^= 0x10
		for _, damaged := range [][]byte{record[:i], flipped} {
			a := newArchive(t.TempDir())
			os.WriteFile(a.path(midnight), slices.Concat(encode(quietMinute(0)), damaged), 0o600)
			store(t, a, quietMinute(2))
			wantJSON(t, fmt.Sprint("byte ", i), storedMinutes(a), "[0,2]")
		}
	}
}

func TestSamplesWaitForTheDisk(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(t.TempDir(), "missing")
	a := newArchive(filepath.Join(parent, "samples"))
	a.add(quietMinute(0))
	if a.flush() == nil {
		t.Fatal("it was written")
	}
	wantJSON(t, "meanwhile", storedMinutes(a), "[0]")
	os.Mkdir(parent, 0o700)
	store(t, a, quietMinute(1))
	wantJSON(t, "after a restart", storedMinutes(newArchive(a.dir)), "[0,1]")
	for n := range 400 {
		a.add(crowdedMinute(n, 200))
	}
	if waiting := a.waiting(); len(waiting) > 360 || !waiting[len(waiting)-1].end.Equal(quietMinute(399).end) {
		t.Errorf("%d wait, or not the newest", len(waiting))
	}
}

func TestAReportEndsThoughTheDiskHangs(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	testkit.Check(t, syscall.Mkfifo(m.archive.path(midnight), 0o600))
	silent, _ := os.OpenFile(m.archive.path(midnight), os.O_RDWR, 0)
	defer silent.Close()
	for range maxReaders + 1 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		if _, err := m.Report(ctx, NewReportQuery(midnight, midnight.Add(time.Hour), 1)); err == nil {
			t.Error("it passes for complete")
		}
		cancel()
	}
}

func TestAWrongClockCostsOnlyItsHours(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * 60
	a := newArchive(t.TempDir())
	for hour := range 200 {
		store(t, a, quietMinute(hour*60))
	}
	store(t, a, quietMinute(-50*year), quietMinute(year), quietMinute(200*60))
	hours, _ := a.hours()
	if got := storedMinutes(a); len(hours) != maxSegments || len(got) != maxSegments || got[0] != 31*60 {
		t.Errorf("%d segments have %v", len(hours), got)
	}
	for range 100 {
		store(t, a, crowdedMinute(0, 200))
	}
	if info, _ := os.Stat(a.path(midnight)); info.Size() > maxSegment {
		t.Errorf("a clock that stands still leaves %d bytes", info.Size())
	}
}

func TestTheLeastOfManyServicesAreAddedUp(t *testing.T) {
	t.Parallel()
	s := crowdedMinute(0, 1000)
	victim := Service{"shop", "worker1"}.subject()
	s.rows[victim].add(kills, 1)
	want := s.consumed()[peak]
	record := encodeWithin(s, maxRecord)
	got := slices.Collect(decode(record, everything))[0]
	if len(record) > maxRecord || len(got.rows) < 100 || got.consumed()[peak] != want || got.rows[victim] == nil || got.rows[Service{"shop", "worker995"}.subject()] == nil {
		t.Errorf("%d bytes have %v", len(record), got.sorted())
	}
}

func TestReportNamesTheCulprit(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	for n := range 4 * 60 {
		s := quietMinute(n)
		if n == 3*60+7 {
			s.rows[wholeMachine].add(memoryStall, 30)
			s.rows[Service{"secret", "leak"}.subject()] = values{cpu: 0.6, peak: 9000, waited: 1, answered: 1}.figures()
			s.rows[web.subject()].addAll(values{waited: 40, failed: 2, answered + 10: 10}.figures())
		}
		store(t, m.archive, s)
	}
	q := NewReportQuery(midnight.Add(2*time.Hour), midnight.Add(6*time.Hour), 4)
	q.All = true
	r, _ := m.Report(t.Context(), q)
	if len(r.Periods) != 2 || !r.Periods[0].WorstAt.IsZero() {
		t.Fatalf("%+v", r.Periods)
	}
	p := r.Periods[1]
	wantJSON(t, "at three", []any{p.WorstAt, p.Used.CPU, p.Stalls, p.Largest.Service, p.Slowest},
		`["2030-01-31T03:07:00Z",0.1,{"cpu":0.01,"memory":0.5},"leak",{"system":"shop","service":"web","responses":{"requests":10,"failed":2,"mean_seconds":4,"p95_seconds":10}}]`)

	q.All = false
	q.Systems = []string{"shop"}
	r, _ = m.Report(t.Context(), q)
	joined := JoinReports(having(), q, map[string]Report{"a": r, "b": r}, nil)
	if text, _ := json.Marshal(joined); strings.Contains(string(text), "secret") || strings.Contains(string(text), "leak") {
		t.Errorf("it names a hidden system: %s", text)
	}
	wantJSON(t, "for one system", []any{r.Periods[1].Largest.Used.Memory, r.Periods[1].Responses.Requests, len(joined.Sites), joined.Sites[0].Responses.Requests}, "[9000,10,1,20]")
}

func TestALongSampleIsSpread(t *testing.T) {
	t.Parallel()
	u := newSummary(NewReportQuery(midnight, midnight.Add(time.Hour), 60))
	u.add(sample{midnight.Add(5 * time.Minute), 3 * time.Minute, rows{wholeMachine: values{memoryStall: 90}.figures(), web.subject(): values{kills: 1}.figures()}})
	var got []any
	for _, p := range u.report().Periods {
		got = append(got, []any{p.At.Minute(), p.Stalls.Memory, p.Kills})
	}
	wantJSON(t, "minutes", got, "[[2,0.5,0],[3,0.5,0],[4,0.5,1]]")
}

// FuzzRecords reads its input as a segment and as a body. A record behind it must be found, and the report must be valid JSON.
func FuzzRecords(f *testing.F) {
	f.Add(encode(quietMinute(0)))
	f.Add(encode(crowdedMinute(0, 2))[headerSize:])
	f.Fuzz(func(t *testing.T, data []byte) {
		u := newSummary(ReportQuery{Until: midnight.Add(Retention), Step: time.Hour, All: true})
		var last time.Time
		for s := range decode(slices.Concat(data, frame(data), encode(quietMinute(7))), everything) {
			last = s.end
			u.add(s)
		}
		if _, err := json.Marshal(u.report()); err != nil || !last.Equal(quietMinute(7).end) {
			t.Errorf("the last sample ends at %v: %v", last, err)
		}
	})
}

func BenchmarkWeek(b *testing.B) {
	for _, services := range []int{5, 20, 500} {
		b.Run(fmt.Sprint(services, " services"), func(b *testing.B) {
			m := New(Config{Dir: b.TempDir()})
			minutes := int(Retention / time.Minute)
			began := time.Now()
			for n := range minutes {
				store(b, m.archive, crowdedMinute(n, services))
			}
			storing := time.Since(began)
			q := NewReportQuery(midnight, midnight.Add(Retention), 360)
			q.All = true
			for b.Loop() {
				m.Report(b.Context(), q)
			}
			size := 0
			hours, _ := m.archive.hours()
			for _, hour := range hours {
				size += len(m.archive.segment(hour))
			}
			b.ReportMetric(float64(size)/1e6, "MB")
			b.ReportMetric(1000*storing.Seconds()/float64(minutes), "ms/stored-minute")
		})
	}
}
