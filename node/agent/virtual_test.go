package agent

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

var update = flag.Bool("update", false, "write the orders of steps in testdata")

// Each model has the state db, and one program that writes to it.
const (
	ownState = `
service "db" {
  type = "process"
  run { command = ["run"] }
  state {
    copies    = 3
    take_over = "20s"
  }
}
`
	sharedFiles = `
service "db" {
  type = "fileset"
  state {
    copies    = 3
    take_over = "20s"
  }
}
service "app" {
  type       = "process"
  depends_on = ["db"]
  run { command = ["run", dep.db.path] }
}
`
)

// story begins with db on n1, free to leave. All nodes hold its first snapshot, and n1 has later writes.
type story struct {
	name  string
	nodes int
	model string
	tell  func(*site)
}

var stories = []story{
	{"snapshot-stopped", 2, ownState, func(s *site) { s.snapshot() }},
	{"snapshot-paused", 2, sharedFiles, func(s *site) { s.snapshot() }},
	{"restore-alone", 2, ownState, (*site).restore},
	{"restore-by-deployment", 2, sharedFiles, (*site).restore},
	{"move-and-back", 2, ownState, func(s *site) {
		s.pin("n2")
		s.pin("n1")
	}},
	{"take-over-and-move-back", 3, sharedFiles, func(s *site) {
		s.loseHolder(powerCut)
		s.pin("n1")
	}},
	{"shutdown-and-gc", 2, ownState, func(s *site) {
		s.loseHolderInOrder()
		s.collect("n1")
	}},
	{"take-over-and-back", 2, ownState, func(s *site) {
		s.loseHolder(partition)
		s.loseHolder(powerCut)
		s.loseHolder(agentDeath) // onto a copy that began with a load, and so with a receipt
	}},
}

type outage struct{ begin, end func(*machine) }

var (
	agentDeath = outage{(*machine).killAgent, (*machine).startAgent}
	powerCut   = outage{(*machine).powerOff, (*machine).startAgent}
	partition  = outage{(*machine).disconnect, (*machine).reconnect}
)

// fault is an outage of some length. The leader misses a second, marks the node down within twelve, and takes over within a minute.
type fault struct {
	name string
	outage
	lasts time.Duration
}

var (
	lostMessage = fault{name: "lost"} // the request before a step, the answer after it
	usualFaults = []fault{lostMessage, {"killed", agentDeath, time.Second}, {"dead", powerCut, time.Minute}}
	rareFaults  = []fault{{"rebooted", powerCut, 12 * time.Second}, {"agentless", agentDeath, time.Minute}, {"cut-off", partition, time.Minute}}
)

// strike is a fault at a moment of a story.
type strike struct {
	fault
	victim string
	at     int // counts from 1
}

func (k strike) hit(s *site) error {
	if k.begin == nil {
		return errNoAnswer
	}
	if m := s.machine(k.victim); m.answers() { // else the story has it away already
		k.begin(m)
		s.mend = func() { k.end(m) }
		s.mendAt = time.Now().Add(k.lasts)
	}
	return nil
}

func (st story) nodeNames() []string { return []string{"n1", "n2", "n3"}[:st.nodes] }

// run returns the moments of the story.
func (st story) run(t *testing.T, k strike) (passed []moment) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, st.nodes, st.model)
		defer s.close()
		s.pin("n1")
		s.pin(st.nodeNames()...)
		s.snapshot()
		s.note("THE STORY BEGINS")
		s.passed = nil
		s.strike = k
		st.tell(s)
		passed = s.passed
		if len(passed) < k.at {
			t.Error("the story has ended before the strike")
		}
	})
	return passed
}

// strikeAll runs the story once for each moment, fault and victim that chosen accepts.
func (st story) strikeAll(t *testing.T, faults []fault, chosen func(moment, strike) bool) {
	for i, m := range st.run(t, strike{}) {
		for _, f := range faults {
			for _, victim := range st.nodeNames() {
				k := strike{f, victim, i + 1}
				isOwnMessage := m.isMessage && m.who == victim
				if isPossible := f.begin != nil || isOwnMessage; isPossible && chosen(m, k) {
					t.Run(fmt.Sprintf("%s-%s/%d %s", victim, f.name, k.at, m), func(t *testing.T) { st.run(t, k) })
				}
			}
		}
	}
}

func eachStory(t *testing.T, test func(*testing.T, story)) {
	for _, st := range stories {
		t.Run(st.name, func(t *testing.T) {
			t.Parallel()
			test(t, st)
		})
	}
}

// The data that was to be replaced could not be loaded either.
func TestFailedRestoreReturnsToUntouchedData(t *testing.T) {
	story{"failed-restore", 2, sharedFiles, func(s *site) {
		p, err := reconcile.PlanRestore(s.state(), reconcile.RestoreRequest{System: "default", Service: "db", Generation: 1})
		succeeds(s.t, err)
		s.loadsFail.Store(true)
		if err := s.carryOut(p); err == nil || !strings.HasPrefix(err.Error(), string(state.RolledBack)) {
			s.t.Errorf("the restore ends with %v", err)
		}
		s.loadsFail.Store(false)
		s.restore()
	}}.run(t, strike{})
}

func TestMoveWithoutWarmCopyChecksForRoom(t *testing.T) {
	small := testkit.MountTmpfs(t, t.TempDir(), "nr_inodes=30")
	story{"move-without-room", 2, sharedFiles, func(s *site) {
		succeeds(s.t, os.MkdirAll(paths(s.machine("n2").dir).stage("default", ""), 0o700))
		succeeds(s.t, os.RemoveAll(paths(s.machine("n2").dir).stage("default", "db")))
		succeeds(s.t, os.Symlink(small, paths(s.machine("n2").dir).stage("default", "db")))
		many := filepath.Join(paths(s.holder().dir).state("default", "db"), "many")
		for n := range 40 {
			succeeds(s.t, os.MkdirAll(filepath.Join(many, fmt.Sprint(n)), 0o700))
		}
		s.warmCopiesFail.Store(true)
		before, text := s.db(), s.model+modeltest.Pin(`db = ["n2"]`)
		if err := s.deploy(s.log.MustCompose(text), modeltest.Source(text)); err == nil || !strings.Contains(err.Error(), "inodes are needed") || s.db().Claim != before.Claim {
			s.t.Errorf("the move ends with %v, and db has the claim %d after %d", err, s.db().Claim, before.Claim)
		}
		s.warmCopiesFail.Store(false)
		succeeds(s.t, os.RemoveAll(many))
	}}.run(t, strike{})
}

// The reason to keep a copy can arise between gc's two checks.
func TestGCDeletesOnlyAbandonedLogs(t *testing.T) {
	story{"gc-logs", 2, ownState, func(s *site) {
		s.pin("n2")
		for node, want := range map[string]string{"n1": "notes.txt", "n2": "db.log db.log.1 db@other.log notes.txt"} {
			succeeds(s.t, s.machine(node).request(func(ctx context.Context, a *Agent) error {
				dir := LogDir(a.cfg.Dir, "default")
				succeeds(s.t, os.MkdirAll(dir, 0o755))
				for name := range strings.FieldsSeq("db.log db.log.1 db@other.log db+1.log gone.log gone.log.7 notes.txt") {
					succeeds(s.t, os.WriteFile(filepath.Join(dir, name), []byte("said\n"), 0o644))
				}
				for _, req := range []api.GCRequest{{DryRun: true}, {Undeployed: true}, {Planned: &api.GC{}}, {Services: []string{"other"}}} {
					req.System = "default"
					if _, err := a.Garbage.DeleteLogs(ctx, req); err != nil || len(a.Garbage.AbandonedLogs(ctx)) != 2 {
						s.t.Errorf("%+v deletes a log on %s, or fails: %v", req, node, err)
					}
				}
				_, err := a.Garbage.DeleteLogs(ctx, api.GCRequest{System: "default"})
				if left, _ := fs.Glob(os.DirFS(dir), "*"); strings.Join(left, " ") != want {
					s.t.Errorf("%s keeps %v, want %s", node, left, want)
				}
				return err
			}))
		}
	}}.run(t, strike{})
}

func TestCopyThatMustStayIsNoFailureOfGC(t *testing.T) {
	story{"gc-keeps-late", 2, ownState, func(s *site) {
		s.pin("n2")
		succeeds(s.t, s.machine("n1").request(func(ctx context.Context, a *Agent) error {
			answers := []error{nil, errNoAnswer}
			a.Garbage.cfg.Probe = func(context.Context, string) (err error) {
				err, answers = answers[0], answers[1:]
				return err
			}
			collected, kept, err := a.Garbage.Run(ctx, api.GCRequest{System: "default"})
			if len(collected) > 0 || len(kept) != 1 {
				s.t.Errorf("gc reports %+v, and keeps %+v", collected, kept)
			}
			return err
		}))
	}}.run(t, strike{})
}

func TestOrderOfSteps(t *testing.T) {
	eachStory(t, func(t *testing.T, st story) {
		var got strings.Builder
		for _, m := range st.run(t, strike{}) {
			if m.after {
				fmt.Fprintln(&got, m.who, m.step)
			}
		}
		path := filepath.Join("testdata", st.name+".steps")
		if *update {
			succeeds(t, os.WriteFile(path, []byte(got.String()), 0o644))
		}
		want, err := os.ReadFile(path)
		succeeds(t, err)
		if got.String() != string(want) {
			t.Errorf("the steps differ from %s, which -update rewrites:\n%s", path, &got)
		}
	})
}

// TestStrikes hits a node just after it has replaced its data, or recorded a copy of them.
func TestStrikes(t *testing.T) {
	eachStory(t, func(t *testing.T, st story) {
		st.strikeAll(t, usualFaults, func(m moment, k strike) bool {
			isDelicate := m.step == "load db" || m.step == "Reports db:saved" || strings.HasPrefix(m.step, "TakeSnapshot")
			return isDelicate && m.after && k.victim == m.who
		})
	})
}

// TestStrikes_Long hits each node after each of its steps. The soak has more faults, and hits all nodes before each step too.
//
//soak:moves
func TestStrikes_Long(t *testing.T) {
	eachStory(t, func(t *testing.T, st story) {
		st.strikeAll(t, usualFaults, func(m moment, k strike) bool {
			isAfterOwnStep := m.after && k.victim == m.who
			return isAfterOwnStep || soak.On()
		})
		if soak.On() {
			st.strikeAll(t, rareFaults, func(moment, strike) bool { return true })
		}
	})
}
