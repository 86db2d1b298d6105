//go:build linux

package testcluster

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// good is a world without fault: b depends on a, x is exclusive and has moved
// from n1 to n2 over a power cut; then b was upgraded.
func good() Observation {
	process := func(pid int, service string) Process {
		return Process{PID: pid, PPID: 5, State: "S", Service: service, Args: []string{"testservice"}}
	}
	listener := func(port uint16, inode uint64, owner int) Listener {
		return Listener{Address: netip.AddrPortFrom(nodeAddress(1), port), Inode: inode, Owners: []int{owner}}
	}
	dep := []Dep{{Service: "a", Version: "1", Address: "10.20.0.1:8000", Answered: true}}
	return Observation{
		Nodes: []NodeWorld{
			{Name: "n1", On: true, Agent: true,
				Processes: []Process{process(10, "a"), {PID: 11, PPID: 10, Service: "a"}, process(12, "b"), {PID: 5, PPID: 1, Args: []string{"isonomia", "keeper"}}},
				Listeners: []Listener{listener(8000, 1, 10), listener(8001, 2, 12)}},
			{Name: "n2", On: true, Agent: true, Processes: []Process{process(10, "x")}},
			{Name: "n3"},
		},
		Events: []Event{
			{Seq: 1, Kind: EventStart, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: "10.20.0.1:8000"},
			{Seq: 2, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: "10.20.0.1:8000"},
			{Seq: 3, Kind: EventStart, Service: "b", Version: "1", Node: "n1", Boot: "b1", Epoch: "6", Deps: dep},
			{Seq: 4, Kind: EventReady, Service: "b", Version: "1", Node: "n1", Boot: "b1", Epoch: "6"},
			{Seq: 10, Kind: EventStop, Service: "b", Version: "1", Node: "n1", Boot: "b1", Epoch: "6"},
			{Seq: 11, Kind: EventStart, Service: "b", Version: "2", Node: "n1", Boot: "b2", Epoch: "20", Deps: dep},
			{Seq: 12, Kind: EventStart, Service: "x", Version: "1", Node: "n2", Boot: "x2", Epoch: "21"},
		},
		Holds: []Hold{
			{Service: "x", Node: "n1", Boot: "x1", Epoch: "9", From: 5, To: 9},
			{Service: "x", Node: "n2", Boot: "x2", Epoch: "21", From: 13, To: 30},
		},
		Status: &Status{Settled: true, Instances: []Instance{
			{Service: "a", Node: "n1", Phase: phaseActive, PID: 10, Ports: map[string]int{"http": 8000}},
			{Service: "b", Node: "n1", Phase: phaseActive, PID: 12, Ports: map[string]int{"http": 8001}},
			{Service: "x", Node: "n2", Phase: phaseActive, PID: 10},
			{Service: "x", Node: "n1", Phase: "lost"},
			{Service: "y", Node: "n3", Phase: phaseActive, PID: 3}, // just switched off
		}},
		Ports: []Port{
			{Service: "a", Name: "http", Resource: "ports", Number: 8000, Scope: "private", Node: "n1"},
			{Service: "b", Name: "http", Resource: "ports", Number: 8001, Scope: "private", Node: "n1"},
			{Service: "c", Name: "http", Resource: "ports", Number: 8000, Scope: "private", Node: "n2"},
			{Service: "d", Name: "http", Resource: "uids", Number: 8000, Scope: "shared"},
		},
	}
}

var allRules = append(append(append([]checker{}, checkAlways...), checkSettled...), checkEnd[1:]...)

func TestNoRuleComplainsOfAGoodWorld(t *testing.T) {
	if bad := check(good(), allRules, nil); len(bad) > 0 {
		t.Errorf("%v", bad)
	}
	if bad := check(Observation{Nodes: []NodeWorld{{Name: "n1", On: true}}}, checkEnd, nil); len(bad) > 0 {
		t.Errorf("%v", bad)
	}
}

// planted are all faults, each with the one rule that must report it.
var planted = []struct {
	name, rule, says string
	plant            func(*Observation)
}{
	{"second process", RuleProcess, "a runs 2 times on n1", func(o *Observation) {
		o.Nodes[0].Processes = append(o.Nodes[0].Processes, Process{PID: 20, PPID: 5, Service: "a"})
	}},
	{"second process, orphaned", RuleProcess, "x runs 2 times on n2", func(o *Observation) {
		o.Nodes[1].Processes = append(o.Nodes[1].Processes, Process{PID: 20, PPID: 1, Service: "x"})
	}},
	{"second container", RuleProcess, "a runs 2 times on n1", func(o *Observation) {
		o.Nodes[0].Processes = append(o.Nodes[0].Processes, Process{PID: 20, PPID: 5, Service: "a", InnerPID: 1})
	}},
	{"third process of a name that two systems use", RuleProcess, "x runs 3 times on n2", func(o *Observation) {
		addInOtherSystem(o)
		o.Nodes[1].Processes = append(o.Nodes[1].Processes, Process{PID: 21, PPID: 5, Service: "x"})
	}},
	{"process without a name that the keeper did not start", RuleState, "b is active on n1, but has no process", func(o *Observation) {
		o.Nodes[0].Processes[2] = Process{PID: 12, PPID: 1, State: "S"}
	}},
	{"old holder comes back", RuleHolder, "x was held by n1", func(o *Observation) {
		o.Holds = append(o.Holds, Hold{Service: "x", Node: "n1", Boot: "x1", Epoch: "9", From: 31, To: 31})
	}},
	{"sleeper with the newest claim", RuleHolder, "x was held by n1", func(o *Observation) {
		o.Events = append(o.Events, Event{Seq: 30, Kind: EventFault, Node: "n1", Detail: faultThawed})
		o.Holds = append(o.Holds, Hold{Service: "x", Node: "n1", Boot: "x1", Epoch: "22", From: 31, To: 31})
	}},
	{"two services on one port", RulePort, "n1 has port 8000 twice", func(o *Observation) {
		o.Nodes[0].Listeners = append(o.Nodes[0].Listeners, Listener{Address: netip.MustParseAddrPort("0.0.0.0:8000"), Inode: 9, Owners: []int{12}})
	}},
	{"private number twice on a node", RulePort, "ports 8001 is reserved twice", func(o *Observation) {
		o.Ports = append(o.Ports, Port{Service: "e", Name: "http", Resource: "ports", Number: 8001, Scope: "private", Node: "n1"})
	}},
	{"private number that is shared", RulePort, "ports 8001 is reserved twice", func(o *Observation) {
		o.Ports = append(o.Ports, Port{Service: "e", Name: "http", Resource: "ports", Number: 8001, Scope: "shared", Node: "n2"})
	}},
	{"nobody listens", RuleListen, "port http (8001) of b on n1", func(o *Observation) {
		o.Nodes[0].Listeners = o.Nodes[0].Listeners[:1]
	}},
	{"another service listens", RuleListen, "port http (8001) of b on n1", func(o *Observation) {
		o.Nodes[0].Listeners[1].Owners = []int{10}
	}},
	{"dependency never ready", RuleStartOrder, "a@1 was not ready before", func(o *Observation) { o.Events[1].Seq = 9 }},
	{"dependency ready in another version", RuleStartOrder, "a@1 was not ready before", func(o *Observation) { o.Events[1].Version = "0" }},
	{"dependency ready elsewhere", RuleStartOrder, "a@1 was not ready before", func(o *Observation) { o.Events[1].Address = "10.20.0.9:8000" }},
	{"dependency stopped", RuleStartOrder, "a@1 had been stopped again", func(o *Observation) {
		insert(o, 2, Event{Seq: 2, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"})
	}},
	{"dependency does not answer", RuleStartOrder, "a@1 did not answer", func(o *Observation) {
		o.Events[2].Deps = []Dep{{Service: "a", Version: "1"}}
		insert(o, 0, Event{Kind: EventFault, Node: "n1", Detail: agentStarted})
	}},
	{"second claim out of order", RuleStartOrder, "b@2 started on n1 (event 11)", func(o *Observation) {
		o.Events[5].Deps = []Dep{{Service: "a", Version: "2"}}
	}},
	{"stopped under a dependent", RuleStopOrder, "a@1 was stopped on n1 (event 9) while b@1 still ran on n1", func(o *Observation) {
		insert(o, 4, Event{Seq: 9, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: "10.20.0.1:8000"})
	}},
	{"stopped while the dependent's agent was dead", RuleStopOrder, "a@1 was stopped", func(o *Observation) {
		insert(o, 4, Event{Seq: 8, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
			Event{Seq: 9, At: second(11), Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"})
	}},
	{"stopped long after its agent was away", RuleStopOrder, "a@1 was stopped", func(o *Observation) {
		insert(o, 4, Event{Seq: 7, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
			Event{Seq: 8, At: second(11), Kind: EventFault, Node: "n1", Detail: agentStarted},
			Event{Seq: 9, At: second(17), Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"})
		o.Holds = append(o.Holds, Hold{Service: "a", Node: "n1", Boot: "a1", Epoch: "5", From: 5, To: 6})
	}},
	{"stopped though it must be alone", RuleStopOrder, "a@1 was stopped", func(o *Observation) {
		insert(o, 4, Event{Seq: 9, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"})
		o.Holds = append(o.Holds, Hold{Service: "a", Node: "n1", Boot: "a1", Epoch: "5", From: 7, To: 8})
	}},
	{"moved under a dependent among overtaking deployments", RuleStopOrder, "a@1 was stopped", func(o *Observation) { overtaken(o, "1") }},
	{"active without process", RuleState, "b is active on n1, but has no process", func(o *Observation) {
		o.Nodes[0].Processes = o.Nodes[0].Processes[:2]
	}},
	{"active with another process", RuleState, "b is active on n1, but its process is another one", func(o *Observation) { o.Status.Instances[1].PID = 99 }},
	{"active, process not named", RuleState, "b is active on n1, but State names no process", func(o *Observation) { o.Status.Instances[1].PID = 0 }},
	{"process of a stopped row", RuleState, "b runs on n1, but State has nothing alive there", func(o *Observation) { o.Status.Instances[1].Phase = "stopped" }},
	{"process of a lost row", RuleState, "x runs on n1, but", func(o *Observation) {
		o.Nodes[0].Processes = append(o.Nodes[0].Processes, Process{PID: 20, PPID: 5, Service: "x"})
	}},
	{"agent ended", RuleAgent, "n2 ended by itself: exit status 2", func(o *Observation) { o.Nodes[1].Died = "exit status 2" }},
	{"journal full", RuleJournal, "7 events", func(o *Observation) { o.Dropped = 7 }},
	{"process left", RuleProcesses, "n1 still has process 10", func(*Observation) {}},
	{"zombie left", RuleProcesses, "n3 still has process 7 Z", func(o *Observation) {
		o.Nodes[2].Processes = []Process{{PID: 7, State: "Z"}}
	}},
	{"socket left", RuleProcesses, "n1 still listens on 10.20.0.1:8000", func(*Observation) {}},
	{"file left", RuleFiles, "n1 still has /run/node/data/x.tmp", func(o *Observation) {
		o.Nodes[0].Polite, o.Nodes[0].Files = true, []File{{Path: "/run/node/data/x.tmp"}}
	}},
}

// addInOtherSystem runs a second service named x on n2.
func addInOtherSystem(o *Observation) {
	o.Nodes[1].Processes = append(o.Nodes[1].Processes, Process{PID: 20, PPID: 5, Service: "x"})
	o.Status.Instances = append(o.Status.Instances, Instance{System: "other", Service: "x", Node: "n2", Phase: phaseActive, PID: 20})
}

func second(n int64) time.Time { return time.Unix(n, 0) }

func insert(o *Observation, at int, events ...Event) {
	o.Events = append(append(append([]Event{}, o.Events[:at]...), events...), o.Events[at:]...)
}

func TestEachRuleSeesItsFault(t *testing.T) {
	seen := map[string]bool{}
	rules := append(append(append([]checker{}, checkAlways...), checkSettled...), checkEnd...)
	for _, p := range planted {
		t.Run(p.name, func(t *testing.T) {
			o := good()
			p.plant(&o)
			for _, v := range check(o, rules, nil) {
				if v.Rule == p.rule && strings.Contains(v.What, p.says) {
					seen[p.rule] = true
					return
				}
			}
			t.Errorf("want %s: %s, got %v", p.rule, p.says, check(o, rules, nil))
		})
	}
	for _, r := range rules {
		if !seen[r.rule] {
			t.Errorf("rule %s was never seen to fail", r.rule)
		}
	}
	if bad := check(good(), checkEnd, map[string]bool{RuleProcesses: true}); len(bad) > 0 {
		t.Errorf("ignored rule: %v", bad)
	}
}

// excused are worlds that look like a fault and are none.
func TestExcuses(t *testing.T) {
	excused := map[string]func(*Observation){
		"restart in place while the dependency is down": func(o *Observation) {
			o.Events = append(o.Events,
				Event{Seq: 40, Kind: EventExit, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"},
				Event{Seq: 41, Kind: EventStart, Service: "b", Version: "2", Node: "n1", Boot: "b3", Epoch: "20",
					Deps: []Dep{{Service: "a", Version: "9"}}})
		},
		"dependency restarted in place": func(o *Observation) {
			insert(o, 4,
				Event{Seq: 5, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: "10.20.0.1:8000"},
				Event{Seq: 6, Kind: EventStart, Service: "a", Version: "1", Node: "n1", Boot: "a2", Epoch: "5", Address: "10.20.0.1:8000"},
				Event{Seq: 7, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a2", Epoch: "5", Address: "10.20.0.1:8000"})
		},
		"upgrade in place overtaken by a move": func(o *Observation) { overtaken(o, "2") },
		"dependent lost its power": func(o *Observation) {
			insert(o, 4, Event{Seq: 8, Kind: EventFault, Node: "n1", Detail: "power off"},
				Event{Seq: 9, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "4"},
				Event{Seq: 9, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a3", Epoch: "7"})
		},
		"lease ended because the agent was away": func(o *Observation) {
			insert(o, 4, Event{Seq: 6, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
				Event{Seq: 7, At: second(11), Kind: EventFault, Node: "n1", Detail: agentStarted},
				Event{Seq: 8, At: second(12), Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"},
				Event{Seq: 9, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a3", Epoch: "7"})
			o.Holds = append(o.Holds, Hold{Service: "a", Node: "n1", Boot: "a1", Epoch: "5", From: 5, To: 6})
		},
		"dependent counted as lost": func(o *Observation) {
			insert(o, 4, Event{Seq: 6, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
				Event{Seq: 7, At: second(14), Kind: EventFault, Node: "n1", Detail: agentStarted},
				Event{Seq: 8, At: second(15), Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "4"},
				Event{Seq: 9, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a3", Epoch: "7"})
		},
		"dependent killed because it ignored TERM": func(o *Observation) {
			insert(o, 4, Event{Seq: 7, Kind: EventIgnored, Boot: "b1"},
				Event{Seq: 8, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "4"},
				Event{Seq: 9, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a3", Epoch: "7"})
		},
		"holder that slept with an old claim": func(o *Observation) {
			o.Events = append(o.Events, Event{Seq: 31, Kind: EventFault, Node: "n1", Detail: faultThawed})
			o.Holds = append(o.Holds, Hold{Service: "x", Node: "n1", Boot: "x1", Epoch: "9", From: 32, To: 32})
		},
		"keeper listens for the service": func(o *Observation) {
			o.Nodes[0].Listeners[1].Owners = []int{5}
		},
		"socket handed from keeper to service": func(o *Observation) {
			o.Nodes[0].Listeners[1].Owners = []int{5, 12}
		},
		"command run inside a container": func(o *Observation) {
			o.Nodes[0].Processes = append(o.Nodes[0].Processes, Process{PID: 20, PPID: 1, Service: "a", InnerPID: 7})
		},
		"server that writes a title over its environment": func(o *Observation) {
			o.Nodes[0].Processes[2].Service = ""
			o.Nodes[0].Processes[3].Program = binDir + "/isonomia"
		},
		"one name in two systems": addInOtherSystem,
		"impolite end":            func(o *Observation) { o.Nodes[0].Files = []File{{Path: "/run/node/data/api.sock", Socket: true}} },
	}
	for name, plant := range excused {
		t.Run(name, func(t *testing.T) {
			o := good()
			plant(&o)
			if bad := check(o, allRules, nil); len(bad) > 0 {
				t.Errorf("%v", bad)
			}
		})
	}
}

// BenchmarkChecks is the order of what an hour of load writes: a chain of 20 services, deployed one version after the other.
func BenchmarkChecks(b *testing.B) {
	for _, rounds := range []int{300, 3000} {
		o := Observation{Events: long(rounds)}
		b.Run(fmt.Sprint(len(o.Events), "events"), func(b *testing.B) {
			for b.Loop() {
				if bad := check(o, checkAlways, nil); len(bad) > 0 {
					b.Fatal(bad[0])
				}
			}
		})
	}
}

// long is a faultless journal of many upgrades of a chain.
func long(rounds int) (list []Event) {
	add := func(kind string, round, i int, deps []Dep) {
		list = append(list, Event{Seq: len(list) + 1, Kind: kind, Service: fmt.Sprint("s", i), Version: fmt.Sprint(round), Node: "n1",
			Boot: fmt.Sprint(round, "-", i), Epoch: fmt.Sprint(round), Deps: deps})
	}
	const services = 20
	for round := range rounds {
		for i := services - 1; i >= 0 && round > 0; i-- {
			add(EventStop, round-1, i, nil)
		}
		for i := range services {
			var deps []Dep
			if i > 0 {
				deps = []Dep{{Service: fmt.Sprint("s", i-1), Version: fmt.Sprint(round), Answered: true}}
			}
			add(EventStart, round, i, deps)
			add(EventReady, round, i, nil)
		}
	}
	return list
}

// overtaken stops the exclusive service a under its dependent; its next process has the version.
func overtaken(o *Observation, version string) {
	o.Overtaking = true
	insert(o, 4, Event{Seq: 7, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5"},
		Event{Seq: 8, Kind: EventReady, Service: "a", Version: version, Node: "n2", Boot: "a2", Epoch: "6"},
		Event{Seq: 9, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a3", Epoch: "7"})
	o.Holds = append(o.Holds, Hold{Service: "a", Node: "n1", Boot: "a1", Epoch: "5", From: 5, To: 6})
}

// TestLeaseOfNodeThatIsCutOff: the cut excuses a stop only while a lease can end by it.
func TestLeaseOfNodeThatIsCutOff(t *testing.T) {
	h := newHistory([]Event{{Seq: 10, At: second(10), Kind: EventFault, Node: "n1", Detail: faultCutOff + "n2"},
		{Seq: 20, At: second(20), Kind: EventFault, Node: "n1", Detail: faultHealed}})
	for at, want := range map[int]bool{9: false, 11: false, 15: true, 21: true, 27: false} {
		if got := h.leaseMayHaveExpired(Event{Seq: at, At: second(int64(at)), Node: "n1"}); got != want || h.leaseMayHaveExpired(Event{Seq: at, At: second(int64(at)), Node: "n3"}) {
			t.Errorf("at second %d: %v", at, got)
		}
	}
}

// TestLostItsPlace: web stops under top, because the exclusive db is about to move. Only the loss of web's node explains that web goes elsewhere.
func TestLostItsPlace(t *testing.T) {
	for _, k := range []struct {
		name       string
		back       int64 // the second at which the agent of web's node, killed at 10, is back
		alone      string
		dependency string
		excused    bool
	}{
		{"its node was given up", 14, "db1", "db", true},
		{"its node was back at once", 10, "db1", "db", false},
		{"db is not exclusive", 14, "", "db", false},
		{"web does not need db", 14, "db1", "cache", false},
	} {
		bad := stopOrder(Observation{Holds: []Hold{{Boot: k.alone}}, Events: []Event{
			{Seq: 1, At: second(1), Kind: EventStart, Service: "web", Node: "n1", Boot: "web1", Epoch: "2", Deps: []Dep{{Service: k.dependency}}},
			{Seq: 2, At: second(2), Kind: EventStart, Service: "top", Node: "n2", Boot: "top1", Epoch: "3", Deps: []Dep{{Service: "web"}}},
			{Seq: 3, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
			{Seq: 4, At: second(10), Kind: EventStop, Service: "web", Node: "n1", Boot: "web1", Epoch: "2"},
			{Seq: 5, At: second(10), Kind: EventStop, Service: "db", Node: "n3", Boot: "db1", Epoch: "1"},
			{Seq: 6, At: second(k.back), Kind: EventFault, Node: "n1", Detail: agentStarted},
			{Seq: 7, At: second(15), Kind: EventReady, Service: "web", Node: "n2", Boot: "web2", Epoch: "9"},
		}})
		if (len(bad) == 0) != k.excused {
			t.Errorf("%s: %v", k.name, bad)
		}
	}
}

// TestLeftBehind: web stops under top. That is excused only just after a long absence of its agent, and only if web went elsewhere.
func TestLeftBehind(t *testing.T) {
	for _, k := range []struct {
		name       string
		back, stop int64 // seconds; the agent of web's node is killed at 10
		next       string
		excused    bool
	}{
		{"its node was given up", 14, 15, "n3", true},
		{"its agent was back at once", 11, 15, "n3", false},
		{"its agent has been back for long", 14, 20, "n3", false},
		{"it stays on its node", 14, 15, "n1", false},
	} {
		bad := stopOrder(Observation{Events: []Event{
			{Seq: 1, At: second(1), Kind: EventStart, Service: "web", Node: "n1", Boot: "web1", Epoch: "2"},
			{Seq: 2, At: second(2), Kind: EventStart, Service: "top", Node: "n2", Boot: "top1", Epoch: "3", Deps: []Dep{{Service: "web"}}},
			{Seq: 3, At: second(10), Kind: EventFault, Node: "n1", Detail: faultAgentKilled},
			{Seq: 4, At: second(k.back), Kind: EventFault, Node: "n1", Detail: agentStarted},
			{Seq: 5, At: second(k.stop), Kind: EventStop, Service: "web", Node: "n1", Boot: "web1", Epoch: "2"},
			{Seq: 6, At: second(30), Kind: EventReady, Service: "web", Node: k.next, Boot: "web2", Epoch: "9"},
		}})
		if (len(bad) == 0) != k.excused {
			t.Errorf("%s: %v", k.name, bad)
		}
	}
}

// A change of address excuses only the stop of a process that listens on the former address.
func TestLostItsAddress(t *testing.T) {
	h := newHistory([]Event{{Seq: 10, Kind: EventFault, Node: "n1", Detail: faultAddress + "10.20.0.101"}})
	for _, c := range []struct {
		stop Event
		want bool
	}{
		{Event{Seq: 11, Node: "n1", Address: "10.20.0.1:8000"}, true},
		{Event{Seq: 9, Node: "n1", Address: "10.20.0.1:8000"}, false},
		{Event{Seq: 11, Node: "n1", Address: "10.20.0.101:8000"}, false},
		{Event{Seq: 11, Node: "n2", Address: "10.20.0.2:8000"}, false},
		{Event{Seq: 11, Node: "n1"}, false},
	} {
		if got := h.lostItsAddress(c.stop); got != c.want {
			t.Errorf("%+v: %t", c.stop, got)
		}
	}
}

// A dependency may be replaced in place while its dependent is starting, if the dependent gets an answer at that address.
func TestDependencyReplacedDuringAStart(t *testing.T) {
	const at = "10.20.0.1:8000"
	for _, c := range []struct {
		successorAt    string
		answered, fine bool
	}{{at, true, true}, {at, false, false}, {"10.20.0.2:8000", true, false}} {
		ready := Event{Kind: EventReady, Service: "a", Version: "2", Node: "n1", Boot: "a2", Epoch: "9", Address: c.successorAt}
		start := Event{Kind: EventStart, Service: "b", Version: "1", Node: "n2", Boot: "b1", Epoch: "6", Deps: []Dep{{Service: "a", Version: "1", Address: at, Answered: c.answered}}}
		for _, last := range [][]Event{{ready, start}, {start, ready}} {
			last[0].Seq, last[1].Seq = 3, 4
			bad := startOrder(Observation{Events: append([]Event{
				{Seq: 1, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: at},
				{Seq: 2, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: at},
			}, last...)})
			if (len(bad) == 0) != c.fine {
				t.Errorf("%+v, %s first: %v", c, last[0].Kind, bad)
			}
		}
	}
	if bad := startOrder(Observation{Events: []Event{
		{Seq: 1, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: at},
		{Seq: 2, Kind: EventStop, Service: "a", Version: "1", Node: "n1", Boot: "a1", Epoch: "5", Address: at},
		{Seq: 3, Kind: EventStart, Service: "b", Version: "1", Node: "n2", Boot: "b1", Epoch: "6", Deps: []Dep{{Service: "a", Version: "1", Address: at, Answered: true}}},
		{Seq: 4, Kind: EventReady, Service: "a", Version: "2", Node: "n2", Boot: "a2", Epoch: "9", Address: "10.20.0.2:8000"},
		{Seq: 5, Kind: EventReady, Service: "a", Version: "3", Node: "n1", Boot: "a3", Epoch: "12", Address: at},
	}}); len(bad) == 0 {
		t.Error("a dependency that moved away is excused because it came back later")
	}
}

func TestSlowAnswerIsNoWrongOrder(t *testing.T) {
	events := []Event{
		{Seq: 1, Kind: EventReady, Service: "a", Version: "1", Node: "n1", Boot: "a1"},
		{Seq: 2, Kind: EventStart, Service: "b", Version: "1", Node: "n2", Boot: "b1", Deps: []Dep{{Service: "a", Version: "1", Pending: true}}},
		{Seq: 3, Kind: EventUnanswered, Service: "b", Version: "1", Node: "n2", Boot: "b1"},
	}
	for name, c := range map[string]struct {
		events     []Event
		violations int
	}{"slow": {events[:2], 0}, "never answers": {events, 1}, "not ready": {events[1:2], 1}} {
		if bad := startOrder(Observation{Events: c.events}); len(bad) != c.violations {
			t.Errorf("%s: %q", name, bad)
		}
	}
}

// An instance that served when its node was given up is restarted there until its successor is ready.
func TestRestartOfAReplacedInstance(t *testing.T) {
	ends := map[string]string{faultAgentKilled: agentStarted, faultPowerOff: agentStarted, faultPowerFails: agentStarted,
		faultFrozen: faultThawed, faultCutOff + "n2": faultHealed, faultUnplugged: faultPluggedIn}
	for _, k := range []struct {
		name             string
		back             int64  // seconds; the fault is at 10
		version, stopped string // of the second process; the boot that is told to stop in the end
		excused          bool
	}{
		{"its node was given up", 15, "1", "top2", true},
		{"its node was back at once", 11, "1", "top2", false},
		{"it is a new version", 15, "2", "top2", false},
		{"nothing replaces it", 15, "1", "other", false},
	} {
		for fault, itsEnd := range ends {
			bad := startOrder(Observation{Events: []Event{
				{Seq: 1, At: second(1), Kind: EventReady, Service: "app", Node: "n1", Boot: "app1", Epoch: "2"},
				{Seq: 2, At: second(2), Kind: EventReady, Service: "top", Version: "1", Node: "n1", Boot: "top1", Epoch: "3"},
				{Seq: 3, At: second(8), Kind: EventStart, Service: "top", Version: "3", Node: "n1", Boot: "beside", Epoch: "4"},
				{Seq: 4, At: second(9), Kind: EventStop, Service: "app", Node: "n1", Boot: "app1", Epoch: "2"},
				{Seq: 5, At: second(10), Kind: EventFault, Node: "n1", Detail: fault},
				{Seq: 6, At: second(k.back), Kind: EventFault, Node: "n1", Detail: itsEnd},
				{Seq: 7, At: second(18), Kind: EventStart, Service: "top", Version: k.version, Node: "n1", Boot: "top2", Epoch: "9", Deps: []Dep{{Service: "app"}}},
				{Seq: 8, At: second(25), Kind: EventStop, Service: "top", Version: k.version, Node: "n1", Boot: k.stopped, Epoch: "9"},
			}})
			if (len(bad) == 0) != k.excused {
				t.Errorf("%s, %s: %v", fault, k.name, bad)
			}
		}
	}
}
