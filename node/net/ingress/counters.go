package ingress

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

type metricSeriesKey struct{ system, site, service string }

type requestCounters struct {
	since  time.Time
	recent accesslog.Recent

	mu       sync.Mutex
	failures map[accesslog.Failure]uint64
	sites    map[metricSeriesKey]*accesslog.SiteStats
}

func newCounters() *requestCounters {
	return &requestCounters{since: time.Now(), failures: map[accesslog.Failure]uint64{}}
}

// resetMetricSeries creates a metric series for each site and service, and drops all others. Starting at zero lets a rate include the first request.
func (c *requestCounters) resetMetricSeries(sites []routing.Site) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := map[metricSeriesKey]*accesslog.SiteStats{}
	add := func(s metricSeriesKey) {
		kept[s] = cmp.Or(c.sites[s], &accesslog.SiteStats{System: s.system, Site: s.site, Service: s.service})
	}
	for _, site := range sites {
		if len(site.Hosts) == 0 {
			continue
		}
		add(metricSeriesKey{})
		add(metricSeriesKey{site.System, site.Hosts[0], ""})
		for _, path := range site.Paths {
			for _, backend := range path.Backends {
				add(metricSeriesKey{site.System, site.Hosts[0], backend.Service})
			}
		}
	}
	c.sites = kept
}

func (c *requestCounters) countRefusal(why accesslog.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures[why]++
}

func (c *requestCounters) countRequest(e *accesslog.Entry, latency time.Duration) {
	bucket, _ := slices.BinarySearch(accesslog.LatencyBounds[:], latency)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Failure != "" {
		c.failures[e.Failure]++
	}
	s := c.sites[metricSeriesKey{e.System, e.Site, e.Service}]
	if s == nil { // the site or service was removed during the request
		return
	}
	s.Requests[min(e.Status/100, len(s.Requests))-1]++
	s.RequestBytes += uint64(e.RequestBytes)
	s.ResponseBytes += uint64(e.ResponseBytes)
	s.Retries += uint64(e.Retries)
	s.Latency[bucket]++
	if e.IsAbandoned() {
		s.Abandoned++
	}
	s.LatencySum += latency
}

func (c *requestCounters) snapshot() accesslog.Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	stats := accesslog.Stats{Since: c.since, Failures: maps.Clone(c.failures)}
	for _, s := range c.sites {
		stats.Sites = append(stats.Sites, *s)
	}
	slices.SortFunc(stats.Sites, func(a, b accesslog.SiteStats) int {
		return cmp.Or(cmp.Compare(a.System, b.System), cmp.Compare(a.Site, b.Site), cmp.Compare(a.Service, b.Service))
	})
	return stats
}

// Tally returns counts of the recent requests by outcome.
func (s *Server) Tally(q accesslog.TallyQuery) accesslog.Tallies {
	return s.counters.recent.Tally(q, time.Now())
}
