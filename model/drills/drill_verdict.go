package drills

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// A program may fail in a restore drill because of its data, or because the sandbox lacks something. The first case fails the drill. In the second
// case the program is only left out, because no backup could fix that.

// DrillFaultKind says at which step a service failed in a restore drill. Its values are sent between nodes.
type DrillFaultKind string

// Values of DrillFaultKind.
const (
	DrillDamaged     DrillFaultKind = "damaged"  // the snapshot does not load, or the database server reports damage
	DrillHindered    DrillFaultKind = "hindered" // the service could not be tested at all
	DrillNotStarted  DrillFaultKind = "start"
	DrillNotServing  DrillFaultKind = "serve"
	DrillNotVerified DrillFaultKind = "verify"
)

// faultKindsInCauseOrder is the order in which faults are judged: likely causes before their consequences.
var faultKindsInCauseOrder = []DrillFaultKind{DrillDamaged, DrillHindered, DrillNotStarted, DrillNotVerified, DrillNotServing}

// DrillFault describes the failure of one service in a restore drill.
type DrillFault struct {
	Service string
	Kind    DrillFaultKind
	Reason  string
	Program bool // the service is a program, which unlike a database may use services that it does not declare
}

// DrillFindings has the failures that a node has observed in a restore drill.
type DrillFindings struct {
	Faults  []DrillFault `json:",omitempty"`
	Outside string       `json:",omitempty"` // a destination outside of the sandbox that a service has tried to reach
}

// DrillOutcome is the verdict of a restore drill, with its reason and the services that it covers.
type DrillOutcome struct {
	Verdict  state.DrillVerdict
	Reason   string
	Culprit  string            // the service that Reason is about
	Stores   []string          // the volumes and databases that the verdict applies to, the service under test first
	LeftOut  map[string]string // the reason why each omitted service was left out, by service name
	Baseline state.DrillBaseline
}

type drillEvaluator struct {
	DrillScope
	DrillFindings
	records             []state.Drills
	setupDigest         string
	absentServices      map[string]bool // services that run in production, but not in the sandbox
	servicesWithoutData []string        // services that run in the drill without their data
}

// JudgeDrill derives the verdict of a restore drill from the failures that were observed. s is the current State.
func JudgeDrill(s *state.State, scope DrillScope, found DrillFindings) DrillOutcome {
	j := newDrillEvaluator(s, scope, found)
	out := DrillOutcome{Verdict: state.DrillPassed, LeftOut: maps.Clone(scope.LeftOut)}
	byCause := func(a, b DrillFault) int {
		return slices.Index(faultKindsInCauseOrder, a.Kind) - slices.Index(faultKindsInCauseOrder, b.Kind)
	}
	untested := map[string]bool{}
	for _, f := range slices.SortedStableFunc(slices.Values(found.Faults), byCause) {
		switch excuse, excused := j.findCauseOtherThanBadData(f); {
		case !excused:
			out.recordWorseVerdict(state.DrillFailed, f.Service, f.Reason)
		case j.preventsTestOfMainService(f):
			out.recordWorseVerdict(state.DrillUntried, f.Service, excuse+f.Reason)
		default:
			out.LeftOut[f.Service] = state.BriefReason(excuse + f.Reason)
			untested[f.Service] = f.Kind != DrillNotServing
			if f.Kind == DrillNotStarted {
				j.absentServices[f.Service] = true
			}
		}
	}
	for _, part := range scope.parts {
		switch store, verifier := part.service, scope.Verifier(part.service); {
		case store == scope.Subject.Service:
			out.Stores = append(out.Stores, store)
		case !scope.instanceInBackup(store).Managed || out.LeftOut[store] != "":
		case untested[verifier]:
			out.LeftOut[store] = "the service needs " + verifier
		default:
			out.Stores = append(out.Stores, store)
		}
	}
	out.Baseline = j.baselineForNextDrill(out.LeftOut)
	return out
}

func (o *DrillOutcome) recordWorseVerdict(verdict state.DrillVerdict, culprit, reason string) {
	if o.Verdict != verdict && o.Verdict != state.DrillFailed {
		o.Verdict = verdict
		o.Culprit = culprit
		o.Reason = reason
	}
}

func newDrillEvaluator(s *state.State, scope DrillScope, found DrillFindings) *drillEvaluator {
	j := &drillEvaluator{DrillScope: scope, DrillFindings: found, absentServices: map[string]bool{}}
	members := scope.Members()
	for _, service := range state.SortedKeys(scope.LeftOut) {
		if containsService(members, service) {
			j.servicesWithoutData = append(j.servicesWithoutData, service)
		} else if !isStoppedOrFailed(scope.instanceInBackup(service)) {
			j.absentServices[service] = true
		}
	}
	for _, f := range found.Faults {
		if f.Kind == DrillHindered && !j.isCausedByFailedDependency(f) {
			j.absentServices[f.Service] = true
		}
	}
	var keys []string
	for _, r := range members {
		keys = append(keys, scope.instanceInBackup(r.Service).Key)
		if r.Managed && scope.Verifier(r.Service) != "" {
			j.records = append(j.records, s.Drills.At(r.CustodyKey()))
		}
	}
	slices.Sort(keys)
	j.setupDigest = fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, keys, j.servicesWithoutData, state.SortedKeys(j.absentServices))))
	return j
}

func (j *drillEvaluator) isCausedByFailedDependency(f DrillFault) bool {
	needed := j.Prerequisites(f.Service)
	return slices.ContainsFunc(j.Faults, func(other DrillFault) bool { return slices.Contains(needed, other.Service) })
}

// preventsTestOfMainService reports whether a fault prevents a restore drill from testing the service that the drill is for.
func (j *drillEvaluator) preventsTestOfMainService(f DrillFault) bool {
	if f.Kind == DrillNotVerified {
		return f.Service == j.Subject.Service
	}
	return f.Kind != DrillNotServing && j.IsOwn(f.Service)
}

// findCauseOtherThanBadData returns a possible cause of a fault other than bad data, worded as the start of a sentence. excused is false if there is
// none.
func (j *drillEvaluator) findCauseOtherThanBadData(f DrillFault) (_ string, excused bool) {
	switch lacking := j.possiblyNeededAbsentServices(f); {
	case f.Kind == DrillHindered:
		return "", true
	case f.Kind == DrillDamaged, j.workedInSameSetup(f.Service):
		return "", false
	case len(lacking) > 0:
		return "the service may need " + strings.Join(lacking, ", ") + ", which the restore drill left out; the service failed with: ", true
	case j.preventsTestOfMainService(f):
		return "", false
	case j.isFailureToleratedAsNew(f.Service):
		return "the service has not worked in any restore drill yet, so the backup may not be the cause of its failure: ", true
	case !f.Program:
		return "", false
	case j.Outside != "" && f.Kind != DrillNotVerified: // A verify command is written for the sandbox, so its failure is never blamed on a service that is absent there.
		return fmt.Sprintf("the service may need %.100s, which a restore drill cannot reach; the service failed with: ", j.Outside), true
	case len(j.servicesWithoutData) > 0:
		return "the service may need the data of " + strings.Join(j.servicesWithoutData, ", ") + ", which the restore drill did not restore; the service failed with: ", true
	case f.Kind == DrillNotVerified:
		return "", false
	}
	spec := j.instanceInBackup(f.Service).Spec
	return "the service is meant to run only once, and may fail when it runs again on restored data; it failed with: ", spec.Launch.Supervision.Restart == state.RestartNo && len(spec.Ports) == 0
}

// possiblyNeededAbsentServices returns the omitted services whose absence could have caused a fault. Dependents of the failed service could not.
func (j *drillEvaluator) possiblyNeededAbsentServices(f DrillFault) []string {
	named := j.Prerequisites(f.Service)
	return slices.DeleteFunc(state.SortedKeys(j.absentServices), func(other string) bool {
		mayUse := f.Program && !slices.Contains(j.Prerequisites(other), f.Service)
		return !mayUse && !slices.Contains(named, other)
	})
}

// workedInSameSetup reports whether a service worked in an earlier drill that differed from this one only in the data.
func (j *drillEvaluator) workedInSameSetup(service string) bool {
	return slices.ContainsFunc(j.records, func(d state.Drills) bool {
		return d.Baseline.Setup == j.setupDigest && slices.Contains(d.Baseline.Worked, service)
	})
}

// isFailureToleratedAsNew reports whether restore drills passed before they included this service. An upgrade that adds it must not make them fail.
func (j *drillEvaluator) isFailureToleratedAsNew(service string) bool {
	return slices.ContainsFunc(j.records, func(d state.Drills) bool {
		_, passed := d.LastPassed()
		return passed && d.Baseline.Setup == "" || slices.Contains(d.Baseline.Exempt, service)
	})
}

func (j *drillEvaluator) baselineForNextDrill(leftOut map[string]string) state.DrillBaseline {
	b := state.DrillBaseline{Setup: j.setupDigest}
	for _, r := range j.Members() {
		if leftOut[r.Service] == "" {
			b.Worked = append(b.Worked, r.Service)
		}
	}
	for _, service := range state.SortedKeys(leftOut) {
		if j.isFailureToleratedAsNew(service) {
			b.Exempt = append(b.Exempt, service)
		}
	}
	return b
}
