package raftfsm

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// simLeases is what a node's keeper and disk know of leases.
type simLeases struct {
	lease   time.Time // when the node's own lease ends
	asked   time.Time // when it asked for it last
	permits reconcile.Permits
	marks   map[string]uint64
	journal int             // position in log of the State on its disk
	alone   bool            // it is not up, but its agent runs
	stale   bool            // its agent has not caught up since its start
	paused  bool            // none of its processes runs, not even the keeper
	frozen  map[string]bool // by instance
	forced  map[string]bool // services that a person took from it, while it does not know that
}

// simCounts says how often the cases came up that the rules of leases are for.
type simCounts struct{ startedAlone, thawed, shortened int }

// simPolicy returns the rest of a state block. It changes from one model to the next, and restarts nothing.
func (s *sim) simPolicy() string {
	return fmt.Sprintf("take_over = %q", []string{"2s", "2s", "8s", "never"}[s.rng.IntN(4)])
}

// simFileUser is a state, and a program that works on its files. It takes a policy and a version.
const simFileUser = `
service "files" {
  type = "sqlite-database"
  state {
    copies = 2
    %s
  }
}
service "user" {
  type       = "process"
  depends_on = ["files"]
  run { command = ["run", dep.files.path, "v%s"] }
}
`

// own returns what the node's agent knows of its leases.
func (n *simLeases) own(now time.Time) reconcile.Own {
	own := reconcile.Own{Permits: n.permits}
	if !n.lease.IsZero() {
		own.Lapsed = max(now.Sub(n.lease)+reconcile.LeaseTerm, 0)
		own.Leased = own.Lapsed == 0
	}
	return own
}

// renew asks the leader for a lease. The answer may be late, or lost; the lease runs from the question.
func (s *sim) renew(n *simNode) {
	st := s.log[n.seen]
	if s.now.Sub(n.asked) < reconcile.LeaseEvery || !n.permits.NeedLease(st, n.id) {
		return
	}
	if n.asked = s.now; s.rng.IntN(8) > 0 {
		s.grant(n)
	}
}

func (s *sim) grant(n *simNode) bool {
	if n.lease.IsZero() { // as the agent's flushLog
		for i, l := range s.late {
			if off, is := l.cmd.(state.SwitchOff); is && off.ID == n.id {
				s.late[i].at = s.now
			}
		}
		s.deliverLate()
	}
	self := s.log[n.seen].Nodes.At(n.id)
	if self.Down || reconcile.CanLease(s.state, n.id, self.Epoch) != "" {
		return false
	}
	n.lease = s.now.Add(reconcile.LeaseTTL)
	s.lapse(n, false)
	return true
}

// lapse does the keeper's work, whether the agent lives or not. late says that the machine was paused.
func (s *sim) lapse(n *simNode, late bool) {
	for _, key := range sorted(n.procs) {
		p, spec := n.procs[key], n.specs[key]
		if !p.Running || !spec.Exclusive {
			continue
		}
		term, revoked := n.permits.Term(s.log[n.seen], n.id, spec.LeaseKey())
		_, kill := reconcile.Extension(term, cmp.Or(spec.Spec.Grace, types.Grace))
		switch {
		case !revoked && (term == state.Unlimited || term > 0 && reconcile.OutlivesAgent(s.log[n.seen], spec.LeaseKey()) || s.now.Before(n.lease.Add(kill-reconcile.LeaseKill))):
			if n.frozen[key] {
				s.note("%s: %s thaws", n.id, key)
				s.thawed++
			}
			delete(n.frozen, key)
		case term > 0 && (late || n.frozen[key]):
			n.frozen[key] = true
		default:
			s.note("%s: the lease is over, %s ends", n.id, key)
			n.procs[key] = reconcile.Process{Claim: p.Claim, Since: s.now}
		}
	}
}

// changeTerms does what the agent's function of that name does. The agent may die after each of its steps.
func (s *sim) changeTerms(n *simNode, own reconcile.Own) {
	cmd, drop := reconcile.LeaseChanges(s.log[n.seen], n.id, own, false)
	for _, key := range drop {
		delete(n.permits, key)
	}
	for key := range n.forced {
		if _, held := n.permits[key]; !held {
			delete(n.forced, key)
		}
	}
	if len(cmd.Items) == 0 || s.rng.IntN(2) == 0 {
		return
	}
	for _, item := range cmd.Items {
		if p := n.permits[item.Key]; item.Term < p.Term {
			if !s.grant(n) {
				return
			}
			n.setPermit(item, p.Mark)
			s.shortened += int(min(item.Term, 1))
		}
	}
	if s.rng.IntN(6) == 0 {
		s.late = append(s.late, simLate{s.now.Add(time.Duration(s.rng.IntN(8000)) * time.Millisecond), cmd})
		return
	}
	res := s.send(cmd)
	if s.note("%s: %+v: %+v", n.id, cmd.Items, res); res.Code != state.OK || s.rng.IntN(6) == 0 {
		return
	}
	for _, item := range cmd.Items {
		n.setPermit(item, max(n.marks[item.Key], cmp.Or(n.permits[item.Key].Mark, res.Index)))
	}
}

func (n *simLeases) setPermit(item state.HeldLease, mark uint64) {
	if n.permits[item.Key] = (reconcile.Permit{Term: item.Term, Mark: mark}); item.Term == 0 {
		delete(n.permits, item.Key)
	}
}

func (n *simLeases) mark(keys []string, claim uint64) {
	for _, key := range keys {
		n.marks[key] = max(n.marks[key], claim)
		if p, held := n.permits[key]; held {
			n.permits[key] = reconcile.Permit{Term: p.Term, Mark: max(p.Mark, claim)}
		}
	}
}

// actAlone is act for a node that reaches no quorum, or is marked down.
func (s *sim) actAlone(n *simNode) {
	logged, own := s.log[n.seen], s.observe(n)
	own.Callers = map[int]bool{}
	for _, r := range logged.Instances.Prefix(n.id + "/") {
		for _, port := range r.Spec.Ports {
			own.Callers[port] = true
		}
	}
	if reconcile.Behind(logged, own) {
		return
	}
	steps, _ := reconcile.NextOffline(reconcile.AsServed(logged, n.id, own), n.id, own, s.now)
	for _, step := range steps {
		s.note("%s, alone at %d: %s %s", n.id, n.seen, step.Kind, step.Instance)
		if logged.Instances.At(step.Instance).Managed {
			s.startedAlone++
		}
		n.busy[step.Key()] = simStep{step, 0, s.now.Add(time.Duration(s.rng.IntN(400)) * time.Millisecond)}
	}
}

// rebootAlone has a machine start again with the State of its journal, and reach nobody.
func (s *sim) rebootAlone(n *simNode) {
	s.crash(n)
	s.note("%s: boots without a quorum", n.id)
	n.alone = true
}

func (s *sim) pause(n *simNode) {
	s.note("%s: paused", n.id)
	n.up, n.since, n.paused = false, s.now, true
}

// pauseAll pauses the host of all machines for longer than any limited lease.
func (s *sim) pauseAll() {
	s.now = s.now.Add(time.Minute)
	for _, n := range s.nodes {
		s.lapse(n, true)
	}
}

// force is restore --take-over for the states without a lease on a node that is fenced.
func (s *sim) force(n *simNode) {
	for key, c := range s.state.Custody.All() {
		system, service, container := state.SplitCustodyKey(key)
		snap, ok := s.state.NewestOwn(key, func(x state.Snapshot) bool { return state.HeldByOther(s.state, x, n.id) })
		if !ok || c.Node != n.id || state.BindingTerm(s.state, state.LeaseKey(system, service), n.id) != state.Unlimited {
			continue
		}
		before := s.state
		cmd := state.TakeOver{System: system, Service: service, Container: container, Node: n.id, Epoch: before.Nodes.At(n.id).Epoch, Snapshot: snap.Generation, At: s.now}
		if s.apply(cmd)[0].Code == state.OK {
			s.fatal("%s was taken over without a lease and without a person", service)
		}
		cmd.Forced = true
		results := s.apply(cmd)
		s.note("a person takes %s from %s: %+v", service, n.id, results[0])
		s.tookOver(before, []state.Command{cmd}, results)
		for _, member := range before.LeaseGroup(state.LeaseKey(system, service)) {
			n.forced[member] = n.forced[member] || results[0].Code == state.OK
		}
	}
}

// acts reports whether a process can write now, and no person has answered for that.
func (n *simNode) acts(key string) bool {
	return n.procs[key].Running && !n.paused && !n.frozen[key] && !n.forced[n.specs[key].LeaseKey()]
}

// acknowledges reports whether a process with state gets clients, by what its own node knows.
func (s *sim) acknowledges(n *simNode, key string) bool {
	if !n.acts(key) || !n.specs[key].Managed {
		return false
	}
	if n.alone {
		return reconcile.AsServed(s.log[n.seen], n.id, s.observe(n)).Instances.At(key).Phase == state.Active
	}
	return s.state.Instances.At(key).Phase == state.Active
}

// leaseModel has a state with the given take_over, and an exclusive service without state, on the nodes that pins names.
func leaseModel(takeOver, pins string) state.Source {
	return state.Source{Files: map[string][]byte{"services.hcl": fmt.Appendf(nil, `
service "db" {
  type = "process"
  state {
    copies    = 2
    take_over = %q
  }
  run { command = ["run"] }
}
service "one" {
  type      = "process"
  exclusive = true
  run { command = ["run"] }
}
distribution { pin = { db = [%s], one = [%[2]s] } }
`, takeOver, pins)}}
}

func (s *sim) runFor(d time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); {
		s.turn()
	}
}

// TestSimulatedLeases strikes the holder of a state at the moments that random storms seldom hit. Each turn checks for two writers.
func TestSimulatedLeases(t *testing.T) {
	hasOneThread(t)
	const either = `"n1", "n2"`
	const custody = simSystem + "/db/process"
	shorten := func(s *sim) { s.deploy("shorter", leaseModel("1s", either)) }
	for name, k := range map[string]struct {
		takeOver string
		strike   func(s *sim, holder *simNode)
		stays    bool
	}{
		"cut off without a lease": {"never", (*sim).cutOff, true},
		"booted without a lease":  {"never", (*sim).rebootAlone, true},
		"cut off with a lease":    {"8s", (*sim).cutOff, false},
		"booted with a lease":     {"8s", (*sim).rebootAlone, false},
		"paused with a lease":     {"8s", (*sim).pause, false},
		"misses a take-over":      {"never", func(s *sim, n *simNode) { s.cutOff(n); shorten(s) }, true},
		"misses a shorter wait":   {"20s", func(s *sim, n *simNode) { s.cutOff(n); shorten(s) }, false},
		"booted after a move began": {"never", func(s *sim, n *simNode) {
			journal := n.seen
			for s.deploy("move", leaseModel("never", `"n2"`)); s.state.Custody.At(custody).Node == n.id; {
				s.turn()
			}
			final, _ := s.state.NewestSnapshot(custody, nil)
			s.accept(state.HoldSnapshots{Node: s.nodes[1].id, Items: []state.HeldSnapshot{{Key: final.Key(), ID: final.ID}}})
			n.journal = journal
			s.rebootAlone(n)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(2) {
				s := newSim(t, seed, 3)
				holder := s.nodes[0]
				for _, pins := range []string{`"n1"`, either} {
					s.deploy(pins, leaseModel(k.takeOver, pins))
					s.runFor(15 * time.Second)
				}
				db := s.state.ServiceInstances(simSystem, "db")[0].Key
				k.strike(s, holder)
				s.runFor(2 * time.Minute)
				if has := s.state.Custody.At(custody).Node == holder.id; has != k.stays || holder.acts(db) != k.stays {
					s.fatal("seed %d: its node has the state: %t; it runs there: %t", seed, has, holder.acts(db))
				}
				s.back(holder)
				s.await(10 * time.Minute)
			}
		})
	}
}
