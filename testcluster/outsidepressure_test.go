//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// outsidePressures break nothing, and leave too little of something.
var outsidePressures = map[string]func(*outsideRound){
	"leak/database":    func(r *outsideRound) { r.leakOn(databaseHost(r)) },
	"leak/uploads":     func(r *outsideRound) { r.leakOn(uploadsHost(r)) },
	"quarter/database": func(r *outsideRound) { r.throttle(databaseHost(r)) },
	"quarter/leader":   func(r *outsideRound) { r.throttle(leaderHost(r)) },
	"spike":            (*outsideRound).spike,
}

// endure waits for the alert of the last fault, and reports whether it has come within pressureLimit.
func (r *outsideRound) endure() (named bool) {
	began := r.now()
	r.await(func(j outsideJournal) bool {
		named = j.named(j.faults[len(j.faults)-1])
		return named || j.now > began+pressureLimit
	})
	return named
}

const namesWorker = "the largest consumer is mail/worker"

// runWorker deploys a third system, whose worker runs a line of Python on a host.
func (r *outsideRound) runWorker(n *Node, line string) (end func()) {
	r.owner.insist(`isonomia deploy --yes mail --var node=%s --var "work=%s"`, n.Name, line)
	return func() { r.owner.insist("isonomia undeploy --yes --system mail") }
}

// leakOn leaves the host small until its next boot.
func (r *outsideRound) leakOn(n *Node) {
	const smallHost = 768 << 20
	limitMemory(r.t, n, smallHost)
	defer r.note(struckFault{name: "a leak on " + n.Name, culprit: namesWorker, harmless: true})()
	defer r.runWorker(n, "kept = [time.sleep(0.1) or b'x' * 2**22 for _ in range(512)]")()
	if !r.endure() {
		r.t.Error("no alert names the worker")
	}
}

// throttle has a worker take what is left. The owner deploys meanwhile.
func (r *outsideRound) throttle(n *Node) {
	defer r.note(struckFault{name: "a quarter of a core on " + n.Name, culprit: n.Name + " is short of (CPU|processor) time"})() // releases say "processor"
	defer r.runWorker(n, "while True: pass")()
	defer limitProcessor(r.t, n, 0.25)()
	r.busy.Go(func() { r.deployNext(notesApp) })
	r.endure()
	isStarved := func(p api.Problem) bool { return p.Code == "node_starved" && p.Node == n.Name }
	if problems := r.status(notesApp).Problems; !slices.ContainsFunc(problems, isStarved) {
		r.t.Errorf("status does not say that %s is starved: %+v", n.Name, problems)
	}
}

func limitProcessor(t *testing.T, n *Node, cores float64) (lift func()) {
	const period = 100_000 // microseconds
	for _, h := range n.c.groups {
		file, unlimited := "cpu.max", "max"
		if h.Type == "cgroup" {
			file = "cpu.cfs_quota_us"
			unlimited = "-1"
		}
		path := filepath.Join(h.own, n.machine.host.group.name, file)
		if os.WriteFile(path, fmt.Append(nil, int(cores*period)), 0) == nil {
			return func() { succeeded(t, os.WriteFile(path, []byte(unlimited), 0)) }
		}
	}
	testkit.Missing(t, "no cgroup in which the processor can be limited")
	return nil
}

// spike asks for three times the reports that the notes can make. The owner does what the alert says, while it lasts.
func (r *outsideRound) spike() {
	const (
		threads  = 8 // of an instance
		report   = 3 * time.Second
		patience = 20 * time.Second
	)
	defer r.note(struckFault{name: "a spike", culprit: "set max_requests"})()
	var crowd sync.WaitGroup
	defer crowd.Wait()
	ctx, end := context.WithCancel(r.t.Context())
	defer end()
	addresses := r.visitors.resolve(ctx, notesApp.host())
	visit := func() {
		ctx, leave := context.WithTimeout(ctx, patience)
		defer leave()
		_, _, _ = r.visitors.ask(ctx, notesApp, addresses, "report", "") // only the regular visitors are judged
	}
	instances := min(len(r.hosts), 2)
	crowd.Go(func() { repeatEvery(ctx, report/time.Duration(3*threads*instances), func() { crowd.Go(visit) }) })
	if !r.endure() {
		r.t.Fatal("no alert names the setting")
	}
	r.owner.edit("notes/services.hcl", `\{ service = "web" \}`, fmt.Sprintf("{\n  service = \"web\"\n  max_requests = %d\n}", 2*threads))
	r.versions[notesApp].release++
	r.setInRelease(notesApp, "RELEASE", r.versions[notesApp].release)
	if c := r.deploy(notesApp, ExitDone); c.code != ExitDone {
		r.t.Fatalf("the deploy that relieves the site has failed:\n%s", c.output)
	}
}
