//go:build linux

package testcluster

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// upstreamApp is a real application, whose project in testdata/compose has no line for Isonomia.
type upstreamApp struct {
	composeApp
	// files is the volume of the front.
	files  string
	client func(*appBrowser) appClient
}

var upstreamApps = []upstreamApp{
	{
		name: "wordpress", port: 8080, front: "wordpress", store: "db", page: "/?feed=comments-rss2",
		files:  "volume-wordpress",
		client: func(b *appBrowser) appClient { return wordpressClient{b} },
	},
	{
		name: "gitea-postgres", port: 3000, front: "gitea", store: "db", page: giteaRepo + "/labels",
		files:  "volume-git",
		client: func(b *appBrowser) appClient { return &giteaClient{appBrowser: b} },
	},
	{
		name: "gitea-sqlite", port: 3000, front: "server", store: "server", page: giteaRepo + "/labels",
		files:  "dir-gitea",
		client: func(b *appBrowser) appClient { return &giteaClient{appBrowser: b, sshPort: 222} },
	},
	{
		name: "node-red", port: 1880, front: "node-red", store: "node-red", page: "/home",
		files:  "volume-data",
		client: func(b *appBrowser) appClient { return nodeREDClient{b} },
	},
}

// TestUpstreamApps takes each application through its life on three nodes while it is in use, and prints what each event cost.
// They run one after the other, so that they do not lengthen each other's outages.
//
//soak:apps
func TestUpstreamApps(t *testing.T) {
	soak.Only(t)
	Require(t)
	if _, err := exec.LookPath("micromamba"); err != nil {
		testkit.Missing(t, "no Gitea and no Node.js: %v", err)
	}
	t.Setenv(RaceEnv, "0") // as in TestComposeApps
	images := appImages(t, "gitea", "node-red")
	table := "seconds out (writes lost)\n| application | update under Docker | update | drain | power cut | dead machine |\n"
	for _, app := range upstreamApps {
		t.Run(app.name, func(t *testing.T) {
			var underDocker appCost
			t.Run("docker", func(t *testing.T) {
				l := app.deploy(t, startDockerEngine(t, images))
				defer l.explainFailure()
				l.setUp(l.engine.cluster().Node(0))
				underDocker = l.update()
			})
			c := Start(t, 3, WithExt4(16<<30))
			serveImages(t, c.Node(0), images)
			l := app.deploy(t, isonomiaEngine{c})
			defer l.explainFailure()
			l.setUp(l.home())
			update := l.update()
			drain := l.drain()
			l.restore()
			powerCut := l.cutPower()
			death := l.takeOver()
			table += fmt.Sprintf("| %s | %v | %v | %v | %v | %v |\n", app.name, underDocker, update, drain, powerCut, death)
			key := addSiteRemote(t, c.Up()[0])
			backup := l.saveInUse("backup", "run")
			l.drill()
			l.recover(key, backup)
		})
	}
	t.Log(table)
}

// appCost is what the user has noticed of an event.
type appCost struct {
	out  time.Duration
	lost int
}

func (c appCost) String() string { return fmt.Sprintf("%.1f (%d)", c.out.Seconds(), c.lost) }

// appLife is an upstreamApp on an engine, with its user.
type appLife struct {
	upstreamApp
	t      *testing.T
	engine composeEngine
	user   *appUser
}

func (app upstreamApp) deploy(t *testing.T, e composeEngine) *appLife {
	browser := newAppBrowser(t, uint16(app.port))
	l := &appLife{upstreamApp: app, t: t, engine: e, user: &appUser{browser: browser, client: app.client(browser), page: app.page}}
	runHere(t, "cp", "-r", filepath.Join(appsDir, app.name), e.cluster().bin)
	l.up(imageTags[0])
	return l
}

func (l *appLife) up(tag string) {
	l.done(l.engine.up(filepath.Join(l.name, "compose.yaml"), "TAG="+tag))
}

func (l *appLife) isonomia(args ...string) Result {
	l.t.Helper()
	return l.done(isonomiaEngine{l.engine.cluster()}.cli(nil, args...))
}

func (l *appLife) done(r Result) Result {
	l.t.Helper()
	deployed(l.t, r)
	l.t.Logf("%s %v\n%s%s", time.Now().Format(time.TimeOnly), r.args, r.Stdout, r.Stderr)
	return r
}

func (l *appLife) shell(command ...string) Result {
	return l.engine.run(l.name, "exec", l.front, command...)
}

func (l *appLife) explainFailure() {
	if !l.t.Failed() || len(l.engine.cluster().Up()) == 0 {
		return
	}
	for _, service := range slices.Compact([]string{l.front, l.store}) {
		log := l.engine.run(l.name, "logs", service).Stdout
		l.t.Logf("%s:\n%s", service, log[max(0, len(log)-4000):])
	}
}

// home returns the one node that the application runs on.
func (l *appLife) home() *Node {
	l.t.Helper()
	nodes := l.nodes(l.t, l.engine.cluster())
	if len(nodes) > 1 {
		l.t.Errorf("%s runs on %s, but %s on %s", l.store, nodes[0].Name, l.front, nodes[1].Name)
	}
	return nodes[len(nodes)-1]
}

// follow leads the user to the application's node, as a changed DNS record would.
func (l *appLife) follow() { l.user.browser.node.Store(l.home()) }

func (l *appLife) setUp(n *Node) {
	l.user.browser.node.Store(n)
	l.user.client.setUp(l.t, l.shell)
	l.user.during(l.t, appWritePace, func() {})
}

// lossless makes a change that must keep all writes.
func (l *appLife) lossless(change func()) appCost {
	l.t.Helper()
	out := l.user.during(l.t, appWritePace, change)
	audit := l.user.audit(l.t)
	audit.wantAll(l.t)
	return appCost{out, len(audit.lost)}
}

// update deploys each further image of the front. It returns the median outage, and all losses.
func (l *appLife) update() (cost appCost) {
	var outages []time.Duration
	for _, tag := range imageTags[1:] {
		one := l.lossless(func() { l.up(tag) })
		says(l.t, l.shell("cat", tagFile), 0, tag)
		outages = append(outages, one.out)
		cost.lost += one.lost
	}
	l.t.Log("the updates were out for", outages)
	slices.Sort(outages)
	cost.out = outages[len(outages)/2]
	return cost
}

// drain leaves the user at the old address, for HTTP and for SSH.
func (l *appLife) drain() appCost {
	old := l.home()
	cost := l.lossless(func() {
		l.isonomia("drain", old.Name, "--yes")
	})
	if l.home() == old {
		l.t.Errorf("still on %s", old.Name)
	}
	l.isonomia("drain", old.Name, "--undo")
	return cost
}

// saveInUse runs a command that takes snapshots. The user writes before, during and after it.
func (l *appLife) saveInUse(command ...string) (m appMoment) {
	out := l.user.during(l.t, appHurriedPace, func() {
		l.user.awaitWrites(l.t)
		m.earliest = l.user.position()
		l.isonomia(command...)
		m.latest = l.user.position()
	})
	l.t.Log(command[0], "was out for", out)
	return m
}

func (l *appLife) restore() {
	snapshot := l.saveInUse("snapshot", "--system", l.name)
	l.isonomia("restore", "--system", l.name, "--yes")
	l.user.audit(l.t).wantMoment(l.t, snapshot, l.user.position())
}

// cutPower switches the machine on again at once. Its disk forgets what the application has not synced of the last writes.
func (l *appLife) cutPower() appCost {
	l.follow()
	n := l.home()
	succeeded(l.t, ext4Disk(n.DataDir()).sync())
	synced := l.user.position()
	var off time.Duration // does not count: the test copies the disk meanwhile
	out := l.user.during(l.t, appWritePace, func() {
		l.user.awaitWrites(l.t)
		cut := time.Now()
		n.PowerOff()
		off = time.Since(cut)
		n.PowerOn()
	})
	n.c.AwaitMembers(len(n.c.Nodes()))
	audit := l.user.audit(l.t)
	audit.wantAllBefore(l.t, synced)
	return appCost{out - off, len(audit.lost)}
}

// takeOver continues from the second copy as soon as the cluster allows it. Only then does the machine return, with its old data.
func (l *appLife) takeOver() appCost {
	n := l.home()
	snapshot := l.saveInUse("snapshot", "--system", l.name)
	Await(l.t, "a second copy", smokeTimeout, func() error { return l.copied(l.t, n) })
	l.isonomia("status", "--system", l.name)
	var resumed appWrite
	out := l.user.during(l.t, appWritePace, func() {
		n.PowerOff()
		resumed = l.user.position()
		n.c.AwaitMembers(len(n.c.Nodes()) - 1)
		var r Result
		Await(l.t, "the take-over, which is refused in the first seconds", smokeTimeout, func() error {
			r = isonomiaEngine{n.c}.cli(nil, "restore", "--system", l.name, "--take-over", "--yes")
			return r.Failure()
		})
		l.done(r)
		l.follow()
	})
	audit := l.user.audit(l.t)
	audit.wantMoment(l.t, snapshot, resumed)
	l.lossless(func() {
		n.PowerOn()
		n.c.AwaitMembers(len(n.c.Nodes()))
	})
	return appCost{out, len(audit.lost)}
}

// drill names only the files. It must bring the database along, and leave the running application alone.
func (l *appLife) drill() {
	l.lossless(func() {
		r := l.isonomia("drill", "--system", l.name, l.files)
		if !strings.Contains(r.Stdout+r.Stderr, "starting "+l.store) {
			l.t.Errorf("the drill has not started %s", l.store)
		}
	})
}

func (l *appLife) recover(key string, backup appMoment) {
	l.engine = isonomiaEngine{replaceSite(l.t, l.engine.cluster(), 2)}
	l.isonomia("recover", "--from", siteRemote, "--recovery-key-file", key, "--yes")
	l.follow()
	l.user.audit(l.t).wantMoment(l.t, backup, l.user.position())
	l.lossless(func() {})
}
