package compose

import (
	"maps"
	"testing"
)

func TestSimilarVolumesKeepTheirNames(t *testing.T) {
	t.Parallel()
	const declared = "volumes: {a-b: , a_b: }\n"
	for _, pair := range [][2]string{{"a-b", "a_b"}, {"a_b", "a-b"}, {"./a/b", "./a.b"}, {"./a.b", "./a/b"}} {
		for _, hasLabels := range []bool{true, false} { // an earlier release has stored none
			first, second := "'"+pair[0]+":/first'", "'"+pair[1]+":/second'"
			p, labels := load(t, web, nil), map[string]string{}
			var last *Deployed
			deployWith := func(mounts string) map[string]string {
				write(t, p, "compose.yaml", web+"    volumes: ["+mounts+"]\n"+declared)
				m := reload(t, p, last).Translate(nil)
				if last = deploy(t, m); hasLabels {
					maps.Copy(labels, m.Source.Labels)
					last.Labels = labels
				}
				names := map[string]string{}
				for _, b := range m.Config.Service("web").Binds() {
					names[b.At] = b.Shared
				}
				return names
			}
			alone, both, again, left := deployWith(first), deployWith(second+","+first), deployWith(first+","+second), deployWith(second)
			if both["/first"] != alone["/first"] || both["/second"] == both["/first"] || !maps.Equal(again, both) || left["/second"] != both["/second"] {
				t.Errorf("%v, labels %v: %v, then %v, %v and %v", pair, hasLabels, alone, both, again, left)
			}
		}
	}
}

func TestSimilarVolumesNeedAKnownOwner(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    volumes: ['a_b:/old']\nvolumes: {a_b: }", nil)
	last := deploy(t, p.Translate(nil))
	write(t, p, "compose.yaml", web+"    volumes: ['a_b:/x', 'a-b:/y']\nvolumes: {a_b: , a-b: }")
	if m := reload(t, p, last).Translate(nil); !m.Diagnostics.HasErrors() || !warns(m, "whose data") {
		t.Error(m.Diagnostics)
	}
}

func TestDockersSocketIsNotMounted(t *testing.T) {
	t.Parallel()
	for _, mount := range []string{
		"'/var/run/docker.sock:/s:ro'", "'//var/run/docker.sock:/s'", "'~/.docker/run/docker.sock:/s'", "'/run/user/1000/podman/podman.sock:/s'", "'./docker.sock:/s'",
		"'/var/run/docker.sock.raw:/s'", "'/run/any.sock:/var/run/docker.sock'", `{type: npipe, source: '\\.\pipe\docker_engine', target: /s}`, "'bound:/s'",
	} {
		m := load(t, web+"    volumes: ["+mount+"]\n  other: {image: x, volumes_from: [web]}\nvolumes: {bound: {driver_opts: {o: bind, device: /run/docker.sock}}}", nil).Translate(nil)
		if has(t, m, "!mount", "!volume"); !warns(m, "is not mounted into web") {
			t.Errorf("%s: %v", mount, m.Diagnostics)
		}
	}
	p := load(t, web+"    volumes: ['/run/other:/var/run/docker.sock']", nil)
	earlier := &Deployed{}
	earlier.Model = "\nservice \"web\" {\n  run {\n    mounts = [\"/run/other:/var/run/docker.sock\"]\n  }\n}\n"
	has(t, reload(t, p, earlier).Translate(nil), "/run/other")
	write(t, p, "compose.yaml", web+"    volumes: ['/run/docker.sock:/var/run/docker.sock']")
	has(t, reload(t, p, earlier).Translate(nil), "!mount")
}
