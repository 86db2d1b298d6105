package agent

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/parsed"
)

const (
	siteTick     = 500 * time.Millisecond // between two looks at a site on which nothing happens
	sitePatience = 10 * time.Minute
)

var storeKey = [32]byte{1}

// site is a cluster of real agents in a synctest bubble. An agent waits before and after each step. The test's goroutine lets one
// go on at a time, and in between it is the leader, the client and the cause of faults.
//
// Virtual time stands still while a goroutine waits for a mutex. So the test hangs if a step holds one that another wants.
type site struct {
	t        *testing.T
	began    time.Time
	model    string
	machines []*machine
	news     broadcast     // of the log
	arrivals chan struct{} // capacity 1: a moment is waiting

	loadsFail      atomic.Bool // the disks have no room for any load
	warmCopiesFail atomic.Bool

	// Only the test's goroutine uses these.
	ledger  ledger
	memory  reconcile.Memory
	down    map[nodeEpoch]time.Time
	passed  []moment
	stirred time.Time // when the last of them passed
	strike  strike
	mend    func() // ends the fault at mendAt; nil: there is none
	mendAt  time.Time

	mu      sync.Mutex // guards what follows
	log     *modeltest.Cluster
	waiting []moment
	diary   []string
}

type nodeEpoch struct {
	id    string
	epoch uint64
}

// moment is the instant before or after a step.
type moment struct {
	who, step string
	after     bool
	isMessage bool
	life      *life      // nil: the step is the leader's or the owner's
	outcome   chan error // capacity 1
}

func (m moment) String() string {
	return map[bool]string{false: "before ", true: "after "}[m.after] + m.who + " " + m.step
}

func newSite(t *testing.T, nodes int, model string) *site {
	s := &site{t: t, began: time.Now(), model: model, log: modeltest.NewCluster(t, nodes), arrivals: make(chan struct{}, 1), down: map[nodeEpoch]time.Time{}}
	s.ledger = newLedger(s)
	s.log.Upgrade()
	s.log.S.Cluster.StoreKey = storeKey[:]
	s.log.S.Cluster.Rootless = true
	dir := quickDir(t)
	for _, n := range s.state().Nodes.All() {
		s.machines = append(s.machines, s.newMachine(n, filepath.Join(dir, n.Name)))
	}
	for _, m := range s.machines {
		m.startAgent()
	}
	return s
}

// quickDir prefers memory: syncs would take most of the time. A small file system would be over the disk's budget.
func quickDir(t *testing.T) string {
	if space, err := disk.SpaceAt("/dev/shm"); err != nil || space.Free < 1<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp("/dev/shm", "isonomia-virtual-")
	succeeds(t, err)
	t.Cleanup(func() { succeeds(t, os.RemoveAll(dir)) })
	return dir
}

func (s *site) close() {
	for _, m := range s.machines {
		m.killAgent()
		succeeds(s.t, m.store.Close())
	}
	if s.t.Failed() {
		s.t.Log("what happened:\n" + strings.Join(s.diary, "\n"))
	}
}

func (s *site) boottime() time.Duration { return time.Hour + time.Since(s.began) }

// machine finds one by its name or id.
func (s *site) machine(node string) *machine {
	return s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return m.name == node || m.id == node })]
}

func (s *site) note(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diary = append(s.diary, fmt.Sprintf("%8.3f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

func (s *site) state() *state.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.S
}

func (s *site) apply(cmds ...state.Command) []state.Result {
	defer s.news.send()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Apply(cmds...)
}

// step does work on the node between two moments.
func (l *life) step(name string, work func() error) error {
	return l.between(moment{step: name}, work)
}

// message is a step whose request or answer can get lost.
func (l *life) message(name string, work func() error) error {
	return l.between(moment{step: name, isMessage: true}, work)
}

func (l *life) between(m moment, work func() error) error {
	if err := l.waitAt(m); err != nil {
		return err
	}
	err := work()
	m.after = true
	return cmp.Or(l.waitAt(m), err)
}

func (l *life) waitAt(m moment) error {
	m.who = l.name
	m.life = l
	m.outcome = make(chan error, 1)
	l.site.mu.Lock()
	l.site.waiting = append(l.site.waiting, m)
	l.site.mu.Unlock()
	select {
	case l.site.arrivals <- struct{}{}:
	default:
	}
	select {
	case err := <-m.outcome:
		return err
	case <-l.ctx.Done():
		return errKilled
	}
}

// runUntil runs the site. It calls done, and returns, only while all agents wait.
func (s *site) runUntil(what string, done func() bool) {
	s.t.Helper()
	for end := time.Now().Add(sitePatience); ; s.advance() {
		synctest.Wait()
		s.ledger.checkHolder()
		synctest.Wait() // a keeper may have ended a lease
		if done() {
			return
		}
		if time.Now().After(end) || len(s.passed) > 5000 {
			s.t.Fatalf("waiting in vain for %s", what)
		}
	}
}

// advance lets one thing happen, or some time pass.
func (s *site) advance() {
	if s.mend != nil && time.Now().After(s.mendAt) {
		s.mend()
		s.mend = nil
		s.stirred = time.Now()
	} else if m, ok := s.nextMoment(); ok {
		m.outcome <- s.pass(m)
		time.Sleep(time.Millisecond) // what a step takes
	} else if cmds := s.decide(); len(cmds) > 0 {
		s.commit("leader", cmds)
	} else {
		wait.For(s.t.Context(), siteTick, s.arrivals)
	}
}

// nextMoment chooses by name, so that a run can be repeated.
func (s *site) nextMoment() (moment, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = slices.DeleteFunc(s.waiting, func(m moment) bool { return m.life.ctx.Err() != nil })
	if len(s.waiting) == 0 {
		return moment{}, false
	}
	slices.SortStableFunc(s.waiting, func(a, b moment) int { return strings.Compare(a.String(), b.String()) })
	first := s.waiting[0]
	s.waiting = s.waiting[1:]
	return first, true
}

// pass is what happens at a moment. An error fails the step.
func (s *site) pass(m moment) error {
	if m.after {
		s.note("%s %s", m.who, m.step)
		s.ledger.checkCopies()
	} else {
		s.ledger.write()
	}
	s.stirred = time.Now()
	s.passed = append(s.passed, m)
	if len(s.passed) != s.strike.at {
		return nil
	}
	s.note("STRIKE %s", m)
	return s.strike.hit(s)
}

// commit is a step of the leader or the owner.
func (s *site) commit(who string, cmds []state.Command) {
	step := describeEntry(s.state(), cmds)
	for i, result := range s.apply(cmds...) {
		if err := result.Err(); err != nil {
			s.t.Fatalf("%s %s: %v", who, step, err)
		}
		s.ledger.noteDecision(cmds[i])
	}
	synctest.Wait()
	succeeds(s.t, s.pass(moment{who: who, step: step, after: true}))
}

// decide is a leader that is none of the machines, and always has a quorum.
func (s *site) decide() (cmds []state.Command) {
	view := reconcile.View{Silent: map[string]time.Duration{}, Gone: map[string]reconcile.Gone{}, Elected: s.began, Parse: parsed.Model}
	for _, m := range s.machines {
		if m.answers() {
			m.heard = time.Now()
		}
		view.Silent[m.id] = time.Since(m.heard)
		if n := s.state().Nodes.At(m.id); n.Down || n.Away > 0 {
			key := nodeEpoch{n.ID, n.Epoch}
			s.down[key] = cmp.Or(s.down[key], time.Now())
			view.Gone[n.ID] = reconcile.Gone{Epoch: n.Epoch, For: time.Since(s.down[key])}
		}
	}
	cmds, s.memory, _ = reconcile.Decide(s.state(), view, s.memory, time.Now())
	return cmds
}

// describeEntry names the step that proposes cmds.
func describeEntry(s *state.State, cmds []state.Command) string {
	var parts []string
	for _, cmd := range cmds {
		var details []string
		switch c := cmd.(type) {
		case state.Claims:
			for _, item := range c.Items {
				details = append(details, fmt.Sprint(" ", s.Specs.At(item.Instance).Service, ":", item.Phase))
			}
		case state.Reports:
			for _, item := range c.Items {
				details = append(details, fmt.Sprint(" ", s.Specs.At(item.Instance).Service, ":", item.Phase))
			}
		case state.TakeSnapshot:
			if c.Snapshot.Stray {
				details = append(details, " stray")
			}
		}
		slices.Sort(details)
		parts = append(parts, reflect.TypeOf(cmd).Name()+strings.Join(details, ""))
	}
	return strings.Join(slices.Compact(parts), " ")
}
