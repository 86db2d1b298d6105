package health

import (
	"fmt"
	"math"
	"time"
)

// Tally counts the requests that the ingress has passed to a service, or could not.
type Tally struct {
	Requests int `json:"requests,omitempty"`
	Failed   int `json:"failed,omitempty"`
	// Unanswered ones have waited for HangsAfter and still do, or their clients have given up. Requests need not include them.
	Unanswered int `json:"unanswered,omitempty"`
}

// TallySpan is how long a proxy remembers requests.
const TallySpan = 5 * time.Minute

// HangsAfter is how long a request may wait for the beginning of its response, before it counts as unanswered.
const HangsAfter = 10 * time.Second

// TallyQuery asks the proxies for recent requests. It has ages and no times, because the nodes' clocks may differ.
type TallyQuery struct {
	System   string `json:"system,omitempty"`   // "" = all
	Service  string `json:"service,omitempty"`  // "" = all
	Upstream string `json:"upstream,omitempty"` // the id of the node that got them; "" = any or none
	// Ages ascend. Each ends a period, for which the answer has a Tally.
	Ages []time.Duration `json:"ages"`
}

// Tallies answer a TallyQuery, by system and service. A service without requests is left out.
type Tallies map[string]map[string][]Tally

// Of returns the periods of a service, which are empty if it has had no request.
func (all Tallies) Of(system, service string, periods int) []Tally {
	out := make([]Tally, periods)
	copy(out, all[system][service])
	return out
}

// Add adds to one of a service's periods.
func (all Tallies) Add(system, service string, periods, period int, t Tally) {
	if all[system] == nil {
		all[system] = map[string][]Tally{}
	}
	if all[system][service] == nil {
		all[system][service] = make([]Tally, periods)
	}
	all[system][service][period] = all[system][service][period].Plus(t)
}

// maxTally keeps sums from overflowing.
const maxTally = 1 << 30

// Merge adds the answer of one proxy, for the systems that it may speak of. It drops what cannot be true.
func (all Tallies) Merge(answer Tallies, periods int, trusted func(system string) bool) {
	for system, services := range answer {
		if !trusted(system) {
			continue
		}
		for service, tallies := range services {
			for period, t := range tallies[:min(len(tallies), periods)] {
				if 0 <= t.Failed && t.Failed <= t.Requests && t.Requests < maxTally && 0 <= t.Unanswered && t.Unanswered < maxTally {
					all.Add(system, service, periods, period, t)
				}
			}
		}
	}
}

// Plus returns the sum.
func (t Tally) Plus(o Tally) Tally {
	return Tally{t.Requests + o.Requests, t.Failed + o.Failed, t.Unanswered + o.Unanswered}
}

const (
	minFailures  = 5   // fewer prove nothing
	failingShare = 0.1 // of the requests, above the usual share
	outageShare  = 0.5
	// hangingShare is well above the half that long polls reach: each of those waits, and is answered in the end.
	hangingShare = 0.9
)

// MayBeFailing reports whether so many requests have failed that it is worth comparing them with others.
func (t Tally) MayBeFailing() bool { return t.Failed >= minFailures && t.share() >= failingShare }

func (t Tally) share() float64 { return float64(t.Failed) / float64(max(1, t.Requests)) }

// exceeds reports whether clearly more requests fail than usual: by failingShare, and by three standard deviations.
func (t Tally) exceeds(usual float64) bool {
	chance := 3 * math.Sqrt(usual*(1-usual)/float64(t.Requests))
	return t.share() >= usual+max(chance, failingShare)
}

const (
	requestPeriod = 10 * time.Second
	// failingPeriods is in how many periods requests must have failed. The burst of a restart falls into two at most.
	failingPeriods = 3
)

// RequestAges are the ages for Observations.Requests.
func RequestAges() (ages []time.Duration) {
	for age := requestPeriod; age <= TallySpan; age += requestPeriod {
		ages = append(ages, age)
	}
	return ages
}

// checkRequests reports the published services whose newest requests fail or hang.
func (e *examination) checkRequests() {
	for system := range e.seen.Systems {
		for service, periods := range e.seen.Requests[system] {
			visits := e.s.Systems.At(system).Visits(service)
			since, wanted := e.deployedAt(system, service)
			if len(visits) == 0 || !wanted {
				continue
			}
			ofThisVersion := int(max(0, e.seen.Now.Sub(since)/requestPeriod)) + 1
			if what, severity := judgePeriods(service, periods[:min(len(periods), ofThisVersion)]); what != "" {
				e.add(Problem{Code: RequestsFailing, Severity: severity, System: system, Service: service, Hint: "isonomia logs " + service,
					Message: "visitors of " + visits[0].Host + " get " + what})
			}
		}
	}
}

// judgePeriods says what the visitors of a service get; "" if they are served.
func judgePeriods(service string, periods []Tally) (what string, severity Severity) {
	if sum, age := badRun(periods, Tally.hanging); sum.Unanswered >= minFailures {
		return fmt.Sprintf("no answer from %s: %d requests have waited in vain in the last %v", service, sum.Unanswered, age), Critical
	}
	sum, age := badRun(periods, Tally.failing)
	if !sum.MayBeFailing() {
		return "", ""
	}
	if severity = Critical; sum.share() < outageShare {
		severity = Warning
	}
	return fmt.Sprintf("errors from %s: %d of %d requests have failed in the last %v", service, sum.Failed, sum.Requests, age), severity
}

func (t Tally) failing() (bad, known bool) { return t.share() >= failingShare, t.Requests > 0 }

func (t Tally) hanging() (bad, known bool) {
	all := t.Unanswered + t.Requests - t.Failed
	return float64(t.Unanswered) >= hangingShare*float64(all), all > 0
}

// badRun adds up the periods since the last good one, if there are failingPeriods. It skips those that say nothing, so quiet sites
// are judged too.
func badRun(periods []Tally, judge func(Tally) (bad, known bool)) (sum Tally, age time.Duration) {
	count := 0
	for i, t := range periods {
		bad, known := judge(t)
		if !known {
			continue
		}
		if !bad {
			break
		}
		sum, count, age = sum.Plus(t), count+1, time.Duration(i+1)*requestPeriod
	}
	if count < failingPeriods {
		return Tally{}, 0
	}
	return sum, age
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
