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

func (v values) figures() *measureValues {
	f := unknownValues
	for m, n := range v {
		f[m] = n
	}
	return &f
}

// minuteOf returns the sample of a minute after midnight.
func minuteOf(n int, r usageRows) usageSample {
	return usageSample{midnight.Add(time.Duration(n+1) * time.Minute), time.Minute, r}
}

func quietMinute(n int) usageSample {
	return minuteOf(n, usageRows{wholeMachine: values{cpuSeconds: 6, cpuStall: 0.6}.figures(), web.subject(): values{cpuSeconds: 3, peakMemoryBytes: 1000}.figures()})
}

// crowdedMinute has so many working services, the later the larger. A fifth are published.
func crowdedMinute(n, services int) usageSample {
	s := quietMinute(n)
	s.usageRows[ownProcesses] = values{cpuSeconds: 1, peakMemoryBytes: 50e6, diskIOBytes: 1e5}.figures()
	s.usageRows[foreignProcesses] = values{cpuSeconds: 1, peakMemoryBytes: 50e6, diskIOBytes: 1e5}.figures()
	for i := range services {
		f := values{cpuSeconds: 1, peakMemoryBytes: float64(i+1) * 1e7, diskIOBytes: 1e5, connectionCount: 50, receivedBytes: 1e4, sentBytes: 1e6}.figures()
		if i%5 == 0 {
			f.addAll(values{latencySum: 5, firstLatencyBucket + 2: 30, firstLatencyBucket + 3: 15, firstLatencyBucket + 6: 5}.figures())
		}
		s.usageRows[Service{"shop", fmt.Sprint("worker", i)}.subject()] = f
	}
	return s
}

func store(t testing.TB, a *sampleArchive, samples ...usageSample) {
	t.Helper()
	for _, s := range samples {
		a.add(s)
	}
	testkit.Check(t, a.flush())
}

func storedMinutes(a *sampleArchive) (minutes []int) {
	a.readSamples(context.Background(), midnight, midnight.Add(2*Retention), selectAllRows, func(s usageSample) { minutes = append(minutes, int(s.minuteStart().Sub(midnight).Minutes())) })
	return minutes
}

func TestVersion1StaysReadable(t *testing.T) {
	t.Parallel()
	const stored = "ff736d01310000006254db2fe0cc95aa9737e0d403010473686f7003776562ffff03904e0203040506070809a08d06b0db06c0a907d0f7070ef0930910"
	record, _ := hex.DecodeString(stored)
	want := minuteOf(0, usageRows{web.subject(): values{cpuSeconds: 1, memoryBytes: 2, peakMemoryBytes: 3, diskIOBytes: 4, connectionCount: 5, receivedBytes: 6, sentBytes: 7, oomKills: 8, diskUsedBytes: 9,
		cpuStall: 10, memoryStall: 11, diskStall: 12, cpuSteal: 13, failedRequests: 14, latencySum: 15, firstLatencyBucket: 16}.figures()})
	got := slices.Collect(decodeRecords(record, selectAllRows))
	if len(got) != 1 || !got[0].end.Equal(want.end) || fmt.Sprint(got[0].rates(web.subject())) != fmt.Sprint(want.rates(web.subject())) {
		t.Errorf("read %v; today's record is %x", got, encodeSample(want))
	}
}

func TestDamageCostsOneMinute(t *testing.T) {
	t.Parallel()
	record := encodeSample(quietMinute(1))
	for i := range record {
		flipped := slices.Clone(record)
		flipped[i] ^= 0x10
		for _, damaged := range [][]byte{record[:i], flipped} {
			a := newSampleArchive(t.TempDir())
			os.WriteFile(a.segmentPath(midnight), slices.Concat(encodeSample(quietMinute(0)), damaged), 0o600)
			store(t, a, quietMinute(2))
			wantJSON(t, fmt.Sprint("byte ", i), storedMinutes(a), "[0,2]")
		}
	}
}

func TestSamplesWaitForTheDisk(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(t.TempDir(), "missing")
	a := newSampleArchive(filepath.Join(parent, "samples"))
	a.add(quietMinute(0))
	if a.flush() == nil {
		t.Fatal("it was written")
	}
	wantJSON(t, "meanwhile", storedMinutes(a), "[0]")
	os.Mkdir(parent, 0o700)
	store(t, a, quietMinute(1))
	wantJSON(t, "after a restart", storedMinutes(newSampleArchive(a.dir)), "[0,1]")
	for n := range 400 {
		a.add(crowdedMinute(n, 200))
	}
	if waiting := a.pendingRecords(); len(waiting) > 360 || !waiting[len(waiting)-1].end.Equal(quietMinute(399).end) {
		t.Errorf("%d wait, or not the newest", len(waiting))
	}
}

func TestAReportEndsThoughTheDiskHangs(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	testkit.Check(t, syscall.Mkfifo(m.archive.segmentPath(midnight), 0o600))
	silent, _ := os.OpenFile(m.archive.segmentPath(midnight), os.O_RDWR, 0)
	defer silent.Close()
	for range maxConcurrentArchiveReads + 1 {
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
	a := newSampleArchive(t.TempDir())
	for hour := range 200 {
		store(t, a, quietMinute(hour*60))
	}
	store(t, a, quietMinute(-50*year), quietMinute(year), quietMinute(200*60))
	hours, _ := a.listSegmentHours()
	if got := storedMinutes(a); len(hours) != maxHourlySegmentFiles || len(got) != maxHourlySegmentFiles || got[0] != 31*60 {
		t.Errorf("%d segments have %v", len(hours), got)
	}
	for range 100 {
		store(t, a, crowdedMinute(0, 200))
	}
	if info, _ := os.Stat(a.segmentPath(midnight)); info.Size() > maxSegmentBytes {
		t.Errorf("a clock that stands still leaves %d bytes", info.Size())
	}
}

func TestTheLeastOfManyServicesAreAddedUp(t *testing.T) {
	t.Parallel()
	s := crowdedMinute(0, 1000)
	victim := Service{"shop", "worker1"}.subject()
	s.usageRows[victim].add(oomKills, 1)
	want := s.sumOfConsumers()[peakMemoryBytes]
	record := encodeWithinLimit(s, maxRecordBytes)
	got := slices.Collect(decodeRecords(record, selectAllRows))[0]
	if len(record) > maxRecordBytes || len(got.usageRows) < 100 || got.sumOfConsumers()[peakMemoryBytes] != want || got.usageRows[victim] == nil || got.usageRows[Service{"shop", "worker995"}.subject()] == nil {
		t.Errorf("%d bytes have %v", len(record), got.sortedSubjects())
	}
}

func TestReportNamesTheCulprit(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	for n := range 4 * 60 {
		s := quietMinute(n)
		if n == 3*60+7 {
			s.usageRows[wholeMachine].add(memoryStall, 30)
			s.usageRows[Service{"secret", "leak"}.subject()] = values{cpuSeconds: 0.6, peakMemoryBytes: 9000, latencySum: 1, firstLatencyBucket: 1}.figures()
			s.usageRows[web.subject()].addAll(values{latencySum: 40, failedRequests: 2, firstLatencyBucket + 10: 10}.figures())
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
	u := newReportBuilder(NewReportQuery(midnight, midnight.Add(time.Hour), 60))
	u.add(usageSample{midnight.Add(5 * time.Minute), 3 * time.Minute, usageRows{wholeMachine: values{memoryStall: 90}.figures(), web.subject(): values{oomKills: 1}.figures()}})
	var got []any
	for _, p := range u.buildReport().Periods {
		got = append(got, []any{p.At.Minute(), p.Stalls.Memory, p.Kills})
	}
	wantJSON(t, "minutes", got, "[[2,0.5,0],[3,0.5,0],[4,0.5,1]]")
}

// FuzzRecords reads its input as a segment and as a body. A record behind it must be found, and the report must be valid JSON.
func FuzzRecords(f *testing.F) {
	f.Add(encodeSample(quietMinute(0)))
	f.Add(encodeSample(crowdedMinute(0, 2))[headerSize:])
	f.Fuzz(func(t *testing.T, data []byte) {
		u := newReportBuilder(ReportQuery{Until: midnight.Add(Retention), Step: time.Hour, All: true})
		var last time.Time
		for s := range decodeRecords(slices.Concat(data, addRecordHeader(data), encodeSample(quietMinute(7))), selectAllRows) {
			last = s.end
			u.add(s)
		}
		if _, err := json.Marshal(u.buildReport()); err != nil || !last.Equal(quietMinute(7).end) {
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
			hours, _ := m.archive.listSegmentHours()
			for _, hour := range hours {
				size += len(m.archive.readSegment(hour))
			}
			b.ReportMetric(float64(size)/1e6, "MB")
			b.ReportMetric(1000*storing.Seconds()/float64(minutes), "ms/stored-minute")
		})
	}
}
