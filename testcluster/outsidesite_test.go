//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/acmetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// outsideReleaseEnv names a release on which the site runs, in place of this tree.
const outsideReleaseEnv = "ISONOMIA_SITE_RELEASE"

// outsideSite is a cluster with both applications, and those who look at it from outside.
type outsideSite struct {
	*outsideRecorder
	t        *testing.T
	c        *Cluster
	ca       *acmetest.CA
	owner    *ownerLaptop
	visitors *browsers
	pager    *outsidePager

	hosts    []*Node // the members, the oldest first
	spare    *Node   // switched on, and empty
	named    int     // how many names machines have had
	upgraded bool    // the machines run the later build
	versions map[webApp]*appVersion
}

// appVersion is what the owner's project has.
type appVersion struct{ release, token int }

func (v appVersion) String() string { return fmt.Sprintf("%d/token%d", v.release, v.token) }

func startOutsideSite(t *testing.T, hosts int, most crowd) *outsideSite {
	options := []Option{WithExt4(roomyDisk)}
	if name := os.Getenv(outsideReleaseEnv); name != "" {
		options = append(options, WithAgent(release.Release(name).Program(t)))
	}
	s := newOutsideSite(t, hosts, options...)
	t.Cleanup(func() { t.Log(s.read().story()) })
	s.launch(siteRemote)
	s.open(most)
	return s
}

// newOutsideSite has the machines and the owner's projects. Nothing runs yet.
func newOutsideSite(t *testing.T, hosts int, options ...Option) *outsideSite {
	const python = "/usr/lib/python3/dist-packages/"
	needs(t, "/usr/bin/gunicorn", python+"django", python+"psycopg2", postgresPrograms, "/usr/*bin/runc", "/bin/busybox")
	options = append(options, WithoutInvariants()) // they look from inside
	c, r := New(t, hosts+2, options...), &outsideRecorder{began: time.Now()}
	s := &outsideSite{outsideRecorder: r, t: t, c: c, hosts: slices.Clone(c.Nodes()[:hosts]), spare: c.Node(hosts), named: hosts + 2,
		owner: &ownerLaptop{r, t, c.Node(hosts + 1)}, pager: startPager(t, c, r), versions: map[webApp]*appVersion{notesApp: {1, 1}, albumApp: {1, 1}}}
	s.writeProjects()
	return s
}

// launch brings the site up. login has the variables that its remote needs.
func (s *outsideSite) launch(remote string, login ...string) {
	s.formCluster()
	s.ca = useACME(s.t, s.c)
	s.visitors = &browsers{outsideRecorder: s.outsideRecorder, c: s.c, ca: s.ca}
	s.pointDNSAt(s.hosts)
	s.publish(remote, login)
}

func (s *outsideSite) writeProjects() {
	succeeded(s.t, os.CopyFS(s.owner.file(""), os.DirFS("testdata/outside")))
	deployed(s.t, s.owner.shell(s.t.Context(), "cd album; ./image.sh; echo API_TOKEN=token1 >.env"))
	if len(s.hosts) == 1 {
		s.owner.edit("notes/services.hcl", `(?m)^ *(instances|replicas) .*\n`, "")
		s.owner.edit("album/compose.yaml", `  copies: 2\n|, take_over: \w+`, "")
	} else if os.Getenv(outsideReleaseEnv) == "" {
		deployed(s.t, s.owner.shell(s.t.Context(), "cd album; ../postgres/image.sh; mv database.yaml compose.override.yaml"))
	}
}

// formCluster takes the steps of `node add`, without SSH: the laptop logs in to the first machine, and then the others join.
func (s *outsideSite) formCluster() {
	first := s.hosts[0]
	first.Start()
	var invited api.TokenCreated
	Await(s.t, "an invitation", smokeTimeout, func() error {
		return first.Query(s.t.Context(), &invited, "people", "invite", "ann", "--role", "admin")
	})
	succeeded(s.t, os.WriteFile(s.owner.file("invitation"), []byte(invited.Token), 0o600))
	s.owner.insist("isonomia login ann@%s --token-file invitation", first.Bind())
	for _, n := range s.hosts[1:] {
		n.Start()
	}
	s.c.AwaitVoters(wantedVoters(len(s.hosts)))
	s.owner.insist("isonomia alerts timing %s", alertTiming)
}

// publish deploys both applications, with a remote and alerts.
func (s *outsideSite) publish(remote string, login []string) {
	s.owner.insist("isonomia recovery-key recovery.key")
	s.owner.insist("%s isonomia backup remote add vault '%s'", strings.Join(login, " "), remote)
	s.owner.insist("echo token1 | isonomia secret set token --system notes")
	var deploys sync.WaitGroup
	for _, app := range webApps {
		deploys.Go(func() { s.deploy(app, ExitDone) })
	}
	deploys.Wait()
	s.judge()
	s.owner.insist("isonomia backup run")
	s.owner.insist("echo %s/alerts | isonomia alerts receiver add pager webhook", s.pager.url)
	s.owner.insist("echo %s/beat | isonomia alerts receiver add monitor heartbeat", s.pager.url)
	s.awaitServing(s.hosts...)
}

// open lets the visitors in, until the test ends.
func (s *outsideSite) open(most crowd) {
	var outside sync.WaitGroup
	s.t.Cleanup(outside.Wait)
	for _, watch := range []func(context.Context){s.owner.keepLooking, s.pager.keepListening} {
		outside.Go(func() { watch(s.t.Context()) })
	}
	for _, app := range webApps {
		outside.Go(func() { s.visitors.keepVisiting(s.t.Context(), app, most) })
	}
	s.demand(healDemand{why: "its first deploy"})
}

// setPatience waits for a heartbeat, so that an earlier pause does not count against a shorter grace.
func (s *outsideSite) setPatience(p pagerPatience) {
	s.t.Helper()
	set := s.owner.insist("isonomia alerts timing delay=%v", p.delay)
	Await(s.t, "a heartbeat", smokeTimeout, func() error {
		if last := time.Duration(s.pager.lastBeat.Load()); last < set.from {
			return fmt.Errorf("the last came at %v", last)
		}
		return nil
	})
	s.pager.grace.Store(int64(p.grace))
}

func (s *outsideSite) deploy(app webApp, want int) ownerCommand {
	return s.owner.enter(ownerCommand{line: "isonomia deploy --yes " + string(app), want: want, app: app, version: s.versions[app].String()})
}

func (s *outsideSite) pointDNSAt(nodes []*Node) {
	var addresses []netip.Addr
	for _, n := range nodes {
		addresses = append(addresses, n.Address())
	}
	for _, app := range webApps {
		s.ca.SetHost(app.host(), addresses...)
	}
}

// awaitServing tries machines by their addresses, as an owner does before sending visitors there.
func (s *outsideSite) awaitServing(nodes ...*Node) {
	s.t.Helper()
	for _, n := range nodes {
		for _, app := range webApps {
			Await(s.t, app.host()+" on "+n.Name, smokeTimeout, func() error {
				_, _, err := s.visitors.ask(s.t.Context(), app, []netip.Addr{n.Address()}, "", "")
				return err
			})
		}
	}
}

// judge ends the test if a rule is violated.
func (s *outsideSite) judge() { s.t.Helper(); s.judgeJournal(s.read()) }

func (s *outsideSite) judgeJournal(j outsideJournal) {
	s.t.Helper()
	const shown = 3 // of each rule
	counts := map[string]int{}
	for _, v := range j.violations() {
		if counts[v.Rule]++; counts[v.Rule] <= shown {
			s.t.Error(v)
		}
	}
	if len(counts) > 0 {
		s.t.Fatalf("violations: %v", counts)
	}
}

// await waits for what a rule demands, and so needs no limit of its own.
func (s *outsideSite) await(done func(outsideJournal) bool) {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	repeatEvery(ctx, lookPause/2, func() {
		j := s.read()
		if s.judgeJournal(j); done(j) {
			cancel()
		}
	})
}

// ownerPatience is how long the site may try to heal alone, and the pause between rounds of hints.
const ownerPatience = 20 * time.Second

// demand waits until the site has healed.
func (s *outsideSite) demand(d healDemand) {
	s.t.Helper()
	s.record(func(j *outsideJournal) { d.at = j.now; j.demands = append(j.demands, d) })
	pasted := d.at
	s.await(func(j outsideJournal) bool {
		if j.unmet(d) == "" {
			return true
		}
		if !d.despite {
			s.dismissLosses(j)
		}
		if !d.despite && j.now > pasted+ownerPatience {
			s.owner.pasteHints()
			pasted = s.now()
		}
		return false
	})
}

// dismissLosses accepts what take-overs have cost. The audit allows no other loss.
func (s *outsideSite) dismissLosses(j outsideJournal) {
	for _, look := range j.looks[max(0, len(j.looks)-1):] {
		for _, p := range look.problems {
			if isLoss(p) {
				s.owner.enter(ownerCommand{line: p.Hint + " --dismiss", want: anyExit})
			}
		}
	}
}

// status returns what the laptop is told of an application.
func (s *outsideSite) status(app webApp) (status api.Status) {
	s.t.Helper()
	Await(s.t, "the status", smokeTimeout, func() error { return s.owner.query(s.t.Context(), &status, "status --system "+string(app)) })
	return status
}

func (s *outsideSite) nodeOf(app webApp, service string) *Node {
	s.t.Helper()
	for _, i := range s.status(app).Instances {
		if i.Service == service && i.Phase == phaseActive {
			return s.c.NodeNamed(i.Node)
		}
	}
	s.t.Fatalf("%s of %s runs nowhere", service, app)
	return nil
}

// copyUploads takes a snapshot of them, and waits until two members have the newest of each state of the album.
func (s *outsideSite) copyUploads() (saved period) {
	s.t.Helper()
	saved = s.owner.insist("isonomia snapshot --system album %s", uploadsVolume).period
	Await(s.t, "the copies", smokeTimeout, func() error {
		var all []api.Snapshot
		err := s.owner.query(s.t.Context(), &all, "snapshots --system album")
		newest := map[string]api.Snapshot{}
		for _, snapshot := range all {
			if !snapshot.Stray && snapshot.Generation > newest[snapshot.Service].Generation {
				newest[snapshot.Service] = snapshot
			}
		}
		for service, snapshot := range newest {
			if len(slices.DeleteFunc(slices.Clone(s.hosts), func(n *Node) bool { return !slices.Contains(snapshot.Holders, n.Name) })) < 2 {
				err = errors.Join(err, fmt.Errorf("that of %s is on %v", service, snapshot.Holders))
			}
		}
		return err
	})
	return saved
}

// empty makes a new machine of one that is switched off.
func (s *outsideSite) empty(n *Node) {
	s.t.Helper()
	n.Wipe()
	s.named++
	n.Name = fmt.Sprint("n", s.named)
	succeeded(s.t, n.machine.switchOn(n.Name))
}
