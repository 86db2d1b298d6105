package usage

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
	"github.com/isonomia-mesh/isonomia/internal/linux/cgroup"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func dirWith(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	os.Mkdir(dir+"/pressure", 0o700)
	for name, text := range files {
		testkit.Check(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600))
	}
	return dir
}

func TestKernel(t *testing.T) {
	t.Parallel()
	stalls := func(some, full string) string {
		return "some avg10=0.00 avg60=0.00 avg300=0.00 total=" + some + "000000\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=" + full + "000000"
	}
	files := map[string]string{"stat": "cpu  100 200 400 9999 9999 800 1600 800 50 50\ncpu0 1\ncpu1 1", "meminfo": "MemTotal: 3 kB\nMemAvailable: 2 kB"}
	withoutPSI := dirWith(t, files)
	files["pressure/cpu"] = stalls("1", "9")
	files["pressure/memory"] = stalls("9", "2")
	files["pressure/io"] = stalls("9", "3")
	proc := dirWith(t, files)
	version2 := capacity.Groups{dirWith(t, map[string]string{"cpu.max": "25000 100000", "cpu.stat": "usage_usec 8000000\nthrottled_usec 2", "cpu.pressure": stalls("5", "9"),
		"memory.max": "4096", "memory.current": "4096", "memory.stat": "anon 70\nfile 900\nshmem 7", "memory.pressure": stalls("9", "6"), "io.pressure": stalls("9", "7")})}
	version1 := capacity.Groups{dirWith(t, map[string]string{"cpu.cfs_quota_us": "25000", "cpu.cfs_period_us": "100000", "cpu.stat": "throttled_time 2",
		"memory.stat": "shmem 1\nhierarchical_memory_limit 4096\ntotal_rss 70\ntotal_shmem 7"})}
	for want, k := range map[string]kernelReader{
		`[31,1024,{"cpu":1,"memory":2,"disk":3,"steal":4},0]`: {proc: proc},
		`[31,1024,{"steal":4},0]`:                             {proc: withoutPSI},
		`[31,1024,{},0]`:                                      {proc: proc, shared: true},
		`[8,77,{"cpu":5,"memory":6,"disk":7,"steal":4},2000]`: {proc: proc, cpuGroups: version2, memoryGroups: version2},
		`[null,77,{"disk":3,"steal":4},2]`:                    {proc: proc, cpuGroups: version1, memoryGroups: version1},
	} {
		m := k.read(0, 0)
		wantJSON(t, "totals", []any{roundedOrNil(m.totals[cpuSeconds]), roundedOrNil(m.totals[memoryBytes]), toAPIStalls(m.totals), m.throttling.Time}, want)
	}
}

func TestOnlyTheMachinesShortageIsAStall(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		totals values
		group  string
		waits  programStallSeconds
		want   string // of 10 s
	}{
		"a service at its quota":         {values{cpuSeconds: 5, cpuStall: 5}, "", programStallSeconds{throttled: 5}, `{"cpu":0}`},
		"the same on a busy machine":     {values{cpuSeconds: 10, cpuStall: 8}, "", programStallSeconds{throttled: 5}, `{"cpu":8}`},
		"a foreign program at its quota": {values{cpuSeconds: 1, cpuStall: 9}, "", programStallSeconds{}, `{"cpu":1}`},
		"a service at its memory limit":  {values{memoryStall: 6, diskStall: 7}, "", programStallSeconds{atMemoryLimit: 6}, `{"memory":0,"disk":1}`},
		"a container on a busy host":     {values{}, "group", programStallSeconds{forCPU: 9}, `{"cpu":9,"memory":0}`},
		"a container of version 1":       {values{}, "group", programStallSeconds{forMemory: 3}, `{"cpu":8,"memory":3}`},
	} {
		before := machineCounters{cores: capacity.Limit{Amount: 1, Group: c.group}, memory: capacity.Limit{Group: c.group}}
		now := before
		now.totals = *c.totals.figures()
		now.throttling = cgroup.Throttling{Time: 14 * time.Second, Periods: 100, Exhausted: 80}
		wantJSON(t, what, toAPIStalls(now.usageSince(before, 10*time.Second, c.waits)), c.want)
	}
}

func TestTheRestIsWhatNobodyExplains(t *testing.T) {
	t.Parallel()
	l := newUsageLedger("n", epoch)
	for i := range time.Duration(2) {
		l.add(having("web.1"), Counters{Measured: true, Starts: []Start{start("web.1", "", 3*i)}}, machineCounters{totals: *values{cpuSeconds: 15 * float64(i), memoryBytes: 500}.figures()}, l.at.Add(Step))
	}
	wantJSON(t, "others", l.currentReading().Others, `[{"work":"other","used":{"cpu":0.8,"memory":400}}]`)
}

func TestPressureAndItsRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		cfg := Config{Node: "n", Dir: t.TempDir(), State: func() *state.State { return having("web.1") }, Disk: func() (int64, int64) { return 0, 0 }, Ingress: noProxy}
		cfg.Measure = func(context.Context) Counters {
			age := time.Since(began)
			c := Counters{Measured: true, Starts: []Start{{ID: "a", Instance: "n/web.1", CPU: age / 4, Memory: 5}, {ID: "one-off", System: "shop", Service: "web", CPU: age / 4, Memory: 2},
				{ID: "b", Work: health.BuildWork, System: "shop", Service: "web", IO: age.Milliseconds()}}}
			if age > 500*time.Second {
				c.Kills = []health.Kill{{Age: age - 500*time.Second, Victim: health.Consumer{Work: health.ServiceWork, System: "shop", Service: "web", Memory: 99}}}
			}
			return c
		}
		m := New(cfg)
		m.kernel = kernelReader{proc: t.TempDir()}
		stop := run(t, m)
		time.Sleep(700 * time.Second)
		p := m.Pressure()
		stop()
		if len(p.Stalls) != 40 || p.Stalls[0].Span != Step || p.Kills[0].Age != 200*time.Second || p.Consumers[0].Work != health.OwnWork || p.Consumers[0].Memory == 0 {
			t.Errorf("%+v", p)
		}
		wantJSON(t, "consumers", p.Consumers[1:], `[{"work":"build","system":"shop","service":"web","disk":1000},{"work":"service","system":"shop","service":"web","cpu":0.5,"memory":7}]`)
		r, _ := New(cfg).Report(t.Context(), ReportQuery{Since: began, Until: time.Now(), Step: time.Hour, Of: web, All: true})
		wantJSON(t, "after a restart", []any{r.Periods[0].Seconds, r.Periods[0].Used, r.Periods[0].Kills}, `[690,{"cpu":0.5,"memory":99},1]`)
	})
}

func TestEachRequestCountsOnce(t *testing.T) {
	t.Parallel()
	l := requestLedger{began: epoch}
	old, young := epoch.Add(-time.Hour), epoch.Add(time.Hour)
	for i, step := range []struct {
		proxy time.Time
		total uint64
		want  float64
	}{{old, 900, 0}, {old, 905, 5}, {time.Time{}, 0, 0}, {old, 907, 2}, {young, 3, 3}} {
		got := usageRows{}
		l.add(accesslog.Stats{Since: step.proxy, Sites: []accesslog.SiteStats{{System: "shop", Service: "web", Latency: [numLatencyBuckets]uint64{4: step.total}}}}, got)
		if n := histogramOf(got.getOrCreate(web.subject())).requestCount(); n != step.want {
			t.Errorf("answer %d counts %v", i, n)
		}
	}
}

func TestHelperProgramsAreIsonomias(t *testing.T) {
	if _, err := os.Stat("/proc/thread-self/children"); err != nil {
		t.Skip(err)
	}
	helper := exec.CommandContext(t.Context(), "sleep", "100")
	testkit.Check(t, helper.Start())
	t.Cleanup(func() { helper.Wait() })
	if pid := helper.Process.Pid; !slices.Contains(agentProcessTree(nil), pid) || slices.Contains(agentProcessTree([]int{pid}), pid) {
		t.Errorf("the family is %v, and the helper %d", agentProcessTree(nil), pid)
	}
}
