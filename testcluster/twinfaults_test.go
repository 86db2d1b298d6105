//go:build linux

package testcluster

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"time"
)

// twinFault is one kind of fault. inject returns when the fault is over.
type twinFault struct {
	name   string
	hosts  int // the smallest cluster that can have it
	inject func(*twinStrike)
}

// twinStrike is one occurrence of a fault.
type twinStrike struct {
	*twins
	victim *Node
	others []*Node // in random order
	length time.Duration
	random *rand.Rand
}

// last lets the fault last for its length.
func (s *twinStrike) last() { time.Sleep(s.length) }

var twinFaults = []twinFault{
	{"pause", 1, func(s *twinStrike) {
		s.victim.Freeze()
		s.last()
		s.victim.Thaw()
	}},
	{"stalled-disk", 1, func(s *twinStrike) {
		s.victim.StallDisk()
		s.last()
		s.victim.ResumeDisk()
	}},
	{"no-route", 1, func(s *twinStrike) {
		s.victim.DropDefaultRoute()
		s.last()
		s.victim.RestoreDefaultRoute()
	}},
	{"unplugged", 1, func(s *twinStrike) {
		s.victim.Unplug()
		s.last()
		s.victim.Plug()
	}},
	{"crash", 1, func(s *twinStrike) { s.crash(s.pairs[s.random.IntN(len(s.pairs))]) }},
	{"agent-killed", 1, func(s *twinStrike) {
		s.victim.KillAgent()
		s.last()
		s.victim.Start()
	}},
	{"agent-restarted", 1, func(s *twinStrike) { s.victim.Restart() }},
	{"power-failure", 1, func(s *twinStrike) { s.powerFailure(s.victim) }},
	{"crash-beside-hung-database", 1, func(s *twinStrike) {
		web, postgres := s.pair("web"), s.pair("postgres")
		s.signal(syscall.SIGSTOP, postgres)
		postgres.host.Restart() // as after a boot, it knows nothing of the database
		s.crash(web)
		s.catchUp(web)
		s.signal(syscall.SIGCONT, postgres)
	}},
	{"cut", 2, func(s *twinStrike) {
		s.c.Partition(s.others)
		s.last()
		s.c.Heal()
	}},
	{"broken-path", 3, func(s *twinStrike) {
		s.c.Cut(s.victim, s.others[0])
		s.last()
		s.c.Heal()
	}},
	{"partition", 5, func(s *twinStrike) {
		s.c.Partition([]*Node{s.victim, s.others[0]}, s.others[1:])
		s.last()
		s.c.Heal()
	}},
	{"slow-network", 2, func(s *twinStrike) {
		trip := time.Duration(100+s.random.IntN(301)) * time.Millisecond
		path := Path{RoundTrip: trip, Jitter: trip / 5, Loss: s.random.IntN(6), Mbit: 20}
		s.t.Logf("%+v", path)
		s.c.ShapeAll(path)
		s.last()
		s.c.ShapeAll(Path{})
	}},
	{"no-quorum", 2, func(s *twinStrike) {
		if len(s.others) == 1 { // of two nodes only the leader votes
			s.powerFailure(s.c.WaitLeader())
		} else {
			s.powerFailure(s.others[:len(s.others)/2+1]...)
		}
	}},
	{"crash-without-quorum", 2, func(s *twinStrike) {
		s.c.Partition()
		s.last()
		s.crash(s.pairs...)
		s.catchUp(s.pairs...)
		s.c.Heal()
	}},
	{"agent-restarted-without-quorum", 2, func(s *twinStrike) {
		s.c.Partition()
		s.victim.StopGracefully()
		s.victim.Launch()
		s.last()
		s.c.Heal()
	}},
	{"reboot-without-quorum", 2, func(s *twinStrike) {
		s.c.Partition()
		s.powerFailure(s.c.Nodes()...)
		s.catchUp(s.pairs...)
		s.c.Heal()
	}},
	{"reboot-beside-dead-database", 2, func(s *twinStrike) {
		web, dead := s.pair("web"), s.pair("postgres").host
		if dead != web.host {
			dead.PowerOff()
			defer s.boot(dead)
		}
		s.powerFailure(web.host)
		s.catchUp(web)
	}},
	{"crash-beside-dead-node", 2, func(s *twinStrike) {
		s.victim.PowerOff()
		s.last()
		s.crash(s.powered()...)
		s.catchUp(s.powered()...)
		s.boot(s.victim)
	}},
}

func (s *twinStrike) powerFailure(nodes ...*Node) {
	for _, n := range nodes {
		n.PowerOff()
	}
	s.last()
	for _, n := range nodes {
		s.boot(n)
	}
}

// newStrike chooses the length of a fault, and its victim: the host of a service, or the leader. Short faults outlast
// the detection of a dead node. Long ones may also outlast health checks, idle connections and the wait for a take-over.
func (w *twins) newStrike(random *rand.Rand, mayBeLong bool) *twinStrike {
	seconds := 5 + random.IntN(7)
	if mayBeLong {
		seconds = []int{1, 2, 3, 4, seconds, seconds, seconds, seconds, 20, 40, 40, 130}[random.IntN(12)]
	}
	s := &twinStrike{twins: w, victim: w.c.WaitLeader(), length: time.Duration(seconds) * time.Second, random: random}
	if i := random.IntN(len(w.pairs) + 1); i < len(w.pairs) {
		s.victim = w.pairs[i].host
	}
	s.others = slices.DeleteFunc(slices.Clone(w.c.Nodes()), func(n *Node) bool { return n == s.victim })
	random.Shuffle(len(s.others), func(i, j int) { s.others[i], s.others[j] = s.others[j], s.others[i] })
	return s
}

func (s *twinStrike) otherNames() (names []string) {
	for _, n := range s.others {
		names = append(names, n.Name)
	}
	return names
}
