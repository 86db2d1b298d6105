package serving

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// faultReportDelay is how long a fault must last before it is reported. It outlasts a proxy restart, and the detection of a dead backend node.
	faultReportDelay = 10 * time.Second
	// A fault that returns within flapWindow stays reported until it has been absent for a hold time, which doubles with each return.
	initialFlapHoldTime, maxFlapHoldTime = 15 * time.Second, 4 * time.Minute
	flapWindow                           = 10 * time.Minute
)

// Damper debounces the ingress faults that a node observes, so that only lasting changes are written to the Raft log.
type Damper struct {
	faults map[ingressFaultKey]*ingressFaultHistory
}

type ingressFaultKey struct {
	kind state.ObstacleKind
	host string
}

type ingressFaultHistory struct {
	state.Obstacle           // the fault as first reported; later changes of its Detail are ignored
	since, seen    time.Time // first and last observation of the current occurrence; since is zero while the fault is absent
	raised         bool
	hold           time.Duration
	cleared        time.Time
}

// Resume returns a fault debouncer that continues from the node's last report, so that an agent restart neither clears nor repeats a fault.
func Resume(report state.Entrance) *Damper {
	d := &Damper{faults: map[ingressFaultKey]*ingressFaultHistory{}}
	for _, o := range report.Obstacles {
		d.faults[ingressFaultKey{o.Kind, o.Host}] = &ingressFaultHistory{Obstacle: o, raised: true}
	}
	return d
}

// Report takes the ingress faults seen in one check, and returns the lasting ones. pending is set if another fault is too recent to report.
func (d *Damper) Report(httpPort int, seen []state.Obstacle, now time.Time) (report state.Entrance, pending bool) {
	for _, o := range seen {
		d.recordFault(o, now)
	}
	report.HTTPPort = httpPort
	for key, t := range d.faults {
		if !t.seen.Equal(now) {
			if t.since = (time.Time{}); t.raised && now.Sub(t.seen) >= t.hold {
				t.raised, t.cleared = false, now
			}
			if !t.raised && now.Sub(t.cleared) >= flapWindow {
				delete(d.faults, key)
			}
		}
		if pending = pending || !t.raised && !t.since.IsZero(); t.raised {
			report.Obstacles = append(report.Obstacles, t.Obstacle)
		}
	}
	slices.SortFunc(report.Obstacles, func(a, b state.Obstacle) int { // faults of the whole node have no Host, and so come first
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind))
	})
	if len(report.Obstacles) > state.MaxObstacles {
		report.Obstacles, report.Incomplete = report.Obstacles[:state.MaxObstacles], true
	}
	return report, pending
}

func (d *Damper) recordFault(o state.Obstacle, now time.Time) {
	key := ingressFaultKey{o.Kind, o.Host}
	if d.faults[key] == nil {
		d.faults[key] = &ingressFaultHistory{}
	}
	t := d.faults[key]
	if t.since, t.seen = cmp.Or(t.since, now), now; t.raised || now.Sub(t.since) < faultReportDelay {
		return
	}
	o.Detail = strings.Join(strings.FieldsFunc(o.Detail, unicode.IsControl), " ")
	o.Detail = strings.ToValidUTF8(o.Detail[:min(len(o.Detail), state.MaxObstacleDetail)], "")
	if t.Obstacle, t.raised = o, true; !t.cleared.IsZero() {
		t.hold = min(max(2*t.hold, initialFlapHoldTime), maxFlapHoldTime)
	}
}
