package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	requestPeriod = 10 * time.Second
	// failingPeriodsThreshold is how many periods with failed requests it takes to report a problem. The errors of one restart span at most two.
	failingPeriodsThreshold = 3
	// slowPeriodsThreshold is how many periods with slow requests it takes to report a problem.
	slowPeriodsThreshold = 4
)

// RequestAges returns the age limits that divide recent requests into periods, for counting Observations.Requests.
func RequestAges() (ages []time.Duration) {
	for age := requestPeriod; age <= TallySpan; age += requestPeriod {
		ages = append(ages, age)
	}
	return ages
}

// checkRequests reports the published services whose newest requests fail, hang or are slow.
func (e *problemChecker) checkRequests() {
	for system := range e.seen.Systems {
		for service, periods := range e.seen.Requests[system] {
			visits := e.s.Systems.At(system).Visits(service)
			since, wanted := e.serviceDeployTime(system, service)
			if len(visits) == 0 || !wanted {
				continue
			}
			ofThisVersion := int(max(0, e.seen.Now.Sub(since)/requestPeriod)) + 1
			e.checkServiceRequests(system, service, visits[0].Host, periods, periods[:min(len(periods), ofThisVersion)])
		}
	}
}

// checkServiceRequests reports a published service whose requests fail, hang or are slow. Failures count only since the current version was deployed.
// Slowness counts in all periods, because high load outlasts a deployment.
func (e *problemChecker) checkServiceRequests(system, service, host string, periods, ofThisVersion []Tally) {
	p := Problem{Code: RequestsFailing, System: system, Service: service, Hint: "isonomia logs " + service}
	hanging := findBadStreak(ofThisVersion, Tally.isHanging)
	failing := findBadStreak(ofThisVersion, Tally.isFailing)
	slow := findBadStreak(periods, Tally.isSlow)
	lockedOut := findBadStreak(ofThisVersion, Tally.isLoginFailing)
	switch inVain := hanging.Unanswered + hanging.Refused; {
	case hanging.isOngoingForPeriods(failingPeriodsThreshold) && inVain >= minFailedRequests:
		p.Message = fmt.Sprintf("clients of %s get no answer from %s: %d requests went unanswered in the last %v", host, service, inVain, hanging.age)
		p.Message += e.overloadAdvice(p, hanging.Plus(slow.Tally))
		p.timesOut = true
	case failing.periods >= failingPeriodsThreshold && failing.MayBeFailing():
		p.Message = fmt.Sprintf("clients of %s get errors from %s: %d of %d requests have failed in the last %v", host, service, failing.serviceErrors(), failing.Requests, failing.age)
		if failing.errorRate() < outageErrorRate {
			p.Severity = Warning
		}
	case lockedOut.isOngoingForPeriods(failingPeriodsThreshold) && lockedOut.NoVerdict >= minFailedRequests:
		p.Message = fmt.Sprintf("clients of %s are locked out of %s: the login service has failed for %d requests in the last %v; check the login service, and its port in forward_auth",
			host, service, lockedOut.NoVerdict, lockedOut.age)
		p.Hint = "isonomia ingress log --status 503"
	case slow.isOngoingForPeriods(slowPeriodsThreshold) && slow.delayedRequests() >= minFailedRequests:
		p.Code = SiteSlow
		p.Message = fmt.Sprintf("%s is slow: in the last %v, of the requests to the service %s, %s", host, slow.age, service, slow.describeDelays())
		p.Message += e.describeLargestCPUConsumer(p) + e.overloadAdvice(p, slow.Tally)
		p.Hint = fmt.Sprint("isonomia ingress log --slower-than ", SlowAfter)
		p.timesOut = true
	default:
		return
	}
	e.addProblem(p)
}

func (t Tally) describeDelays() string {
	var parts []string
	tell := func(count int, what string) {
		if count > 0 {
			parts = append(parts, fmt.Sprint(count, " ", what))
		}
	}
	tell(t.Slow, fmt.Sprint("took over ", SlowAfter))
	tell(t.Unanswered, "got no answer")
	tell(t.Refused, "got status 503 because too many requests were waiting")
	tell(t.countFastResponses(), "were answered promptly")
	return strings.Join(parts, ", ")
}

// overloadAdvice returns a message suffix that suggests a setting to relieve an overloaded service, or "" if no setting is known to help.
func (e *problemChecker) overloadAdvice(p Problem, t Tally) string {
	var unbuffered, unbounded bool
	for _, in := range e.s.Systems.At(p.System).Ingresses() {
		for _, path := range in.Paths {
			if slices.ContainsFunc(path.Backends, func(b state.IngressBackend) bool { return b.Service == p.Service }) {
				unbuffered = unbuffered || !path.BufferUploads
				unbounded = unbounded || path.MaxRequests == 0
			}
		}
	}
	switch {
	case t.SlowUploads > 0 && unbuffered:
		return "; slow uploads keep the service busy: set buffer_uploads in its ingress"
	case e.hasCPUHogNeighbour(p): // give no advice if another workload uses up the CPU: the overloaded node's own problem has the advice
	case t.Slow > 0 && unbounded:
		return "; if requests queue up inside the service, set max_requests in its ingress to twice the number of requests that the service can handle at the same time; " +
			"if the requests are meant to wait (long polling), give their path an idle_timeout of 10m"
	case t.Refused > 0 && t.countDynamicResponses() > 0 && !unbounded:
		return "; give the service more instances, or more worker processes and a higher max_requests"
	}
	return ""
}

func (t Tally) isFailing() (bad, known bool) {
	return t.errorRate() >= failingErrorRate, t.Requests > t.Refused
}

func (t Tally) isLoginFailing() (bad, known bool) {
	return t.NoVerdict >= t.Requests, t.NoVerdict+t.Requests > 0
}

func (t Tally) isHanging() (bad, known bool) {
	waited := t.Unanswered + t.Refused
	pagesHang := t.HungPages > maxWaitingPerLateResponse*t.Pages
	return t.countDynamicResponses() == 0 || pagesHang || t.hungRequests() > maxWaitingPerFastResponse*t.countFastResponses(), waited+t.countDynamicResponses() > 0
}

func (t Tally) isSlow() (bad, known bool) {
	// If some answers are prompt there is no queue, so the slow requests are probably long polls, which can end at any time.
	if arePolls := t.Polls > 0 && t.countFastResponses() > 0 && t.Unanswered <= t.Polls+t.Slow; arePolls {
		t.Polls += t.Slow
		t.Slow = 0
	}
	surelyDelayed := t.Slow + t.Refused + t.HungPages
	return surelyDelayed > t.countFastResponses() || t.delayedRequests() > maxWaitingPerFastResponse*t.countFastResponses(), t.delayedRequests()+t.countDynamicResponses() > 0
}

// badPeriodStreak sums the requests of the consecutive bad periods since the last good one.
type badPeriodStreak struct {
	Tally
	periods int
	age     time.Duration // time since the streak of bad periods began
	silence time.Duration // time since the last bad period
}

// isOngoingForPeriods reports whether the streak has at least that many periods and is still going on. Idle time after a spike does not prolong it.
func (r badPeriodStreak) isOngoingForPeriods(periods int) bool {
	return r.periods >= periods && r.silence <= 2*(r.age-r.silence)/time.Duration(r.periods)
}

// findBadStreak returns the newest run of consecutive periods that judge finds bad. It skips periods with too few requests to judge, so sites with
// little traffic are checked too.
func findBadStreak(periods []Tally, judge func(Tally) (bad, known bool)) (r badPeriodStreak) {
	for i, t := range periods {
		bad, known := judge(t)
		if !known {
			continue
		}
		if !bad {
			break
		}
		if r.periods == 0 {
			r.silence = time.Duration(i) * requestPeriod
		}
		r.Tally = r.Plus(t)
		r.periods++
		r.age = time.Duration(i+1) * requestPeriod
	}
	return r
}

// serviceDeployTime returns when the oldest of a service's current instances was deployed. wanted is false if a user has stopped the service.
func (e *problemChecker) serviceDeployTime(system, service string) (at time.Time, wanted bool) {
	for _, r := range e.s.ServiceInstances(system, service) {
		if g, _ := e.s.Generation(system, r.First); !r.Obsolete && r.Halted == "" && (!wanted || g.At.Before(at)) {
			at, wanted = g.At, true
		}
	}
	return at, wanted
}
