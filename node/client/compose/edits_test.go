package compose

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// checkout is a project with a writable directory, and its last deployment.
type checkout struct {
	t     *testing.T
	p     *Project
	last  *Deployed
	model *Model
	hints []string
}

func newCheckout(t *testing.T) *checkout {
	p := load(t, web+"    volumes: ['./conf:/etc/app', 'cache:/etc/app/cache']\n  reader: {image: x, volumes: ['./conf/sub:/sub:ro']}\nvolumes: {cache: }",
		files{"conf/a.yml": "1", "conf/sub/b.yml": "1", "conf/cache/c": "1", "conf/.env": "A=1", "conf/local.db": "1"})
	return &checkout{t: t, p: p}
}

func (c *checkout) track() {
	if _, err := exec.LookPath("git"); err != nil {
		testkit.Missing(c.t, "git")
	}
	for _, args := range [][]string{{"init"}, {"add", "--force", "conf/a.yml", "conf/sub", "conf/cache", "conf/.env"}} {
		if out, err := exec.CommandContext(c.t.Context(), "git", append([]string{"-C", c.p.Dir}, args...)...).CombinedOutput(); err != nil {
			c.t.Fatal(err, string(out))
		}
	}
}

// offers checks which edits a deployment would list, each with the services that see it.
func (c *checkout) offers(want string, undone *api.Project) (edits []Edit) {
	c.t.Helper()
	c.model = reload(c.t, c.p, c.last).Translate(nil)
	edits, c.hints = c.model.FindEdits(c.t.Context(), func(string) bool { return c.last != nil }, undone)
	var got []string
	for _, e := range edits {
		got = append(got, e.Shown+">"+strings.Join(e.Users, ","))
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("the edits are %q, want %q", got, want)
	}
	return edits
}

func (c *checkout) deploy() { c.last = deploy(c.t, c.model) }

func TestEditsAreOfferedUntilTheyAreCopied(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	c.track()
	c.offers("", nil)
	c.deploy()
	first := c.last
	for _, name := range []string{"a.yml", "sub/b.yml", "cache/c", ".env", "local.db"} {
		write(t, c.p, "conf/"+name, "2")
	}
	const both = "./conf/a.yml>web ./conf/sub/b.yml>reader,web"
	c.offers(both, nil)
	c.deploy() // without the edits
	edits := c.offers(both, nil)

	var archive bytes.Buffer
	volume := t.TempDir()
	testkit.Check(t, PackEdits(&archive, edits))
	err := filecopy.Unpack(&archive, filecopy.At(volume), filecopy.Contents, func(string) {})
	if text, _ := os.ReadFile(filepath.Join(volume, "sub/b.yml")); err != nil || string(text) != "2" || !edits[1].IsMounted || edits[1].Service+edits[1].Target != "web/etc/app" {
		t.Fatalf("%v, %q, %+v", err, text, edits[1])
	}
	c.model.Settle(edits)
	c.deploy()
	c.offers("", nil)
	sameWithoutCheckout(t, c.model)

	undone := c.last.Project.Outline()
	c.last = first // a rollback, after which the volume still has the edits
	write(t, c.p, "conf/a.yml", "1")
	c.offers("./conf/a.yml>web", undone)
}

func TestEditsWithoutARecordOrWithoutGit(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	c.last = deploy(t, c.p.Translate(nil))
	c.last.At = time.Now().Add(time.Hour)
	if c.offers("", nil); len(c.hints) > 0 {
		t.Error(c.hints)
	}
	testkit.Check(t, os.Chtimes(filepath.Join(c.p.Dir, "conf/a.yml"), time.Time{}, c.last.At.Add(time.Minute)))
	if c.offers("", nil); len(c.hints) != 1 || !strings.HasSuffix(c.hints[0], "conf/a.yml web:/etc/app/a.yml") {
		t.Error(c.hints)
	}
	c.track()
	c.offers("./conf/a.yml>web", nil)
	c.deploy()
	c.last.At = time.Now().Add(2 * time.Hour)
	c.offers("./conf/a.yml>web", nil)
}
