package client

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/timelines"
)

func TestChooseImports(t *testing.T) {
	t.Parallel()
	// Each volume is written as its name and its properties. It is a named volume that Docker has, unless they say otherwise.
	for _, c := range []struct {
		volumes    string
		fromDocker bool
		want       string
	}{
		{"db", false, "chosen [], offered [db]"},
		{"db tried", false, "chosen [], offered [db]"},
		{"db absent", false, "chosen [], offered []"},
		{"db given, files, data directory, theirs external", false, "chosen [db data theirs], offered [files]"},
		{"db, new absent", true, "chosen [db], offered []"},
		{"db kept", true, "chosen [db], offered []"},
		{"db deployed imported, added", true, "chosen [added], offered []"},
		{"data directory deployed, added", true, "chosen [added], offered []"},

		{"db deployed", true, "deployed volume (db)"},
		{"db deployed imported", true, "deployed volume (db)"},
		{"db deployed, added", true, "deployed volume (db)"},
		{"db deployed imported given, added given", false, "deployed volume (db)"},
		{"db deployed absent", true, "no data to import"},
		{"db absent, data directory", true, "Docker has no volume db"},
		{"db absent given", false, "not on this machine"},
		{"theirs absent external", false, "not on this machine"},
	} {
		var found localData
		for text := range strings.SplitSeq(c.volumes, ", ") {
			name, _, _ := strings.Cut(text, " ")
			is := func(property string) bool { return strings.Contains(text, " "+property) }
			v := volumeImport{Docker: name, Dir: "/" + name, External: is("external"), service: name, isGiven: is("given"), wasImported: is("imported")}
			for _, standing := range []timelines.Standing{timelines.VolumeTried, timelines.VolumeKept, timelines.VolumeDeployed} {
				if is(string(standing)) {
					v.standing = standing
				}
			}
			if is("absent") {
				v.Dir = ""
			}
			if is("directory") {
				v.Docker = ""
			}
			found.volumes = append(found.volumes, v)
		}
		names := func(volumes []volumeImport) (all []string) {
			for _, v := range volumes {
				all = append(all, v.service)
			}
			return all
		}
		choice, err := chooseImports(found, c.fromDocker)
		got := fmt.Sprintf("chosen %v, offered %v", names(choice.chosen), names(choice.offered))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s, with --from-docker=%v: %s, want %s", c.volumes, c.fromDocker, got, c.want)
		}
	}
}
