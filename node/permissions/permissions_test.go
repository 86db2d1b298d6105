package permissions

import (
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

func onPath(dir string) rights.Permission {
	return rights.Permission{Kind: rights.KindPath, Value: dir}
}

func TestConcurrentChangesAllApply(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	source := Open(dir, rights.Allowed{Privileged: true}, slog.New(slog.DiscardHandler))
	var commands sync.WaitGroup
	for i := range 8 {
		commands.Go(func() {
			if _, _, err := Change(t.Context(), dir, []rights.Permission{onPath(fmt.Sprint(dir, "/new/", i))}, false); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
	if got := source.Now(); len(got.Paths) != 8 || !got.Privileged {
		t.Errorf("the node allows %+v", got)
	}
	testkit.Check(t, os.WriteFile(fileIn(dir), []byte(`[{"kind":"root"},{"kind":"path","value":"relative"}]`), 0o600))
	if _, _, err := Change(t.Context(), dir, nil, false); err == nil || source.Now().Root || !source.Now().Privileged {
		t.Errorf("with a damaged file, the node allows %+v, and a change returns %v", source.Now(), err)
	}
}

func TestOnlyUnusedDirectoriesAreCreated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.Check(t, (&hostpath.Creator{Record: hostpath.RecordIn(dir)}).NoteMounted(dir+"/disk/app"))
	for path, want := range map[string]bool{dir + "/new/app": true, dir + "/disk": false, "/etc/absent.conf": false} {
		notes := createDirectories(dir, []rights.Permission{onPath(path)})
		if _, err := os.Stat(path); (err == nil) != want || len(notes) != 1 {
			t.Errorf("%s: %v, %q", path, err, notes)
		}
	}
}

func TestTakeBackSaysWhatStaysAllowed(t *testing.T) {
	t.Parallel()
	granted := []rights.Permission{onPath("/srv"), onPath("/srv/a"), onPath("/data")}
	configured := rights.Allowed{Owners: []string{"/media"}}
	for _, c := range []struct {
		path, note, refusal string
	}{
		{path: "/data"}, {path: "/absent"}, {path: "/srv"},
		{path: "/srv/a", note: "Remove --allow-path /srv too"},
		{path: "/srv/b", refusal: "because the node has --allow-path /srv"},
		{path: "/media", refusal: "--allow-owners /media in its agent's flags"},
	} {
		left, notes, err := takeBack(granted, []rights.Permission{onPath(c.path)}, List(configured.With(granted...), configured))
		if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) ||
			(notes != nil) != (c.note != "") || !strings.Contains(fmt.Sprint(notes), c.note) || slices.Contains(left, onPath(c.path)) {
			t.Errorf("%s: %v, %q, %v", c.path, left, notes, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`[{"kind":"path","value":"/srv"},{"kind":"later"}]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		granted, _ := parse(text)
		allowed, attributes := rights.Allowed{}.With(granted...), map[string]string{}
		if allowed.Announce(attributes); !slices.Equal(rights.Announced(attributes).Permissions(), allowed.Permissions()) {
			t.Errorf("%q is announced as %q", text, attributes)
		}
	})
}
