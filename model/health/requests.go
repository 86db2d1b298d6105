package health

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Tally counts the requests that the ingress has passed to a service, or could not.
type Tally struct {
	Requests int `json:"requests,omitempty"`
	Failed   int `json:"failed,omitempty"`
}

// TallySpan is how long a proxy remembers requests.
const TallySpan = 5 * time.Minute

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
				if 0 <= t.Failed && t.Failed <= t.Requests && t.Requests < maxTally {
					all.Add(system, service, periods, period, t)
				}
			}
		}
	}
}

// Plus returns the sum.
func (t Tally) Plus(o Tally) Tally { return Tally{t.Requests + o.Requests, t.Failed + o.Failed} }

const (
	minFailures  = 5   // fewer prove nothing
	failingShare = 0.1 // of the requests, above the usual share
	outageShare  = 0.5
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

// checkRequests reports the services whose newest requests fail. Periods without requests say nothing, so quiet sites are judged too.
func (e *examination) checkRequests() {
	for system := range e.seen.Systems {
		for service, periods := range e.seen.Requests[system] {
			var failing Tally
			count, age := 0, time.Duration(0)
			for i, t := range periods {
				if t.Requests == 0 {
					continue
				}
				if t.share() < failingShare {
					break
				}
				failing, count, age = failing.Plus(t), count+1, time.Duration(i+1)*requestPeriod
			}
			if count < failingPeriods || !failing.MayBeFailing() || !e.shouldServe(system, service) {
				continue
			}
			p := Problem{Code: RequestsFailing, System: system, Service: service, Hint: "isonomia logs " + service,
				Message: fmt.Sprintf("visitors of %s get errors from %s: %d of %d requests have failed in the last %v",
					e.s.Systems.At(system).Visits(service)[0].Host, service, failing.Failed, failing.Requests, age)}
			if failing.share() < outageShare {
				p.Severity = Warning
			}
			e.add(p)
		}
	}
}

// shouldServe reports whether a service is published, and nobody has stopped it.
func (e *examination) shouldServe(system, service string) bool {
	return len(e.s.Systems.At(system).Visits(service)) > 0 &&
		slices.ContainsFunc(e.s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete && r.Halted == "" })
}
