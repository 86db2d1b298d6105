package usage

import (
	"math"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// requestLedger turns the proxy's cumulative request counters into increases per measurement.
type requestLedger struct {
	began time.Time // when the agent started
	proxy time.Time // start time of the proxy that answered last
	last  map[ingressSiteKey]measureValues
}

type ingressSiteKey struct {
	Service
	host string
}

// add records the requests that ended since the proxy's previous answer. The first answer of a proxy older than the agent is only a baseline.
func (l *requestLedger) add(stats accesslog.Stats, into usageRows) {
	if stats.Since.IsZero() {
		return
	}
	onlyBase := l.last == nil && stats.Since.Before(l.began)
	before := l.last
	if !stats.Since.Equal(l.proxy) {
		before = nil
	}
	l.proxy = stats.Since
	l.last = make(map[ingressSiteKey]measureValues, len(stats.Sites))
	for _, s := range stats.Sites {
		key := ingressSiteKey{Service{s.System, s.Service}, s.Site}
		l.last[key] = ingressRequestTotals(s)
		more := l.last[key].increaseSince(before[key])
		if onlyBase || s.Service == "" {
			continue
		}
		for m := failedRequests; m < numMeasures; m++ {
			if more[m] > 0 {
				into.getOrCreate(key.subject()).add(m, more[m])
			}
		}
	}
}

func ingressRequestTotals(s accesslog.SiteStats) (f measureValues) {
	f[failedRequests] = float64(s.Requests[len(s.Requests)-1] + s.Abandoned)
	f[latencySum] = s.LatencySum.Seconds()
	for i, n := range s.Latency {
		f[firstLatencyBucket+measure(i)] = float64(n)
	}
	return f
}

// Histogram counts requests by latency, in a form that can be summed across nodes.
type Histogram struct {
	Buckets [numLatencyBuckets]float64 `json:"buckets"` // request counts per latency bucket, as in accesslog.SiteStats.Latency
	Failed  float64                    `json:"failed"`
	Seconds float64                    `json:"seconds"`
}

func histogramOf(f *measureValues) Histogram {
	h := Histogram{Failed: f.orZero(failedRequests), Seconds: f.orZero(latencySum)}
	for i := range h.Buckets {
		h.Buckets[i] = f.orZero(firstLatencyBucket + measure(i))
	}
	return h
}

func (h *Histogram) add(other Histogram) {
	h.Failed += other.Failed
	h.Seconds += other.Seconds
	for i, n := range other.Buckets {
		h.Buckets[i] += n
	}
}

func (h Histogram) requestCount() (sum float64) {
	for _, n := range h.Buckets {
		sum += n
	}
	return sum
}

func (h Histogram) toAPIResponses() api.Responses {
	all := h.requestCount()
	mean := roundedOrNil(h.Seconds / all)
	if mean == nil {
		return api.Responses{}
	}
	out := api.Responses{Requests: int64(math.Round(all)), Failed: int64(math.Round(h.Failed)), MeanSeconds: *mean}
	var within float64
	for i, bound := range accesslog.LatencyBounds {
		within += h.Buckets[i]
		if within >= 0.95*all {
			out.P95Seconds = new(bound.Seconds())
			break
		}
	}
	return out
}

// Site has the statistics of the requests for one service that arrived at one node's ingress.
type Site struct {
	Service
	Histogram
}

func (r usageRows) ingressSites() (sites []Site) {
	for _, who := range r.sortedSubjects() {
		if h := histogramOf(r[who]); h.requestCount() > 0 {
			sites = append(sites, Site{who.Service, h})
		}
	}
	return sites
}
