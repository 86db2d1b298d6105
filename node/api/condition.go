package api

import (
	"cmp"
	"fmt"
	"slices"
)

// Condition is a one-word summary of the health of the cluster, a system, a service or an instance.
type Condition string

// Values of Condition. Clients should treat any other value as ConditionUnknown.
const (
	ConditionReady     Condition = "ready"
	ConditionIdle      Condition = "idle"      // sleeping, a finished job, or nothing deployed
	ConditionStopped   Condition = "stopped"   // stopped by a user
	ConditionDeploying Condition = "deploying" // still changing to the desired state
	ConditionUnknown   Condition = "unknown"   // the instance's node did not answer
	ConditionDegraded  Condition = "degraded"  // unhealthy, or partly down
	ConditionDown      Condition = "down"
	ConditionObsolete  Condition = "obsolete" // an instance or a service that is no longer wanted
)

// conditionsByUrgency lists the conditions from least to most urgent. A service or system takes the most urgent condition of its parts.
var conditionsByUrgency = []Condition{ConditionObsolete, ConditionStopped, ConditionIdle, ConditionReady, ConditionDeploying, ConditionUnknown, ConditionDegraded, ConditionDown}

func (c Condition) isMoreUrgentThan(other Condition) bool {
	return slices.Index(conditionsByUrgency, c) > slices.Index(conditionsByUrgency, other)
}

// ServiceStatus summarizes the status of all instances of one service.
type ServiceStatus struct {
	Name       string    `json:"name"`
	Condition  Condition `json:"condition"`
	ShownPhase string    `json:"shown_phase"`      // phase of the instance with the most urgent condition
	Reason     string    `json:"reason,omitempty"` // reason given by the instance with the most urgent condition
	Ready      int       `json:"ready"`
	Wanted     int       `json:"wanted"` // number of instances that are neither obsolete nor stopped by a user
	// Settled is set if every required instance has reached its desired phase, and all obsolete instances are gone.
	Settled bool `json:"settled"`
}

// Progress says how many instances of a system have reached their desired phase.
type Progress struct {
	Done    int       `json:"done"`
	Total   int       `json:"total"`             // includes obsolete instances until they are gone
	Waiting []Awaited `json:"waiting,omitempty"` // at most 20 instances; busy or failed ones come first
}

const maxWaitingInstancesShown = 20

// Awaited is an instance that a deployment waits for.
type Awaited struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Phase   string `json:"phase"`
	Reason  string `json:"reason,omitempty"`
}

// Assessed returns s with its conditions, progress and summary computed from its other fields. The server calls it for each response.
func (s Status) Assessed() Status {
	s.Instances, s.Services = slices.Clone(s.Instances), []ServiceStatus{}
	var names []string
	byService := map[string][]*Instance{}
	for i := range s.Instances {
		in := &s.Instances[i]
		if byService[in.Service] == nil {
			names = append(names, in.Service)
		}
		byService[in.Service] = append(byService[in.Service], in)
	}
	for _, name := range names {
		s.Services = append(s.Services, assessService(name, byService[name], s.Unanswered))
	}
	s.Progress = deploymentProgress(s.Instances)
	s.Condition, s.Summary = s.condition(), s.summary()
	return s
}

func (in *Instance) setDerivedStatus(hasOthers, isNodeSilent bool) {
	in.ShownPhase, in.Condition = in.Phase, in.condition()
	if isNodeSilent && in.Condition == ConditionIdle {
		in.Condition = ConditionUnknown
	}
	if in.Phase == PhaseActive && in.Health == HealthDegraded {
		in.ShownPhase = HealthDegraded
	}
	if in.LastRunFailed {
		in.ShownPhase = PhaseFailed
	}
	in.Ready = in.Condition == ConditionReady || in.Condition == ConditionIdle
	in.Dispensable = in.Phase == PhaseLost && hasOthers
}

func (in *Instance) condition() Condition {
	switch {
	case in.Obsolete:
		return ConditionObsolete
	case in.Phase == PhaseFailed || in.Phase == PhaseLost || in.LastRunFailed:
		return ConditionDown
	case in.Phase == PhaseActive && in.Health == HealthDegraded:
		return ConditionDegraded
	case in.Phase == PhaseActive && in.Health == HealthUnknown:
		return ConditionUnknown
	case in.Phase == PhaseActive:
		return ConditionReady
	case in.Phase == PhaseSleeping || in.Phase == PhaseDone:
		return ConditionIdle
	case in.Phase == PhaseStopped && in.StoppedBy != "":
		return ConditionStopped
	case in.Attempts > 1:
		return ConditionDegraded
	}
	return ConditionDeploying
}

func (in *Instance) acceptsConnections() bool {
	return in.Phase == PhaseActive || in.Phase == PhaseSleeping
}

func (in *Instance) hasReachedDesiredPhase() bool {
	there := in.acceptsConnections()
	if in.StoppedBy != "" {
		there = in.Phase == PhaseStopped
	}
	return !in.Obsolete && (there || in.Phase == PhaseDone)
}

// assessService summarizes a service's status. It also sets the condition of each instance.
func assessService(name string, instances []*Instance, silentNodes []string) ServiceStatus {
	out, worst := ServiceStatus{Name: name, Settled: true}, instances[0]
	hasOthers := slices.ContainsFunc(instances, func(in *Instance) bool { return !in.Obsolete && in.Phase != PhaseLost })
	for _, in := range instances {
		in.setDerivedStatus(hasOthers, slices.Contains(silentNodes, in.Node))
		if in.Condition.isMoreUrgentThan(worst.Condition) {
			worst = in
		}
		if !in.Obsolete && in.StoppedBy == "" {
			out.Wanted++
			if in.Ready {
				out.Ready++
			}
		}
		out.Settled = out.Settled && (in.Dispensable || in.hasReachedDesiredPhase())
	}
	out.Condition, out.ShownPhase, out.Reason = worst.Condition, worst.ShownPhase, worst.Reason
	switch {
	case out.Condition == ConditionDown && !worst.LastRunFailed && slices.ContainsFunc(instances, (*Instance).acceptsConnections):
		out.Condition = ConditionDegraded
	case out.Condition == ConditionReady && !out.Settled:
		out.Condition = ConditionDeploying
	}
	return out
}

func deploymentProgress(instances []Instance) Progress {
	p := Progress{Total: len(instances)}
	var queued []Awaited
	for i := range instances {
		in := &instances[i]
		awaited := Awaited{Service: in.Service, Node: in.Node, Phase: in.ShownPhase, Reason: in.Reason}
		switch {
		case in.hasReachedDesiredPhase():
			p.Done++
		case in.Dispensable:
			p.Total--
		case in.Phase == PhasePlanned || in.Phase == PhasePrepared || in.acceptsConnections():
			queued = append(queued, awaited)
		default:
			p.Waiting = append(p.Waiting, awaited)
		}
	}
	p.Waiting = append(p.Waiting, queued...)
	p.Waiting = p.Waiting[:min(len(p.Waiting), maxWaitingInstancesShown)]
	return p
}

func (s Status) condition() Condition {
	worst, anyWorks := ConditionObsolete, false
	for _, svc := range s.Services {
		if svc.Condition.isMoreUrgentThan(worst) {
			worst = svc.Condition
		}
		anyWorks = anyWorks || svc.Ready > 0 && svc.ShownPhase != PhaseDone || svc.Condition == ConditionDegraded || svc.Condition == ConditionUnknown
	}
	switch {
	case s.Outcome == OutcomeRunning:
		return ConditionDeploying
	case worst == ConditionDown && !anyWorks:
		return ConditionDown
	case worst == ConditionDown || s.Outcome == OutcomeStuck:
		return ConditionDegraded
	case worst.isMoreUrgentThan(ConditionDeploying):
		return worst
	case !s.Settled && len(s.Services) > 0:
		return ConditionDeploying
	case worst == ConditionDeploying: // a sleeping service is waking up, or a job is running
		return ConditionReady
	case worst == ConditionObsolete:
		return ConditionIdle
	}
	return worst
}

func (s Status) summary() string {
	if len(s.Services) == 0 {
		return "nothing deployed"
	}
	ready, wanted, worst := 0, 0, s.Services[0]
	for _, svc := range s.Services {
		ready, wanted = ready+svc.Ready, wanted+svc.Wanted
		if svc.Condition.isMoreUrgentThan(worst.Condition) {
			worst = svc
		}
	}
	line := fmt.Sprintf("%d of %d ready", ready, wanted)
	switch {
	case wanted == 0:
		return cmp.Or(worst.Reason, worst.ShownPhase)
	case worst.Condition == ConditionUnknown:
		return line + "; the health of " + worst.Name + " is unknown"
	case worst.Condition == ConditionDown && worst.ShownPhase == PhaseFailed:
		return line + "; " + worst.Name + " has failed"
	case worst.Condition.isMoreUrgentThan(ConditionReady):
		return line + "; " + worst.Name + " is " + string(worst.Condition)
	}
	return line
}

// Assessed returns o with the cluster's Condition, derived from its assessed systems and its problems.
func (o Overview) Assessed() Overview {
	o.Condition = ConditionReady
	for _, s := range o.Systems {
		if s.Condition.isMoreUrgentThan(o.Condition) {
			o.Condition = s.Condition
		}
	}
	allDown := o.Condition == ConditionDown && !slices.ContainsFunc(o.Systems, func(s Status) bool { return s.Condition != ConditionDown })
	troubled := o.Condition == ConditionDown || o.Leader == "" || slices.ContainsFunc(o.Problems, func(p Problem) bool { return p.Severity != SeverityInfo })
	if troubled && !allDown {
		o.Condition = ConditionDegraded
	}
	return o
}
