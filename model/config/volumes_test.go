package config

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestMistakesInVolumesAndMounts(t *testing.T) {
	t.Parallel()
	const frame = `service "p" {;type = "package";package = "./p";};service "v" { type = "volume" };service "x" {;type = "image";image = "x";`
	for blocks, want := range map[string]string{
		`volume "a" {}`:                                           "has no path",
		`volume "../a" { path = "/a" }`:                           "cannot be the name",
		`volume "a" { path = "a" }`:                               "nothing can be mounted",
		`volume "a" {;path = "/a";from = "p";}`:                   `there is no volume "p"`,
		`volume "a" {;path = "/a";subpath = "b";}`:                "only a shared volume",
		`volume "a" {;path = "/a";from = "v";subpath = "..";}`:    "not a path inside",
		`volume "a" { path = "/a/" };mount "/a" { content = "" }`: "two volumes or mounts at /a",
		`mount "/a" {}`:                                           "needs either source or content",
		`mount "/a" { source = "/etc" }`:                          "must be in a package",
		`mount "/a" { source = "${package.p}/../q" }`:             "not a path inside",
		`mount "/a" { source = package.q }`:                       `there is no package "q"`,
		`mount "/a" {;content = "";mode = "4755";}`:               "cannot be a mode",
	} {
		text := strings.ReplaceAll(frame+blocks+";};", ";", "\n")
		if _, diags := Parse(state.Source{Files: map[string][]byte{"services.hcl": []byte(text)}}, testKnown()); len(diags) != 1 || !strings.Contains(diags[0].Summary, want) {
			t.Errorf("%s: %v; want %q", blocks, diags, want)
		}
	}
}
