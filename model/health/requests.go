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
	// failingPeriods is in how many periods requests must have failed. The burst of a restart falls into two at most.
	failingPeriods = 3
	// slowPeriods is in how many they must have been slow.
	slowPeriods = 4
)

// RequestAges are the ages for Observations.Requests.
func RequestAges() (ages []time.Duration) {
	for age := requestPeriod; age <= TallySpan; age += requestPeriod {
		ages = append(ages, age)
	}
	return ages
}

// checkRequests reports the published services whose newest requests fail, hang or are slow.
func (e *examination) checkRequests() {
	for system := range e.seen.Systems {
		for service, periods := range e.seen.Requests[system] {
			visits := e.s.Systems.At(system).Visits(service)
			since, wanted := e.deployedAt(system, service)
			if len(visits) == 0 || !wanted {
				continue
			}
			ofThisVersion := int(max(0, e.seen.Now.Sub(since)/requestPeriod)) + 1
			e.checkVisitors(system, service, visits[0].Host, periods, periods[:min(len(periods), ofThisVersion)])
		}
	}
}

// checkVisitors blames a version only for its own failures. A crowd outlasts a deployment.
func (e *examination) checkVisitors(system, service, host string, periods, ofThisVersion []Tally) {
	p := Problem{Code: RequestsFailing, System: system, Service: service, Hint: "isonomia logs " + service}
	hanging := badRun(ofThisVersion, Tally.hanging)
	failing := badRun(ofThisVersion, Tally.failing)
	slow := badRun(periods, Tally.slow)
	lockedOut := badRun(ofThisVersion, Tally.lockedOut)
	switch inVain := hanging.Unanswered + hanging.Refused; {
	case hanging.lasts(failingPeriods) && inVain >= minFailures:
		p.Message = fmt.Sprintf("clients of %s get no answer from %s: %d requests went unanswered in the last %v", host, service, inVain, hanging.age)
		p.Message += e.relief(p, hanging.Plus(slow.Tally))
		p.timesOut = true
	case failing.periods >= failingPeriods && failing.MayBeFailing():
		p.Message = fmt.Sprintf("clients of %s get errors from %s: %d of %d requests have failed in the last %v", host, service, failing.errors(), failing.Requests, failing.age)
		if failing.share() < outageShare {
			p.Severity = Warning
		}
	case lockedOut.lasts(failingPeriods) && lockedOut.NoVerdict >= minFailures:
		p.Message = fmt.Sprintf("clients of %s are locked out of %s: the login service has failed for %d requests in the last %v; check the login service, and its port in forward_auth",
			host, service, lockedOut.NoVerdict, lockedOut.age)
		p.Hint = "isonomia ingress log --status 503"
	case slow.lasts(slowPeriods) && slow.delayed() >= minFailures:
		p.Code = SiteSlow
		p.Message = fmt.Sprintf("%s is slow: in the last %v, of the requests to the service %s, %s", host, slow.age, service, slow.describeDelays())
		p.Message += e.largestBehind(p) + e.relief(p, slow.Tally)
		p.Hint = fmt.Sprint("isonomia ingress log --slower-than ", SlowAfter)
		p.timesOut = true
	default:
		return
	}
	e.add(p)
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
	tell(t.prompt(), "were answered promptly")
	return strings.Join(parts, ", ")
}

// relief returns the end of a message, with the setting that would help; "" if none is known to.
func (e *examination) relief(p Problem, t Tally) string {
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
	case e.hasGreedyNeighbour(p): // the problem of its node has the remedy
	case t.Slow > 0 && unbounded:
		return "; if requests queue up inside the service, set max_requests in its ingress to twice the number of requests that the service can handle at the same time; " +
			"if the requests are meant to wait (long polling), give their path an idle_timeout of 10m"
	case t.Refused > 0 && t.worked() > 0 && !unbounded:
		return "; give the service more instances, or more worker processes and a higher max_requests"
	}
	return ""
}

func (t Tally) failing() (bad, known bool) { return t.share() >= failingShare, t.Requests > t.Refused }

func (t Tally) lockedOut() (bad, known bool) {
	return t.NoVerdict >= t.Requests, t.NoVerdict+t.Requests > 0
}

func (t Tally) hanging() (bad, known bool) {
	waited := t.Unanswered + t.Refused
	pagesHang := t.HungPages > waitingPerLateAnswer*t.Pages
	return t.worked() == 0 || pagesHang || t.hung() > waitingPerPromptAnswer*t.prompt(), waited+t.worked() > 0
}

func (t Tally) slow() (bad, known bool) {
	// In a queue nobody gets a prompt answer. Long polls end at any time.
	if arePolls := t.Polls > 0 && t.prompt() > 0 && t.Unanswered <= t.Polls+t.Slow; arePolls {
		t.Polls += t.Slow
		t.Slow = 0
	}
	surelyDelayed := t.Slow + t.Refused + t.HungPages
	return surelyDelayed > t.prompt() || t.delayed() > waitingPerPromptAnswer*t.prompt(), t.delayed()+t.worked() > 0
}

// run is the sum of the bad periods since the last good one.
type run struct {
	Tally
	periods int
	age     time.Duration // of its beginning
	silence time.Duration // since its end
}

// lasts reports whether a run is long enough, and not over: the silence after a spike does not prolong it.
func (r run) lasts(periods int) bool {
	return r.periods >= periods && r.silence <= 2*(r.age-r.silence)/time.Duration(r.periods)
}

// badRun skips the periods that say nothing, so quiet sites are judged too.
func badRun(periods []Tally, judge func(Tally) (bad, known bool)) (r run) {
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

// deployedAt returns when the oldest of a service's wanted instances was planned. wanted is false if somebody has stopped it.
func (e *examination) deployedAt(system, service string) (at time.Time, wanted bool) {
	for _, r := range e.s.ServiceInstances(system, service) {
		if g, _ := e.s.Generation(system, r.First); !r.Obsolete && r.Halted == "" && (!wanted || g.At.Before(at)) {
			at, wanted = g.At, true
		}
	}
	return at, wanted
}
