package volumes

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func layout(declared string, binds ...state.Bind) []state.Bind {
	return Of(state.Launch{Binds: state.BindsOf(binds)}, strings.Fields(declared))
}

func TestOrphans(t *testing.T) {
	t.Parallel()
	own := func(name, at string) state.Bind { return state.Bind{Own: name, At: at} }
	shared := func(name, at string) state.Bind { return state.Bind{Shared: name, At: at} }
	parts := func(pairs string) (all []state.Bind) {
		for pair := range strings.FieldsSeq(pairs) {
			subpath, at, _ := strings.Cut(pair, ":")
			all = append(all, state.Bind{Shared: "v", Subpath: subpath, At: at})
		}
		return all
	}
	for name, c := range map[string]struct {
		old, next   []state.Bind
		files, want string
	}{
		"one directory higher":    {layout("/a/b"), layout("/a"), "db/a-b/x", "/a/b"},
		"no volume any more":      {layout("/a"), nil, "db/a/deep/x", "/a"},
		"only directories":        {layout("/a"), nil, "db/a/deep/", ""},
		"never initialised":       {layout("/a"), nil, "db/a/x db.first-start/a.new", ""},
		"hidden by a new one":     {layout("/a"), layout("/a /a/b"), "db/a/b/x", "/a/b"},
		"a new one hides nothing": {layout("/a"), layout("/a /a/b"), "db/a/x", ""},
		"the way out of hiding":   {layout("/a"), layout("/a /a/b", own("a", "/a")), "db/a/b/x", ""},
		"named later":             {layout("/a/b"), layout("/a", own("v", "/a/b")), "db/a-b/x", ""},
		"named later, and moved":  {layout("", own("v", "/a")), layout("", own("v", "/b")), "db/a/x", "/a"},
		"follows its name":        {layout("", own("v", "/a")), layout("", own("v", "/b")), "db/v/x", ""},
		"renamed":                 {layout("", own("v", "/a")), layout("", own("w", "/a")), "db/v/x", "/a"},
		"mount of the node":       {layout("/a"), Of(state.Launch{Mounts: "/srv:/a"}, []string{"/a"}), "db/a/x", "/a"},
		"becomes shared":          {layout("/a"), layout("/a", shared("v", "/a")), "db/a/x", "/a"},
		"shared, last user":       {layout("", shared("v", "/a")), nil, "v/kept/state/x", "/a"},
		"shared, others stay":     {layout("", shared("used", "/a")), nil, "used/live/x", ""},
		"shared, replaced":        {layout("/a", shared("used", "/a")), layout("/a"), "used/live/x", "/a"},
		"one of two subpaths":     {parts("p:/a q:/b"), parts("r:/a q:/b"), "v/live/p/x v/live/q/x", "/a"},
		"a subpath is dropped":    {parts("p:/a q:/b"), parts("q:/b"), "v/live/p/x", "/a"},
		"subpaths are swapped":    {parts("p:/a q:/b"), parts("q:/a p:/b"), "v/live/p/x", "/a"},
		"path and subpath":        {parts("p:/a"), parts("q:/b"), "v/live/p/x", "/a"},
		"a subpath moves":         {parts("p:/a q:/b"), parts("p:/c q:/b"), "v/live/p/x", ""},
		"widened in place":        {parts("p:/a"), parts(":/a"), "v/live/p/x", "/a"},
		"also seen in the whole":  {parts("p:/a :/b"), parts("q:/a :/b"), "v/live/p/x", "/a"},
		"only seen in the whole":  {parts("p:/a :/b"), parts(":/b"), "v/live/p/x", ""},
		"split, nothing left":     {parts(":/a"), parts("p:/a/p q:/a/q"), "v/live/p/x v/live/q/x", ""},
		"split, something left":   {parts(":/a"), parts("p:/a/p"), "v/live/p/x v/live/x", "/a"},
		"covered by itself":       {parts(":/a"), parts(":/a p:/a/p"), "v/live/p/x", ""},
	} {
		dir := t.TempDir()
		for file := range strings.FieldsSeq(c.files) {
			above, base := filepath.Split(dir + "/" + file)
			err := os.MkdirAll(above, 0o755)
			if err == nil && base != "" {
				err = os.WriteFile(above+base, nil, 0o644)
			}
			testkit.Check(t, err)
		}
		got := ""
		for _, o := range (Change{Old: c.old, New: c.next, Others: []state.Bind{{Shared: "used", At: "/"}}}).Orphans(StateDir(dir + "/db")) {
			got += cmp.Or(o.Cover, o.Volume.At)
		}
		if got != c.want {
			t.Errorf("%s: orphans at %q, want %q", name, got, c.want)
		}
	}
}

func TestOrphansOfSilentNode(t *testing.T) {
	t.Parallel()
	c := Change{Old: layout("/a /b"), New: layout("", state.Bind{Own: "v", At: "/a"})}
	if got := c.Orphans(c.Assumed()); len(got) != 1 || got[0].Volume.At != "/b" {
		t.Errorf("%+v", got)
	}
}

func TestVolumesShareNoDirectory(t *testing.T) {
	t.Parallel()
	if Check(layout("/data", state.Bind{Own: "data", At: "/srv"})) == nil {
		t.Error("two volumes are called data")
	}
	if Check(Of(state.Launch{}, []string{""})) == nil {
		t.Error("a volume has no name")
	}
	got := Locate(layout("", state.Bind{Own: "a", At: "/b"}, state.Bind{Own: "b", At: "/c"}), func(dir string) bool { return dir == "b" })
	if got[0].Own != "a" || got[1].Own != "b" {
		t.Errorf("%+v", got)
	}
}

func TestTmpfsReplacesVolumeOfImage(t *testing.T) {
	t.Parallel()
	got := Of(state.Launch{Container: state.Container{Tmpfs: "/a/\n/b:size=1m"}}, []string{"/a", "/b", "/b/c"})
	if len(got) != 1 || got[0].At != "/b/c" {
		t.Errorf("%+v", got)
	}
}

func TestAnotherSubpathOrphansTheOld(t *testing.T) {
	t.Parallel()
	c := Change{Old: []state.Bind{{Shared: "v", At: "/a", Subpath: "pg"}}, New: []state.Bind{{Shared: "v", At: "/a", Subpath: "postgres"}}}
	if got := c.Orphans(c.Assumed()); len(got) != 1 || got[0].Volume.Subpath != "pg" {
		t.Errorf("%+v", got)
	}
}

func TestOtherMountsHideFiles(t *testing.T) {
	t.Parallel()
	for l, want := range map[state.Launch]int{
		{Mounts: "/srv:/a/b"}:                                               1,
		{Container: state.Container{Tmpfs: "/a/b"}}:                         1,
		{Binds: state.BindsOf([]state.Bind{{At: "/a/b", Package: "conf"}})}: 1,
		{Binds: state.BindsOf([]state.Bind{{At: "/a/b", File: "conf"}})}:    0,
	} {
		c := Change{Old: layout("/a"), New: Of(l, []string{"/a"}), NewCovers: Covers(l)}
		if got := c.Orphans(c.Assumed()); len(got) != want {
			t.Errorf("%+v: %+v", c.NewCovers, got)
		}
	}
}

func TestOthersKeepOnlyWhatTheyMount(t *testing.T) {
	t.Parallel()
	for subpath, want := range map[string]int{"": 0, "p": 0, "p/deep": 1, "q": 1} {
		c := Change{Old: []state.Bind{{Shared: "v", At: "/a", Subpath: "p"}}, Others: []state.Bind{{Shared: "v", At: "/b", Subpath: subpath}}}
		if got := c.Orphans(c.Assumed()); len(got) != want {
			t.Errorf("another service mounts %q: %+v", subpath, got)
		}
	}
}
