//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// ownerOperation is something that an owner does to a site.
type ownerOperation struct {
	do func(*outsideRound)
	// hosts is the least number that it needs.
	hosts int
	// alone says that it starts and stops machines or agents itself, so no fault strikes meanwhile.
	alone bool
	// unprotects says that the database lacks a replica for a while, so that a death may have to be waited out.
	unprotects bool
}

var ownerOperations = map[string]ownerOperation{
	"deploy/notes":         {do: func(r *outsideRound) { r.deployNext(notesApp) }},
	"deploy/album":         {do: func(r *outsideRound) { r.deployNext(albumApp) }},
	"deploy-errors/notes":  {do: func(r *outsideRound) { r.deployBad(notesApp, "errors") }},
	"deploy-errors/album":  {do: func(r *outsideRound) { r.deployBad(albumApp, "errors") }},
	"deploy-crashes/notes": {do: func(r *outsideRound) { r.deployBad(notesApp, "crashes") }},
	"secret/notes":         {do: (*outsideRound).setSecret},
	"secret/album":         {do: (*outsideRound).editDotEnv},
	"snapshot/notes":       {do: func(r *outsideRound) { r.owner.run("isonomia snapshot --system notes db postgres") }},
	"snapshot/album":       {do: func(r *outsideRound) { r.owner.run("isonomia snapshot --system album web %s", uploadsVolume) }},
	"backup":               {do: func(r *outsideRound) { r.owner.run("isonomia backup run") }},
	"restore/notes":        {do: func(r *outsideRound) { r.restore(notesApp, "db") }},
	"restore/album":        {do: func(r *outsideRound) { r.restore(albumApp, uploadsVolume) }},
	"drain":                {do: (*outsideRound).drain, hosts: 3, unprotects: true},
	"move-back":            {do: (*outsideRound).moveBack, hosts: 3, alone: true},
	"gc":                   {do: (*outsideRound).collectGarbage},
	"remove":               {do: (*outsideRound).removeUploadsHost, hosts: 3, alone: true},
	"replace-node":         {do: (*outsideRound).replaceOldest, alone: true},
	"upgrade":              {do: (*outsideRound).upgrade, alone: true},
	"recover":              {do: (*outsideRound).loseAndRecover, alone: true},
}

const uploadsVolume = "volume-uploads"

// releaseFiles have the lines that make a release.
var releaseFiles = map[webApp]string{notesApp: "notes/app/notes/settings.py", albumApp: "album/www/cgi-bin/index.cgi"}

func (s *outsideSite) setInRelease(app webApp, name string, value any) {
	s.owner.edit(releaseFiles[app], `(?m)^(`+name+` ?= ?)".*"`, fmt.Sprintf(`${1}"%v"`, value))
}

// untilDone enters a command, and again after the repair if a fault has made it fail.
func (r *outsideRound) untilDone(enter func() ownerCommand) {
	if enter().code != ExitDone {
		r.afterwards = append(r.afterwards, func() { enter() })
	}
}

func (r *outsideRound) deployNext(app webApp) {
	r.versions[app].release++
	r.setInRelease(app, "RELEASE", r.versions[app].release)
	r.untilDone(func() ownerCommand { return r.deploy(app, ExitDone) })
}

func (r *outsideRound) deployBad(app webApp, defect string) {
	r.setInRelease(app, "DEFECT", defect)
	r.deploy(app, ExitRolledBack)
	r.setInRelease(app, "DEFECT", "none")
}

// setSecret awaits the new value itself: the command does not wait for the restarts.
func (r *outsideRound) setSecret() {
	v := r.versions[notesApp]
	v.token++
	line := fmt.Sprintf("echo token%d | isonomia secret set token --system notes", v.token)
	r.untilDone(func() ownerCommand { return r.owner.enter(ownerCommand{line: line, app: notesApp}) })
	r.afterwards = append(r.afterwards, func() {
		Await(r.t, "the new secret", smokeTimeout, func() error {
			header, _, err := r.visitors.ask(r.t.Context(), notesApp, r.visitors.resolve(r.t.Context(), notesApp.host()), "", "")
			if got := header.Get("X-Version"); err == nil && got != v.String() {
				return fmt.Errorf("visitors get %s, not %v", got, v)
			}
			return err
		})
	})
}

func (r *outsideRound) editDotEnv() {
	r.versions[albumApp].token++
	r.owner.edit("album/.env", `token\d+`, fmt.Sprint("token", r.versions[albumApp].token))
	r.untilDone(func() ownerCommand { return r.deploy(albumApp, ExitDone) })
}

// restore goes back over some writes. One that a fault interrupts may still take effect while the site heals.
func (r *outsideRound) restore(app webApp, service string) {
	saved := r.owner.run("isonomia snapshot --system %s %s", app, service)
	if saved.code != ExitDone {
		return
	}
	r.awaitWrites(saved.to)
	loaded := r.owner.run("isonomia restore --yes --system %s %s", app, service)
	r.afterwards = append(r.afterwards, func() {
		rewind := dataRewind{app: app, saved: saved.period, loads: loaded.period, exact: loaded.code == ExitDone}
		if !rewind.exact {
			rewind.loads.to = r.now()
		}
		r.record(func(j *outsideJournal) { j.rewinds = append(j.rewinds, rewind) })
	})
}

// awaitWrites is in vain if a fault keeps the visitors out.
func (r *outsideRound) awaitWrites(since time.Duration) {
	Poll(noticeLimit, func() error {
		if lacks := r.read().withoutWrites(period{since, notYet}); lacks != "" {
			return errors.New(lacks)
		}
		return nil
	})
}

func (r *outsideRound) drain() {
	name := r.chosen.Name
	r.owner.run("isonomia drain --yes --timeout %v %s", smokeTimeout, name)
	r.untilDone(func() ownerCommand { return r.owner.run("isonomia drain --undo %s", name) })
}

// moveBack drains the host of the uploads until they are on one that has an old copy.
func (r *outsideRound) moveBack() {
	left := map[*Node]bool{}
	for host := uploadsHost(r); !left[host]; host = uploadsHost(r) {
		left[host] = true
		r.chosen = host
		r.drain()
		r.demand(healDemand{why: "the drain of " + host.Name})
	}
}

func (r *outsideRound) collectGarbage() {
	for _, app := range webApps {
		r.owner.run("isonomia gc --yes --keep 1 --strays --system %s", app)
	}
}

// removeUploadsHost replaces a machine that was shut down for good, so no write may be missing afterwards.
func (r *outsideRound) removeUploadsHost() {
	old := uploadsHost(r)
	added := r.spare
	added.Start()
	r.awaitServing(added)
	r.hosts = append(slices.DeleteFunc(slices.Clone(r.hosts), func(n *Node) bool { return n == old }), added)
	r.spare = old
	r.pointDNSAt(r.hosts)
	over := r.note(struckFault{name: faultPowerOff, cause: old.Name})
	old.PowerFails()
	old.PowerOff()
	r.owner.insist("isonomia remove --yes %s", old.Name)
	r.empty(old)
	over()
}

// replaceOldest adds the spare machine, changes the DNS records, and lets the oldest member leave.
func (r *outsideRound) replaceOldest() {
	old, added := r.hosts[0], r.spare
	added.Start()
	r.awaitServing(added)
	r.hosts, r.spare = append(slices.Clone(r.hosts[1:]), added), old
	r.pointDNSAt(r.hosts)
	r.owner.insist("isonomia leave --yes %s", old.Name)
	old.AwaitExit(smokeTimeout)
	old.PowerOff()
	r.empty(old)
}

// upgrade gives the laptop and then each node another build, as docs/guides/UPGRADE.md says.
func (r *outsideRound) upgrade() {
	r.upgraded = !r.upgraded
	program := Build(r.t)
	if r.upgraded && os.Getenv(outsideReleaseEnv) == "" {
		program = LaterBuild(r.t)
	}
	r.c.AddProgram(program, "isonomia")
	for _, n := range r.hosts {
		n.Restart()
		r.c.AwaitMembers(len(r.hosts))
		r.c.WaitLeader()
	}
}

// loseAndRecover destroys all machines after a backup, and recovers the site on new ones at their addresses.
func (r *outsideRound) loseAndRecover() {
	saved := r.owner.insist("isonomia backup run")
	r.setPatience(shortPatience)
	over := r.note(struckFault{name: "all machines lost", cause: heartbeatMissing})
	for _, n := range r.hosts {
		n.PowerOff()
		r.empty(n)
	}
	r.owner.insist("rm -rf .config .cache")
	r.formCluster()
	recovery := r.owner.enter(ownerCommand{line: "isonomia recover --yes --recovery-key-file recovery.key --from " + siteRemote, recovers: true})
	if over(); recovery.code != ExitDone {
		r.t.Fatalf("the recovery ended with %d:\n%s", recovery.code, recovery.output)
	}
	r.record(func(j *outsideJournal) {
		for _, app := range webApps {
			j.rewinds = append(j.rewinds, dataRewind{app: app, saved: saved.period, loads: period{saved.to, recovery.from}})
		}
	})
	r.owner.insist("isonomia backup remote set vault --writable")
	r.owner.insist("isonomia alerts receiver unmute --all")
	r.afterwards = append(r.afterwards, func() { r.setPatience(usualPatience) })
}
