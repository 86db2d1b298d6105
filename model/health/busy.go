package health

import (
	"cmp"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Busy is not broken. A probe waits in the same queue as the visitors, so its timeout counts only if they are not served either.

// Load says what the duration of a probe means.
type Load int

// Loads.
const (
	InTime      Load = iota // it passed, or failed at once
	Busy                    // it timed out, and the instance serves
	Stuck                   // it timed out, and nothing speaks for the instance
	LoadUnknown             // it timed out, and a node has not said how its visitors fare
)

// busySpan is how far before a probe requests count.
const busySpan = 20 * time.Second

// TimedOut reports whether a failed probe has waited. A command may have a timeout of its own, as with curl --max-time 1.
func TimedOut(h state.HealthSpec, took time.Duration) bool {
	return took >= min(cmp.Or(h.Timeout, types.HealthTimeout), time.Second)
}

// ProbeAges divide requests into those during a probe, earlier ones since the instance is active, and those before that.
func ProbeAges(took, active time.Duration) []time.Duration {
	return []time.Duration{took, max(took, min(active, took+busySpan)), took + busySpan}
}

// Clients is how those of an instance fared while its probe timed out.
type Clients struct {
	// Own has the requests that its node got, and All those of the whole service; both by ProbeAges.
	Own, All   []Tally
	Incomplete bool
	// Sent says that clients of its ports have got answers. It counts where no ingress knows more.
	Sent bool
	// Shared says that a sibling on its node passes its probes, and so may be the one that serves.
	Shared bool
}

// JudgeTimeout says whether an instance whose probe has timed out is busy.
func JudgeTimeout(r state.Instance, c Clients) Load {
	own := c.Own[0].Plus(c.Own[1])
	all := c.All[0].Plus(c.All[1])
	own.Unanswered = all.Unanswered // a waiting request belongs to no node
	pagesHang := all.HungPages > 0 && all.Pages == 0 || own.hung() >= minFailures+own.prompt()/waitingPerLateAnswer
	completes := c.Own[0].worked() > 0 || own.Slow+own.Polls > 0
	wasSlow, _ := c.All[2].slow()
	inheritsCrowd := r.Trial && wasSlow && c.All[2].delayed() >= minFailures
	switch {
	case inheritsCrowd: // its predecessor was no better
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
