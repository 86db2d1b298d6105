package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/reports"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// own is what the agent knows of its own node, from which reconcile.Own is made. Nothing of it is in the log, and all of it can
// be observed again after a restart.
type own struct {
	node      string        // its id
	packages  string        // the directory where packages are laid out
	stepsOver chan struct{} // capacity 1: the last running step has ended, so the loop need not rest

	mu       sync.Mutex // guards what follows
	running  map[string]runningStep
	failures map[string]reconcile.Failure
	laidOut  map[string]bool              // by package
	seen     map[string]reconcile.Process // the last observation, by instance
	types    map[string]string            // of what is in seen, by instance
	blind    map[string]error             // by type: why it could not be observed
	counted  map[string]int               // by instance: the start whose death was counted last
	ill      map[string]illness           // by instance
	gone     map[string]string            // by instance: what of its state is not there
	revived  map[string]revival           // by place
	well     map[string]time.Time         // by instance: since when it is active and was seen to run
	met      map[string]bool              // instances that this agent has started under a claim, or has seen ready
	starts   map[string]activate.Running  // by instance: the newest one that its module knows
	callers  map[int]bool                 // ports at which somebody waits for an instance
	idle     map[string]bool              // instances that nobody uses
	worn     map[string]string            // by instance that is used: why it should have another process
	armless  map[string]bool              // instances that cannot be armed
	exits    map[string]api.Exit          // by instance: the last one, even if its program runs again
	kills    map[string]kill              // by instance
	due      time.Time                    // when the loop expects its next step, such as the end of a trial; zero: never
}

// runningStep is a step under way.
type runningStep struct {
	kind     reconcile.StepKind
	cancel   context.CancelFunc
	slot     func() // gives back the slot that it has; nil: it was claimed, and has not begun
	reported bool   // nothing is left to do but to wait until State has the report
}

func newOwn(node, packages string) *own {
	return &own{node: node, packages: packages, stepsOver: make(chan struct{}, 1), running: map[string]runningStep{}, failures: map[string]reconcile.Failure{},
		laidOut: map[string]bool{}, counted: map[string]int{}, ill: map[string]illness{},
		revived: map[string]revival{}, well: map[string]time.Time{}, met: map[string]bool{}, starts: map[string]activate.Running{}, armless: map[string]bool{},
		exits: map[string]api.Exit{}, kills: map[string]kill{}}
}

// A start number has the claim's log index in its high bits, and the attempt in its low tryBits. So a restarted agent can tell the claim of
// each process.
const tryBits = 12

func claimOf(attempt int) uint64 { return uint64(attempt) >> tryBits }

// lastAttempt returns the number of the newest start of an instance, or 0, and whether that runs.
func (o *own) lastAttempt(inst string) (attempt int, runs bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.starts[inst].Attempt, o.seen[inst].Running
}

func (o *own) nextAttempt(inst string, claim uint64) int {
	last, runs := o.lastAttempt(inst)
	if runs {
		return last // it runs already, since before this agent or before its node was marked down: it is taken over
	}
	return max(last+1, int(claim)<<tryBits)
}

// forNext returns a copy of the input for reconcile.Next. Instances that cannot be observed count as busy: neither dead nor alive.
func (o *own) forNext(s *state.State, leased bool) reconcile.Own {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := reconcile.Own{Processes: maps.Clone(o.seen), Packages: maps.Clone(o.laidOut), Busy: make(map[string]bool, len(o.running)),
		Failures: maps.Clone(o.failures), Leased: leased, Well: maps.Clone(o.well), Ill: o.complaints(ailsAfter), Unwell: o.unwell(s),
		Callers: maps.Clone(o.callers), Idle: maps.Clone(o.idle), Worn: o.wornOut(s), Armless: maps.Clone(o.armless)}
	for k := range o.running {
		out.Busy[k] = true
	}
	if len(o.blind) > 0 {
		for _, r := range s.Instances.Prefix(o.node + "/") {
			out.Busy[r.Key] = out.Busy[r.Key] || o.blind[r.Spec.Type] != nil
		}
	}
	return out
}

// busyKeys returns the keys of the steps under way.
func (o *own) busyKeys() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.running))
}

// crowd is the number of steps under way from which the reports of services that nothing depends on are calm.
const crowd = 8

func (o *own) crowded() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.running) >= crowd
}

// reserve marks a key as busy, and reports whether it was free.
func (o *own) reserve(key string, kind reconcile.StepKind) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, busy := o.running[key]; busy {
		return false
	}
	o.running[key] = runningStep{kind: kind, cancel: func() {}}
	if kind == reconcile.StepStart { // it is active before the next look shows it
		o.met[key] = true
	}
	return true
}

func (o *own) isStarting(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	kind := o.running[key].kind
	return kind == reconcile.StepStart || kind == reconcile.StepRepair
}

func (o *own) setRunning(key string, r runningStep) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.running[key] = r
}

// reports notes that a step has only its report left, which needs no slot.
func (o *own) reports(key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r, ok := o.running[key]; ok && r.slot != nil {
		r.slot()
		r.reported = true
		o.running[key] = r
	}
}

func (o *own) setDue(due time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.due = due
}

// toReport returns the number of steps that will report and have not done so yet. A step that is due within a beat counts, too: else each
// trial of a large upgrade would end in an entry of its own.
func (o *own) toReport() (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.due.IsZero() && time.Until(o.due) < reports.Beat {
		n++
	}
	for _, r := range o.running {
		switch r.kind {
		case reconcile.StepFetch, reconcile.StepRepair, reconcile.StepKill, reconcile.StepRestart:
		default:
			if !r.reported {
				n++
			}
		}
	}
	return n
}

func (o *own) clearRunning(key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.running[key].kind != reconcile.StepRepair { // else it is looked for again
		delete(o.gone, key)
	}
	reported := o.running[key].reported // a step that failed may come again at once
	if delete(o.running, key); reported && len(o.running) == 0 {
		wait.Wake(o.stepsOver)
	}
}

// cancelObsolete gives up the start of instances that are not wanted any more, so that stopping them need not wait for a
// start deadline.
func (o *own) cancelObsolete(s *state.State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key, r := range o.running {
		switch r.kind {
		case reconcile.StepStart, reconcile.StepRepair, reconcile.StepReload, reconcile.StepRestore, reconcile.StepPrepare, reconcile.StepProve:
		default:
			continue
		}
		if inst := s.Instances.Ref(key); inst == nil || inst.Obsolete || inst.Halted != "" && r.kind != reconcile.StepPrepare && r.kind != reconcile.StepRestore {
			r.cancel()
		}
	}
}

// fail counts a failed attempt under f.Claim. Attempts that failed for lack of data from other nodes are counted separately.
func (o *own) fail(r state.Instance, f reconcile.Failure) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f.Retry, f.First, f.Attempts, f.At = r.Retry, r.First, max(f.Attempts, 1), time.Now()
	if old := o.failures[r.Key]; old.Claim == f.Claim && old.Retry == f.Retry && old.First == f.First && old.Missing == f.Missing {
		f.Unloadable = f.Unloadable && (old.Unloadable || old.Attempts == 0)
		f.Attempts, f.Crashed = f.Attempts+old.Attempts, old.Crashed
		if !f.Since.IsZero() && !old.Since.IsZero() {
			f.Since = old.Since
		}
	}
	o.failures[r.Key] = f
}

func (o *own) failure(key string) reconcile.Failure {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures[key]
}

func (o *own) forgetFailure(key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.failures, key)
}

// fetched records the result of fetching a package. A final failure is not retried.
func (o *own) fetched(tree string, err error, final bool) (attempts int) {
	key := reconcile.PackageStep(tree)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		o.laidOut[tree] = true
		delete(o.failures, key)
		return 0
	}
	f := reconcile.Failure{Attempts: o.failures[key].Attempts + 1, At: time.Now(), Reason: err.Error()}
	if final {
		f.Attempts = reconcile.FetchAttempts
	}
	o.failures[key] = f
	return f.Attempts
}

// look is what was seen of the instances of one type.
type look struct {
	typ     string
	running []activate.Running
	err     error
}

// death is the unplanned end of an active instance.
type death struct {
	inst state.Instance
	why  string
}

// take replaces the observations, and returns the new deaths. If a type could not be observed, its last observation stays.
func (o *own) take(s *state.State, looks []look) (deaths []death) {
	o.mu.Lock()
	defer o.mu.Unlock()
	seen, starts, types := o.seen, o.starts, o.types
	o.seen, o.starts, o.types, o.blind = make(map[string]reconcile.Process, len(seen)), make(map[string]activate.Running, len(seen)), make(map[string]string, len(seen)), map[string]error{}
	for _, l := range looks {
		if l.err != nil {
			o.blind[l.typ] = l.err
			for inst, typ := range types {
				if typ == l.typ {
					o.seen[inst], o.starts[inst], o.types[inst] = seen[inst], starts[inst], typ
				}
			}
			continue
		}
		for _, p := range o.withVanished(s, l, starts) { // in the order of attempts: the newest start of an instance stays
			o.starts[p.ID], o.types[p.ID] = p, l.typ
			o.seen[p.ID] = o.processOf(p)
			o.hangs(s, p)
			if o.seen[p.ID].Exited {
				o.exits[p.ID] = api.Exit{Code: p.Exit.Status(), At: p.Exit.At}
			}
			if p.Exit != nil && o.countDeath(s, p) {
				deaths = append(deaths, death{s.Instances.At(p.ID), p.Exit.String()})
			}
		}
	}
	o.notice(s)
	o.lookForPackages(s)
	return deaths
}

// processOf returns a start as package reconcile sees it. o.mu is held.
func (o *own) processOf(p activate.Running) reconcile.Process {
	seen := reconcile.Process{Running: p.Exit == nil && !p.Armed, Armed: p.Armed, PID: p.PID, Claim: claimOf(p.Attempt), Since: p.StartedAt, Restarts: p.Attempt & (1<<tryBits - 1)}
	if e := p.Exit; e != nil {
		seen.Done, seen.Exited = e.Status() == 0 && !e.Unleased, !e.Stopped && !e.Unleased
		seen.ExitedAt, seen.Signalled, seen.KilledBy = e.At, e.Status() > 128 && !e.Unknown, o.killedBy(p)
	}
	return seen
}

// notice keeps the time since which each active instance runs. o.mu is held.
func (o *own) notice(s *state.State) {
	now := time.Now()
	well := make(map[string]time.Time, len(o.well))
	for inst, r := range s.Instances.Refs(o.node + "/") {
		step, busy := o.running[inst]
		if o.seen[inst].Running && step.kind != reconcile.StepRepair {
			o.met[inst] = true
		}
		switch since, known := o.well[inst]; {
		case !o.seen[inst].Running:
		case r.PerNode && busy && !known: // after a crash, its siblings serve until it is ready
		case r.Phase == state.Active && !known:
			well[inst] = now
		case r.Phase == state.Active:
			well[inst] = since
		}
	}
	o.well = well
	maps.DeleteFunc(o.kills, func(inst string, k kill) bool { return o.starts[inst].Start != k.start })
	maps.DeleteFunc(o.exits, func(inst string, _ api.Exit) bool { return !s.Instances.Has(inst) })
	maps.DeleteFunc(o.met, func(inst string, _ bool) bool { return !s.Instances.Has(inst) })
}

// startOf returns the keeper's id of an instance's running process, and the ports that it listens on.
func (o *own) startOf(inst string) (start string, ports map[string]int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p, ok := o.starts[inst]; ok && p.Exit == nil {
		return p.Start, p.Ports
	}
	return "", nil
}

// countDeath notices, once, that the process of an active instance ended. A long steady run before clears the count. o.mu is
// held.
func (o *own) countDeath(s *state.State, p activate.Running) bool {
	r, ok := s.Instances.Get(p.ID)
	if _, busy := o.running[p.ID]; !ok || busy || r.Phase != state.Active || o.counted[p.ID] == p.Attempt {
		return false
	}
	o.counted[p.ID] = p.Attempt
	done := r.OnDemand != nil && !r.Trial && o.seen[p.ID].Done // it has gone to sleep by itself
	if p.Exit.Unleased || done && p.Exit.After >= servedFor {
		return false
	}
	f := o.failures[p.ID]
	if !f.Of(r) || p.Exit.After > reconcile.SteadyAfter {
		f = reconcile.Failure{Claim: r.Claim, Retry: r.Retry, First: r.First}
	}
	f.Attempts, f.At, f.Reason, f.Output, f.ExitCode = f.Attempts+1, p.Exit.At, p.Exit.String(), "", p.Exit.Status()
	if f.Since.IsZero() {
		f.Since = f.At
	}
	f.Completed = reconcile.Completed(r.InstanceSpec, o.seen[p.ID])
	if f.Early = !f.Completed && reconcile.MayStartEarly(s, r); f.Early {
		f.Since = time.Time{}
	}
	f.Crashed = !f.Completed && r.OnDemand == nil // each waking counts anew, and writes to the log
	o.failures[p.ID] = f
	return !done && !f.Completed
}

// lookForPackages finds those that an earlier agent laid out. o.mu is held.
func (o *own) lookForPackages(s *state.State) {
	looked := map[string]bool{}
	for system := range s.Systems.All() {
		for r := range s.InstancesOn(o.node, system, state.Planned) {
			for _, id := range r.Spec.Packages() {
				if !looked[id] && !o.laidOut[id] {
					_, err := os.Stat(filepath.Join(o.packages, id)) // a package appears by rename, so an existing one is complete
					o.laidOut[id], looked[id] = err == nil, true
				}
			}
		}
	}
}

// movePackage renames the directory of a package unless it is needed, and reports whether it is gone.
func (o *own) movePackage(tree, to string, needed func() bool) (bool, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if needed() {
		return false, nil
	}
	if err := os.Rename(filepath.Join(o.packages, tree), to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	delete(o.laidOut, tree)
	return true, nil
}

// typeOf returns the type of an instance that was seen.
func (o *own) typeOf(inst string) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.types[inst]
}

// runs reports whether an instance is there and no step of it is under way.
func (o *own) runs(inst string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, busy := o.running[inst]
	return o.seen[inst].Running && !busy
}

// Observation is what a node says of one of its instances.
type Observation struct {
	PID      int       `json:"pid"`
	Running  bool      `json:"running"`
	Since    time.Time `json:"since"`
	Health   string    `json:"health"`
	Trouble  string    `json:"trouble,omitempty"`
	Restarts int       `json:"restarts,omitempty"` // since the instance became active first
	Next     time.Time `json:"next,omitzero"`      // when it is tried again
	// Done says that the program has exited with 0, as its restart policy allows.
	Done bool `json:"done,omitempty"`
	// StaysDown says that the program has failed, and that its restart policy does not start it again.
	StaysDown bool `json:"stays_down,omitempty"`
	// ExitCode is that of the last try, as a shell has it. It is 0 unless the program has ended with another code, and does not run again.
	ExitCode int `json:"exit_code,omitempty"`
	// LastExit is the last exit of the active instance's program, even if it runs again. It is zero if there was none.
	LastExit api.Exit `json:"last_exit,omitzero"`
	// SnapshotFailure is why the scheduled snapshot that is due could not be taken.
	SnapshotFailure string `json:"snapshot_failure,omitempty"`
	// LogTrouble is why its log lines do not reach their receiver.
	LogTrouble string `json:"log_trouble,omitempty"`
	// StartWarning is what was wrong with the visit at its start.
	StartWarning string `json:"start_warning,omitempty"`
	// SkippedSnapshots has the parts of StartWarning that tell of a skipped snapshot, by the service of the data.
	SkippedSnapshots map[string]string `json:"skipped_snapshots,omitempty"`
	// WaitsForSnapshot says that Trouble is the wait for the snapshot before its update.
	WaitsForSnapshot bool `json:"waits_for_snapshot,omitempty"`
	// StartIncomplete says that the warning still holds.
	StartIncomplete bool `json:"start_incomplete,omitempty"`
	// Progressing says that its start takes long because of work on data.
	Progressing bool `json:"progressing,omitempty"`
	// Unchecked says that it has no health check.
	Unchecked bool `json:"unchecked,omitempty"`
	// TimesOut says that its health check gets no answer in time.
	TimesOut bool `json:"times_out,omitempty"`
	// ChangedFiles has the paths of the writable mounts of files that its container has changed, one on each line.
	ChangedFiles string `json:"changed_files,omitempty"`
	// Lags are those of its replicas, if it is a primary. A pointer keeps Observation comparable.
	Lags *health.Lags `json:"lags,omitempty"`
	// Mirror describes its disk, if it is a mirror's primary.
	Mirror *health.Mirror `json:"mirror,omitempty"`
}

// crashing is how long an instance that died twice in a row must run before it counts as healthy again.
const crashing = 10 * time.Second

// observed returns the Observation of each instance.
func (o *own) observed(s *state.State) map[string]Observation {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := map[string]Observation{}
	for key, p := range o.seen {
		if p.Running && p.PID == 0 && o.starts[key].Start != "" {
			continue // the keeper was launching it when the agent looked
		}
		r, ob := s.Instances.At(key), Observation{PID: p.PID, Running: p.Running, Since: p.Since}
		f := o.failures[key]
		over := r.Phase == state.Active && p.Running && (f.Completed || f.Attempts < 2 || time.Since(p.Since) > crashing)
		if f.Attempts > 0 && f.Of(r) && !over {
			ob.tellFailure(f, p.Running)
		}
		if now, ill := o.ill[key]; ill && p.Running {
			ob.Health, ob.Trouble, ob.Next = "degraded", now.why, o.restartAt(r, now)
			ob.TimesOut = now.timesOut
		}
		if r.Phase == state.Active {
			ob.Restarts = max(0, o.starts[key].Attempt&(1<<tryBits-1)-max(0, r.Attempts-1))
			ob.applyRestartPolicy(r, p, f)
			ob.LastExit = o.exits[key]
		}
		out[key] = ob
	}
	for key, f := range o.failures {
		if _, ok := out[key]; !ok && f.Attempts > 0 && (f.Of(s.Instances.At(key)) || !s.Instances.Has(key)) {
			ob := Observation{}
			ob.tellFailure(f, false)
			out[key] = ob
		}
	}
	o.tellAbsent(s, out)
	o.tellUnmet(s, out)
	for key, r := range s.Instances.Refs(o.node + "/") {
		if ob, hasFinished := ObserveFinished(r); hasFinished {
			out[key] = ob
		}
	}
	return out
}

// tellFailure says how the last try failed, and when the next one is.
func (ob *Observation) tellFailure(f reconcile.Failure, runs bool) {
	ob.Trouble = fmt.Sprintf("%s (attempt %d)", f.Reason, f.Attempts)
	if runs {
		ob.Health = "degraded"
	} else {
		ob.Next, ob.ExitCode = f.Again(), f.ExitCode
	}
}

// process returns what was last seen of an instance.
func (o *own) process(key string) reconcile.Process {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.seen[key]
}

// pid returns the process of an instance; 0: none runs.
func (o *own) pid(key string) int {
	if p := o.process(key); p.Running {
		return p.PID
	}
	return 0
}

// ended notes that nothing of an instance is left, before the next look shows it. So no status shows a process of a stopped
// instance.
func (o *own) ended(key string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.seen, key)
}
