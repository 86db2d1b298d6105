package plan

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A program may fail in a drill because of its data, or because the sandbox lacks something. The first fails the drill. The
// second leaves the program out, for no backup would mend it.

// DrillFaultKind says at what a member has failed. Nodes send it to each other.
type DrillFaultKind string

// Kinds of faults.
const (
	DrillDamaged     DrillFaultKind = "damaged"  // its snapshot does not load, or its server reports damage
	DrillHindered    DrillFaultKind = "hindered" // it could not be tried
	DrillNotStarted  DrillFaultKind = "start"
	DrillNotServing  DrillFaultKind = "serve"
	DrillNotVerified DrillFaultKind = "verify"
)

// causesFirst is the order in which faults are judged.
var causesFirst = []DrillFaultKind{DrillDamaged, DrillHindered, DrillNotStarted, DrillNotVerified, DrillNotServing}

// DrillFault is what went wrong with a member of a drill.
type DrillFault struct {
	Service string
	Kind    DrillFaultKind
	Reason  string
	Program bool // it may use services that it does not name; a database does not
}

// DrillFindings are what a node has seen in a drill.
type DrillFindings struct {
	Faults  []DrillFault `json:",omitempty"`
	Outside string       `json:",omitempty"` // something beyond the sandbox that a member has tried to reach
}

// DrillOutcome is the judgement of a drill.
type DrillOutcome struct {
	Verdict  state.DrillVerdict
	Reason   string
	Culprit  string            // the service that Reason is about
	Stores   []string          // for which the verdict counts, the subject first
	LeftOut  map[string]string // why, by service
	Baseline state.DrillBaseline
}

type drillJudge struct {
	DrillScope
	DrillFindings
	records []state.Drills
	setup   string
	absent  map[string]bool // services that production has and the sandbox lacks
	empty   []string        // members without their data
}

// JudgeDrill returns what findings mean. s is the present State.
func JudgeDrill(s *state.State, scope DrillScope, found DrillFindings) DrillOutcome {
	j := newDrillJudge(s, scope, found)
	out := DrillOutcome{Verdict: state.DrillPassed, LeftOut: maps.Clone(scope.LeftOut)}
	byCause := func(a, b DrillFault) int {
		return slices.Index(causesFirst, a.Kind) - slices.Index(causesFirst, b.Kind)
	}
	untested := map[string]bool{}
	for _, f := range slices.SortedStableFunc(slices.Values(found.Faults), byCause) {
		switch excuse, excused := j.excuse(f); {
		case !excused:
			out.worsen(state.DrillFailed, f.Service, f.Reason)
		case j.isEssential(f):
			out.worsen(state.DrillUntried, f.Service, excuse+f.Reason)
		default:
			out.LeftOut[f.Service] = state.BriefReason(excuse + f.Reason)
			untested[f.Service] = f.Kind != DrillNotServing
			if f.Kind == DrillNotStarted {
				j.absent[f.Service] = true
			}
		}
	}
	for _, part := range scope.parts {
		switch store, verifier := part.service, scope.Verifier(part.service); {
		case store == scope.Subject.Service:
			out.Stores = append(out.Stores, store)
		case !scope.instance(store).Managed || out.LeftOut[store] != "":
		case untested[verifier]:
			out.LeftOut[store] = "the service needs " + verifier
		default:
			out.Stores = append(out.Stores, store)
		}
	}
	out.Baseline = j.baseline(out.LeftOut)
	return out
}

func (o *DrillOutcome) worsen(verdict state.DrillVerdict, culprit, reason string) {
	if o.Verdict != verdict && o.Verdict != state.DrillFailed {
		o.Verdict = verdict
		o.Culprit = culprit
		o.Reason = reason
	}
}

func newDrillJudge(s *state.State, scope DrillScope, found DrillFindings) *drillJudge {
	j := &drillJudge{DrillScope: scope, DrillFindings: found, absent: map[string]bool{}}
	members := scope.Members()
	for _, service := range state.SortedKeys(scope.LeftOut) {
		if namesService(members, service) {
			j.empty = append(j.empty, service)
		} else if !isIdle(scope.instance(service)) {
			j.absent[service] = true
		}
	}
	for _, f := range found.Faults {
		if f.Kind == DrillHindered && !j.followsFromAnother(f) {
			j.absent[f.Service] = true
		}
	}
	var keys []string
	for _, r := range members {
		keys = append(keys, scope.instance(r.Service).Key)
		if r.Managed && scope.Verifier(r.Service) != "" {
			j.records = append(j.records, s.Drills.At(r.CustodyKey()))
		}
	}
	slices.Sort(keys)
	j.setup = fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, keys, j.empty, state.SortedKeys(j.absent))))
	return j
}

func (j *drillJudge) followsFromAnother(f DrillFault) bool {
	needed := j.Prerequisites(f.Service)
	return slices.ContainsFunc(j.Faults, func(other DrillFault) bool { return slices.Contains(needed, other.Service) })
}

// isEssential reports whether a fault leaves the subject itself untested.
func (j *drillJudge) isEssential(f DrillFault) bool {
	if f.Kind == DrillNotVerified {
		return f.Service == j.Subject.Service
	}
	return f.Kind != DrillNotServing && j.IsOwn(f.Service)
}

// excuse returns why a fault may not be that of the data, as the beginning of a sentence.
func (j *drillJudge) excuse(f DrillFault) (_ string, excused bool) {
	switch lacking := j.mayLack(f); {
	case f.Kind == DrillHindered:
		return "", true
	case f.Kind == DrillDamaged, j.hasWorked(f.Service):
		return "", false
	case len(lacking) > 0:
		return "the service may need " + strings.Join(lacking, ", ") + ", which the restore drill left out; the service failed with: ", true
	case j.isEssential(f):
		return "", false
	case j.isExempt(f.Service):
		return "the service has not worked in any restore drill yet, so the backup may not be the cause of its failure: ", true
	case !f.Program:
		return "", false
	case j.Outside != "" && f.Kind != DrillNotVerified: // a verify command is written for the sandbox
		return fmt.Sprintf("the service may need %.100s, which a restore drill cannot reach; the service failed with: ", j.Outside), true
	case len(j.empty) > 0:
		return "the service may need the data of " + strings.Join(j.empty, ", ") + ", which the restore drill did not restore; the service failed with: ", true
	case f.Kind == DrillNotVerified:
		return "", false
	}
	spec := j.instance(f.Service).Spec
	return "the service is meant to run only once, and may fail when it runs again on restored data; it failed with: ", spec.Launch.Supervision.Restart == state.RestartNo && len(spec.Ports) == 0
}

// mayLack returns the absent services that could have caused a fault. Its own dependents could not.
func (j *drillJudge) mayLack(f DrillFault) []string {
	named := j.Prerequisites(f.Service)
	return slices.DeleteFunc(state.SortedKeys(j.absent), func(other string) bool {
		mayUse := f.Program && !slices.Contains(j.Prerequisites(other), f.Service)
		return !mayUse && !slices.Contains(named, other)
	})
}

// hasWorked reports whether only the data have changed since a service worked in a drill.
func (j *drillJudge) hasWorked(service string) bool {
	return slices.ContainsFunc(j.records, func(d state.Drills) bool {
		return d.Baseline.Setup == j.setup && slices.Contains(d.Baseline.Worked, service)
	})
}

// isExempt keeps an upgrade from failing the drills that passed when they did not run a service.
func (j *drillJudge) isExempt(service string) bool {
	return slices.ContainsFunc(j.records, func(d state.Drills) bool {
		_, passed := d.LastPassed()
		return passed && d.Baseline.Setup == "" || slices.Contains(d.Baseline.Exempt, service)
	})
}

func (j *drillJudge) baseline(leftOut map[string]string) state.DrillBaseline {
	b := state.DrillBaseline{Setup: j.setup}
	for _, r := range j.Members() {
		if leftOut[r.Service] == "" {
			b.Worked = append(b.Worked, r.Service)
		}
	}
	for _, service := range state.SortedKeys(leftOut) {
		if j.isExempt(service) {
			b.Exempt = append(b.Exempt, service)
		}
	}
	return b
}
