package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A new version of a published service is compared with the one that it replaces: by a visit before it gets requests,
// and by its real requests at the end of its trial. It fails only where it is worse, so that a broken site can be mended.

// Compared returns the visits by which an instance is judged; none unless a person is deploying or recovering it.
func Compared(s *state.State, r state.Instance) []state.Visit {
	sys := s.Systems.At(r.System)
	if s.Version < state.VisitVersion || sys.Published == nil || r.Update == nil || r.Update.NoCompare || r.Obsolete || r.IsJob() {
		return nil
	}
	in, _ := s.Intent(r.System, sys.Intent)
	if byPerson := in.Kind == state.KindDeploy || in.Kind == state.KindRollback || in.Kind == state.KindRecover; !byPerson || !reconcile.Deployed(s, r) {
		return nil
	}
	var visits []state.Visit
	for _, v := range sys.Visits(r.Service) {
		if _, has := r.Spec.Ports[v.Port]; has {
			visits = append(visits, v)
		}
	}
	return visits
}

// MayFail reports whether a Verdict that fails ends the instance. A recovery has nothing to go back to, so there it only warns.
func MayFail(s *state.State, r state.Instance) bool {
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	return in.Kind != state.KindRecover
}

// GetsRequest reports whether a visit sends its request, or only connects. A written check is the author's word on what to ask.
func GetsRequest(r state.Instance, v state.Visit) bool {
	return !v.H2C && !v.TLS && (r.Spec.Health == nil || r.Spec.Health.Inherits())
}

// Predecessor returns a running instance that r replaces, preferably on its own node.
func Predecessor(s *state.State, r state.Instance) (old state.Instance, found bool) {
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		runs := o.Phase == state.Active && !o.Trial && !s.Nodes.At(o.Node).Down
		if o.Obsolete && runs && (!found || o.Node == r.Node) {
			old, found = o, true
		}
	}
	return old, found
}

// Reception is how an instance takes a visit. Nodes send it to each other.
type Reception string

// Receptions.
const (
	NotAsked    Reception = ""
	Served      Reception = "served"
	Erring      Reception = "erring"  // an error of its own
	Unready     Reception = "unready" // what programs answer while they start: 502 to 504, or a closed connection
	Silent      Reception = "silent"
	Unreachable Reception = "unreachable"
)

// Answer is the result of a visit.
type Answer struct {
	Reception Reception `json:"reception,omitempty"`
	Text      string    `json:"text,omitempty"`  // the status, or what went wrong
	Ports     *Ports    `json:"ports,omitempty"` // if the visit asked for them
}

// Statuses by which HTTP servers refuse a request that is odd. Scanners cause them on sound sites.
const (
	statusNotImplemented      = 501
	statusVersionNotSupported = 505
)

// IsServerError reports whether a status says that the server has failed.
func IsServerError(status int) bool {
	return status >= 500 && status != statusNotImplemented && status != statusVersionNotSupported
}

// ReceptionOf returns what a status means.
func ReceptionOf(status int) Reception {
	switch {
	case !IsServerError(status):
		return Served
	case status >= 502 && status <= 504:
		return Unready
	}
	return Erring
}

// Verdict says what follows if a new instance keeps giving an answer for the time Patience.
type Verdict struct {
	Patience time.Duration
	Fails    bool
	Why      string // without Fails a warning; "" = all is well
}

const (
	// errorPatience lets a dependency finish its own start. Visitors may be waiting meanwhile.
	errorPatience = 10 * time.Second
	// WarningPatience is all that a warning may delay a deployment.
	WarningPatience = 2 * time.Second
)

// JudgeVisit compares the answer of a new instance with that of its predecessor.
func JudgeVisit(r state.Instance, v state.Visit, answer, before Answer) Verdict {
	deaf := answer.Reception == Unreachable
	worse := before.Reception == Served || deaf && before.Reception != Unreachable && (before.Reception != NotAsked || GetsRequest(r, v))
	if answer.Reception == Served || answer.Reception == NotAsked || answer.Reception == Silent && !worse { // a first page may be slow
		return Verdict{}
	}
	why := fmt.Sprintf("the new version answers GET %s%s with %s", v.Host, v.Path, answer.Text)
	if deaf {
		why = fmt.Sprintf("the ingress of %s cannot reach the new instance: %s; configure the application to listen on all addresses, not only on 127.0.0.1", v.Host, answer.Text)
	}
	if !worse {
		return Verdict{Patience: WarningPatience, Why: why}
	}
	verdict := Verdict{Patience: plan.StartWithin(r.InstanceSpec), Fails: true, Why: why}
	if answer.Reception == Erring {
		verdict.Patience = min(verdict.Patience, errorPatience)
	}
	if !deaf {
		verdict.Why += ", but the previous version answered with " + before.Text
	}
	return verdict
}

// justBefore is how far back the requests count that show the predecessor as it was last. A migration may have broken it.
const justBefore = 10 * time.Second

// AgesBefore returns the ages that divide the requests to a service: those since a deployment began, and then RequestAges before it.
func AgesBefore(began, now time.Time) []time.Duration {
	ages := append([]time.Duration{0}, RequestAges()...)
	for i := range ages {
		ages[i] += max(0, now.Sub(began))
	}
	return ages
}

// AnswerByRequests stands in for a predecessor that cannot be asked. It has served if none of its last requests, by AgesBefore, has
// failed. One that sleeps is often absent, and its first page may always have been an error.
func AnswerByRequests(r state.Instance, periods []Tally) Answer {
	var last Tally
	for _, t := range periods[1:] {
		if last = last.Plus(t); last.Requests >= minFailures {
			break
		}
	}
	if r.OnDemand != nil || last.Requests < minFailures || last.Failed+last.Unanswered > 0 {
		return Answer{}
	}
	return Answer{Reception: Served, Text: fmt.Sprintf("no error in its last %d requests", last.Requests)}
}

// TrialAges returns the ages that divide the requests to a service: those that the instance on trial has had, those just before,
// and earlier ones. well is since when it is active.
func TrialAges(s *state.State, r state.Instance, well, now time.Time) []time.Duration {
	age := now.Sub(well)
	if old, found := Predecessor(s, r); found && old.Node == r.Node {
		age = now.Sub(reconcile.CallersAfter(r, well))
	}
	return []time.Duration{age, age + justBefore, age + TallySpan}
}

// JudgeRequests returns why an instance fails its trial, or "". own has the requests that its node got, and all those of the
// whole service; both by TrialAges.
func JudgeRequests(own, all []Tally) string {
	during, last, before := own[0], all[1], all[1].Plus(all[2])
	if !during.MayBeFailing() || before.Requests < minFailures || !during.exceeds(max(before.unservedShare(), last.unservedShare())) {
		return ""
	}
	return fmt.Sprintf("%d of the new version's %d requests have failed, compared with %d of %d requests before the update", during.Failed, during.Requests, before.Failed, before.Requests)
}

// unservedShare also counts those whom an overloaded predecessor has left without an answer.
func (t Tally) unservedShare() float64 {
	unanswered := t.delayed() - t.Slow - t.Refused
	return float64(t.Failed+unanswered) / float64(max(1, t.Requests+unanswered))
}
