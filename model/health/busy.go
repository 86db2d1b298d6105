package health

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file tells a busy instance from a stuck one. A health probe waits in the same queue as client requests, so a probe's timeout counts as a
// failure only if clients are not served either.

// Load classifies an instance by whether its health probe timed out, and whether it served clients meanwhile.
type Load int

// The values of Load, which tell a busy instance from a stuck one.
const (
	InTime      Load = iota // the health probe passed, or failed before its timeout
	Busy                    // the health probe timed out, but the instance serves clients
	Stuck                   // the probe timed out, and there is no sign that the instance serves clients
	LoadUnknown             // the probe timed out, and an ingress node has not reported its requests
)

// busyRequestLookback is how long before a probe's start client requests still count as evidence that the instance is busy.
const busyRequestLookback = 20 * time.Second

// TimedOut reports whether a failed health probe took long enough to count as a timeout. A probe command may have a shorter timeout of its own, as
// with curl --max-time 1.
func TimedOut(h state.HealthSpec, took time.Duration) bool {
	return took >= min(cmp.Or(h.Timeout, types.HealthTimeout), time.Second)
}

// ProbeAges returns the age limits that divide client requests into three periods: during a health probe, earlier since the instance became active,
// and before that.
func ProbeAges(took, active time.Duration) []time.Duration {
	return []time.Duration{took, max(took, min(active, took+busyRequestLookback)), took + busyRequestLookback}
}

// Clients describes how an instance's clients were served while its health probe timed out.
type Clients struct {
	// Own counts the requests sent to the instance's node, and All the requests of the whole service. Each has one Tally per period of ProbeAges.
	Own, All   []Tally
	Incomplete bool
	// Sent is true if the instance has sent data to clients of its ports. It is only used if no ingress has seen requests.
	Sent bool
	// Shared is true if another instance of the service on the same node passes its probes, so that instance may have served the requests.
	Shared bool
}

// JudgeTimeout says whether an instance whose health probe has timed out is busy with clients, or stuck.
func JudgeTimeout(r state.Instance, c Clients) Load {
	own := c.Own[0].Plus(c.Own[1])
	all := c.All[0].Plus(c.All[1])
	own.Unanswered = all.Unanswered // a request that is still waiting is not attributed to any node, so use the whole service's count
	pagesHang := all.HungPages > 0 && all.Pages == 0 || own.hungRequests() >= minFailedRequests+own.countFastResponses()/maxWaitingPerLateResponse
	completes := c.Own[0].countDynamicResponses() > 0 || own.Slow+own.Polls > 0
	wasSlow, _ := c.All[2].isSlow()
	inheritsCrowd := r.Trial && wasSlow && c.All[2].delayedRequests() >= minFailedRequests
	switch {
	case inheritsCrowd: // during an update's trial, do not blame the new version if the previous version was already slow
		return Busy
	case c.Shared:
		return Stuck
	case completes && !pagesHang, c.Sent && all == Tally{}:
		return Busy
	case c.Incomplete:
		return LoadUnknown
	}
	return Stuck
}
