package reconcile

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Own is what a node observes about itself. None of it comes from the log.
type Own struct {
	Processes map[string]Process // by instance key: running and exited processes, as the keeper reports them
	Packages  map[string]bool    // by tree id: materialised here
	Busy      map[string]bool    // instance keys, and PackageStep(id), with a step under way
	Failures  map[string]Failure // by instance key, and PackageStep(id)
	Leased    bool               // the node has a valid lease, so exclusive instances may start
	// Lapsed is how long ago Leased ended; 0 if it has not, or there was no lease.
	Lapsed  time.Duration
	Permits Permits
	// Promised has the custody keys of the primaries here that have the promises of all their replicas.
	Promised map[string]bool
	// Well says since when an active instance has been running and healthy, and Ill why it is not; both by instance key.
	Well map[string]time.Time
	Ill  map[string]string
	// Unwell are instances that run and whose health check fails, by instance key.
	Unwell map[string]Unwell
	// Callers has the ports of this node at which a client waits for an instance. Idle has the keys of the instances
	// that have been unused for OnDemand.Idle.
	Callers map[int]bool
	Idle    map[string]bool
	// Armless are the instances that cannot be armed, by key.
	Armless map[string]bool
	// Worn says why the process of an instance should be replaced although it is in use: it is too old, or too large.
	Worn map[string]string
}

// Unwell describes an instance whose health check keeps failing.
type Unwell struct {
	Since time.Time
	Why   string
	// Sure says that the instance is not merely slow. A check had all the time until the restart and timed out, or got a bad answer.
	Sure bool
	// NotBefore is the earliest time for a restart, by the backoff after earlier restarts.
	NotBefore time.Time
}

// Process is a service process as its node sees it.
type Process struct {
	Running  bool
	PID      int
	Claim    uint64    // log index of the claim that started it
	Since    time.Time // start, or exit once it is not running
	Status   string    // how it ended, in words
	Output   string    // its last lines, once it ended
	Done     bool      // it ended by itself, with status 0
	Armed    bool      // it does not run, and starts when somebody calls it
	Exited   bool      // it ended without being told to
	Restarts int       // starts before this one under the same claim

	ExitedAt  time.Time
	Signalled bool   // a signal ended it
	KilledBy  string // the person who has sent it a signal after which it stays stopped
}

// Failure records the failed attempts of one instance under one claim, for backoff and for the limit on retries.
type Failure struct {
	Claim    uint64
	Retry    int
	First    uint64 // Instance.First, so that an instance that is dropped and added again starts at zero
	Attempts int
	At       time.Time
	Reason   string
	Output   string
	ExitCode int  // of the last try, as a shell has it; 0: it did not end by itself
	Missing  bool // the last attempt lacked data that other nodes hold; such a node may come back
	// Completed says that the last attempt was no failure: it counts only for the backoff.
	Completed bool
	// Unloadable says that every attempt to restore failed, with no cause to be found but the snapshot.
	Unloadable bool
	// RemoteFailed says that the last attempt could not read its snapshot from a remote.
	RemoteFailed bool
	// Since is when the program first exited by itself for an unknown reason; zero if the last attempt failed in another way.
	Since time.Time
	// Crashed says that one of the attempts had become active, and that the next needs no claim.
	Crashed bool
	// Early says that the last attempt ran before a dependency was ready. Such a failure is not final, whatever the restart policy.
	Early bool
}

// Again returns when the next attempt is due. What has crashed once starts at once: it has run, so it is likely to run again.
func (f Failure) Again() time.Time {
	if f.Crashed {
		return f.At.Add(Backoff(f.Attempts - 1))
	}
	return f.At.Add(Backoff(f.Attempts))
}

// StepKind is what a step does.
type StepKind string

// Kinds of step. Those that claim do so before they act.
const (
	StepFetch   StepKind = "fetch"   // bring a package here and materialise it
	StepPrepare StepKind = "prepare" // check that the instance can start, report prepared
	StepStart   StepKind = "start"   // claim starting unless claimed, start, report active
	StepStop    StepKind = "stop"    // claim stopping unless claimed, stop, report stopped
	StepRepair  StepKind = "repair"  // start again in place; nothing is claimed or reported
	StepGiveUp  StepKind = "give-up" // stop what is left and report failed
	StepKill    StepKind = "kill"    // end a process that State does not know or does not want
	StepSave    StepKind = "save"    // claim saving unless claimed, stop, take the final snapshot, report saved
	StepRestore StepKind = "restore" // claim restoring unless claimed, stop, load and verify, report restored
	StepProve   StepKind = "prove"   // report that the instance has passed its trial
	StepRestart StepKind = "restart" // ask the leader to replace a running instance that is unhealthy or worn
	StepSleep   StepKind = "sleep"   // unless somebody calls it now: claim stopping, stop, report stopped
	StepCall    StepKind = "call"    // report whether somebody waits for an instance that sleeps
	StepTake    StepKind = "take"    // claim starting, take custody of the restored state of a job, and have it sleep without a run
	StepReload  StepKind = "reload"  // give an active instance its new settings, start it if it does not run, report reloaded
	StepFinish  StepKind = "finish"  // report that the program of an active instance has exited for good
	StepArm     StepKind = "arm"     // have the keeper start an instance that sleeps when somebody calls it
)

// Step is one thing that a node should do now, with the reason.
type Step struct {
	Kind       StepKind
	Instance   string      // instance key; the process's key for a kill
	Package    string      // tree id, for a fetch
	Claim      state.Phase // what to claim first; "" = nothing
	Generation uint64      // for the claim, and for a sleep
	Run        time.Time   // for the claim: the scheduled time of the run
	Reason     string
}

// Key returns what Own.Busy holds while the step is under way.
func (s Step) Key() string {
	if s.Kind == StepFetch {
		return PackageStep(s.Package)
	}
	return s.Instance
}

// PackageStep returns the key of a package's fetch in Own.
func PackageStep(id string) string { return packagePrefix + id }

const packagePrefix = "package "

// Limits on retries on one node.
const (
	StartAttempts = 3                // of a new instance, before its deployment fails; see startAttempts
	SteadyAfter   = 60 * time.Second // having run this long clears the count of deaths
	FetchAttempts = 8
)

// Backoff returns the wait before attempt n+1: 1, 2, 4 ... seconds, at most a minute.
func Backoff(n int) time.Duration {
	if n <= 0 {
		return 0
	}
	return min(time.Second<<min(n-1, 6), time.Minute)
}

// Next returns the steps that the node should begin now. It also returns when to call it again even without a change
// (zero: never). The agent calls it after every change of State or of Own.
func Next(s *state.State, self string, own Own, now time.Time) (steps []Step, wake time.Time) {
	t := &turn{s: s.Still(), own: own, now: now}
	n, member := s.Nodes.Get(self)
	if !member || n.Down {
		return nil, time.Time{} // claims would be refused: see NextOffline
	}
	t.trials = map[[2]string]*state.Instance{}
	here := make(map[string]bool, len(own.Processes))
	for key, r := range s.Instances.Refs(self + "/") {
		if here[key] = true; r.Trial && !r.Obsolete {
			t.trials[[2]string{r.System, r.Service}] = r
		}
	}
	t.orphans(func(key string) bool { return here[key] || s.Instances.Has(key) }) // the set saves most searches in the table
	for key, r := range s.Instances.Refs(self + "/") {
		if !own.Busy[key] {
			t.inst(*r)
		}
	}
	return t.steps, t.wake
}

type turn struct {
	alarm
	s        *state.State
	own      Own
	now      time.Time
	steps    []Step
	leftover leftovers
	trials   map[[2]string]*state.Instance // this node's instances on trial, by system and service
}

// leftovers are running processes that State does not want: the services and ports that they block.
type leftovers struct {
	unknown  bool               // one of them has no spec in State any more
	services map[[2]string]bool // their systems and services
	ports    map[int]bool
}

func (g *leftovers) add(s *state.State, key string) {
	r, known := s.Specs.Get(key)
	if !known {
		g.unknown = true
		return
	}
	if g.services == nil {
		g.services, g.ports = map[[2]string]bool{}, map[int]bool{}
	}
	for _, member := range s.LeaseGroup(r.LeaseKey()) { // it may be writing to their files
		system, service := state.SplitLeaseKey(member)
		g.services[[2]string{system, service}] = true
	}
	for _, n := range r.Spec.Ports {
		g.ports[n] = true
	}
}

func (t *turn) add(st Step) { t.steps = append(t.steps, st) }

func (t *turn) inst(r state.Instance) {
	if t.awaitsLease(r) || t.save(r) {
		return
	}
	if p := t.own.Processes[r.Key]; r.Rests() && (p.Running || p.Armed) && p.Claim <= t.s.Index {
		t.add(Step{Kind: StepKill, Instance: r.Key, Reason: "the service was stopped by " + r.Halted})
		return
	}
	switch r.Phase {
	case state.Planned:
		if !r.Obsolete && !t.blockedByLeftover(r) && !state.AwaitsSecrets(t.s, r.InstanceSpec) {
			t.prepare(r)
		}
	case state.Prepared, state.Restored:
		switch {
		case t.blockedByLeftover(r):
		case state.CanStart(t.s, r) == "":
			if !t.mayRun(r) {
				return
			}
			t.add(Step{Kind: t.firstStep(r), Instance: r.Key, Claim: state.Starting, Generation: t.generation(r), Reason: "its dependencies are active"})
		case state.CanRestore(t.s, r) == "":
			t.add(Step{Kind: StepRestore, Instance: r.Key, Claim: state.Restoring, Generation: t.generation(r), Reason: "the service's data is being copied to this node"})
		}
	case state.Saving:
		if !t.leftover.meet(r) {
			t.tries(r, StepSave)
		}
	case state.Restoring:
		if r.Obsolete {
			t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: "the instance is no longer needed"})
		} else if p := t.own.Processes[r.Key]; !p.Running || p.Claim < r.Claim { // otherwise State is stale: the process is newer
			t.restore(r)
		}
	case state.Starting:
		switch {
		case t.stop(r) || !t.mayRun(r) || t.blockedByLeftover(r):
		case r.IsJob(): // a job may not be idempotent
			t.triesUpTo(1, r, StepStart)
		default:
			t.triesUpTo(t.startAttempts(r), r, StepStart)
		}
	case state.Active:
		switch {
		case t.stop(r) || t.finish(r):
		case r.Trial && !r.Obsolete && t.onTrial(r):
		case t.rest(r):
		case r.AwaitsReload() && !r.RefusesReload() && t.mayRun(r) && !t.leftover.meet(r):
			t.add(Step{Kind: StepReload, Instance: r.Key, Reason: "its settings changed"})
		case t.own.Processes[r.Key].Running:
			t.unwell(r)
			t.worn(r)
		case t.mayRun(r) && !t.leftover.meet(r):
			t.repair(r)
		}
	case state.Stopping:
		t.add(Step{Kind: StepStop, Instance: r.Key, Reason: "stopping was claimed"})
	case state.Sleeping:
		t.asleep(r)
	case state.Failed:
		if t.own.Processes[r.Key].Running {
			t.add(Step{Kind: StepKill, Instance: r.Key, Reason: "the instance failed"})
		}
	}
}

// mayRun reports whether the lease allows starting the instance now. Only exclusive instances need a lease.
func (t *turn) mayRun(r state.Instance) bool { return MayRun(t.s, r.InstanceSpec, t.own) }

// awaitsLease reports whether an instance's process is ending or frozen for lack of a lease. A stop would kill a frozen
// process, and lose what it has not written yet.
func (t *turn) awaitsLease(r state.Instance) bool {
	if !r.Exclusive || !t.own.Processes[r.Key].Running {
		return false
	}
	term, _ := t.own.Permits.Term(t.s, r.Node, r.LeaseKey())
	return term > 0 && !t.mayRun(r)
}

func (t *turn) generation(r state.Instance) uint64 { return t.s.Systems.At(r.System).Generation }

// failure returns the tries that belong to the instance's present claim.
func (t *turn) failure(r state.Instance) Failure {
	if f := t.own.Failures[r.Key]; f.Of(r) {
		return f
	}
	return Failure{}
}

// Of reports whether the failure belongs to the instance's present claim and retry.
func (f Failure) Of(r state.Instance) bool {
	return f.Claim == r.Claim && f.Retry == r.Retry && f.First == r.First
}

// due reports whether the wait after a failure is over; if not, it sets the wake-up.
func (t *turn) due(f Failure) bool {
	if f.Attempts == 0 {
		return true
	}
	at := f.Again()
	if !t.now.Before(at) {
		return true
	}
	t.wakeAt(at)
	return false
}

func (t *turn) prepare(r state.Instance) {
	lacks := false
	for _, id := range r.Spec.Packages() {
		if !t.own.Packages[id] {
			t.fetch(r, id)
			lacks = true
		}
	}
	if lacks {
		return
	}
	f := t.failure(r)
	switch {
	case f.Attempts >= StartAttempts:
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: f.Reason})
	case t.due(f):
		t.add(Step{Kind: StepPrepare, Instance: r.Key, Reason: "it was planned"})
	}
}

func (t *turn) fetch(r state.Instance, id string) {
	key := PackageStep(id)
	if t.own.Busy[key] {
		return
	}
	f := t.own.Failures[key]
	switch {
	case f.Attempts >= FetchAttempts:
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: f.Reason})
	case t.due(f):
		for _, st := range t.steps {
			if st.Key() == key {
				return
			}
		}
		t.add(Step{Kind: StepFetch, Package: id, Instance: r.Key, Reason: "the service's package is not on this node yet"})
	}
}

// restore continues the restore of a state. If the snapshot's only holder dies, the service is not at fault, so the
// restore waits for that node. Until State shows the holder as down, it gets more attempts.
func (t *turn) restore(r state.Instance) {
	f := t.failure(r)
	switch c := t.s.Custody.At(r.CustodyKey()); {
	case !f.Missing:
		t.tries(r, StepRestore)
	case c.Snapshot == "" || state.HolderUp(t.s, r, c):
		t.triesUpTo(FetchAttempts, r, StepRestore)
	}
}

// tries continues a claimed step, until it has failed too often.
func (t *turn) tries(r state.Instance, kind StepKind) {
	if r.Job {
		t.triesUpTo(1, r, kind)
		return
	}
	t.triesUpTo(StartAttempts, r, kind)
}

func (t *turn) triesUpTo(most int, r state.Instance, kind StepKind) {
	f := t.failure(r)
	switch {
	case f.Attempts >= most:
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: f.Reason})
	case t.due(f):
		t.add(Step{Kind: kind, Instance: r.Key, Reason: fmt.Sprintf("attempt %d", f.Attempts+1)})
	}
}

// save adds the step that stops an obsolete instance and saves its state, once CanSave allows it. It reports whether
// the instance needs no other step now, which is also so while a leftover process delays the save.
func (t *turn) save(r state.Instance) bool {
	if state.CanSave(t.s, r) != "" {
		return false
	}
	if t.blockedByLeftover(r) {
		return true
	}
	t.add(Step{Kind: StepSave, Instance: r.Key, Claim: state.Saving, Generation: t.generation(r), Reason: WhySaved(t.s, r).Step})
	return true
}

// onTrial handles an instance that must prove itself as the successor of a serving one. Its first crash fails the
// trial, because the predecessor is the better choice. It reports whether the instance needs no other step now.
func (t *turn) onTrial(r state.Instance) bool {
	running, f := t.own.Processes[r.Key].Running, t.failure(r)
	switch well := t.own.Well[r.Key]; {
	case Completed(r.InstanceSpec, t.own.Processes[r.Key]) && !t.replacesListeningInstance(r) && !isMovedServer(r):
		t.add(Step{Kind: StepProve, Instance: r.Key, Reason: "the program has finished successfully"})
	case !running && f.Attempts > 0 && MayFail(t.s, r):
		t.add(Step{Kind: StepProve, Instance: r.Key, Reason: "the program has exited"})
	case !running && f.Attempts > 0 && !f.Early:
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: "it did not last: " + f.Reason})
	case !running:
		return false // its lease ended, or it started early
	case t.s.HasUnreadyDependency(&r): // its health says nothing yet
	case t.own.Ill[r.Key] != "":
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: "the new instance did not stay healthy: " + t.own.Ill[r.Key]})
	case well.IsZero():
	case t.now.Before(CallersAfter(r, well)):
		t.wakeAt(CallersAfter(r, well))
	case t.now.Before(well.Add(r.Update.Steady)):
		t.wakeAt(well.Add(r.Update.Steady))
	default:
		t.add(Step{Kind: StepProve, Instance: r.Key, Reason: fmt.Sprintf("the new instance has been healthy for %v", r.Update.Steady)})
	}
	return true
}

// isMovedServer reports whether r takes over from an instance on another node that clients used. They lose it whatever code it exits with.
func isMovedServer(r state.Instance) bool {
	return r.IsMovingAway() && r.Exit == nil && (len(r.Spec.Ports) > 0 || r.Spec.Health != nil)
}

// stop claims the end of an obsolete or halted instance once its gate is open.
func (t *turn) stop(r state.Instance) bool {
	if !r.Obsolete && r.Halted == "" {
		return false
	}
	if next := t.trials[[2]string{r.System, r.Service}]; next != nil && state.AwaitsTrial(t.s, &r, next) || state.CanStop(t.s, r) != "" {
		return false
	}
	why := "the instance is no longer needed"
	if !r.Obsolete {
		why = "the service was stopped by " + r.Halted
	}
	t.add(Step{Kind: StepStop, Instance: r.Key, Claim: state.Stopping, Generation: t.generation(r), Reason: why})
	return true
}

// unwell restarts a running instance whose health check has failed for as long as its model allows.
func (t *turn) unwell(r state.Instance) {
	u, is := t.own.Unwell[r.Key]
	after, ever := plan.RestartAfter(r.InstanceSpec)
	if !is || !ever || r.Obsolete || r.Halted != "" {
		return
	}
	at := u.Since.Add(after)
	if at.Before(u.NotBefore) {
		at = u.NotBefore
	}
	switch {
	case t.now.Before(at):
		t.wakeAt(at)
	case u.Sure:
		t.add(Step{Kind: StepRestart, Instance: r.Key, Reason: fmt.Sprintf("unhealthy for %v: %s", t.now.Sub(u.Since).Round(time.Second), u.Why)})
	}
}

// repair starts the process of an active instance again, without a log entry. If the instance is part of a deployment
// in progress, too many crashes fail that deployment. An instance that has settled is retried for ever.
func (t *turn) repair(r state.Instance) {
	f, p := t.failure(r), t.own.Processes[r.Key]
	switch {
	case r.IsJob(): // its next run starts it
	case !r.Obsolete && Deployed(t.s, r) && !Completed(r.InstanceSpec, p) && f.Attempts >= t.startAttempts(r) && !(p.Exited && MayFail(t.s, r)):
		t.add(Step{Kind: StepGiveUp, Instance: r.Key, Reason: f.Reason})
	case r.HasUsedItsStart(), StaysDown(r.InstanceSpec, p) && !f.Early:
	case t.due(f):
		t.add(Step{Kind: StepRepair, Instance: r.Key, Reason: "the service's process is no longer running"})
	}
}

// startAttempts returns how often an instance is started before its deployment fails. A program that exits by itself
// may be waiting for something outside of the cluster, so it is retried until its start deadline. That does not apply
// if the service is unavailable meanwhile, because its predecessor had to stop first, or if a move can try another node.
func (t *turn) startAttempts(r state.Instance) int {
	f := t.failure(r)
	if f.Early {
		return f.Attempts + 1
	}
	if r.Job || StaysDown(r.InstanceSpec, t.own.Processes[r.Key]) {
		return 1
	}
	if r.RunsOnce() || f.Attempts < StartAttempts || f.Since.IsZero() || f.Again().After(f.Since.Add(plan.StartWithin(r.InstanceSpec))) || t.interrupts(r) || plan.OnlyMoves(t.s, r) {
		return StartAttempts
	}
	return f.Attempts + 1
}

// interrupts reports whether the service ran before the deployment, and does not now.
func (t *turn) interrupts(r state.Instance) bool {
	if slices.ContainsFunc(t.s.ServiceInstances(r.System, r.Service), func(o state.Instance) bool { return o.Key != r.Key && o.Serves() }) {
		return false
	}
	settled, ok := t.s.Intent(r.System, t.s.Systems.At(r.System).Settled)
	if !ok {
		return false
	}
	before, _ := t.s.Manifest(r.System, settled.Last)
	return slices.ContainsFunc(before, func(key string) bool { return t.s.Specs.At(key).Service == r.Service })
}

// Deployed reports whether the instance came with an intent that is under way, and can still be rolled back.
func Deployed(s *state.State, r state.Instance) bool {
	sys := s.Systems.At(r.System)
	in, ok := s.Intent(r.System, sys.Intent)
	settled, _ := s.Intent(r.System, sys.Settled)
	return ok && !in.Outcome.Final() && sys.Settled != in.Number && r.First > settled.Last
}

// orphans kills processes whose instance is no longer in State, for example because it became obsolete while the node
// was down. A process whose claim is newer than this State is left alone.
func (t *turn) orphans(inState func(key string) bool) {
	var kill []string
	for key, p := range t.own.Processes {
		if !p.Running && !p.Armed || p.Claim > t.s.Index || inState(key) {
			continue
		}
		t.leftover.add(t.s, key)
		if !t.own.Busy[key] {
			kill = append(kill, key)
		}
	}
	slices.Sort(kill)
	for _, key := range kill {
		t.add(Step{Kind: StepKill, Instance: key, Reason: "the service is no longer deployed on this node"})
	}
	for key := range t.own.Busy { // a start under way may still leave a process
		if !inState(key) && !strings.HasPrefix(key, packagePrefix) {
			t.leftover.add(t.s, key)
		}
	}
}

// blockedByLeftover reports whether a process that is being ended blocks the instance. It does if it has the same service or
// port, or if nothing is known of it any more. The gates do not see it: it has no instance.
func (t *turn) blockedByLeftover(r state.Instance) bool {
	return t.leftover.unknown || t.leftover.meet(r)
}

// meet reports whether a leftover is known to have the service or a port of an instance. That can be so after a claim, too: a node
// that booted without a quorum has started what an older State had.
func (g *leftovers) meet(r state.Instance) bool {
	if g.services[[2]string{r.System, r.Service}] {
		return true
	}
	for _, n := range r.Spec.Ports {
		if g.ports[n] {
			return true
		}
	}
	return false
}
