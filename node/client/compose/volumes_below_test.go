package compose

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

const belowData = "x-isonomia: {volumes_below: [/DATA/AppData]}\n"

// knownHostPaths has data in every earlier volume, and takes the paths that end in .conf for files.
type knownHostPaths struct{}

func (knownHostPaths) StaysVolume(string, FormerHostPath) bool { return true }

func (knownHostPaths) FilesAmong(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(name string) bool { return path.Ext(name) != ".conf" })
}

func TestVolumesBelowKeepTheirData(t *testing.T) {
	t.Parallel()
	p, labels, names := load(t, web, nil), map[string]string{}, map[string]string{}
	var last *Deployed
	for _, step := range []struct{ mounts, want string }{ // each target shows VOLUME:SUBPATH, where @ is /DATA/AppData
		{"@/a/db:/db, @/a/db/wal:/wal:ro, @/a-db/:/other, @/a/app.conf:/etc/app.conf, /DATA/AppData2:/host",
			"/db=@/a/db: /etc/app.conf=@/a/app.conf:app.conf /other=@/a-db: /wal=@/a/db:wal:ro"},
		{"@/a/db/wal:/wal", "/wal=@/a/db:wal"},
		{"@/a:/all:ro, @/a/db/wal:/wal, @/a/new:/new", "/all/app.conf=@/a/app.conf:app.conf:ro /all/db=@/a/db::ro /all=@/a::ro /new=@/a:new /wal=@/a/db:wal"},
		{"@/a:/all, @/a-db:/all/db, @/a/run.sock:/run.sock", "/all/app.conf=@/a/app.conf:app.conf /all/db=@/a-db: /all=@/a: /run.sock=@/a:run.sock"},
	} {
		write(t, p, "compose.yaml", web+"    volumes: ["+strings.ReplaceAll(step.mounts, "@", "/DATA/AppData")+"]\n"+belowData)
		project := reload(t, p, last)
		project.HostPaths = knownHostPaths{}
		m := project.Translate(nil)
		last = deploy(t, m)
		maps.Copy(labels, m.Source.Labels)
		last.Labels = labels
		var got []string
		for _, b := range m.Config.Service("web").Binds() {
			volume := strings.Replace(labels[b.Shared], "volume /DATA/AppData", "@", 1)
			if names[volume] != "" && names[volume] != b.Shared || !b.NoSeed {
				t.Errorf("%s was %s, and is %+v", volume, names[volume], b)
			}
			names[volume] = b.Shared
			got = append(got, b.At+"="+volume+":"+b.Subpath+map[bool]string{true: ":ro"}[b.ReadOnly])
		}
		if slices.Sort(got); strings.Join(got, " ") != step.want {
			t.Errorf("%s:\ngot  %s\nwant %s", step.mounts, strings.Join(got, " "), step.want)
		}
	}
}

func TestAFormerHostPathLeavesTheBackups(t *testing.T) {
	t.Parallel()
	c := newSite(t)
	c.run(writer)
	c.run(writer + "x-isonomia: {volumes_below: [/srv]}")
	if got := snapshots.BackedUp(c.S, "far"); len(got) != 1 || !strings.Contains(got[0], "/hostdir-data-") {
		t.Errorf("the backups have %q", got)
	}
	if labels := (label.Set{Services: map[string]string{"path-a": "path /a"}}).With(label.Set{Compose: true, Services: map[string]string{"hostdir-a": "volume /a"}}); labels.Find("/a/") != "hostdir-a" {
		t.Errorf("/a means %s", labels.Find("/a/"))
	}
}

func TestWrongVolumesBelow(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"[./data]": "not an absolute path", "['']": "none may be empty", "[{a: b}]": "must be a list", "/": "operating system", "[/run]": "operating system",
		"[/srv/dat]": "has no effect",
	} {
		if got := load(t, writer+"x-isonomia: {volumes_below: "+value+"}", nil).Translate(nil).Diagnostics.Error(); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", value, got, want)
		}
	}
}

func TestRefusalNamesOneCommandAndTheLineThatHelp(t *testing.T) {
	t.Parallel()
	const yaml = "services:\n" +
		"  db: {image: db, volumes: ['/DATA/AppData/shop/db:/db'], x-isonomia: {placement: {nodes: [n2, n3]}}}\n" +
		"  web: {image: web, volumes: ['/DATA/AppData/shop/up:/up', '/DATA/TV Shows:/tv']}\n"
	c := newSite(t)
	for _, n := range []string{"n1", "n2", "n3"} {
		c.announce(n, map[string]string{state.AttrRoot: "no"})
	}
	_, err := c.deploy("default", yaml)
	said := fmt.Sprintf("%#v", err)
	if want := "isonomia node allow n2 --allow-owners /DATA/AppData/shop/db --allow-owners /DATA/AppData/shop/up --allow-owners '/DATA/TV Shows'"; !strings.Contains(said, want) {
		t.Errorf("%s lacks %s", said, want)
	}
	line := regexp.MustCompile(`x-isonomia: \{volumes_below: .*?\}`).FindString(said)
	if line != "x-isonomia: {volumes_below: [/DATA/AppData/shop, '/DATA/TV Shows']}" {
		t.Errorf("the line is %q", line)
	}
	c.run(yaml + line)
}
