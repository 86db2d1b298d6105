package health

import (
	"math"
	"slices"
	"time"
)

// Tally counts the requests that the ingress has passed to a service, or could not.
type Tally struct {
	Requests int `json:"requests,omitempty"`
	Failed   int `json:"failed,omitempty"`
	// Unanswered counts requests that waited for HangsAfter, and are still waiting or were given up by their clients. Requests may not include them.
	Unanswered int `json:"unanswered,omitempty"`

	// Refused counts the Failed requests that the ingress rejected because too many were waiting.
	Refused int `json:"refused,omitempty"`
	// A successful request is counted in at most one of Files, Slow and Polls.
	Files int `json:"files,omitempty"` // static files, such as images and scripts, that were served promptly
	Slow  int `json:"slow,omitempty"`  // requests that were answered later than SlowAfter
	Polls int `json:"polls,omitempty"` // requests that were answered later than HangsAfter, and not for a web page: probably long polls
	// Pages counts web pages that a browser opened, which are never long polls. HungPages are counted in Unanswered, and not in Pages.
	Pages     int `json:"pages,omitempty"`
	HungPages int `json:"hung_pages,omitempty"`
	// SlowUploads counts requests whose body arrived so slowly that an instance waited for SlowAfter.
	SlowUploads int `json:"slow_uploads,omitempty"`
	// NoVerdict counts requests for which the forward authentication service failed. They never reached the service, and are not in Requests.
	NoVerdict int `json:"no_verdict,omitempty"`
}

// TallySpan is how long a proxy keeps its request counts.
const TallySpan = 5 * time.Minute

// HangsAfter is how long a request may wait for the beginning of its response, before it counts as unanswered.
const HangsAfter = 10 * time.Second

// SlowAfter is the response time from which a request counts as slow.
const SlowAfter = 2 * time.Second

// TallyQuery asks the proxies for their recent request counts. It uses ages instead of timestamps, because the nodes' clocks may differ.
type TallyQuery struct {
	System   string `json:"system,omitempty"`   // the system whose requests are counted; empty for all systems
	Service  string `json:"service,omitempty"`  // the service whose requests are counted; empty for all services
	Upstream string `json:"upstream,omitempty"` // count only requests sent to the node with this id; empty for all requests
	// Ages divides the past into periods, in ascending order. The answer has one Tally for each period.
	Ages []time.Duration `json:"ages"`
}

// Tallies is the answer to a TallyQuery: a Tally for each period, by system and service. Services without requests are omitted.
type Tallies map[string]map[string][]Tally

// Of returns a service's Tally for each period. They are all zero if the service has had no requests.
func (all Tallies) Of(system, service string, periods int) []Tally {
	out := make([]Tally, periods)
	copy(out, all[system][service])
	return out
}

// Add adds t to a service's Tally for one period.
func (all Tallies) Add(system, service string, periods, period int, t Tally) {
	if all[system] == nil {
		all[system] = map[string][]Tally{}
	}
	if all[system][service] == nil {
		all[system][service] = make([]Tally, periods)
	}
	all[system][service][period] = all[system][service][period].Plus(t)
}

// maxReportedRequestCount is the limit on a request count reported by another node, which keeps sums from overflowing.
const maxReportedRequestCount = 1 << 30

// Merge adds one proxy's answer to all, but only for the systems that the proxy's node is trusted with. It drops impossible counts.
func (all Tallies) Merge(answer Tallies, periods int, trusted func(system string) bool) {
	for system, services := range answer {
		if !trusted(system) {
			continue
		}
		for service, tallies := range services {
			for period, t := range tallies[:min(len(tallies), periods)] {
				if t.hasPlausibleCounts() {
					all.Add(system, service, periods, period, t)
				}
			}
		}
	}
}

func (t Tally) hasPlausibleCounts() bool {
	counts := []int{t.Requests, t.Failed, t.Unanswered, t.Refused, t.Files, t.Slow, t.Polls, t.Pages, t.HungPages, t.SlowUploads, t.NoVerdict, t.countFastResponses(), t.serviceErrors()}
	return slices.Min(counts) >= 0 && slices.Max(counts) < maxReportedRequestCount
}

// Plus returns the field-by-field sum of t and o.
func (t Tally) Plus(o Tally) Tally {
	return Tally{Requests: t.Requests + o.Requests, Failed: t.Failed + o.Failed, Unanswered: t.Unanswered + o.Unanswered,
		Refused: t.Refused + o.Refused, Files: t.Files + o.Files, Slow: t.Slow + o.Slow, Polls: t.Polls + o.Polls,
		Pages: t.Pages + o.Pages, HungPages: t.HungPages + o.HungPages, SlowUploads: t.SlowUploads + o.SlowUploads, NoVerdict: t.NoVerdict + o.NoVerdict}
}

// serviceErrors counts the failed requests, except those that the ingress itself refused.
func (t Tally) serviceErrors() int { return t.Failed - t.Refused }

// countDynamicResponses counts the successful responses other than static files, because a hung program may still serve static files.
func (t Tally) countDynamicResponses() int { return t.Requests - t.Failed - t.Files }

func (t Tally) countFastResponses() int { return t.countDynamicResponses() - t.Slow - t.Polls }

// hungRequests counts the unanswered requests beyond the number expected from a server that is merely slow, or that holds long polls.
func (t Tally) hungRequests() int {
	return max(0, t.Unanswered-maxWaitingPerLateResponse*(t.Slow+t.Polls))
}

// delayedRequests counts the requests whose clients experienced the service as slow.
func (t Tally) delayedRequests() int {
	return t.Slow + t.Refused + max(t.HungPages, t.Unanswered-maxWaitingPerLateResponse*t.Polls)
}

const (
	minFailedRequests = 5   // with fewer failed requests than this, a service does not count as failing
	failingErrorRate  = 0.1 // fraction of failed requests, above the usual one, from which a service counts as failing
	outageErrorRate   = 0.5
	// maxWaitingPerLateResponse is how many unanswered requests are tolerated per late answer. Long polls cause about one, because each waits and is then
	// answered.
	maxWaitingPerLateResponse = 9
	// maxWaitingPerFastResponse is how many waiting requests are tolerated per prompt answer. A browser may leave one long poll open for each page.
	maxWaitingPerFastResponse = 2
)

// MayBeFailing reports whether enough requests have failed to justify a comparison with the usual error rate.
func (t Tally) MayBeFailing() bool {
	return t.serviceErrors() >= minFailedRequests && t.errorRate() >= failingErrorRate
}

func (t Tally) errorRate() float64 {
	return float64(t.serviceErrors()) / float64(max(1, t.Requests-t.Refused))
}

// exceedsErrorRate reports whether the error rate is clearly above usual: by at least failingErrorRate, and by three standard deviations.
func (t Tally) exceedsErrorRate(usual float64) bool {
	chance := 3 * math.Sqrt(usual*(1-usual)/float64(t.Requests))
	return t.errorRate() >= usual+max(chance, failingErrorRate)
}
