package usage

import (
	"math"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// siteLedger turns the proxy's totals into increases.
type siteLedger struct {
	began time.Time // of the agent
	proxy time.Time // when the proxy of the last answer started
	last  map[site]figures
}

type site struct {
	Service
	host string
}

// add books what has ended since the proxy's last answer. That of a proxy which is older than the agent is at first only a base.
func (l *siteLedger) add(stats accesslog.Stats, into rows) {
	if stats.Since.IsZero() {
		return
	}
	onlyBase := l.last == nil && stats.Since.Before(l.began)
	before := l.last
	if !stats.Since.Equal(l.proxy) {
		before = nil
	}
	l.proxy = stats.Since
	l.last = make(map[site]figures, len(stats.Sites))
	for _, s := range stats.Sites {
		key := site{Service{s.System, s.Service}, s.Site}
		l.last[key] = siteTotals(s)
		more := l.last[key].since(before[key])
		if onlyBase || s.Service == "" {
			continue
		}
		for m := failed; m < measures; m++ {
			if more[m] > 0 {
				into.of(key.subject()).add(m, more[m])
			}
		}
	}
}

func siteTotals(s accesslog.SiteStats) (f figures) {
	f[failed] = float64(s.Requests[len(s.Requests)-1] + s.Abandoned)
	f[waited] = s.LatencySum.Seconds()
	for i, n := range s.Latency {
		f[answered+measure(i)] = float64(n)
	}
	return f
}

// Histogram counts requests in a form that can be added up across nodes.
type Histogram struct {
	Buckets [buckets]float64 `json:"buckets"` // as in accesslog.SiteStats
	Failed  float64          `json:"failed"`
	Seconds float64          `json:"seconds"`
}

func histogramOf(f *figures) Histogram {
	h := Histogram{Failed: f.orZero(failed), Seconds: f.orZero(waited)}
	for i := range h.Buckets {
		h.Buckets[i] = f.orZero(answered + measure(i))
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

func (h Histogram) requests() (sum float64) {
	for _, n := range h.Buckets {
		sum += n
	}
	return sum
}

func (h Histogram) responses() api.Responses {
	all := h.requests()
	mean := known(h.Seconds / all)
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

// Site has the requests for a service that have arrived at one node.
type Site struct {
	Service
	Histogram
}

func (r rows) sites() (sites []Site) {
	for _, who := range r.sorted() {
		if h := histogramOf(r[who]); h.requests() > 0 {
			sites = append(sites, Site{who.Service, h})
		}
	}
	return sites
}
