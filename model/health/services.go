package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

const (
	startGrace             = time.Minute     // how long a newly requested instance may take to start before it is reported
	deploymentStallTimeout = 5 * time.Minute // a deployment is stuck if no instance has changed its phase for this long

	// An instance is in a crash loop once it has restarted crashLoopRestarts times, until it has run for crashLoopResetTime.
	crashLoopRestarts  = 2
	crashLoopResetTime = time.Minute

	maxItemsInMessage = 3 // the most reasons or names that one message lists
)

func (e *problemChecker) checkSystem(system string, wanted Wanted) {
	services := map[string]bool{}
	for name := range wanted.instances {
		services[name] = true
	}
	var lastChange time.Time
	for r := range e.s.SystemRefs(system) {
		services[r.Service] = true
		if e.seen.Instances[r.Key].Progressing {
			lastChange = e.seen.Now
		}
		if r.At.After(lastChange) && !r.Slept {
			lastChange = r.At
		}
		e.checkInstance(r)
		e.checkSnapshots(r)
		e.checkBackupAge(r)
		e.checkReplicas(r)
	}
	for name := range services {
		e.checkService(system, name, wanted)
	}
	for _, x := range inventory.StrandedServices(e.s, wanted.equipment) {
		e.addProblem(Problem{Code: NodesUnequipped, System: system, Subject: x.Services[0], Message: x.Message(), Hint: x.Install})
	}
	e.checkDataLosses(system)
	e.checkDeployment(system, lastChange)
}

func (e *problemChecker) checkDeployment(system string, lastChange time.Time) {
	sys := e.s.Systems.At(system)
	in, _ := e.s.Intent(system, sys.Intent)
	if in.At.After(lastChange) {
		lastChange = in.At
	}
	g, _ := e.s.Generation(system, sys.Generation)
	switch waits := state.CanSettle(e.s, system); {
	case in.Kind == state.KindAuto && e.checkWayBack(in):
	case in.Outcome == state.Stuck:
		e.addProblem(Problem{Code: DeploymentStuck, System: system, Since: g.At, Hint: "isonomia history",
			Message: fmt.Sprintf("the deployment of generation %d is stuck: %s", sys.Generation, in.Reason)})
	case in.Outcome == state.Running && sys.Settled != sys.Intent && waits != "" && e.seen.Now.Sub(lastChange) > deploymentStallTimeout:
		e.addProblem(Problem{Code: DeploymentStuck, System: system, Since: lastChange, Hint: "isonomia events",
			Message: fmt.Sprintf("the deployment of generation %d makes no progress: %s", sys.Generation, waits)})
	}
}

// checkWayBack reports a problem, and returns true, if the earlier version does not run after an automatic rollback, and its data can be restored.
func (e *problemChecker) checkWayBack(rollback state.Intent) bool {
	isFailing := rollback.Outcome == state.Stuck || slices.ContainsFunc(e.problems, func(p Problem) bool {
		return p.System == rollback.System && (p.Code == InstanceFailed || p.Code == InstanceCrashing)
	})
	if !isFailing {
		return false
	}
	back, _ := timelines.WayBackOf(e.s, rollback.System, rollback.Number-1)
	if back.MayHaveDamage() {
		e.addProblem(Problem{Code: RollbackNeedsData, System: rollback.System, Since: rollback.At, Hint: back.Command(),
			Message: "a deployment has failed, and the earlier version does not run either: " + back.Cause()})
	}
	return back.MayHaveDamage()
}

func (e *problemChecker) checkInstance(r *state.Instance) {
	seen, observed := e.seen.Instances[r.Key]
	add := func(code Code, since time.Time, what, why string) {
		node := e.s.NodeName(r.Node)
		subject := ""
		if r.PerNode {
			subject = r.Label()
		}
		e.addProblem(Problem{Code: code, System: r.System, Service: r.Service, Node: node, Subject: subject, Since: since, timesOut: seen.TimesOut,
			Message: withReason(r.Label()+" on "+node+" "+what, why), Hint: logsHint(r.InstanceSpec, node)})
	}
	if seen.LogTrouble != "" && !r.Obsolete {
		add(LogsUnsent, time.Time{}, "cannot send its log", seen.LogTrouble)
	}
	switch {
	case r.Obsolete || r.Halted != "":
	case r.Phase == state.Failed:
		add(InstanceFailed, r.At, "has failed", r.Reason)
	case r.FailedWhenItLastRan():
		add(InstanceFailed, r.At, "failed when it last ran", r.Reason)
	case r.Phase != state.Active || !observed || r.IsJob() || seen.Done:
	case seen.Restarts >= crashLoopRestarts && (!seen.Running || e.seen.Now.Sub(seen.Started) < crashLoopResetTime):
		add(InstanceCrashing, time.Time{}, fmt.Sprintf("keeps crashing (%d restarts)", seen.Restarts), seen.Trouble)
	case seen.Unhealthy:
		add(InstanceUnhealthy, time.Time{}, "is unhealthy", seen.Trouble)
	case !seen.Running && seen.Trouble != "":
		add(InstanceUnhealthy, time.Time{}, "is not running", seen.Trouble)
	}
}

// shortfall explains why one instance, replica or copy that should exist is missing or not serving.
type shortfall struct {
	why      string
	since    time.Time
	hint     string
	waiting  bool // the instance is only waiting for a node, its data or another service
	expected bool // the instance or replica was requested recently, so its absence is not a problem yet

	node  string   // id of the node that has the instance, or had it last; "" if unknown
	needs []string // the services that the instance depends on
}

// Count has the number of instances of a service that should be serving, including any that fit on no node, and the number that are.
type Count struct{ Wanted, Ready int }

// Counts returns the wanted and ready instances of each of a system's services, as Problems sees them. They are zero for jobs and stopped services.
func Counts(s *state.State, seen Observations, system string) map[string]Count {
	e, counts := &problemChecker{s: s.Still(), seen: seen}, map[string]Count{}
	for name := range seen.Systems[system].instances {
		counts[name] = Count{}
	}
	for r := range s.SystemRefs(system) {
		if !r.Obsolete {
			counts[r.Service] = Count{}
		}
	}
	for name := range counts {
		counts[name], _ = e.countInstances(system, name, seen.Systems[system])
	}
	return counts
}

// countInstances counts a service's wanted and ready instances, and explains the missing ones. Obsolete instances count while they still serve.
func (e *problemChecker) countInstances(system, service string, wanted Wanted) (_ Count, gaps []shortfall) {
	serving, placed, nodes := map[state.Slot]bool{}, 0, 0
	for _, r := range e.s.ServiceInstances(system, service) {
		if !r.Obsolete && (r.Job || r.Halted != "") {
			return Count{}, nil // jobs and stopped services are not expected to serve
		}
		g, lacks := e.explainInstanceNotServing(r)
		if !lacks {
			serving[r.Slot()] = true
		}
		if r.Obsolete {
			continue
		}
		if r.Index == 0 {
			nodes++
		}
		if placed++; lacks && !g.expected {
			g.node, g.needs = r.Node, dependencies(e.s, r)
			if g.waiting {
				g.needs = append(g.needs, r.After...)
			}
			gaps = append(gaps, g)
		}
	}
	want := placed + max(0, wanted.instances[service]-nodes)*max(1, placed/max(1, nodes)) // assume that each missing node would run as many instances as the others
	if placed < want {
		gaps = append(gaps, e.explainUnplacedInstances(system, service, wanted))
	}
	return Count{Wanted: want, Ready: len(serving)}, gaps
}

func (e *problemChecker) checkService(system, service string, wanted Wanted) {
	n, gaps := e.countInstances(system, service, wanted)
	if len(gaps) == 0 || n.Ready >= n.Wanted {
		return
	}
	p := Problem{Code: ServiceUnavailable, System: system, Service: service, Since: gaps[0].since, Hint: gaps[0].hint}
	switch {
	case n.Ready > 0:
		p.Code, p.Message = InstancesMissing, fmt.Sprintf("%s has %d of %d instances available", service, n.Ready, n.Wanted)
	case slices.ContainsFunc(gaps, func(g shortfall) bool { return !g.waiting }):
		p.Message = service + " appears to be down"
	default:
		p.Code, p.Message = ServiceWaiting, service+" waits to be started"
	}
	p.Message = withReason(p.Message, joinReasons(gaps))
	e.addProblem(p)
}

// explainInstanceNotServing explains why an instance is not known to be serving. lacks is false if it is serving.
func (e *problemChecker) explainInstanceNotServing(r state.Instance) (g shortfall, lacks bool) {
	n, name := e.s.Nodes.At(r.Node), e.s.NodeName(r.Node)
	seen, observed := e.seen.Instances[r.Key]
	leaderless, runs := e.seen.Leader == "", r.Phase == state.Active && !r.IsJob()
	logs := logsHint(r.InstanceSpec, "")
	switch {
	case leaderless && seen.Running && !seen.Unhealthy: // trust the node's report: without a leader, State is stale
		return shortfall{}, false
	case r.Phase == state.Lost || n.Down:
		return shortfall{why: name + " is down" + e.mayStillRunMessage(r), since: e.seen.Nodes[r.Node].GoneSince, hint: e.remedyHint(r)}, true
	case !observed && e.seen.Nodes[r.Node].Silent && (n.Away == 0 || leaderless):
		return shortfall{why: name + " does not answer" + e.mayStillRunMessage(r), hint: membersHint}, true
	case runs && !observed && leaderless:
		return shortfall{why: name + " has not reported the service as running", hint: logs}, true
	case runs && r.Spec.HostPath != "" && seen.Trouble != "": // it has no program and no log
		return shortfall{why: "on " + name + ", " + seen.Trouble}, true
	case runs && observed && !seen.Done && (!seen.Running || seen.Unhealthy):
		return shortfall{why: "the instance on " + name + " is unhealthy or not running", hint: logs}, true
	case r.Phase == state.Sleeping && r.Called: // not serving: a client is waiting for the instance to wake up
	case r.Answers() || r.Serves():
		return shortfall{}, false
	}
	g = shortfall{why: fmt.Sprintf("the instance on %s is %s", name, r.Phase), since: r.At, hint: logs}
	if r.Phase == state.Failed {
		return g, true
	}
	if r.Phase == state.Prepared || r.Phase == state.Restored || r.Phase == state.Sleeping {
		gate := cmp.Or(state.MoveWaits(e.s, r), state.CanStart(e.s, r))
		g.why, g.waiting, g.hint = cmp.Or(gate, g.why), true, "isonomia events"
	}
	g.expected = e.seen.Now.Sub(r.At) < startGrace && !e.isRepairGeneration(r.System, r.First)
	if r.Phase == state.Sleeping {
		g.since, g.expected = time.Time{}, state.CanSettle(e.s, r.System) == "" // the missing instance is no problem yet if its on-demand dependencies are merely waking up
	}
	return g, true
}

func (e *problemChecker) mayStillRunMessage(r state.Instance) string {
	if mayRunOnUnreachableNode(e.s, r) {
		return " (the service may still be running on that node)"
	}
	return ""
}

// mayRunOnUnreachableNode reports whether an instance may keep running on a node that is unreachable. Only an expired lease or an orderly shutdown rules that
// out.
func mayRunOnUnreachableNode(s *state.State, r state.Instance) bool {
	return !s.Nodes.At(r.Node).Off && (r.Claim != 0 || r.MayRun) && !r.Job && !state.Leased(s, r)
}

func (e *problemChecker) explainUnplacedInstances(system, service string, wanted Wanted) shortfall {
	g := shortfall{why: "none of the remaining nodes can run the service", hint: membersHint, waiting: true}
	if why := wanted.unplaced[service]; why != "" {
		g.why += " (" + why + ")"
	}
	g.since, g.node = e.lastDroppedInstance(system, service)
	for _, other := range wanted.needs[service] {
		if !isServicePlaced(e.s, system, other) {
			g.why, g.needs = "the service needs "+other+", which is not placed on any node", append(g.needs, other)
		}
	}
	return g
}

// lastDroppedInstance returns when a generation last removed an instance of the service, and that instance's node. It returns zero values if State no
// longer has that generation.
func (e *problemChecker) lastDroppedInstance(system, service string) (at time.Time, node string) {
	for number := e.s.Systems.At(system).Generation; ; number-- {
		g, kept := e.s.Generation(system, number)
		if !kept {
			return time.Time{}, ""
		}
		if i := slices.IndexFunc(g.Gone, func(key string) bool { return e.s.Specs.At(key).Service == service }); i >= 0 {
			return g.At, e.s.Specs.At(g.Gone[i]).Node
		}
	}
}

func dependencies(s *state.State, r state.Instance) (services []string) {
	for _, on := range r.DependsOn {
		_, service, _, _, isPlace := state.SplitPlace(on)
		if !isPlace {
			service = s.Specs.At(on).Service
		}
		if service != "" {
			services = append(services, service)
		}
	}
	slices.Sort(services)
	return slices.Compact(services)
}

func joinReasons(gaps []shortfall) string {
	var all []string
	for _, g := range gaps {
		all = append(all, g.why)
	}
	slices.Sort(all)
	if all = slices.Compact(all); len(all) > maxItemsInMessage {
		all = append(all[:maxItemsInMessage], fmt.Sprintf("and %d more", len(all)-maxItemsInMessage))
	}
	return strings.Join(all, "; ")
}

func withReason(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}
