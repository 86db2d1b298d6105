//go:build linux

package testcluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// outsideRoundsEnv limits the rounds to those whose names match it.
const outsideRoundsEnv = "ISONOMIA_SITE_ROUNDS"

// TestFromOutside names its rounds, so that a new row of a table does not change them. It runs before the parallel tests,
// because it holds every visit and every look at the status against the cluster.
//
//soak:site
func TestFromOutside(t *testing.T) {
	soak.Only(t)
	Require(t)
	const seed = 1
	for hosts, plans := range map[int][]roundPlan{
		1: {{operation: "snapshot/album"}, {operation: "deploy/notes"}, {operation: "deploy-errors/album"}, {operation: "restore/album"}, {fault: "power-off/all", brief: true}},
		3: {{operation: "secret/notes"}, {fault: "power-off/first"}, {operation: "drain"}, {operation: "gc"}},
	} {
		t.Run(fmt.Sprint("hosts=", hosts), func(t *testing.T) {
			t.Parallel()
			playRounds(startOutsideSite(t, hosts, fewVisitors), seed, plans, func() bool { return false })
		})
	}
}

// TestSeedsFromOutside draws the rounds. The even seeds have one host, and the odd ones three.
//
//soak:site
func TestSeedsFromOutside(t *testing.T) {
	soak.Only(t)
	Require(t)
	const roundsOfASeed = 4
	chosen, err := regexp.Compile(os.Getenv(outsideRoundsEnv))
	succeeded(t, err)
	if len(possibleRounds(1, chosen))+len(possibleRounds(3, chosen)) == 0 {
		t.Fatalf("%s matches no OPERATION, FAULT, OPERATION+FAULT or PRESSURE of %q, %q and %q", outsideRoundsEnv, sorted(ownerOperations), sorted(outsideFaults), sorted(outsidePressures))
	}
	first := testkit.Seed(t)
	for i := range soak.Count(t, 2, 2, 30) {
		seed := first + uint64(i)
		hosts := 1 + 2*int(seed%2)
		t.Run(fmt.Sprintf("hosts=%d,seed=%d", hosts, seed), func(t *testing.T) {
			t.Parallel()
			soak.SkipIfLate(t)
			plans := drawRounds(possibleRounds(hosts, chosen), seed, roundsOfASeed)
			if len(plans) == 0 {
				t.Skipf("%s matches only rounds for more hosts", outsideRoundsEnv)
			}
			playRounds(startOutsideSite(t, hosts, manyVisitors), seed, plans, func() bool { return soak.Late(t) })
		})
	}
}

// roundPlan is an operation, a fault, both at once, or a pressure.
type roundPlan struct {
	operation, fault string
	pressure         string // comes alone
	brief            bool   // the fault does not wait for its alert
}

func (p roundPlan) String() string { return strings.Trim(p.operation+"+"+p.fault+p.pressure, "+") }

// possibleRounds returns those with an operation, with a fault, with both and with a pressure, without the lists that are empty.
func possibleRounds(hosts int, chosen *regexp.Regexp) [][]roundPlan {
	var operations, faults, both, pressures []roundPlan
	add := func(list *[]roundPlan, p roundPlan) {
		if hosts >= max(ownerOperations[p.operation].hosts, outsideFaults[p.fault].hosts) && chosen.MatchString(p.String()) {
			*list = append(*list, p)
		}
	}
	for _, operation := range sorted(ownerOperations) {
		add(&operations, roundPlan{operation: operation})
	}
	for _, fault := range sorted(outsideFaults) {
		add(&faults, roundPlan{fault: fault})
		for _, operation := range sorted(ownerOperations) {
			if !ownerOperations[operation].alone && !outsideFaults[fault].passes { // these need a server that runs
				add(&both, roundPlan{operation: operation, fault: fault})
			}
		}
	}
	for _, pressure := range sorted(outsidePressures) {
		add(&pressures, roundPlan{pressure: pressure})
	}
	return slices.DeleteFunc([][]roundPlan{operations, faults, both, pressures}, func(list []roundPlan) bool { return len(list) == 0 })
}

// drawRounds repeats none, and so may return fewer.
func drawRounds(lists [][]roundPlan, seed uint64, count int) (plans []roundPlan) {
	random := rand.New(rand.NewPCG(seed, 0))
	for len(plans) < count && len(lists) > 0 {
		l := random.IntN(len(lists))
		i := random.IntN(len(lists[l]))
		p := lists[l][i]
		p.brief = random.IntN(3) == 0
		plans = append(plans, p)
		if lists[l] = slices.Delete(lists[l], i, i+1); len(lists[l]) == 0 {
			lists = slices.Delete(lists, l, l+1)
		}
	}
	return plans
}

func playRounds(s *outsideSite, seed uint64, plans []roundPlan, late func() bool) {
	s.t.Logf("rounds: %v", plans)
	for i, plan := range plans {
		if i > 0 && late() {
			s.t.Logf("the time is up after %d rounds", i)
			return
		}
		random := rand.New(rand.NewPCG(seed, uint64(i+1)))
		r := &outsideRound{outsideSite: s, roundPlan: plan, random: random, chosen: s.hosts[random.IntN(len(s.hosts))]}
		r.play()
	}
}

const (
	longestLead  = 4 * time.Second // of an operation before its fault
	longestBrief = 8 * time.Second
)

// outsideRound takes a site that is whole through a plan, until it is whole again.
type outsideRound struct {
	*outsideSite
	roundPlan
	random *rand.Rand
	chosen *Node // for an operation that needs any host

	busy       sync.WaitGroup // the owner's commands
	afterwards []func()       // what the operation does once the site is whole
}

func (r *outsideRound) play() {
	r.t.Logf("%.1f s: %v", r.now().Seconds(), r.roundPlan)
	r.t.Cleanup(r.busy.Wait)
	operation, fault := ownerOperations[r.operation], outsideFaults[r.fault]
	var victim *Node
	var copied period
	if fault.victim != nil {
		victim = fault.victim(r)
	}
	failsOver := victim != nil && len(r.hosts) > 1
	if failsOver {
		copied = r.copyUploads()
	}
	if r.fault+r.pressure != "" {
		r.setPatience(shortPatience)
	}
	switch {
	case r.pressure != "":
		outsidePressures[r.pressure](r)
	case r.fault == "":
		operation.do(r)
	case r.operation != "":
		r.busy.Go(func() { operation.do(r) })
		r.linger(longestLead)
		fallthrough
	default:
		r.suffer(fault, victim, failsOver && !operation.unprotects)
	}
	r.busy.Wait()
	r.demand(healDemand{why: r.String()})
	if r.fault+r.pressure != "" {
		r.setPatience(usualPatience)
	}
	if len(r.afterwards) > 0 {
		for _, step := range r.afterwards {
			step()
		}
		r.demand(healDemand{why: "the last steps of " + r.operation})
	}
	r.auditData(victim, copied)
}

// suffer strikes and repairs. A lasting fault stays until its alert has come, and the others have carried on if they can.
func (r *outsideRound) suffer(fault outsideFault, victim *Node, survivable bool) {
	repair := fault.strike(r, victim)
	if r.brief || fault.passes {
		r.linger(longestBrief)
		repair()
		return
	}
	r.await(func(j outsideJournal) bool {
		f := j.faults[len(j.faults)-1]
		return j.paged(f.from, f.namedBy)
	})
	if survivable {
		r.demand(healDemand{why: "the alert of " + r.fault, despite: true})
	}
	repair()
}

// linger lets a random time pass.
func (r *outsideRound) linger(most time.Duration) {
	time.Sleep(time.Duration(r.random.Int64N(int64(most))))
}

// note enters a fault into the journal, and returns what ends it there.
func (r *outsideRound) note(f struckFault) (over func()) {
	var index int
	r.record(func(j *outsideJournal) {
		f.period, index = period{j.now, notYet}, len(j.faults)
		j.faults = append(j.faults, f)
	})
	return func() { r.record(func(j *outsideJournal) { j.faults[index].to = j.now }) }
}

// auditData reads both applications. Uploads that have left the victim may have gone on from their copy.
func (r *outsideRound) auditData(victim *Node, copied period) {
	for _, app := range webApps {
		audit, node, err := r.visitors.audit(r.t.Context(), app)
		if err != nil {
			r.judge()
			r.t.Fatalf("audit %s: %v", app, err)
		}
		r.record(func(j *outsideJournal) {
			if app == albumApp && victim != nil && node != victim.Name && j.toldOfLoss(copied.from) {
				j.rewinds = append(j.rewinds, dataRewind{app: app, saved: copied, loads: j.faults[len(j.faults)-1].period, node: victim.Name})
			}
			j.audits = append(j.audits, audit)
		})
	}
	r.judge()
}
