//go:build linux

package testcluster

import (
	"errors"
	"net/http"
	"slices"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// outsideFault is something that befalls a site.
type outsideFault struct {
	// strike returns the repair. It notes the fault in the journal before it has any effect.
	strike func(r *outsideRound, victim *Node) (repair func())
	// victim chooses a host before the round; nil if the fault has none. The other hosts, if any, must carry on without it.
	victim func(*outsideRound) *Node
	// hosts is the least number that it needs.
	hosts int
	// passes says that the cluster gets over it alone, so that no alert is due.
	passes bool
}

var outsideFaults = map[string]outsideFault{
	"power-off/all":       {strike: (*outsideRound).powerOffAll},
	"power-off/first":     {strike: (*outsideRound).powerOff, victim: firstHost, hosts: 3},
	"power-off/leader":    {strike: (*outsideRound).powerOff, victim: leaderHost, hosts: 3},
	"power-off/database":  {strike: (*outsideRound).powerOff, victim: databaseHost, hosts: 3},
	"power-off/uploads":   {strike: (*outsideRound).powerOff, victim: uploadsHost, hosts: 3},
	"power-off/image":     {strike: (*outsideRound).powerOff, victim: imageDatabaseHost, hosts: 3},
	"partition/leader":    {strike: (*outsideRound).cutOff, victim: leaderHost, hosts: 3},
	"partition/database":  {strike: (*outsideRound).cutOff, victim: databaseHost, hosts: 3},
	"partition/uploads":   {strike: (*outsideRound).cutOff, victim: uploadsHost, hosts: 3},
	"dead-agent/leader":   {strike: (*outsideRound).killAgent, victim: leaderHost},
	"dead-agent/database": {strike: (*outsideRound).killAgent, victim: databaseHost, hosts: 3},
	"dead-agent/uploads":  {strike: (*outsideRound).killAgent, victim: uploadsHost, hosts: 3},
	"server/hangs":        {strike: inServer(serverOn.hang), victim: databaseHost, hosts: 3, passes: true},
	"server/damaged":      {strike: inServer(serverOn.damage), victim: databaseHost, hosts: 3, passes: true},
	"server/forgets":      {strike: (*outsideRound).loseWAL, victim: databaseHost, hosts: 3, passes: true},
	"away/ca":             {strike: (*outsideRound).stopCA},
	"away/dns":            {strike: (*outsideRound).stopDNS},
}

func firstHost(r *outsideRound) *Node    { return r.hosts[0] }
func leaderHost(r *outsideRound) *Node   { return r.c.NodeNamed(r.status(notesApp).Leader) }
func databaseHost(r *outsideRound) *Node { return r.nodeOf(notesApp, "postgres") }
func uploadsHost(r *outsideRound) *Node  { return r.nodeOf(albumApp, "web") }

func imageDatabaseHost(r *outsideRound) *Node { return r.nodeOf(albumApp, "db") }

func (r *outsideRound) powerOffAll(*Node) (repair func()) {
	over := r.note(struckFault{name: faultPowerOff, cause: heartbeatMissing})
	for _, n := range r.hosts {
		n.PowerOff()
	}
	return func() {
		for _, n := range r.hosts {
			n.switchOnUnready(r.t)
		}
		over()
	}
}

func (r *outsideRound) powerOff(n *Node) (repair func()) {
	over := r.note(struckFault{name: faultPowerOff, cause: n.Name})
	n.PowerOff()
	return func() { n.PowerOn(); over() }
}

// cutOff leaves the visitors and the laptop their way to both sides.
func (r *outsideRound) cutOff(n *Node) (repair func()) {
	over := r.note(struckFault{name: faultPartition, cause: n.Name})
	for _, other := range slices.DeleteFunc(slices.Clone(r.hosts), func(o *Node) bool { return o == n }) {
		r.c.Cut(n, other)
	}
	return func() { r.c.Heal(); over() }
}

func (r *outsideRound) killAgent(n *Node) (repair func()) {
	f := struckFault{name: faultAgentKilled, cause: n.Name}
	if len(r.hosts) == 1 { // nobody is left to send an alert, or to move anything
		f.cause, f.harmless = heartbeatMissing, r.operation == ""
	}
	over := r.note(f)
	n.KillAgent()
	return func() { n.Start(); over() }
}

func inServer(strike func(serverOn)) func(*outsideRound, *Node) func() {
	return func(r *outsideRound, n *Node) (repair func()) {
		over := r.note(struckFault{name: "fault of the database's server", cause: "primary_failing"})
		strike(serverOn{n, string(notesApp)})
		// Open sessions outlast a hang, so the site would count as whole before the fault has shown.
		Await(r.t, "the cluster to notice", smokeTimeout, func() error {
			status := r.status(notesApp)
			hasMoved := slices.ContainsFunc(status.Instances, func(i api.Instance) bool { return i.Service == "postgres" && i.Node != n.Name })
			if hasMoved || slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Code == "primary_failing" }) {
				return nil
			}
			return errors.New("the primary stays, and is no problem")
		})
		return over
	}
}

// loseWAL is a power cut in which the disk forgets acknowledged commits.
func (r *outsideRound) loseWAL(n *Node) (repair func()) {
	forget := serverOn{n, string(notesApp)}.markWAL()
	r.awaitWrites(r.now())
	powerOn := r.powerOff(n)
	forget()
	return powerOn
}

func (r *outsideRound) stopCA(*Node) (repair func()) {
	over := r.note(struckFault{name: "CA away", cause: notesApp.host(), harmless: true})
	r.ca.Intercept(func(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) })
	r.renew()
	return func() { r.ca.Intercept(nil); over() }
}

func (r *outsideRound) stopDNS(*Node) (repair func()) {
	over := r.note(struckFault{name: "DNS away", cause: notesApp.host(), harmless: true})
	r.ca.FailDNS(true)
	r.renew()
	return func() { r.ca.FailDNS(false); over() }
}

// renew stands in for the two months after which a certificate is due.
func (r *outsideRound) renew() {
	r.busy.Go(func() {
		r.owner.enter(ownerCommand{line: "isonomia certificates renew " + notesApp.host(), want: anyExit})
	})
}
