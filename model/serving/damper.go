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
	// raiseAfter outlasts a restart of a proxy, and the time in which the leader finds a node with instances dead.
	raiseAfter = 10 * time.Second
	// An obstacle that returns within flapWindow must stay away for a while, which doubles with each return.
	firstHold, longestHold = 15 * time.Second, 4 * time.Minute
	flapWindow             = 10 * time.Minute
)

// Damper turns what a node sees at each look into what it reports, so that the log gets only changes that last.
type Damper struct {
	tracks map[trackKey]*track
}

type trackKey struct {
	kind state.ObstacleKind
	host string
}

type track struct {
	state.Obstacle           // as it was when it was raised: a changing detail is no news
	since, seen    time.Time // the first and the last look of its present spell; since is zero between spells
	raised         bool
	hold           time.Duration
	cleared        time.Time
}

// Resume continues from an earlier agent's report, so that a restart neither ends an obstacle nor repeats it.
func Resume(report state.Entrance) *Damper {
	d := &Damper{tracks: map[trackKey]*track{}}
	for _, o := range report.Obstacles {
		d.tracks[trackKey{o.Kind, o.Host}] = &track{Obstacle: o, raised: true}
	}
	return d
}

// Report takes one look. Pending says that an obstacle is there and is not reported yet.
func (d *Damper) Report(httpPort int, seen []state.Obstacle, now time.Time) (report state.Entrance, pending bool) {
	for _, o := range seen {
		d.see(o, now)
	}
	report.HTTPPort = httpPort
	for key, t := range d.tracks {
		if !t.seen.Equal(now) {
			if t.since = (time.Time{}); t.raised && now.Sub(t.seen) >= t.hold {
				t.raised, t.cleared = false, now
			}
			if !t.raised && now.Sub(t.cleared) >= flapWindow {
				delete(d.tracks, key)
			}
		}
		if pending = pending || !t.raised && !t.since.IsZero(); t.raised {
			report.Obstacles = append(report.Obstacles, t.Obstacle)
		}
	}
	slices.SortFunc(report.Obstacles, func(a, b state.Obstacle) int { // those of the whole node first
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Kind, b.Kind))
	})
	if len(report.Obstacles) > state.MaxObstacles {
		report.Obstacles, report.Incomplete = report.Obstacles[:state.MaxObstacles], true
	}
	return report, pending
}

func (d *Damper) see(o state.Obstacle, now time.Time) {
	key := trackKey{o.Kind, o.Host}
	if d.tracks[key] == nil {
		d.tracks[key] = &track{}
	}
	t := d.tracks[key]
	if t.since, t.seen = cmp.Or(t.since, now), now; t.raised || now.Sub(t.since) < raiseAfter {
		return
	}
	o.Detail = strings.Join(strings.FieldsFunc(o.Detail, unicode.IsControl), " ")
	o.Detail = strings.ToValidUTF8(o.Detail[:min(len(o.Detail), state.MaxObstacleDetail)], "")
	if t.Obstacle, t.raised = o, true; !t.cleared.IsZero() {
		t.hold = min(max(2*t.hold, firstHold), longestHold)
	}
}
