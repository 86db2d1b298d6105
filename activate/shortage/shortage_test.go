package shortage

import (
	"maps"
	"testing"
	"time"
)

const mb = 1 << 20

// small has 1024 MB, and the ceiling that goes with 160 MB outside.
func small(services, outside int64) Machine {
	return Machine{Size: 1024 * mb, Ceiling: 800 * mb, Services: Use{Resident: services * mb}, All: Use{Resident: (services + outside) * mb}}
}

func (m Machine) with(change func(*Machine)) Machine {
	change(&m)
	return m
}

func swap(m *Machine) { m.Swap = 2048 * mb }

func build(m *Machine) {
	m.Chores.Resident = 100 * mb
	m.All.Resident += 100 * mb
}

func service(id string, use, largestProcess int64) Service {
	return Service{ID: id, Use: use * mb, LargestProcess: largestProcess * mb}
}

func database(use int64) Service {
	return Service{ID: "db", Use: use * mb, LargestProcess: use * mb, Database: true}
}

func reserved(use int64) Service {
	return Service{ID: "cache", Use: use * mb, LargestProcess: use * mb, Reserved: (use + 10) * mb}
}

func TestCeiling(t *testing.T) {
	for name, c := range map[string]struct {
		machine Machine
		want    int64
	}{
		"idle":                         {small(10, 160), 800},
		"a leak does not lift it":      {small(799, 160), 800},
		"a build does not lower it":    {small(10, 160).with(build), 800},
		"other programs lower it":      {small(10, 260), 700},
		"however large they are":       {small(10, 700), 260},
		"unless they can swap":         {small(10, 700).with(swap), 618},
		"a cache of the kernel":        {small(10, 700).with(func(m *Machine) { m.Kernel = 700 * mb }), 618},
		"never to what is in use":      {small(700, 300), 732},
		"a restart after an upgrade":   {small(10, 160).with(func(m *Machine) { m.Inherited = 830 * mb }), 894},
		"others swap, services cannot": {small(10, 300).with(swap).with(func(m *Machine) { m.Unswappable = 850 * mb }), 914},
	} {
		if got := c.machine.NextCeiling() / mb; got != c.want {
			t.Errorf("%s: %d MB, want %d", name, got, c.want)
		}
	}
}

func TestChoresGetWhatIsLeft(t *testing.T) {
	for want, m := range map[int64]Machine{268: small(500, 160), 32: small(800, 160), 256: small(800, 160).with(swap)} {
		if got := m.ChoreLimit() / mb; got != want {
			t.Errorf("%+v: %d MB, want %d", m, got, want)
		}
	}
}

func TestRemedy(t *testing.T) {
	full := small(790, 160)
	before := Baseline{}.After(small(500, 160), 0)
	for name, c := range map[string]struct {
		machine Machine
		all     []Service
		want    Remedy
	}{
		"beside a database":    {full, []Service{database(600), service("leak", 190, 190)}, Remedy{Service: "leak"}},
		"beside a reservation": {full, []Service{reserved(700), service("leak", 90, 1)}, Remedy{Service: "leak"}},
		"the database leaks":   {full, []Service{database(750), service("web", 40, 40)}, Remedy{Service: "db"}},
		"all is reserved":      {full, []Service{reserved(780), service("web", 10, 10)}, Remedy{}},
		"a build goes first":   {full.with(build), []Service{service("leak", 790, 790)}, Remedy{Chores: true}},
		"a foreign leak":       {small(500, 510), []Service{service("web", 500, 500)}, Remedy{}},
		"there is room":        {small(600, 160), []Service{service("web", 600, 600)}, Remedy{}},
	} {
		if got := RemedyFor(c.machine, before.After(c.machine, time.Hour), c.all); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestOnlyALastingStallCounts(t *testing.T) {
	full := small(790, 160)
	for _, c := range []struct {
		machine Machine
		seconds string
		want    bool
	}{{full, "####", false}, {full, "###.###", true}, {full, "##..##..##..##", false}, {full.with(swap), "####################", false}} {
		var s Stall
		for _, second := range c.seconds {
			s = s.After(c.machine, time.Second, map[rune]time.Duration{'#': time.Second}[second])
		}
		if s.IsLasting(c.machine) != c.want {
			t.Errorf("%s: want %v", c.seconds, c.want)
		}
	}
	if Stall(0).After(full, time.Hour, time.Hour).IsLasting(full) {
		t.Error("one pause of the machine is a lasting stall")
	}
}

func TestMajorFaultsCountWithoutSwap(t *testing.T) {
	now := Waits{Stalled: time.Millisecond, MajorFaults: 150}
	for want, m := range map[time.Duration]Machine{time.Second: small(790, 160), time.Millisecond: small(790, 160).with(swap)} {
		if got := now.Since(Waits{MajorFaults: 50}, m); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
}

func TestTheKernelKillsTheCulprit(t *testing.T) {
	m := small(700, 160)
	for name, c := range map[string]struct {
		innocent, leak Service
		growth         int64 // of the leak since the ranking
	}{
		"beside a database":    {database(600), service("leak", 200, 200), 0},
		"beside a reservation": {reserved(700), service("leak", 100, 100), 0},
		"many small processes": {service("web", 300, 300), service("leak", 500, 2), 0},
		"a sudden leak":        {database(600), service("leak", 1, 1), 200},
	} {
		for _, own := range []int{OwnScore, 0} {
			scores := Rank(m, Baseline{}.After(m, 0), []Service{c.innocent, c.leak}, own).ByID
			badness := func(s Service) int64 { return s.LargestProcess + int64(scores[s.ID])*m.Ceiling/1000 }
			if badness(c.leak)+c.growth*mb <= badness(c.innocent) || scores[c.innocent.ID] <= own || scores["leak"] >= ChoreScore {
				t.Errorf("%s, under a keeper with %d: %v", name, own, scores)
			}
		}
	}
}

func TestCaps(t *testing.T) {
	store := reserved(600) // so 168 MB are left to share, below the ceiling and its margin
	for name, c := range map[string]struct {
		machine Machine
		others  []Service
		before  map[string]int64
		want    map[string]int64
	}{
		"workers get what the store leaves":  {small(610, 160), []Service{store, service("jobs", 10, 2)}, nil, map[string]int64{"cache": 768, "jobs": 168}},
		"a small neighbour keeps its memory": {small(700, 160), []Service{store, service("jobs", 80, 2), service("web", 20, 20)}, nil, map[string]int64{"cache": 684, "jobs": 148, "web": 88}},
		"a large neighbour must give way":    {small(760, 160), []Service{store, service("jobs", 150, 2), service("web", 10, 10)}, nil, map[string]int64{"cache": 689, "jobs": 158, "web": 84}},
		"a database counts less":             {small(710, 160), []Service{store, service("jobs", 10, 2), database(100)}, nil, map[string]int64{"cache": 668, "jobs": 68, "db": 158}},
		"never below the present use":        {small(790, 160), []Service{store, service("jobs", 190, 2)}, nil, map[string]int64{"cache": 694, "jobs": 198}},
		"growth does not raise a cap":        {small(795, 160), []Service{store, service("jobs", 195, 2)}, map[string]int64{"jobs": 198 * mb}, map[string]int64{"cache": 694, "jobs": 198}},
		"all is reserved":                    {small(790, 160), []Service{reserved(780), service("web", 10, 10)}, nil, map[string]int64{"cache": 822, "web": 32}},
		"nothing is reserved":                {small(790, 160), []Service{service("jobs", 790, 2)}, nil, nil},
		"there is room":                      {small(310, 160), []Service{reserved(300), service("jobs", 10, 2)}, nil, nil},
		"there is swap":                      {small(610, 160).with(swap), []Service{store, service("jobs", 10, 2)}, nil, nil},
	} {
		got := Caps(c.machine, c.others, c.before)
		for id := range got {
			got[id] /= mb
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
