//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// visited is a system of its own in a cluster, with visitors.
type visited struct {
	t      *testing.T
	system string
	from   *Node // where its visitors are, and who is asked to change it
	model  Model
	*Visitors
}

// quick has updates take as long as is needed to see that they do what they say.
const quick = "  update {\n    steady = \"1s\"\n    drain  = \"2s\"\n  }\n"

// visit deploys a system and sends visitors to the service that it is named after.
func visit(t *testing.T, from *Node, m Model) *visited {
	t.Helper()
	v := &visited{t: t, system: m.Services[0].Name, from: from, model: m}
	v.deploy(m, ExitDone)
	path := "/who"
	if len(m.Services[0].DependsOn) > 0 {
		path = "/deps"
	}
	v.Visitors = from.Visit(v.address(), path)
	v.more(50)
	return v
}

func (v *visited) deploy(m Model, code int, args ...string) {
	v.t.Helper()
	if r := v.from.DeployDir(m.Write(v.t), append(args, "--system", v.system)...); r.Code != code {
		v.t.Errorf("exit code %d, not %d: %v", r.Code, code, r.Failure())
	}
}

// change deploys the service in another way.
func (v *visited) change(code int, f func(*Service)) {
	v.t.Helper()
	v.model = v.model.Change(v.system, func(s *Service) { s.Version += "2"; f(s) })
	v.deploy(v.model, code)
}

// status is that of the system.
func (v *visited) status() Status {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.t.Context(), queryTimeout)
	defer cancel()
	s, err := v.from.API().Status(ctx, v.system, true)
	if err != nil {
		v.t.Fatal(err)
	}
	return s
}

// address is that of the service.
func (v *visited) address() string {
	v.t.Helper()
	for _, i := range v.status().Instances {
		if i.Service == v.system && !i.Obsolete {
			return net.JoinHostPort(i.Address, strconv.Itoa(i.Ports["http"]))
		}
	}
	v.t.Fatalf("%s is nowhere", v.system)
	return ""
}

// more awaits that so many more requests were made.
func (v *visited) more(n int) {
	v.t.Helper()
	before := v.Asked()
	Await(v.t, "requests", smokeTimeout, func() error {
		if now := v.Asked(); now < before+n {
			return fmt.Errorf("%d of %d", now-before, n)
		}
		return nil
	})
}

// settled awaits that nothing changes any more.
func (v *visited) settled() {
	v.t.Helper()
	Await(v.t, v.system+" to settle", smokeTimeout, func() error {
		if s := v.status(); !s.Settled {
			return errors.New(phases(s))
		}
		return nil
	})
}

// undisturbed ends the visits: nobody may have noticed anything.
func (v *visited) undisturbed() {
	v.t.Helper()
	v.settled()
	v.more(50)
	if err := v.Leave(); err != nil {
		v.t.Error(err)
	}
	v.t.Log(v)
	for _, p := range v.Partings() {
		ended := false
		for _, e := range v.from.c.Observer().Events() {
			ended = ended || e.Boot == p.Boot && (e.Kind == EventStop || e.Kind == EventExit) && !e.At.After(p.At)
		}
		if !ended {
			v.t.Errorf("a connection to process %s ended at %v, and the process had not", p.Boot, p.At)
		}
	}
}

// event awaits that the newest process of the system's service says something.
func (v *visited) event(kind, version string) {
	v.t.Helper()
	Await(v.t, v.system+" "+kind, smokeTimeout, func() error {
		for _, e := range v.from.c.Observer().Events() {
			if e.Service == v.system && e.Kind == kind && e.Version == version {
				return nil
			}
		}
		return errors.New("it did not say so")
	})
}

// TestNobodyNoticesADeploy: who uses a service sees no request fail, whatever is deployed. Each change is one of a system of its own.
// A good version, a bad one and a service with state are tried one after the other, and then all other changes at once.
//
//soak:visitors
func TestNobodyNoticesADeploy(t *testing.T) {
	soak.Only(t)
	on := func(s Service, nodes ...string) Model {
		s.Pin, s.Extra, s.Run = nodes, s.Extra+quick, "    start_deadline = \"3s\"\n"
		return Model{Services: []Service{s}}
	}
	to := func(code int, modes ...string) func(v *visited) {
		return func(v *visited) { v.change(code, func(s *Service) { s.Modes = modes }) }
	}
	changes := []struct {
		first  Model // named after its first service, which is asked
		change func(v *visited)
	}{
		{on(Service{Name: "good"}, "n2"), to(ExitDone)},
		{on(Service{Name: "ends"}, "n2"), to(ExitRolledBack, "fail")},
		{on(Service{Name: "deaf"}, "n2"), to(ExitRolledBack, "deaf")},
		{on(Service{Name: "brief"}, "n2"), func(v *visited) {
			v.change(ExitRolledBack, func(s *Service) { s.Modes, s.Extra = []string{"fail-after=1s"}, "" }) // the default updates
		}},
		{on(Service{Name: "stubborn"}, "n2"), to(ExitRolledBack, "old-port")},
		{on(Service{Name: "returns"}, "n2"), func(v *visited) {
			to(ExitDone)(v)
			deployed(v.t, cli(v.t, v.from, "rollback", "--yes", "--system", v.system))
		}},
		{on(Service{Name: "hasty"}, "n2"), func(v *visited) { // an update of an update that is under way
			v.deploy(v.model.WithVersion("2"), ExitDone, "--no-wait")
			v.event(EventStart, "2")
			v.deploy(v.model.WithVersion("3"), ExitDone)
		}},
		{on(Service{Name: "eager", Instances: "2"}, "n2", "n3"), func(v *visited) {
			v.change(ExitDone, func(s *Service) { s.Extra = strings.Replace(s.Extra, "update {", "update {\n    at_once = 5", 1) })
		}},
		{on(Service{Name: "reopens", Modes: []string{"reopen=100ms"}}, "n2"), to(ExitDone, "reopen=100ms")},
		{on(Service{Name: "alone", Extra: "  exclusive = true\n"}, "n2"), to(ExitDone)},
		{on(Service{Name: "keeps", Exclusive: true}, "n2"), to(ExitDone)},
		{Model{Services: []Service{{Name: "front", DependsOn: []string{"back"}, Pin: []string{"n2"}, Extra: quick}, {Name: "back", Pin: []string{"n2"}, Extra: quick}}},
			func(v *visited) {
				v.deploy(v.model.Change("back", func(s *Service) { s.Pin = []string{"n3"} }), ExitDone)
			}},
	}
	var names []string
	for _, ch := range changes {
		names = append(names, ch.first.Services[0].Name)
	}
	c := real(t, 3, WithSystems(names...))
	t.Run("change", func(t *testing.T) {
		for i, ch := range changes {
			t.Run(names[i], func(t *testing.T) {
				if !slices.Contains([]string{"good", "ends", "keeps"}, names[i]) {
					t.Parallel()
				}
				v := visit(t, c.Node(0), ch.first)
				ch.change(v)
				v.undisturbed()
			})
		}
	})
}

// TestNobodyNoticesAFault: the same while agents and machines fail, and while a node is emptied.
//
//soak:visitors
func TestNobodyNoticesAFault(t *testing.T) {
	soak.Only(t)
	c := real(t, 3, WithSystems("web", "front"))
	leader := c.WaitLeader()
	node, other := c.Node((leader.index+1)%3), c.Node((leader.index+2)%3)
	web := visit(t, other, Model{Services: []Service{{Name: "web", Pin: []string{node.Name}, Extra: quick}}})
	node.KillAgent()
	web.more(200)
	node.Start()
	web.more(100)
	node.FreezeAgent()
	web.more(1000)
	node.Thaw()
	web.undisturbed()

	pins := []string{node.Name, leader.Name}
	front := visit(t, other, Model{Services: []Service{{Name: "front", DependsOn: []string{"back"}, Pin: []string{other.Name}, Extra: quick},
		{Name: "back", Pin: pins, Extra: quick}}})
	deployed(t, cli(t, leader, "drain", node.Name, "--yes"))
	front.undisturbed()
	deployed(t, cli(t, leader, "drain", node.Name, "--undo"))

	web = visit(t, other, web.model)
	leader.PowerOff()
	web.more(1000)
	leader.PowerOn()
	web.undisturbed()
}

// TestCrashPointsOfAnUpdate: at each stage of an update the service's node, or the leader, dies in each way. The new version serves in the end. Visitors
// notice nothing, unless the service's own processes die.
//
//soak:visitors
func TestCrashPointsOfAnUpdate(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	stages := map[string]func(*visited){
		"accepted": func(*visited) {},
		"started":  func(v *visited) { v.event(EventStart, "2") },
		"on trial": func(v *visited) { v.event(EventReady, "2"); v.more(150) },
		"draining": func(v *visited) { v.event(EventReady, "2"); v.more(500) },
		"ending":   func(v *visited) { v.event(EventStop, "1") },
	}
	random, victims := rand.New(rand.NewPCG(testkit.Seed(t), 0)), []string{"own", "leader's"}
	for _, stage := range sorted(stages) {
		reach := stages[stage]
		for _, death := range soak.Pick(nil, deaths[random.IntN(len(deaths)):][:1], deaths) {
			for _, whose := range soak.Pick(nil, victims[random.IntN(len(victims)):][:1], victims) {
				t.Run(stage+", "+whose+" "+death.name, func(t *testing.T) {
					c := real(t, 3, WithSystems("web"))
					c.AwaitVoters(3)
					victim := c.WaitLeader()
					home, other := c.Node((victim.index+1)%3), c.Node((victim.index+2)%3)
					v := visit(t, other, Model{Services: []Service{{Name: "web", Pin: []string{home.Name}, Extra: quick}}})
					v.deploy(v.model.WithVersion("2"), ExitDone, "--no-wait")
					reach(v)
					if whose == "own" {
						victim = home
					}
					death.strike(victim)
					victim.Revive()
					c.AwaitMembers(3)
					if v.settled(); victim == home && death.name != "agent" {
						_ = v.Leave()                                // requests have failed with the processes
						v.deploy(v.model.WithVersion("2"), ExitDone) // a death on trial may count against the version
					} else {
						v.undisturbed()
					}
					Await(t, "the new version", smokeTimeout, func() error { return answer(c, v.status(), "2") })
				})
			}
		}
	}
}
