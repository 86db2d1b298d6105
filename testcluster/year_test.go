//go:build linux && amd64

package testcluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/clock"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
)

const (
	yearDisk    = 640 << 20
	yearMemory  = 512_000_000
	bundleBytes = 2 << 20 // new in each release
	fullDay     = 24 * time.Hour
	week        = 7
	backupPause = 5 * time.Second // between two backups
	// yearGenerations is a history that weekly deploys fill before settlingWeeks end.
	yearGenerations = 25
	lastChecks      = 2 * time.Minute // before the test's timeout
)

// The states that are backed up and that are drilled, as SYSTEM/SERVICE.
var (
	backedUpDaily = []string{"notes/postgres", "album/web", "album/" + uploadsVolume}
	drilledDaily  = []string{"album/" + uploadsVolume}
	drilledWeekly = []string{"notes/db"}
)

// bundleFiles stand for the compiled assets of a release.
var bundleFiles = map[webApp]string{notesApp: "notes/app/bundle", albumApp: "album/www/bundle"}

// TestAYearOnASmallMachine has one agent live through all days. The owner types nothing but deploy.
//
//soak:year
func TestAYearOnASmallMachine(t *testing.T) {
	soak.Only(t)
	Require(t)
	y := startYear(t)
	var weeks []weekFigures
	for i := range soak.Count(t, week, week, 365) {
		if deadline, limited := t.Deadline(); limited && time.Until(deadline) < lastChecks {
			t.Logf("the time is up after %d days", i)
			break
		}
		y.day = i + 1
		if y.liveADay(); y.day%week == 0 {
			y.auditWrites()
			weeks = append(weeks, y.measure())
			t.Logf("day %d, after %.0f s: %v", y.day, y.now().Seconds(), weeks[len(weeks)-1])
		}
	}
	y.auditWrites()
	y.owner.insist("isonomia backup check --read-data")
	if len(weeks) < leastWeeks {
		t.Logf("%d weeks are too few to say what levels off", len(weeks))
		return
	}
	for _, found := range stillGrowing(weeks) {
		t.Error(found)
	}
}

// yearSite is the site on one small machine, with a bucket.
type yearSite struct {
	*outsideSite
	host     *Node
	clock    clock.Lead
	memory   memoryLimit
	s3       remotetest.Server
	requests atomic.Int64 // to the bucket, since the last measure
	day      int
}

func startYear(t *testing.T) *yearSite {
	needs(t, "/usr/bin/gcc")
	s := newOutsideSite(t, 1, WithAgent(buildWithClock(t)), WithExt4(yearDisk))
	y := &yearSite{outsideSite: s, host: s.hosts[0], s3: remotetest.MemoryS3(t)}
	y.memory, y.clock = limitMemory(t, y.host, yearMemory), shareClock(t, s.c)
	bucket := startBucket(t, s.c, y.s3)
	bucket.Set(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		y.requests.Add(1)
		server.ServeHTTP(w, r)
	})
	y.editModels()
	s.launch(bucket.URL.String(), bucket.Env...)
	s.owner.insist("isonomia cluster set generations=%d", yearGenerations)
	y.await("the first drills", func() error { return y.testedSince(time.Time{}) })
	return y
}

// editModels asks for daily backups and for drills, and removes waits.
func (y *yearSite) editModels() {
	y.owner.edit("album/compose.yaml", `every: 1h`, "keep_weekly: 4")
	y.owner.edit("album/compose.yaml", `(?m)^  uploads:`, "$0 {x-isonomia: {backups: {drill: 24h, keep_weekly: 4}}}")
	y.owner.edit("album/compose.yaml", `init: true`, "$0\n    deploy: {update_config: {monitor: 100ms}}")
	y.owner.edit(releaseFiles[albumApp], `sleep 0.5.*`, "")
	y.owner.edit("notes/services.hcl", `type = "postgresql-database"`, "\n$0\nstate { drill = \"168h\" }\n")
	y.owner.edit("notes/services.hcl", `port "http" \{\}`, "$0\nupdate { steady = \"100ms\" }")
}

func (y *yearSite) liveADay() {
	dawn := time.Now().Add(time.Hour) // later than all that yesterday has done
	y.skip(fullDay)
	y.visitBoth("early")
	y.await("the snapshots", func() error {
		return y.eachSince(dawn, backedUpDaily, func(s api.BackupStatus) *time.Time { return s.LastSnapshot })
	})
	y.release()
	y.visitBoth("late")
	y.await("the base backup", func() error { return y.chainSince(dawn) })
	y.await("the drills", func() error { return y.testedSince(dawn) })
	backedUp := func() error {
		return y.eachSince(dawn, backedUpDaily, func(s api.BackupStatus) *time.Time { return s.LastOffsite })
	}
	if backedUp() != nil {
		y.skip(backupPause)
	}
	y.await("the backup", backedUp)
	y.await("a status without problems", y.isWell)
	y.judgeDay()
}

// skip moves the clock once nothing is under way, since that would time out.
func (y *yearSite) skip(d time.Duration) {
	y.await("rest", y.atRest)
	y.clock.Advance(d)
}

// release deploys Django once a week, and else the album, which starts faster.
func (y *yearSite) release() {
	app := albumApp
	if y.day%week == 0 {
		app = notesApp
	}
	y.versions[app].release++
	y.setInRelease(app, "RELEASE", y.versions[app].release)
	succeeded(y.t, os.WriteFile(y.owner.file(bundleFiles[app]), noiseOf(bundleBytes), 0o644))
	y.deploy(app, ExitDone)
}

func (y *yearSite) visitBoth(when string) {
	var visits sync.WaitGroup
	for _, app := range webApps {
		visits.Go(func() { y.visitors.visit(y.t.Context(), app, fmt.Sprint(when, y.day)) })
	}
	visits.Wait()
}

func (y *yearSite) await(what string, probe func() error) {
	y.t.Helper()
	if err := Poll(healLimit, probe); err != nil {
		y.t.Errorf("day %d: await %s: %v\n%s", y.day, what, err, y.owner.shell(y.t.Context(), "isonomia df; isonomia events --tail 40; isonomia status --all").Stdout)
		y.judgeDay()
		y.t.FailNow()
	}
}

// eachSince returns nil if something has happened to each of the states since a time.
func (y *yearSite) eachSince(since time.Time, states []string, last func(api.BackupStatus) *time.Time) error {
	all, err := y.host.API().BackupStatus(y.t.Context(), "")
	for _, name := range states {
		if !slices.ContainsFunc(all, func(s api.BackupStatus) bool {
			return s.System+"/"+s.Service == name && last(s) != nil && last(s).After(since)
		}) {
			return errors.Join(err, fmt.Errorf("none of %s", name))
		}
	}
	return nil
}

func (y *yearSite) chainSince(dawn time.Time) error {
	snapshots, err := y.host.API().Snapshots(y.t.Context(), string(notesApp), "postgres")
	if !slices.ContainsFunc(snapshots, func(s api.Snapshot) bool { return s.CoversFrom.After(dawn) }) {
		return errors.Join(err, errors.New("no chain has begun today"))
	}
	return nil
}

func (y *yearSite) testedSince(dawn time.Time) error {
	proven := func(s api.BackupStatus) *time.Time { return s.LastProven }
	if err := y.eachSince(dawn, drilledDaily, proven); err != nil {
		return err
	}
	lastWeek := dawn.Add(-(week - 1) * fullDay)
	if err := y.eachSince(lastWeek, drilledWeekly, proven); err != nil {
		return err
	}
	return y.eachSince(lastWeek, backedUpDaily, func(s api.BackupStatus) *time.Time { return s.LastVerified })
}

func (y *yearSite) atRest() error {
	if isBusy(y.host) { // and the questions below would add to that
		return errors.New("the machine is busy")
	}
	if _, err := os.Stat(filepath.Join(y.host.DataDir(), "stage/.scratch")); err == nil { // State shows only a snapshot's first verification
		return errors.New("a verification or a drill is under way")
	}
	if uploads, err := y.host.API().BackupProgress(y.t.Context()); err != nil || len(uploads) > 0 {
		return errors.Join(err, errors.New("a backup is under way"))
	}
	const idleLooks = 4 // one may fall between a request and its answer
	asked := y.requests.Load()
	for look, idle := 0, 0; look < 2*idleLooks; look++ { // the agent is still ending its answers at first
		if idle++; isBusy(y.host) {
			idle = 0
		}
		if idle == idleLooks && y.requests.Load() == asked {
			return nil
		}
	}
	return errors.New("the machine does not stay idle")
}

func (y *yearSite) isWell() error {
	all, err := y.host.API().Overview(y.t.Context(), false)
	problems := slices.DeleteFunc(all.Problems, func(p api.Problem) bool { return p.Severity == api.SeverityInfo })
	if pending := unfinishedIn(all); pending != "" || len(problems) > 0 {
		return fmt.Errorf("%s %+v", pending, problems)
	}
	return err
}

func (y *yearSite) auditWrites() {
	for _, app := range webApps {
		audit, _, err := y.visitors.audit(y.t.Context(), app)
		succeeded(y.t, err)
		y.record(func(j *outsideJournal) { j.audits = append(j.audits, audit) })
	}
	y.judgeDay()
}

// judgeDay applies those rules of the site test that need neither faults nor a steady stream of visitors.
func (y *yearSite) judgeDay() {
	j := y.read()
	found := slices.Concat(j.wrongData(), j.unservedVisits(), j.wrongVersions(), j.needlessPages(), j.failedCommands())
	if y.now()-time.Duration(y.pager.lastBeat.Load()) > usualPatience.grace {
		found = append(found, "the heartbeat has stopped")
	}
	if y.memory.hasKilled() {
		found = append(found, "a process was killed for lack of memory")
	}
	if len(found) > 0 {
		y.t.Fatalf("day %d: %s", y.day, strings.Join(found, "\n"))
	}
}
