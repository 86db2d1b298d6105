package api

import (
	"cmp"
	"fmt"
	"slices"
)

// Condition is a node's verdict on the cluster, a system, a service or an instance.
type Condition string

// The conditions. Treat one that is not listed as ConditionUnknown.
const (
	ConditionReady     Condition = "ready"
	ConditionIdle      Condition = "idle"      // sleeping, a finished job, or nothing deployed
	ConditionStopped   Condition = "stopped"   // by a person
	ConditionDeploying Condition = "deploying" // on its way to what is wanted
	ConditionUnknown   Condition = "unknown"   // its node did not answer
	ConditionDegraded  Condition = "degraded"  // unhealthy, or down in part
	ConditionDown      Condition = "down"
	ConditionObsolete  Condition = "obsolete" // an instance or a service that is no longer wanted
)

// byUrgency orders the conditions. A whole has the most urgent one of its parts.
var byUrgency = []Condition{ConditionObsolete, ConditionStopped, ConditionIdle, ConditionReady, ConditionDeploying, ConditionUnknown, ConditionDegraded, ConditionDown}

func (c Condition) outranks(other Condition) bool {
	return slices.Index(byUrgency, c) > slices.Index(byUrgency, other)
}

// ServiceStatus sums up the instances of one service.
type ServiceStatus struct {
	Name       string    `json:"name"`
	Condition  Condition `json:"condition"`
	ShownPhase string    `json:"shown_phase"`      // of its most urgent instance
	Reason     string    `json:"reason,omitempty"` // of that instance
	Ready      int       `json:"ready"`
	Wanted     int       `json:"wanted"` // instances that are neither obsolete nor stopped by a person
	// Settled says that each instance that is waited for has its wanted phase, and that the obsolete ones are gone.
	Settled bool `json:"settled"`
}

// Progress says how far the instances of a system are from what is wanted.
type Progress struct {
	Done    int       `json:"done"`
	Total   int       `json:"total"`             // obsolete instances count until they are gone
	Waiting []Awaited `json:"waiting,omitempty"` // at most 20, those that are busy or have failed first
}

const maxAwaited = 20

// Awaited is an instance that a deployment waits for.
type Awaited struct {
	Service string `json:"service"`
	Node    string `json:"node"`
	Phase   string `json:"phase"`
	Reason  string `json:"reason,omitempty"`
}

// Assessed returns s with its verdicts derived from its other fields. A node calls it for each answer. It is in this
// package so that Client can do the same for a node of an earlier release.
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
		s.Services = append(s.Services, assessService(name, byService[name]))
	}
	s.Progress = progressOf(s.Instances)
	s.Condition, s.Summary = s.condition(), s.summary()
	return s
}

// withVerdicts leaves alone the verdicts that a node has sent.
func (s Status) withVerdicts() Status {
	if s.Condition != "" {
		return s
	}
	return s.Assessed()
}

func (in *Instance) assess(hasOthers bool) {
	in.ShownPhase, in.Condition = in.Phase, in.condition()
	if in.Phase == PhaseActive && in.Health == HealthDegraded {
		in.ShownPhase = HealthDegraded
	}
	in.Ready = in.Condition == ConditionReady || in.Condition == ConditionIdle || in.Condition == ConditionUnknown
	in.Dispensable = in.Phase == PhaseLost && hasOthers
}

func (in *Instance) condition() Condition {
	switch {
	case in.Obsolete:
		return ConditionObsolete
	case in.Phase == PhaseFailed || in.Phase == PhaseLost:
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

// serves reports whether the instance takes connections.
func (in *Instance) serves() bool { return in.Phase == PhaseActive || in.Phase == PhaseSleeping }

// arrived reports whether the instance has the phase that is wanted.
func (in *Instance) arrived() bool {
	there := in.serves()
	if in.StoppedBy != "" {
		there = in.Phase == PhaseStopped
	}
	return !in.Obsolete && (there || in.Phase == PhaseDone)
}

// assessService also assesses the instances.
func assessService(name string, instances []*Instance) ServiceStatus {
	out, worst := ServiceStatus{Name: name, Settled: true}, instances[0]
	hasOthers := slices.ContainsFunc(instances, func(in *Instance) bool { return !in.Obsolete && in.Phase != PhaseLost })
	for _, in := range instances {
		in.assess(hasOthers)
		if in.Condition.outranks(worst.Condition) {
			worst = in
		}
		if !in.Obsolete && in.StoppedBy == "" {
			out.Wanted++
			if in.Ready {
				out.Ready++
			}
		}
		out.Settled = out.Settled && (in.Dispensable || in.arrived())
	}
	out.Condition, out.ShownPhase, out.Reason = worst.Condition, worst.ShownPhase, worst.Reason
	switch {
	case out.Condition == ConditionDown && slices.ContainsFunc(instances, (*Instance).serves):
		out.Condition = ConditionDegraded
	case out.Condition == ConditionReady && !out.Settled:
		out.Condition = ConditionDeploying
	}
	return out
}

func progressOf(instances []Instance) Progress {
	p := Progress{Total: len(instances)}
	var queued []Awaited
	for i := range instances {
		in := &instances[i]
		awaited := Awaited{Service: in.Service, Node: in.Node, Phase: in.ShownPhase, Reason: in.Reason}
		switch {
		case in.arrived():
			p.Done++
		case in.Dispensable:
			p.Total--
		case in.Phase == PhasePlanned || in.Phase == PhasePrepared || in.serves():
			queued = append(queued, awaited)
		default:
			p.Waiting = append(p.Waiting, awaited)
		}
	}
	p.Waiting = append(p.Waiting, queued...)
	p.Waiting = p.Waiting[:min(len(p.Waiting), maxAwaited)]
	return p
}

func (s Status) condition() Condition {
	worst, anyWorks := ConditionObsolete, false
	for _, svc := range s.Services {
		if svc.Condition.outranks(worst) {
			worst = svc.Condition
		}
		anyWorks = anyWorks || svc.Ready > 0 && svc.ShownPhase != PhaseDone || svc.Condition == ConditionDegraded
	}
	switch {
	case s.Outcome == OutcomeRunning:
		return ConditionDeploying
	case worst == ConditionDown && !anyWorks:
		return ConditionDown
	case worst == ConditionDown || s.Outcome == OutcomeStuck:
		return ConditionDegraded
	case worst.outranks(ConditionDeploying):
		return worst
	case !s.Settled && len(s.Services) > 0:
		return ConditionDeploying
	case worst == ConditionDeploying: // a service wakes, or a job runs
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
		if svc.Condition.outranks(worst.Condition) {
			worst = svc
		}
	}
	line := fmt.Sprintf("%d of %d ready", ready, wanted)
	switch {
	case wanted == 0:
		return cmp.Or(worst.Reason, worst.ShownPhase)
	case worst.Condition == ConditionUnknown:
		return line + "; the health of " + worst.Name + " is unknown"
	case worst.Condition.outranks(ConditionReady):
		return line + "; " + worst.Name + " is " + string(worst.Condition)
	}
	return line
}

// Assessed returns o with the cluster's Condition, derived from its assessed systems and its problems.
func (o Overview) Assessed() Overview {
	o.Condition = ConditionReady
	for _, s := range o.Systems {
		if s.Condition.outranks(o.Condition) {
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
