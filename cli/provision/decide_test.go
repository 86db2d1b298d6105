package provision

import (
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

var older, newer = Program{"0.1.0", "a"}, Program{"0.2.0", "b"}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if (err == nil) != (part == "") || err != nil && !strings.Contains(err.Error(), part) {
		t.Errorf("got %v, want %q", err, part)
	}
}

func wantSteps(t *testing.T, steps []Step, err error, want string) {
	t.Helper()
	if err != nil {
		wantError(t, err, want)
	} else if describeSteps(steps) != want {
		t.Errorf("got %v, want %s", steps, want)
	}
}

func runningNode(change func(*Facts)) *machine {
	m := &machine{facts: Facts{Name: "a", Address: "a:1", NodeID: "A", Cluster: "c", HasUnit: true, Enabled: true, Runs: true, Offered: newer, Installed: older, Running: older}}
	change(&m.facts)
	return m
}

func TestAddSteps(t *testing.T) {
	t.Parallel()
	c := clusterInfo{"c", []api.Member{{ID: "A", Name: "a"}, {ID: "R", Name: "r", Status: statusRemoved}}}
	earlier := []*machine{{facts: Facts{Name: "b", Address: "b:1"}}}
	for want, change := range map[string]func(*Facts){
		"nothing to do":                   func(*Facts) {},
		"start":                           func(f *Facts) { f.Enabled = false },
		"configure, start":                func(f *Facts) { f.HasUnit = false },
		"configure, join, start":          func(f *Facts) { f.Cluster, f.Installed = "", newer }, // admitted, and the reply was lost
		"install, configure, join, start": func(f *Facts) { *f = Facts{Name: "r", Offered: newer} },
		"another cluster":                 func(f *Facts) { f.Cluster = "d" },
		"was removed":                     func(f *Facts) { f.NodeID = "R" },
		"systemd did not":                 func(f *Facts) { f.Cluster, f.ByHand = "", true },
		"also the name":                   func(f *Facts) { f.Name = "b" },
		"also the address":                func(f *Facts) { f.Address = "b:1" },
		"cannot be the name":              func(f *Facts) { f.Name = "a_b" },
		"another node with the name":      func(f *Facts) { f.Cluster, f.NodeID = "", "" },
	} {
		steps, err := stepsToAddMachine(runningNode(change), earlier, c)
		wantSteps(t, steps, err, want)
	}
	steps, err := stepsToAddMachine(&machine{facts: Facts{Name: "a"}}, nil, clusterInfo{})
	wantSteps(t, steps, err, "install, configure, bootstrap, start")
	_, err = stepsToAddMachine(runningNode(func(*Facts) {}), nil, clusterInfo{})
	wantError(t, err, "another cluster")
}

func TestUpgradeSteps(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Facts){
		"install, restart":         func(*Facts) {},
		"restart":                  func(f *Facts) { f.Installed = newer },
		"nothing to do":            func(f *Facts) { f.Offered = older },
		"downgrade":                func(f *Facts) { f.Offered, f.Running = older, newer },
		"stop the node's services": func(f *Facts) { f.StopsServices = true },
		"as the systemd unit":      func(f *Facts) { f.ByHand = true },
		"node by node":             func(f *Facts) { f.OutdatedState = true },
		"not a node":               func(f *Facts) { f.Cluster = "" },
	} {
		steps, err := upgradeSteps(runningNode(change), clusterInfo{id: "c"}, false)
		wantSteps(t, steps, err, want)
	}
	for _, tc := range [][3]string{
		{"0.1.0-dev.1000.ga", "0.1.0-dev.999.gb", ""}, {"v0.1.0", "0.1.0-dev.9.ga", ""}, {"0.1.0-dev", "8500012", ""},
		{"85000fe", "0.1.0", "downgrade"}, {"0.9.0", "0.10.0", "downgrade"},
		{"85000fe", "1ccab31", "not known"}, {"0.1.0", "0.1.0", "not known"}, {"0.1.0-dev.9.ga", "v0.0.0-20260101000000-abc", "not known"},
	} {
		wantError(t, checkNotDowngrade(tc[0], tc[1]), tc[2])
	}
}

func TestRollout(t *testing.T) {
	t.Parallel()
	var v clusterView
	var all []*machine
	for i, role := range []string{roleLeader, roleVoter, roleVoter, "worker"} {
		id := strconv.Itoa(i)
		v.members = append(v.members, api.Member{ID: id, Name: "n" + id, Role: role, Status: statusAlive, Version: newer.Version})
		all = append(all, &machine{facts: Facts{NodeID: id, Offered: newer}})
	}
	if v.nextToUpgrade(all) != all[3] || v.nextToUpgrade(all[:3]) != all[1] {
		t.Error("the order is not worker, voter, leader")
	}
	wantError(t, v.checkRestartKeepsQuorum("1"), "")
	wantError(t, clusterView{members: v.members[:1]}.checkRestartKeepsQuorum("0"), "")
	v.members[2].Status = "away"
	for id, want := range []string{"absent: n2", "absent: n2", "", ""} {
		wantError(t, v.checkRestartKeepsQuorum(strconv.Itoa(id)), want)
	}
	worse := clusterView{v.members, []api.Problem{{Code: string(health.RecoveryKeyUnconfirmed)}, {Code: string(health.InstanceCrashing), Message: "web"}}}
	wantError(t, worse.checkHealthyAfterUpgrade(all[1].facts, v), "new problem: web")
	wantError(t, worse.checkHealthyAfterUpgrade(all[1].facts, worse), "")
	wantError(t, v.checkHealthyAfterUpgrade(all[2].facts, v), "away")
}

func TestJudge(t *testing.T) {
	t.Parallel()
	findings := []doctor.Finding{{Code: doctor.CodePeerUDP, Status: doctor.Failure, Message: "silence"}, {Status: doctor.OK}}
	_, err := classifyDoctorFindings(findings, nil)
	wantError(t, err, "silence (peer_udp)")
	if warnings, err := classifyDoctorFindings(findings, []string{"peer_udp"}); err != nil || len(warnings) != 1 {
		t.Error(warnings, err)
	}
}

func TestOnlyNewNodesCloseTheirPorts(t *testing.T) {
	t.Parallel()
	const open, closed = "configure, join", "configure, close_node_ports, join"
	for _, c := range []struct {
		facts       Facts
		choice      *bool
		steps, note string
	}{
		{Facts{PortsUnset: true}, nil, open, ""},
		{Facts{PortsUnset: true}, new(true), closed, "host-gateway"},
		{Facts{PortsUnset: true}, new(false), "configure, open_node_ports, join", ""},
		{Facts{}, new(false), open, "stays as it is"},
		{Facts{Cluster: "c"}, new(true), open, "stays as it is"},
	} {
		steps, note := withCloseNodePortsStep([]Step{StepConfigure, StepJoin}, c.facts, c.choice)
		if describeSteps(steps) != c.steps || (note == "") != (c.note == "") || !strings.Contains(note, c.note) {
			t.Errorf("%+v: got %v, %q", c, steps, note)
		}
	}
}
