package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const dataPath = "path-srv-data"

func mounting(paths ...string) string {
	var mounts []string
	for i, path := range paths {
		from, mode, _ := strings.Cut(path, ":")
		mounts = append(mounts, strings.TrimSuffix(fmt.Sprintf("%s:/m%d:%s", from, i, mode), ":"))
	}
	return web + "    volumes: ['" + strings.Join(mounts, "', '") + "']\n"
}

func TestWhichHostPathsGetVolumes(t *testing.T) {
	t.Parallel()
	for yaml, want := range map[string]string{
		mounting("/srv/a/b", "/srv/a", "/srv/a-b", "/srv/a/"):                                                     "/srv/a /srv/a-b",
		mounting("/srv:ro", "/srv/a", "/media:ro"):                                                                "/srv/a",
		mounting("/", "/etc", "/var/run/x", "/srv/app.sock", "/lib/modules", "/etc/hosts", "/etc/letsencrypt"):    "/etc/letsencrypt",
		mounting("/DATA/a", "/data/a", "/data-a"):                                                                 "/DATA/a /data-a /data/a",
		mounting("/srv", "/srv/db") + "x-isonomia: {host_paths: {/srv/: skip}}":                                   "/srv(skipped) /srv/db",
		mounting("/srv/a", "/srv/b") + "x-isonomia: {host_paths: {/srv/a: backup}}":                               "/srv/a(any size) /srv/b",
		mounting("/srv/a", "/srv/b") + "x-isonomia: {backups: {managed: false}, host_paths: {/srv/a: backup}}":    "/srv/a(any size) /srv/b(skipped)",
		mounting("/srv", "/srv/db") + "x-isonomia: {host_paths: {/srv/db: skip}}":                                 "saved as a whole",
		mounting("/srv/a") + "x-isonomia: {host_paths: {/srv: skip}}":                                             "no service mounts the host path /srv",
		mounting("/srv/a") + "x-isonomia: {host_paths: {/srv/a: never}}":                                          "not a choice",
		web + "    volumes: ['db:/data']\nvolumes: {db: {driver_opts: {type: none, o: bind, device: /srv/data}}}": "/srv/data",
	} {
		m := load(t, yaml, nil).Translate(nil)
		if m.Diagnostics.HasErrors() {
			if !strings.Contains(m.Diagnostics.Error(), want) {
				t.Errorf("%s\n%v", yaml, m.Diagnostics)
			}
			continue
		}
		var got []string
		for _, s := range m.Config.Services {
			switch {
			case s.HostPath == "":
			case !s.State.Managed:
				got = append(got, s.HostPath+"(skipped)")
			case s.State.AnySize:
				got = append(got, s.HostPath+"(any size)")
			default:
				got = append(got, s.HostPath)
			}
		}
		if slices.Sort(got); strings.Join(got, " ") != want {
			t.Errorf("%s\nhas the host paths %q, want %q", yaml, got, want)
		}
	}
}

// runWithoutHostPathVolumes deploys a project as release cb9a0d2 translated it.
func (c site) runWithoutHostPathVolumes(yaml string) {
	c.t.Helper()
	m := load(c.t, yaml, nil).Translate(nil)
	m.Source.Files[ModelFile], _ = m.tree.without(func(e *element) bool { return hostPathOfBlock(e) != "" }).format()
	m.Config, _ = config.ParseKnown(m.Source)
	_, err := c.commit("default", m, plan.DeployOptions{})
	testkit.Check(c.t, err)
	c.Settle()
}

func (c site) isPausedFor(service, volume string) bool {
	return slices.Contains(c.S.UsersOf(c.Instance(volume).InstanceSpec), c.Instance(service).Key)
}

func TestHostPathsComeAndGoWithoutARestart(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.runWithoutHostPathVolumes(writer)
	key := c.Instance("web").Key
	c.Fenced(map[bool]string{true: "n2", false: "n1"}[c.nodeOf("web") == "n1"])
	if c.Decide(); c.S.Policy("default", dataPath).Managed || len(snapshots.UnsavedHostPaths(c.S, "default")) != 1 {
		t.Fatalf("the path was adopted without a plan: %s", c.Where())
	}
	if gaps := fmt.Sprint(snapshots.BackupGaps(c.S, "far", time.Time{})); !strings.Contains(gaps, "/srv/data is not backed up") {
		t.Errorf("a backup without the path succeeds: %s", gaps)
	}
	const outer = "  all: {image: web, volumes: ['/srv:/srv']}\n"
	for _, step := range []struct {
		yaml, volume string
		isBackedUp   bool
	}{
		{writer, dataPath, true},
		{writer + "x-isonomia: {host_paths: {/srv/data: skip}}", "", false},
		{writer, dataPath, true},
		{writer + outer, "path-srv", false},
	} {
		c.run(step.yaml)
		if c.Instance("web").Key != key || step.volume != "" && !c.isPausedFor("web", step.volume) || len(snapshots.UnsavedHostPaths(c.S, "default")) > 0 {
			t.Errorf("%s\nweb has restarted, or is not saved with %q: %+v", step.yaml, step.volume, c.Instance("web"))
		}
		if got := slices.Contains(snapshots.BackedUp(c.S, "far"), "default/"+dataPath+"/volume"); got != step.isBackedUp {
			t.Errorf("%s\n/srv/data is backed up by itself: %t", step.yaml, got)
		}
	}
	back, diags := plan.ComposeRollback(c.S, "default", 1, nil)
	if p := diff.Diff(c.S, "default", back); diags.HasErrors() || len(p.Added) > 0 || len(back.Instances) != 1 || len(back.Instances[0].DependsOn) > 0 {
		t.Errorf("the rollback to the first deployment is %+v: %v", back.Instances, diags)
	}
}

func TestEveryHostPathIsSavedOrNamed(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		mount, choices string
		isSaved        bool
	}{
		{"/run/media/owner/photos:/data", "", true},
		{"/var/lib/docker/volumes/photos/_data:/data", "", true},
		{"/run/disk:/data", "", false},
		{"/srv/data.socket:/data", "", false},
		{"/run/disk:/data", "/run/disk: backup", true},
		{"/var/log:/data", "/var/log: backup", true},
		{"/srv/data:/data:ro", "/srv/data: backup", true},
	} {
		c := newSite(t)
		c.run(web + fmt.Sprintf("    volumes: ['%s']\nx-isonomia: {host_paths: {%s}}", tc.mount, tc.choices))
		path, _, _ := strings.Cut(tc.mount, ":")
		isSaved := slices.Contains(snapshots.BackedUp(c.S, "far"), "default/"+hostPathVolumeName(path)+"/volume")
		isNamed := slices.ContainsFunc(snapshots.UnsavedHostPaths(c.S, "default"), func(u snapshots.UnsavedHostPath) bool { return u.Path == path })
		if isSaved != tc.isSaved || isNamed == isSaved || isSaved && c.nodeOf(hostPathVolumeName(path)) != c.nodeOf("web") {
			t.Errorf("%+v: saved %t, named %t: %s", tc, isSaved, isNamed, c.Where())
		}
	}
}

func TestAHostPathIsSavedWithTheVolumesOfItsWriter(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(web + "    volumes: ['/srv/data/db:/data', 'files:/files']\n  tool: {image: web, volumes: ['/srv/data:/data']}\nvolumes: {files: }")
	if group := snapshots.SnapshotGroup(c.S, c.Instance("volume-files")); len(group) != 2 || !c.isPausedFor("tool", dataPath) {
		t.Errorf("the group is %+v", group)
	}
}

func TestAHostPathFollowsItsContainersWithoutATransfer(t *testing.T) {
	t.Parallel()
	isWithWeb := func(c site) {
		t.Helper()
		volume := c.Instance(dataPath)
		if held := c.S.Custody.At(volume.CustodyKey()); held.Node != c.Instance("web").Node || volume.Node != held.Node || len(c.SnapshotsOf(dataPath)) > 0 {
			t.Errorf("%s, with the custody %+v and the snapshots %v", c.Where(), held, c.SnapshotsOf(dataPath))
		}
	}
	c := newSite(t)
	c.run(writer + pinned("n1"))
	c.run(writer + pinned("n2"))
	isWithWeb(c)

	c = newSite(t)
	c.run(writer + "x-isonomia: {shared_paths: /srv}")
	home := c.nodeOf("web")
	c.Fenced(home)
	c.Decide()
	if c.Settle(); c.nodeOf("web") == home || c.Instance("web").Phase != state.Active {
		t.Errorf("no failover: %s", c.Where())
	}
	isWithWeb(c)
}

func TestBackupsFailForAHostPathOnTwoNodes(t *testing.T) {
	t.Parallel()
	const twice = writer + "    x-isonomia: {placement: {instances: 2}}\n"
	for yaml, fails := range map[string]bool{
		twice: true,
		twice + "x-isonomia: {shared_paths: /srv}":            false,
		twice + "x-isonomia: {host_paths: {/srv/data: skip}}": false,
	} {
		c := newSite(t)
		p := c.run(yaml)
		gaps := fmt.Sprint(snapshots.BackupGaps(c.S, "far", modeltest.Epoch))
		if strings.Contains(gaps, "saved only on") != fails || strings.Contains(fmt.Sprint(p.Warnings), "backups will fail") != fails {
			t.Errorf("%s\nhas the gaps %s and the warnings %q", yaml, gaps, p.Warnings)
		}
	}
}

func TestALargeHostPathNeedsAChoice(t *testing.T) {
	t.Parallel()
	for choice, needed := range map[string]bool{"": true, "x-isonomia: {host_paths: {/srv/data: backup}}": false, "x-isonomia: {backups: {offsite: false}}": false} {
		c := newSite(t)
		c.run(writer + choice)
		component := c.Instance(dataPath).CustodyKey()
		for range 2 {
			if err := snapshots.CheckSize(c.S, component, 101e9); (err != nil) != needed || snapshots.CheckSize(c.S, component, 100e9) != nil {
				t.Errorf("%q: %v", choice, err)
			}
			c.run("services: {idle: {image: web}}") // the choice also holds for undeployed data
		}
	}
}
