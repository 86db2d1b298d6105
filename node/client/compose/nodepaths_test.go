package compose

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const writer = web + "    volumes: ['/srv/data:/data']\n"

func pinned(node string) string { return "    x-isonomia: {placement: {nodes: " + node + "}}\n" }

func (c site) run(yaml string) diff.Plan {
	c.t.Helper()
	p, err := c.deploy("default", yaml)
	testkit.Check(c.t, err)
	c.Settle()
	return p
}

func (c site) comesTo(want string) {
	c.t.Helper()
	if c.Decide(); c.Where() != want {
		c.t.Fatalf("the instances are %q, want %q", c.Where(), want)
	}
}

func (c site) nodeOf(service string) string { return c.S.NodeName(c.Instance(service).Node) }

func TestWhichPathsHold(t *testing.T) {
	t.Parallel()
	for yaml, holds := range map[string]bool{
		writer: true,
		writer + "    x-isonomia: {placement: {instances: 2}}":                                                        true,
		web + "    volumes: ['data:/data']\nvolumes: {data: {driver_opts: {type: none, o: bind, device: /srv/data}}}": true,
		writer + "x-isonomia: {shared_paths: /srv}":                                                                   false,
		web + "    volumes: ['/srv/data:/data:ro', '/run/dbus:/run/dbus', '/etc/localtime:/etc/localtime']":           false,
	} {
		c := newSite(t)
		c.run(yaml)
		before := c.Where()
		c.Fenced(c.nodeOf("web"))
		if c.Decide(); holds != (c.Where() == before) {
			t.Errorf("%s\nwas %s, and is %s", yaml, before, c.Where())
		}
	}
}

func TestPathsKeepTheirUsersTogether(t *testing.T) {
	t.Parallel()
	const reader = "  files: {image: web, volumes: ['/srv/data/public:/www:ro']}\n"
	c := newSite(t)
	if c.run(writer + reader); c.nodeOf("web") != c.nodeOf("files") {
		t.Fatal(c.Where())
	}
	home, both := c.nodeOf("web"), c.Where()
	c.Drain(home, true)
	c.comesTo("")
	c.Drain(home, false)
	c.comesTo(both)

	other := map[bool]string{true: "n2", false: "n1"}[home == "n1"]
	if p := c.run(writer + pinned(other) + reader); len(p.Paths) != 1 || fmt.Sprint(p.Paths[0].Former) != "[id-"+home+"]" {
		t.Errorf("the move is not checked: %+v", p.Paths)
	}
	c.run(writer + reader)
	c.comesTo("files@" + home + " path-srv-data@" + other + " web@" + other) // deployed apart
	c.run("services: {idle: {image: web}}")
	if c.run(strings.Replace(writer, "web:", "renamed:", 1)); c.nodeOf("renamed") != other {
		t.Error(c.Where())
	}
	if _, diags := plan.Scaling(config.ParseKnown, c.S, c.Intent(c.S.Systems.At("default").Intent), "renamed", 2); diags.HasErrors() {
		t.Error(diags)
	}
}

func TestNoTakeOverWithoutThePath(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web + "    volumes: ['/srv/data:/data', 'db:/db']\nvolumes: {db: }\nx-isonomia: {copies: 2, backups: {every: 1h}}")
	voters := plan.VotersIn(c.S, []string{"id-n1", "id-n2", "id-n3"})
	cost := plan.StakesOf(config.ParseKnown, c.S, "default", voters, modeltest.Epoch).CostOfAny()
	if !cost.Down[0].Stranded || !slices.ContainsFunc(cost.Lost, func(f plan.Fate) bool { return f.Service == "path-srv-data" }) {
		t.Errorf("a dead node costs %+v", cost)
	}
	c.Fenced(c.nodeOf("web"))
	if _, _, why := plan.TakeOverOf(c.S, c.Instance("volume-db").CustodyKey(), modeltest.Epoch); !strings.Contains(why, "/srv/data") {
		t.Error(why)
	}
}

func TestDeployedServicesKeepTheirUserIDs(t *testing.T) {
	t.Parallel()
	c, yaml := newSite(t), writer+pinned("n1")
	c.announce("n1", map[string]string{state.AttrRoot: "no", state.AttrAllows: "/srv"})
	c.run(yaml)
	if _, err := c.deploy("default", yaml+"x-isonomia: {path_owners: node}"); !strings.Contains(fmt.Sprintf("%#v", err), "--allow-owners") {
		t.Fatalf("%#v", err)
	}
	c.announce("n1", map[string]string{state.AttrAllows: "owners:/srv"})
	for _, step := range [][2]string{
		{yaml + "    user: '5'", ""},
		{"services: {idle: {image: web}}", ""},
		{strings.Replace(yaml, "']", "', '/srv/new:/new']", 1), "/srv/new"},
		{yaml + "x-isonomia: {path_owners: node}", "/srv/data"},
		{yaml, "/srv/data"},
	} {
		c.run(step[0])
		if again, got := c.Decide(), c.Instance("web").Spec.Launch.Container.NodeOwners; got != step[1] || len(again) > 0 {
			t.Errorf("%s\nhas the node's ids in %q, and then comes %v", step[0], got, again)
		}
	}
}

func TestWriterOfAPathKeepsItsUserIDWhileItIsAway(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(writer)
	owner := c.Instance("web").Spec.UID
	c.run("services: {idle: {image: web}}")
	if c.run(writer); c.Instance("web").Spec.UID != owner {
		t.Errorf("its files belong to %d, and it returns as %d", owner, c.Instance("web").Spec.UID)
	}
}

func TestPlansCheckPaths(t *testing.T) {
	t.Parallel()
	private, full := diff.PathFacts{UID: 999, GID: 999, Mode: fs.ModeDir | 0o750}, diff.PathFacts{HasData: true}
	for _, test := range []struct {
		owners, user    string
		here, elsewhere diff.PathFacts
		want            string
	}{
		{owners: "node", here: private},
		{owners: "node", user: "999", here: private},
		{owners: "node", user: "5:999", here: private, want: "cannot write"},
		{owners: "service", here: private, want: "--allow-owners"},
		{owners: "service", here: diff.PathFacts{Mode: 0o666}},
		{owners: "node", here: diff.PathFacts{Unmapped: true}, want: "cannot map"},
		{owners: "node", here: diff.PathFacts{Missing: true}, want: "Fatal:true"},
		{owners: "node", here: diff.PathFacts{Missing: true, WhyNotCreatable: "it was used"}, want: "not created because it was used"},
		{owners: "node", here: diff.PathFacts{Missing: true, Creatable: true}, want: "mount its disk first. Fatal:false"},
		{owners: "node", here: diff.PathFacts{Missing: true, Creatable: true}, elsewhere: full, want: "Fatal:false Abandons:true"},
		{owners: "node", here: private, elsewhere: full, want: "Abandons:true"},
		{owners: "node", here: full, elsewhere: full},
	} {
		c := newSite(t)
		p := c.run(writer + "x-isonomia: {path_owners: " + test.owners + "}")
		use := p.Paths[0]
		got := p.JudgePath(c.S, use, map[string]diff.PathFacts{use.Instance.Node: test.here, use.Choices[0]: test.elsewhere}, test.user)
		if (got.Text == "") != (test.want == "") || !strings.Contains(fmt.Sprintf("%+v", got), test.want) {
			t.Errorf("%+v: %+v", test, got)
		}
	}
}

func TestPlanSaysThatANewDirectoryHasOneWriter(t *testing.T) {
	t.Parallel()
	const other = "  other: {image: web, volumes: ['/srv/data:/data']}\n"
	for more, warns := range map[string]bool{
		other + "x-isonomia: {path_owners: service}": true,
		other + "x-isonomia: {path_owners: node}":    false,
		"x-isonomia: {path_owners: service}":         false,
	} {
		c := newSite(t)
		p := c.run(writer + more)
		use := p.Paths[0]
		got := p.JudgePath(c.S, use, map[string]diff.PathFacts{use.Instance.Node: {Missing: true, Creatable: true}}, "")
		if got.Fatal || strings.Contains(got.Hint, "--allow-owners /srv/data") != warns {
			t.Errorf("%s: %+v", more, got)
		}
	}
}
