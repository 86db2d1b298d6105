package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	startGrace   = time.Minute     // for which an instance that a person asked for may be on its way
	stalledAfter = 5 * time.Minute // without a change of phase, after which a deployment counts as stuck

	// An instance is in a crash loop from this many restarts on, until it has run for crashFree.
	crashRestarts = 2
	crashFree     = time.Minute

	maxReasons = 3 // in one message
)

func (e *examination) checkSystem(system string, wanted Wanted) {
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
		e.checkOffsite(r)
		e.checkReplicas(r)
	}
	for name := range services {
		e.checkService(system, name, wanted)
	}
	for _, x := range plan.StrandedServices(e.s, wanted.equipment) {
		e.add(Problem{Code: NodesUnequipped, System: system, Subject: x.Services[0], Message: x.Message(), Hint: x.Install})
	}
	e.checkLosses(system)
	e.checkDeployment(system, lastChange)
}

func (e *examination) checkDeployment(system string, lastChange time.Time) {
	sys := e.s.Systems.At(system)
	in, _ := e.s.Intent(system, sys.Intent)
	if in.At.After(lastChange) {
		lastChange = in.At
	}
	switch waits := state.CanSettle(e.s, system); {
	case in.Outcome == state.Stuck:
		g, _ := e.s.Generation(system, sys.Generation)
		e.add(Problem{Code: DeploymentStuck, System: system, Since: g.At, Hint: "isonomia history",
			Message: fmt.Sprintf("the deployment of generation %d is stuck: %s", sys.Generation, in.Reason)})
	case in.Outcome == state.Running && sys.Settled != sys.Intent && waits != "" && e.seen.Now.Sub(lastChange) > stalledAfter:
		e.add(Problem{Code: DeploymentStuck, System: system, Since: lastChange, Hint: "isonomia events",
			Message: fmt.Sprintf("the deployment of generation %d makes no progress: %s", sys.Generation, waits)})
	}
}

func (e *examination) checkInstance(r *state.Instance) {
	seen, observed := e.seen.Instances[r.Key]
	add := func(code Code, since time.Time, what, why string) {
		node := e.s.NodeName(r.Node)
		subject := ""
		if r.PerNode {
			subject = r.Label()
		}
		e.add(Problem{Code: code, System: r.System, Service: r.Service, Node: node, Subject: subject, Since: since, timesOut: seen.TimesOut,
			Message: withReason(r.Label()+" on "+node+" "+what, why), Hint: logsHint(r.InstanceSpec, node)})
	}
	switch {
	case r.Obsolete || r.Halted != "":
	case r.Phase == state.Failed:
		add(InstanceFailed, r.At, "has failed", r.Reason)
	case r.Phase == state.Sleeping && r.Attempts > 0 && r.Reason != "":
		add(InstanceFailed, r.At, "failed when it last ran", r.Reason)
	case r.Phase != state.Active || !observed || r.IsJob() || seen.Done:
	case seen.Restarts >= crashRestarts && (!seen.Running || e.seen.Now.Sub(seen.Started) < crashFree):
		add(InstanceCrashing, time.Time{}, fmt.Sprintf("keeps crashing (%d restarts)", seen.Restarts), seen.Trouble)
	case seen.Unhealthy:
		add(InstanceUnhealthy, time.Time{}, "is unhealthy", seen.Trouble)
	case !seen.Running && seen.Trouble != "":
		add(InstanceUnhealthy, time.Time{}, "is not running", seen.Trouble)
	}
}

// gap is an instance that should serve and is not known to.
type gap struct {
	why      string
	since    time.Time
	hint     string
	waiting  bool // nothing is wrong with the instance itself
	expected bool // it has just been asked for

	node  string   // id of the node that has the instance, or had it last; "" if unknown
	needs []string // services without which it cannot serve
}

// Count is how many instances of a service should serve, including those that fit on no node, and how many do.
type Count struct{ Wanted, Ready int }

// Counts returns the numbers by which Problems judges the services of a system. They are zero for jobs and stopped services.
func Counts(s *state.State, seen Observations, system string) map[string]Count {
	e, counts := &examination{s: s.Still(), seen: seen}, map[string]Count{}
	for name := range seen.Systems[system].instances {
		counts[name] = Count{}
	}
	for r := range s.SystemRefs(system) {
		if !r.Obsolete {
			counts[r.Service] = Count{}
		}
	}
	for name := range counts {
		counts[name], _ = e.count(system, name, seen.Systems[system])
	}
	return counts
}

// count also returns what is missing. Obsolete instances serve too, until their successors are ready.
func (e *examination) count(system, service string, wanted Wanted) (_ Count, gaps []gap) {
	serving, placed, nodes := map[state.Slot]bool{}, 0, 0
	for _, r := range e.s.ServiceInstances(system, service) {
		if !r.Obsolete && (r.Job || r.Halted != "") {
			return Count{}, nil // it is not meant to be running
		}
		g, lacks := e.gapOf(r)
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
	want := placed + max(0, wanted.instances[service]-nodes)*max(1, placed/max(1, nodes)) // a missing node would have as many as the others
	if placed < want {
		gaps = append(gaps, e.unplaced(system, service, wanted))
	}
	return Count{Wanted: want, Ready: len(serving)}, gaps
}

func (e *examination) checkService(system, service string, wanted Wanted) {
	n, gaps := e.count(system, service, wanted)
	if len(gaps) == 0 || n.Ready >= n.Wanted {
		return
	}
	p := Problem{Code: ServiceUnavailable, System: system, Service: service, Since: gaps[0].since, Hint: gaps[0].hint}
	switch {
	case n.Ready > 0:
		p.Code, p.Message = InstancesMissing, fmt.Sprintf("%s has %d of %d instances available", service, n.Ready, n.Wanted)
	case slices.ContainsFunc(gaps, func(g gap) bool { return !g.waiting }):
		p.Message = service + " appears to be down"
	default:
		p.Code, p.Message = ServiceWaiting, service+" waits to be started"
	}
	p.Message = withReason(p.Message, reasons(gaps))
	e.add(p)
}

// gapOf says why an instance is not known to serve; lacks is false if it serves.
func (e *examination) gapOf(r state.Instance) (g gap, lacks bool) {
	n, name := e.s.Nodes.At(r.Node), e.s.NodeName(r.Node)
	seen, observed := e.seen.Instances[r.Key]
	leaderless, runs := e.seen.Leader == "", r.Phase == state.Active && !r.IsJob()
	logs := logsHint(r.InstanceSpec, "")
	switch {
	case leaderless && seen.Running && !seen.Unhealthy: // whatever State says: nobody updates it
		return gap{}, false
	case r.Phase == state.Lost || n.Down:
		return gap{why: name + " is down" + e.caveat(r), since: e.seen.Nodes[r.Node].GoneSince, hint: e.remedyHint(r)}, true
	case !observed && e.seen.Nodes[r.Node].Silent && (n.Away == 0 || leaderless):
		return gap{why: name + " does not answer" + e.caveat(r), hint: seeMembers}, true
	case runs && !observed && leaderless:
		return gap{why: name + " has not reported the service as running", hint: logs}, true
	case runs && observed && !seen.Done && (!seen.Running || seen.Unhealthy):
		return gap{why: "the instance on " + name + " is unhealthy or not running", hint: logs}, true
	case r.Phase == state.Sleeping && r.Called: // a client waits
	case r.Answers() || r.Serves():
		return gap{}, false
	}
	g = gap{why: fmt.Sprintf("the instance on %s is %s", name, r.Phase), since: r.At, hint: logs}
	if r.Phase == state.Failed {
		return g, true
	}
	if r.Phase == state.Prepared || r.Phase == state.Restored || r.Phase == state.Sleeping {
		gate := cmp.Or(state.MoveWaits(e.s, r), state.CanStart(e.s, r))
		g.why, g.waiting, g.hint = cmp.Or(gate, g.why), true, "isonomia events"
	}
	g.expected = e.seen.Now.Sub(r.At) < startGrace && !e.repairs(r.System, r.First)
	if r.Phase == state.Sleeping {
		g.since, g.expected = time.Time{}, state.CanSettle(e.s, r.System) == "" // its dependencies are only waking
	}
	return g, true
}

func (e *examination) caveat(r state.Instance) string {
	if mayRunOn(e.s, r) {
		return " (the service may still be running on that node)"
	}
	return ""
}

// mayRunOn reports whether an instance may outlive the contact with its node. Only a lease or an orderly shutdown ends it.
func mayRunOn(s *state.State, r state.Instance) bool {
	return !s.Nodes.At(r.Node).Off && (r.Claim != 0 || r.MayRun) && !r.Job && !state.Leased(s, r)
}

// unplaced explains the instances that have no node.
func (e *examination) unplaced(system, service string, wanted Wanted) gap {
	g := gap{why: "none of the remaining nodes can run the service", hint: seeMembers, waiting: true}
	if why := wanted.unplaced[service]; why != "" {
		g.why += " (" + why + ")"
	}
	g.since, g.node = e.lastDropped(system, service)
	for _, other := range wanted.needs[service] {
		if !isPlaced(e.s, system, other) {
			g.why, g.needs = "the service needs "+other+", which is not placed on any node", append(g.needs, other)
		}
	}
	return g
}

// lastDropped returns the time of the newest generation that took an instance from a service, and that instance's node;
// zero values if none is kept.
func (e *examination) lastDropped(system, service string) (at time.Time, node string) {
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

// dependencies returns the services of an instance's DependsOn, in name order.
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

func reasons(gaps []gap) string {
	var all []string
	for _, g := range gaps {
		all = append(all, g.why)
	}
	slices.Sort(all)
	if all = slices.Compact(all); len(all) > maxReasons {
		all = append(all[:maxReasons], fmt.Sprintf("and %d more", len(all)-maxReasons))
	}
	return strings.Join(all, "; ")
}

func withReason(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}
