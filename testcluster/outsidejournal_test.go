//go:build linux

package testcluster

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// webApp is one of the two applications of the site test, by the name of its system.
type webApp string

const (
	notesApp webApp = "notes" // Django and PostgreSQL
	albumApp webApp = "album" // a Compose project with uploads
)

var webApps = []webApp{notesApp, albumApp}

func (a webApp) host() string { return string(a) + ".example.org" }

// period is a stretch of a run, counted from its start.
type period struct{ from, to time.Duration }

// notYet ends a period that still lasts. A limit can be added to it.
const notYet = time.Duration(math.MaxInt64 / 2)

func (p period) overlaps(o period) bool { return p.from <= o.to && o.from <= p.to }

func (p period) contains(at time.Duration) bool { return p.from <= at && at <= p.to }

func (p period) String() string {
	if p.to == notYet {
		return fmt.Sprintf("from %.1f s", p.from.Seconds())
	}
	return fmt.Sprintf("%.1f to %.1f s", p.from.Seconds(), p.to.Seconds())
}

// outsideJournal has what the visitors, the owner and the pager have seen, and what was done to the machines.
type outsideJournal struct {
	now      time.Duration
	visits   []pageVisit // in the order of their ends
	looks    []statusLook
	commands []ownerCommand
	pages    []pagerAlert
	faults   []struckFault
	rewinds  []dataRewind
	audits   []dataAudit
	demands  []healDemand
}

// pageVisit is one request of a visitor.
type pageVisit struct {
	period
	app           webApp
	wrote         string // the name of what it sent; "" if it only read
	version, node string // of the program that answered
	failure       string // "" if it was served
}

// statusLook is one `isonomia status --all` on the laptop.
type statusLook struct {
	period
	failure  string        // "" if it got an answer
	problems []api.Problem // without those that only inform
	pending  string        // what is no problem, but unfinished
}

func (l statusLook) allIsWell() bool { return l.failure == "" && len(l.problems) == 0 }

// ownerCommand is what the owner typed, and expects of it.
type ownerCommand struct {
	period
	line       string
	code, want int
	output     string
	app        webApp // that it changes
	version    string // that visitors of app get once it has succeeded
	recovers   bool   // its success promises a site that serves
}

// anyExit is wanted of a command that may fail.
const anyExit = -2

// pagerAlert lasts from its first message to the one that resolves it.
type pagerAlert struct {
	period
	api.Alert
}

// heartbeatMissing is the code of the pager's own alert.
const heartbeatMissing = "heartbeat_missing"

// struckFault lasts until its repair.
type struckFault struct {
	period
	name     string
	cause    string // the node, subject or code of the alert that names it
	harmless bool   // visitors and commands must not notice it
	// culprit makes it a pressure: only if visitors suffer, an alert is due, and its message matches this regular expression.
	culprit string
}

// dataRewind takes an application back to a snapshot, a copy or a backup.
type dataRewind struct {
	app          webApp
	saved, loads period
	node         string // only what this node has acknowledged is lost; "": any
	exact        bool   // what was written in between must be gone
}

// dataAudit is the list of all that an application has, whole.
type dataAudit struct {
	period
	app webApp
	has map[string]bool
}

// healDemand is a moment from which the site has healLimit to serve again.
type healDemand struct {
	at      time.Duration
	why     string
	despite bool // a fault lasts, so problems may too
}

// outsideRecorder keeps the journal of a run.
type outsideRecorder struct {
	began time.Time

	mu      sync.Mutex // guards journal
	journal outsideJournal
}

func (r *outsideRecorder) now() time.Duration { return time.Since(r.began) }

// record calls change with the journal, whose now is the present.
func (r *outsideRecorder) record(change func(*outsideJournal)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journal.now = r.now()
	change(&r.journal)
}

// read returns the journal up to now. Only entries that can still end need a copy.
func (r *outsideRecorder) read() (copied outsideJournal) {
	r.record(func(j *outsideJournal) {
		copied = *j
		copied.commands, copied.pages, copied.faults = slices.Clone(j.commands), slices.Clone(j.pages), slices.Clone(j.faults)
	})
	return copied
}

func isLoss(p api.Problem) bool { return p.Code == "writes_lost" }

// toldOfLoss reports whether status has said since a time that the uploads lack writes.
func (j outsideJournal) toldOfLoss(since time.Duration) bool {
	ofUploads := func(p api.Problem) bool { return isLoss(p) && p.Service == uploadsVolume }
	return slices.ContainsFunc(j.looks, func(l statusLook) bool { return l.to > since && slices.ContainsFunc(l.problems, ofUploads) })
}
