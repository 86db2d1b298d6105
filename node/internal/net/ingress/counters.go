package ingress

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/accesslog"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

type series struct{ system, site, service string }

// counters add up the requests of a Server.
type counters struct {
	since  time.Time
	recent accesslog.Recent

	mu       sync.Mutex
	failures map[accesslog.Failure]uint64
	sites    map[series]*accesslog.SiteStats
}

func newCounters() *counters {
	return &counters{since: time.Now(), failures: map[accesslog.Failure]uint64{}}
}

// keep has a series for everything that the sites name, and no other. Starting at zero lets a rate include the first request.
func (c *counters) keep(sites []routing.Site) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept := map[series]*accesslog.SiteStats{}
	add := func(s series) {
		kept[s] = cmp.Or(c.sites[s], &accesslog.SiteStats{System: s.system, Site: s.site, Service: s.service})
	}
	for _, site := range sites {
		if len(site.Hosts) == 0 {
			continue
		}
		add(series{})
		add(series{site.System, site.Hosts[0], ""})
		for _, path := range site.Paths {
			for _, backend := range path.Backends {
				add(series{site.System, site.Hosts[0], backend.Service})
			}
		}
	}
	c.sites = kept
}

func (c *counters) refused(why accesslog.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures[why]++
}

func (c *counters) count(e *accesslog.Entry, latency time.Duration) {
	bucket, _ := slices.BinarySearch(accesslog.LatencyBounds[:], latency)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Failure != "" {
		c.failures[e.Failure]++
	}
	s := c.sites[series{e.System, e.Site, e.Service}]
	if s == nil { // removed during the request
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

func (c *counters) snapshot() accesslog.Stats {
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

// Tally returns how the recent requests have ended.
func (s *Server) Tally(q accesslog.TallyQuery) accesslog.Tallies {
	return s.counters.recent.Tally(q, time.Now())
}
