//go:build linux

package testcluster

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// alertTiming has the cluster look often. Without flap, one round would keep the alerts of the next firing.
const alertTiming = "check=1s group=0 resolve=1s flap=0 heartbeat=1s"

// pagerPatience is how long a problem must last to page, and how long the heartbeat may pause.
type pagerPatience struct{ delay, grace time.Duration }

var (
	usualPatience = pagerPatience{time.Minute, 5 * time.Minute}       // as in docs/guides/MONITORING.md: a healthy site is held to this
	shortPatience = pagerPatience{10 * time.Second, 15 * time.Second} // during faults, so that a round need not take minutes
)

// outsidePager receives a cluster's alerts, and is the monitor of its heartbeat.
type outsidePager struct {
	*outsideRecorder
	url      string       // of /alerts and /beat
	lastBeat atomic.Int64 // as a time of the journal
	grace    atomic.Int64
}

func startPager(t *testing.T, c *Cluster, r *outsideRecorder) *outsidePager {
	l, err := c.network.listen(0)
	succeeded(t, err)
	p, routes := &outsidePager{outsideRecorder: r, url: "http://" + l.Addr().String()}, http.NewServeMux()
	p.grace.Store(int64(usualPatience.grace))
	routes.HandleFunc("/beat", func(http.ResponseWriter, *http.Request) { p.lastBeat.Store(int64(p.now())) })
	routes.HandleFunc("/alerts", func(w http.ResponseWriter, r *http.Request) {
		var message api.Notification
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
		for _, a := range message.Alerts {
			p.note(a)
		}
	})
	server := &http.Server{Handler: routes}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	return p
}

// note takes an alert, which may arrive more than once.
func (p *outsidePager) note(a api.Alert) {
	p.record(func(j *outsideJournal) {
		open := slices.IndexFunc(j.pages, func(known pagerAlert) bool { return known.ID == a.ID && known.to == notYet })
		switch {
		case a.Status == api.AlertFiring && open < 0:
			j.pages = append(j.pages, pagerAlert{period{j.now, notYet}, a})
		case a.Status == api.AlertResolved && open >= 0:
			j.pages[open].to = j.now
		}
	})
}

// keepListening pages while the heartbeat is missing, until ctx ends.
func (p *outsidePager) keepListening(ctx context.Context) {
	p.lastBeat.Store(int64(p.now()))
	repeatEvery(ctx, time.Second/2, func() {
		a := api.Alert{ID: heartbeatMissing, Status: api.AlertResolved, Code: heartbeatMissing, Message: "the cluster does not call"}
		if p.now()-time.Duration(p.lastBeat.Load()) > time.Duration(p.grace.Load()) {
			a.Status = api.AlertFiring
		}
		p.note(a)
	})
}
