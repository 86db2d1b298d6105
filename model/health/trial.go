package health

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file compares a new version of a published service with the previous one: by a test request (a visit) before it gets traffic, and by real
// requests at the end of its observation period. It fails only if it is worse, so a broken site can still be updated.

// Compared returns the test requests with which a new instance is checked. There are none unless a user is deploying, rolling back or recovering it.
func Compared(s *state.State, r state.Instance) []state.Visit {
	sys := s.Systems.At(r.System)
	if sys.Published == nil || r.Update == nil || r.Update.NoCompare || r.Obsolete || r.IsJob() {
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

// MayFail reports whether a failed test request fails the new instance. During a recovery it is only a warning, because there is no version to roll
// back to.
func MayFail(s *state.State, r state.Instance) bool {
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	return in.Kind != state.KindRecover
}

// GetsRequest reports whether a visit sends an HTTP request, or only opens a connection. It only connects if the user has written a health check.
func GetsRequest(r state.Instance, v state.Visit) bool {
	return !v.H2C && !v.TLS && (r.Spec.Health == nil || r.Spec.Health.Inherits())
}

// Predecessor returns a running instance of the previous version that r replaces, preferably on r's node.
func Predecessor(s *state.State, r state.Instance) (old state.Instance, found bool) {
	for _, o := range s.ServiceInstances(r.System, r.Service) {
		runs := o.Phase == state.Active && !o.Trial && !s.Nodes.At(o.Node).Down
		if o.Obsolete && runs && (!found || o.Node == r.Node) {
			old, found = o, true
		}
	}
	return old, found
}

// Reception classifies an instance's response to a test request (a visit). Nodes send these values to each other.
type Reception string

// The values of Reception: how an instance responded to a test request.
const (
	NotAsked    Reception = ""
	Served      Reception = "served"
	Erring      Reception = "erring"  // a server error from the application itself
	Unready     Reception = "unready" // typical of a program that is still starting: 502 to 504, or a closed connection
	Silent      Reception = "silent"
	Unreachable Reception = "unreachable"
)

// Answer is the result of a test request to an instance.
type Answer struct {
	Reception Reception `json:"reception,omitempty"`
	Text      string    `json:"text,omitempty"`  // the HTTP status, or the error
	Ports     *Ports    `json:"ports,omitempty"` // the container's ports, if the caller asked for them
}

// HTTP servers use these statuses to refuse unusual requests. Scanners trigger them on healthy sites, so they do not count as server errors.
const (
	statusNotImplemented      = 501
	statusVersionNotSupported = 505
)

// IsServerError reports whether a status says that the server has failed.
func IsServerError(status int) bool {
	return status >= 500 && status != statusNotImplemented && status != statusVersionNotSupported
}

// ReceptionOf classifies an HTTP status.
func ReceptionOf(status int) Reception {
	switch {
	case !IsServerError(status):
		return Served
	case status >= 502 && status <= 504:
		return Unready
	}
	return Erring
}

// Verdict says what happens if a new instance keeps giving the same answer for the duration Patience: it fails, or causes a warning.
type Verdict struct {
	Patience time.Duration
	Fails    bool
	Why      string // the reason for the failure or warning; empty if all is well
}

const (
	// serverErrorTimeout is how long a new instance may return errors, so that a dependency can finish starting. It is short because clients may be
	// waiting.
	serverErrorTimeout = 10 * time.Second
	// WarningPatience is the longest that a check which can only warn may delay a deployment.
	WarningPatience = 2 * time.Second
)

// JudgeVisit compares a new instance's answer to a test request with the previous version's answer.
func JudgeVisit(r state.Instance, v state.Visit, answer, before Answer) Verdict {
	deaf := answer.Reception == Unreachable
	worse := before.Reception == Served || deaf && before.Reception != Unreachable && (before.Reception != NotAsked || GetsRequest(r, v))
	if answer.Reception == Served || answer.Reception == NotAsked || answer.Reception == Silent && !worse { // a timeout is tolerated unless the previous version answered: a first page may be slow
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
		verdict.Patience = min(verdict.Patience, serverErrorTimeout)
	}
	if !deaf {
		verdict.Why += ", but the previous version answered with " + before.Text
	}
	return verdict
}

// preUpdateErrorWindow is the period whose requests show the previous version's final error rate, which a migration may have raised.
const preUpdateErrorWindow = 10 * time.Second

// AgesBefore returns the age limits that divide a service's requests into the period since a deployment began, and the RequestAges periods before it.
func AgesBefore(began, now time.Time) []time.Duration {
	ages := append([]time.Duration{0}, RequestAges()...)
	for i := range ages {
		ages[i] += max(0, now.Sub(began))
	}
	return ages
}

// AnswerByRequests infers how the previous version would answer a test request from its request counts (by AgesBefore), if it cannot be asked. It
// counts as Served if none of its last requests failed. On-demand services are excluded, because their first page after waking may always have
// failed.
func AnswerByRequests(r state.Instance, periods []Tally) Answer {
	var last Tally
	for _, t := range periods[1:] {
		if last = last.Plus(t); last.Requests >= minFailedRequests {
			break
		}
	}
	if r.OnDemand != nil || last.Requests < minFailedRequests || last.Failed+last.Unanswered > 0 {
		return Answer{}
	}
	return Answer{Reception: Served, Text: fmt.Sprintf("no error in its last %d requests", last.Requests)}
}

// TrialAges returns the age limits that divide a service's requests into three periods: since the new instance got traffic, just before that, and
// earlier. The argument well is the time at which the instance became active.
func TrialAges(s *state.State, r state.Instance, well, now time.Time) []time.Duration {
	age := now.Sub(well)
	if old, found := Predecessor(s, r); found && old.Node == r.Node {
		age = now.Sub(reconcile.CallersAfter(r, well))
	}
	return []time.Duration{age, age + preUpdateErrorWindow, age + TallySpan}
}

// JudgeRequests returns why a new instance fails its observation period because of its error rate, or "". own counts the requests sent to its node,
// and all those of the whole service, both by TrialAges.
func JudgeRequests(own, all []Tally) string {
	during, last, before := own[0], all[1], all[1].Plus(all[2])
	if !during.MayBeFailing() || before.Requests < minFailedRequests || !during.exceedsErrorRate(max(before.unservedRequestFraction(), last.unservedRequestFraction())) {
		return ""
	}
	return fmt.Sprintf("%d of the new version's %d requests have failed, compared with %d of %d requests before the update", during.Failed, during.Requests, before.Failed, before.Requests)
}

// unservedRequestFraction returns the fraction of requests that failed, including those that an overloaded server left unanswered.
func (t Tally) unservedRequestFraction() float64 {
	unanswered := t.delayedRequests() - t.Slow - t.Refused
	return float64(t.Failed+unanswered) / float64(max(1, t.Requests+unanswered))
}
