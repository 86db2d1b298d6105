package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	withFile     = web + "    volumes: ['./app.conf:/app.conf:ro']\n"
	otherService = "services: {idle: {image: web}}"
)

func (c site) layer() string { return c.Instance("web").LastingLayer() }

// restart restarts web, and returns why the old instance had to stop first.
func (c site) restart() string {
	c.t.Helper()
	old := c.Instance("web")
	p, diags := plan.Restarting(config.ParseKnown, c.S, c.Intent(c.S.Systems.At("default").Intent), plan.Restart{Services: []string{"web"}})
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	in := c.Intent(c.S.Systems.At("default").Intent)
	c.Must(p.Commands(diff.Draft{ID: "restart", Kind: state.KindDeploy, Source: in.Source, Packages: in.Packages, At: modeltest.Epoch})...)
	c.Settle()
	if c.Instance("web").Key == old.Key {
		c.t.Fatal("web was not restarted")
	}
	return state.WhyAlone(c.Instance("web").InstanceSpec, old.InstanceSpec)
}

func TestLayerLastsUntilTheContainerIsReplaced(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(withFile)
	first := c.layer()
	if why := c.restart(); first == "" || c.layer() != first || why == "" {
		t.Errorf("a restart changes the layer %q to %q, and stops first because %q", first, c.layer(), why)
	}
	before := c.Instance("web").Key
	if _, err := c.deployWith("default", withFile, plan.DeployOptions{Restart: []string{"web"}}); err != nil {
		t.Fatal(err)
	}
	if c.Settle(); c.layer() != first || c.Instance("web").Key == before {
		t.Errorf("a deployment that restarts %s leaves %s, and changes the layer %q to %q", before, c.Instance("web").Key, first, c.layer())
	}
	if _, err := c.deployWith("default", withFile, plan.DeployOptions{Recreate: []string{"web"}}); err != nil {
		t.Fatal(err)
	}
	node := c.Instance("web").Node
	if !plan.KeepsUnusedLayer(c.S, node, "default", "web") {
		t.Error("the old layer ends although the deployment may still fail")
	}
	c.Settle()
	recreated := c.layer()
	if p := c.run(withFile); recreated == first || len(p.Added) > 0 || plan.KeepsUnusedLayer(c.S, node, "default", "web") {
		t.Errorf("--force-recreate changes the layer %q to %q, and the next deployment adds %v", first, recreated, p.Added)
	}
	if c.run(withFile + "    user: '5'"); c.layer() == recreated {
		t.Error("a changed container has the old layer")
	}
	if c.run(otherService); plan.KeepsUnusedLayer(c.S, node, "default", "web") {
		t.Error("a removed service keeps its layer")
	}
}

// A node may not have deleted the layer of the earlier container yet.
func TestContainerThatComesBackIsNew(t *testing.T) {
	t.Parallel()
	const twice = web + "    scale: 2\n"
	for name, between := range map[string]string{"removed": otherService, "changed": twice + "    user: '5'", "scaled down": web} {
		c := newSite(t)
		second := func(p diff.Plan) string {
			return p.Added[slices.IndexFunc(p.Added, func(r state.InstanceSpec) bool { return r.Index == 1 })].LastingLayer()
		}
		first := second(c.run(twice))
		if c.run(between); second(c.run(twice)) == first {
			t.Errorf("a container that was %s gets its layer again", name)
		}
	}
}

func TestOtherRoleKeepsTheContainer(t *testing.T) {
	t.Parallel()
	const waiter = "  app: {image: app, depends_on: {web: {condition: service_completed_successfully}}}"
	for name, c := range map[string]struct {
		keys, change string
		volumes      []string // of the image
	}{
		"awaited":                    {change: waiter},
		"awaited with a policy":      {keys: "    restart: on-failure\n", change: waiter},
		"giving the exit code":       {change: "    restart: always"},
		"awaited with volumes":       {keys: "    volumes: [/cache]\n", volumes: []string{"/data"}, change: waiter},
		"scaled with a volume":       {keys: "    volumes: [/cache]\n", change: "    scale: 2"},
		"scaled with image's volume": {volumes: []string{"/data"}, change: "    scale: 2"},
	} {
		s := newSite(t)
		layerAfter := func(yaml string) string {
			m := load(t, yaml, nil).Translate(map[string]image.Config{"web": {Volumes: c.volumes}})
			if _, err := s.commit("default", m, plan.DeployOptions{StartStopped: true}); err != nil {
				t.Fatal(err)
			}
			s.Settle()
			all := s.S.ServiceInstances("default", "web")
			return all[slices.IndexFunc(all, func(r state.Instance) bool { return r.Index == 0 && !r.Obsolete })].LastingLayer()
		}
		first := layerAfter(web + c.keys)
		if !strings.Contains(c.change, "scale") {
			s.finish("web")
		}
		if layerAfter(web+c.keys+c.change) != first {
			t.Errorf("%s: the container is replaced", name)
		}
		if c.change == waiter && c.volumes == nil && layerAfter(web+c.keys) != first {
			t.Errorf("%s: the container is replaced when it is no job any more", name)
		}
	}
}

func TestScalingKeepsTheFirstContainer(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web)
	first := c.layer()
	for _, r := range c.run(web + "    scale: 3").Added {
		if isFirst := r.Index == 0; isFirst != (r.LastingLayer() == first) || !isFirst && r.Update.Steady > 0 {
			t.Errorf("replica %d has the layer %q after %q, and is observed for %v", r.Index, r.LastingLayer(), first, r.Update.Steady)
		}
	}
	if p := c.run(web + "    scale: 4\n    user: '5'"); len(p.Added) != 4 || slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool { return r.Update.Steady == 0 }) {
		t.Errorf("a new version is not observed in each of four replicas: %v", p.Added)
	}
}

func TestStartFirstIsObeyedWithVolumes(t *testing.T) {
	t.Parallel()
	for order, want := range map[string]string{"start-first": "", "stop-first": "it has a state"} {
		c, yaml := newSite(t), web+"    volumes: [/anonymous, 'data:/data']\n    deploy: {update_config: {order: "+order+"}}\n    user: 'V'\nvolumes: {data: }"
		c.run(strings.Replace(yaml, "V", "1", 1))
		old := c.Instance("web")
		c.run(strings.Replace(yaml, "V", "2", 1))
		if why := state.WhyAlone(c.Instance("web").InstanceSpec, old.InstanceSpec); why != want {
			t.Errorf("%s: the old container stops first because %q, want %q", order, why, want)
		}
	}
}

func TestRollbackLeavesUnchangedContainers(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web + "  worker: {image: web}")
	target, first := c.S.Systems.At("default").Intent, c.Instance("web")
	stop, _ := plan.Halting(config.ParseKnown, c.S, c.Intent(target), []string{"worker"}, true)
	c.Must(stop.Commands(diff.Draft{ID: "stop", Kind: state.KindStop, Intent: target, By: "ann", At: modeltest.Epoch})...)
	c.Settle()
	c.run(otherService)
	c.run(web)
	c.restart()
	if c.Instance("web").Spec.UID == first.Spec.UID {
		t.Fatal("web has its first user id again, so this test shows nothing")
	}
	back, diags := plan.ComposeRollback(c.S, "default", target, nil)
	if p := diff.Diff(c.S, "default", back); diags.HasErrors() || len(p.Added) != 1 || p.Added[0].Service != "worker" || p.Added[0].Halted == "" {
		t.Errorf("the rollback should add only worker, and stopped, but adds %v: %v", p.Added, diags)
	}
}

func TestLayerOutlastsTheAbsenceOfItsNode(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(withFile + pinned("n2"))
	before := c.layer()
	c.Fenced("n2")
	c.Decide()
	c.Up("n2")
	if !plan.KeepsUnusedLayer(c.S, "id-n2", "default", "web") && len(c.S.ServiceInstances("default", "web")) == 0 {
		t.Error("the layer of a waiting service ends")
	}
	if c.comesTo("web@n2"); c.layer() != before {
		t.Errorf("the layer %q became %q", before, c.layer())
	}
}

// runWithUnnamedLayers deploys a Compose file as the releases before cb9a0d2 did.
func (c site) runWithUnnamedLayers(yaml string) {
	c.t.Helper()
	tree := load(c.t, yaml, files{"app.conf": "green"}).Translate(nil).tree
	text, _ := tree.without(func(e *element) bool { return e.name == "create_paths" }).format()
	source := state.Source{Files: map[string][]byte{ModelFile: text}}
	parsed, _ := config.ParseKnown(source)
	in := plan.Compose{State: c.S, System: "default", Model: parsed, Packages: packagesOf(parsed)}
	named, _ := in.Run()
	for _, r := range named.Instances {
		r.Spec.Launch.Container.Layer = ""
		in.Prefer = append(in.Prefer, r)
	}
	manifest, diags := in.Run() // each instance takes over the layer of the preferred one
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	c.Must(diff.Diff(c.S, "default", manifest).Commands(diff.Draft{ID: "earlier", Kind: state.KindDeploy, Source: source, Packages: in.Packages, At: modeltest.Epoch})...)
	c.Settle()
}

func TestContainerOfAnEarlierReleaseStaysAsItIs(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	yaml := strings.Replace(withFile, "']", "', '/srv/data:/data']", 1) + "    x-isonomia: {shared_paths: /srv}\n"
	c.runWithUnnamedLayers(yaml)
	isAsBefore := func(after string) {
		t.Helper()
		if r := c.Instance("web"); r.Spec.Launch.Container.Layer != "" || len(r.NewPaths) > 0 {
			t.Fatalf("after %s: %+v", after, r)
		}
	}
	if p := c.run(yaml); len(p.Added) > 0 {
		t.Fatalf("the unchanged file adds %v", p.Added)
	}
	c.restart()
	isAsBefore("a restart")
	c.Fenced(c.nodeOf("web"))
	c.Decide()
	c.Settle()
	isAsBefore("a failover")
	c.run(otherService)
	c.run(yaml)
	isAsBefore("down and up")
	p := c.run(yaml + "    user: '5'")
	if c.layer() == "" || !strings.Contains(strings.Join(p.Warnings, " "), "/.dockerenv") {
		t.Errorf("a changed service is %+v, with the warnings %q", c.Instance("web").Spec.Launch, p.Warnings)
	}
}

func TestWhichPathsMayBeCreated(t *testing.T) {
	t.Parallel()
	for mounts, want := range map[string][]string{
		"['/srv/a/b:/b', '/srv/a:/a:ro', '/run/dbus:/d']":                                          {"/srv/a", "/srv/a/b"},
		"[{type: bind, source: /srv/a, target: /a}]":                                               {"/srv/a"},
		"[{type: bind, source: /srv/a, target: /a, bind: {create_host_path: false}}]":              nil,
		"['data:/data']\nvolumes: {data: {driver_opts: {type: none, o: bind, device: /srv/data}}}": nil,
	} {
		c := newSite(t)
		if c.run(web + "    volumes: " + mounts); !slices.Equal(c.Instance("web").NewPaths, want) {
			t.Errorf("%s may create %q", mounts, c.Instance("web").NewPaths)
		}
	}
	c := newSite(t)
	c.run(writer + pinned("n1"))
	if c.run(writer + pinned("n2")); len(c.Instance("web").NewPaths) > 0 {
		t.Error("a service may start with an empty directory on another node")
	}
}

func TestMoveLeavesTheLayerUntilTheNextChange(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web)
	old := c.Instance("web").InstanceSpec
	from := c.S.NodeName(old.Node)
	isKept := func() bool { return plan.IsLayerLeftByMove(c.S, "default", "web", diff.LayerDirName(old)) }
	c.Drain(from, true)
	p, _ := plan.MemoryUse(nil).Repair(config.ParseKnown, c.S, c.Intent(c.S.Systems.At("default").Intent), nil)
	if len(p.Notes) > 0 {
		t.Errorf("the plan of the drain notes %q", p.Notes)
	}
	c.Decide()
	if x := plan.Arrivals(c.S, c.Instance("web").InstanceSpec); len(x) == 0 || !x[0].IsLayer || !x[0].HasSource(c.S) || x[0].From.Layer != old.LastingLayer() {
		t.Errorf("the container gets %+v", x)
	}
	c.Settle()
	c.restart()
	if c.run(web + "  other: {image: web}"); c.nodeOf("web") == from || !isKept() {
		t.Errorf("web runs on %s, and %s keeps its layer: %v", c.nodeOf("web"), from, isKept())
	}
	if p := c.run(web + "    user: '5'\n" + pinned(map[bool]string{true: "n2", false: "n3"}[c.nodeOf("web") == "n3"])); isKept() || len(p.Notes) > 0 {
		t.Errorf("a changed container keeps the old layer: %v; the plan notes %q", isKept(), p.Notes)
	}
}

func TestAnonymousVolumesOfSeveralNodesStayBehind(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web + onAllNodes)
	left := func() int { return len(snapshots.LeftUnmanagedVolumes(c.S, "id-n1", "default")) }
	if left() != 0 {
		t.Error("the volumes of a running container count as left")
	}
	p := c.run(web + "    deploy: {mode: global, placement: {constraints: [node.hostname != n1]}}")
	if !strings.Contains(strings.Join(p.Notes, "\n"), "anonymous volumes of web do not move, and are in no snapshot: they stay on n1, in /data/n1/state/default/web") || left() != 1 {
		t.Errorf("%d services have left volumes, and the plan notes %q", left(), p.Notes)
	}
}

func TestSnapshotsRestartNoContainer(t *testing.T) {
	t.Parallel()
	for _, backups := range []string{"{}", "{every: 1h}", "{every: 1h, freeze: false}", "{second_copy: false}"} {
		c := newSite(t)
		c.run(web + "    volumes: [/data]\n    x-isonomia: {backups: " + backups + "}")
		if !snapshots.MustNotRestart(c.S, c.Instance("web").InstanceSpec) {
			t.Errorf("with %s, a snapshot restarts the container", backups)
		}
	}
}
