//go:build linux

package testcluster

import (
	"errors"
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
	"github.com/isonomia-mesh/isonomia/node/api"
)

var failoverSetups = []failoverSetup{
	{nodes: 3, replicas: 1},
	{nodes: 3, replicas: 1, strict: true},
	{nodes: 3, replicas: 1, image: true},
	{nodes: 5, replicas: 2},
	{nodes: 3, replicas: 2, strict: true},
	{nodes: 3, replicas: 1, path: Path{RoundTrip: 60 * time.Millisecond, Jitter: 10 * time.Millisecond, Mbit: 100}},
}

const faultsInCI = 4

// TestFailoverRounds_Long strikes a replicated PostgreSQL server under writes from all nodes, and calls verify after each round.
// It has each fault once, or four of them in make ci. The soak spreads 100 rounds over all setups.
//
//ci:core
//soak:failovers
func TestFailoverRounds_Long(t *testing.T) {
	Require(t)
	if os.Getenv(RaceEnv) != "1" && !soak.On() { // else its clusters need the processors for themselves
		t.Parallel()
	}
	setups := soak.Pick(failoverSetups[:2], failoverSetups[4:], failoverSetups)
	chosen, err := regexp.Compile(os.Getenv("ISONOMIA_FAILOVER_FAULTS"))
	succeeded(t, err)
	names := slices.DeleteFunc(sorted(failoverFaults), func(name string) bool { return !chosen.MatchString(name) })
	if len(names) == 0 {
		t.Fatalf("ISONOMIA_FAILOVER_FAULTS matches none of %q", sorted(failoverFaults))
	}
	names = testkit.Rotated(t, names, faultsInCI)
	rounds := soak.Count(t, len(names), len(names), 100)
	seed := testkit.Seed(t)
	order := rand.New(rand.NewPCG(seed+1, 0)).Perm(len(names))
	var clusters sync.WaitGroup // they mostly wait, so -parallel shall not limit them
	for i, setup := range setups {
		clusters.Go(func() {
			t.Run(setup.String(), func(t *testing.T) {
				l := startFailoverLab(t, setup)
				for round := i; round < rounds && !soak.Late(t); round += len(setups) {
					r := failoverRound{failoverLab: l, random: rand.New(rand.NewPCG(seed, uint64(round)))}
					name := names[order[faultOfRound(round, len(setups), len(names))]]
					r.run(round, name, failoverFaults[name])
				}
				t.Logf("%d commits were acknowledged, by %d servers in turn", len(l.history().acknowledged()), len(l.history().servers()))
			})
		})
	}
	clusters.Wait()
}

// faultOfRound lets the setups take turns. Each goes through all faults, and begins where the first share of the one before ends.
func faultOfRound(round, setups, faults int) int {
	setup, turn := round%setups, round/setups
	first := setup*(faults/setups) + min(setup, faults%setups)
	return (first + turn) % faults
}

// failoverFaults return while their faults last.
var failoverFaults = map[string]func(*failoverRound){
	"power-off":    func(r *failoverRound) { r.powerOff(r.primary); r.survive() },
	"pause":        func(r *failoverRound) { r.pause(r.primary); r.survive() },
	"alone":        func(r *failoverRound) { r.isolate(r.primary); r.survive() },
	"agent-killed": func(r *failoverRound) { r.killAgent(r.primary); r.linger(2 * fenceTime); r.survive() },
	"minority": func(r *failoverRound) { // of three nodes, that is the primary alone
		r.isolate(append(r.draw(r.except(r.primary))[:r.setup.nodes/2-1], r.primary)...)
		r.survive()
	},
	"cut-from-replicas": func(r *failoverRound) {
		cut := r.replicas[:min(len(r.replicas), r.setup.nodes-2)] // it is not alone
		for _, n := range cut {
			r.c.Cut(r.primary, n)
		}
		// Their writers' open connections wait for the repair, as direct ones would. New streams go through another node.
		r.note("cut from the primary", r.c.Heal, cut...)
		r.survive()
		r.awaitSync()
	},
	"brief":   func(r *failoverRound) { r.strike(r.primary); r.linger(fenceTime + time.Second) },
	"replica": func(r *failoverRound) { r.strike(r.draw(r.replicas)[0]); r.survive() },
	"lagging-replica": func(r *failoverRound) { // it returns when the primary has died, and must not take its place
		r.isolate(r.replicas[0])
		r.survive()
		r.powerOff(r.primary)
		r.c.Heal()
		time.Sleep(fenceTime)
		r.linger(fenceTime / 2)
	},
	"switchover": func(r *failoverRound) {
		to := r.switchOver()
		if r.awaitSync(); r.primary != to {
			r.t.Fatalf("the primary is on %s, not on %s", r.primary.Name, to.Name)
		}
	},
	"during-switchover": func(r *failoverRound) {
		to := r.switchOver("--no-wait")
		r.linger(time.Second)
		r.strike(r.draw([]*Node{r.primary, to})[0])
		r.linger(2 * fenceTime)
	},
	"before-promotion": func(r *failoverRound) {
		r.fell(r.primary)
		r.linger(fenceTime)
		r.strike(r.draw(r.except(r.primary))[0])
		r.linger(fenceTime)
	},
	"server-hangs":        func(r *failoverRound) { r.server().hang(); r.outliveServer() },
	"server-cannot-start": func(r *failoverRound) { r.server().damage(); r.outliveServer() },
	"lost-wal":            func(r *failoverRound) { r.loseWAL(); r.outliveServer() },
	"held-up-replica":     func(r *failoverRound) { r.holdUpReplicas(); r.powerOff(r.primary); r.survive() },
	"shutdown":            func(r *failoverRound) { r.primary.PowerFails(); r.powerOff(r.primary); r.survive() },
	"lost-database":       func(r *failoverRound) { r.loseDatabase(); r.outliveServer() },
	"damaged-replica": func(r *failoverRound) { // its standby runs on
		serverOn{r.replicas[0], system}.wipe("global/pg_control", 0)
		r.linger(fenceTime / 4)
		r.powerOff(r.primary)
		r.linger(2 * fenceTime)
	},
	"promote": func(r *failoverRound) { r.promote() },
	"during-promotion": func(r *failoverRound) {
		r.fell(r.primary)
		heir := r.awaitHeir()
		r.linger(time.Second / 2)
		r.strike(heir)
		r.repairs[0]() // the former primary returns first
		r.linger(2 * fenceTime)
	},
}

// fenceTime is roughly how long after its death a primary is replaced. It scales the lengths of faults.
const fenceTime = 10 * time.Second

// failoverRound has the faults of one round.
type failoverRound struct {
	*failoverLab
	random     *rand.Rand
	victims    []*Node
	repairs    []func()
	story      []string
	pinned     bool
	queries    sync.WaitGroup // that hold up replicas
	partitions int            // how many it has made
}

func (r *failoverRound) run(number int, fault string, strike func(*failoverRound)) {
	began, was := time.Now(), r.primary
	defer func() {
		r.t.Logf("round %d at %s, %s (%s): primary %s, then %s; %.0f s", number, began.Format(time.TimeOnly), fault,
			strings.Join(r.story, ", "), was.Name, r.primary.Name, time.Since(began).Seconds())
	}()
	strike(r)
	for _, repair := range r.repairs {
		repair()
	}
	r.c.awaitMembers(r.setup.nodes, failoverTimeout) // a node's writer is back before the leader has noted its return
	if r.pinned {                                    // or else the primary would return there after each failover
		r.verify()
		r.deploy(nil)
	}
	r.verify()
}

func (r *failoverRound) note(what string, repair func(), victims ...*Node) {
	r.victims, r.repairs = append(r.victims, victims...), append(r.repairs, sync.OnceFunc(repair))
	for _, n := range victims {
		r.story = append(r.story, n.Name+" "+what)
	}
}

func (r *failoverRound) powerOff(n *Node) { n.PowerOff(); r.note(faultPowerOff, n.PowerOn, n) }

func (r *failoverRound) pause(n *Node) { n.Freeze(); r.note("paused", n.Thaw, n) }

func (r *failoverRound) killAgent(n *Node) { n.KillAgent(); r.note(faultAgentKilled, n.Revive, n) }

// isolate replaces an earlier partition, whose repair then does nothing.
func (r *failoverRound) isolate(nodes ...*Node) {
	r.c.Partition(nodes, r.except(nodes...))
	r.partitions++
	own := r.partitions
	r.note("cut off", func() {
		if r.partitions == own {
			r.c.Heal()
		}
	}, nodes...)
}

// fell takes a whole node away, in a random way.
func (r *failoverRound) fell(n *Node) {
	ways := []func(*Node){r.powerOff, r.pause, func(n *Node) { r.isolate(n) }}
	ways[r.random.IntN(len(ways))](n)
}

// strike is fell, or kills only the agent.
func (r *failoverRound) strike(n *Node) {
	if r.random.IntN(4) == 0 {
		r.killAgent(n)
	} else {
		r.fell(n)
	}
}

func (r *failoverRound) switchOver(args ...string) *Node {
	to := r.draw(r.except(r.primary))[0]
	r.story, r.pinned = append(r.story, "move to "+to.Name), true
	r.deploy(to, args...)
	return to
}

func (r *failoverRound) draw(nodes []*Node) []*Node {
	return slices.DeleteFunc(shuffled(r.c, r.random), func(n *Node) bool { return !slices.Contains(nodes, n) })
}

// linger lets the faults last for a random time.
func (r *failoverRound) linger(most time.Duration) {
	d := time.Duration(r.random.Int64N(int64(most))).Round(time.Millisecond)
	r.story = append(r.story, d.String())
	time.Sleep(d)
}

// survive waits until all nodes without a fault write again.
func (r *failoverRound) survive() {
	r.t.Helper()
	began := time.Now()
	r.awaitWrites(r.except(r.victims...)...)
	r.story = append(r.story, fmt.Sprintf("writes after %.0f s", time.Since(began).Seconds()))
}

// awaitHeir returns a replica as soon as the log has promoted it.
func (l *failoverLab) awaitHeir() (heir *Node) {
	l.t.Helper()
	Await(l.t, "a promotion", failoverTimeout, func() error {
		s, err := l.replicas[0].Status()
		for _, heir = range l.replicas {
			if !slices.ContainsFunc(s.Replicas, func(r api.Replica) bool { return r.Node == heir.Name }) {
				return err
			}
		}
		return errors.New("all are still replicas")
	})
	return heir
}
