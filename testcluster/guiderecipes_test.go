package testcluster

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	recipesDir   = "docs/recipes/"
	dockerRecipe = "LEAVE-FOR-DOCKER.md"
	albumURL     = "https://album.example.org/"
)

// recipeReader follows the recipes on one cluster, and knows which photos the album must have.
type recipeReader struct {
	*guideReader
	registry string
	machines []string // of the cluster
	photos   []string // the album lists a photo only if it has both its row and its file
}

// TestRecipes_Long follows the recipes from a laptop. After each, the album must have all photos, and accept another.
//
//soak:guides
func TestRecipes_Long(t *testing.T) {
	recipes := []struct {
		page   string
		follow func(*recipeReader)
	}{
		{"UPDATE-IMAGE.md", (*recipeReader).updateImage},
		{"GET-FILE-BACK.md", (*recipeReader).getFileBack},
		{"REHEARSE-MIGRATION.md", (*recipeReader).rehearseMigration},
		{"PREVIEWS.md", (*recipeReader).makePreview},
		{"REBOOT.md", (*recipeReader).reboot},
		{"REPLACE-MACHINE.md", (*recipeReader).replaceMachine},
		{dockerRecipe, (*recipeReader).leaveForDocker},
		{"POSTGRESQL-MAJOR.md", (*recipeReader).upgradePostgreSQL},
		{"RENAME.md", (*recipeReader).rename},
	}
	if found, _ := filepath.Glob("../" + recipesDir + "*.md"); len(found) != len(recipes)+1 {
		t.Fatalf("%d recipes are tested, and there are these pages: %s", len(recipes), found)
	}
	r := deployAlbum(t)
	for _, recipe := range recipes {
		if recipe.page == dockerRecipe && !soak.On() {
			continue // only the soak installs Docker
		}
		r.open(recipesDir + recipe.page)
		r.asTyped = imagesAt(r.registry)
		recipe.follow(r)
		r.upload("after-" + recipe.page)
	}
	r.awaitPhotos()
	r.finish()
}

func deployAlbum(t *testing.T) *recipeReader {
	l := newGuideLab(t, "album.example.org", 4)
	r := &recipeReader{guideReader: l.read(recipesDir + "README.md"), registry: l.serveRegistry(testkit.PostgreSQL17(t)), machines: l.names[:3]}
	r.asTyped = imagesAt(r.registry)
	r.asShown = strings.NewReplacer(r.registry+"/album", "registry.example.org/album", r.registry+"/", "")
	r.pointDNSAt(r.machines...)
	r.ca.SetHost("pr-12.album.example.org", r.address("m1"))
	r.ca.SetHost("trial.album.example.org", r.address("m1"))
	r.shell("mkdir album; cd album; echo DB_PASSWORD=hush-hush > .env")
	r.shell("isonomia node add --containers root@m1 root@m2 root@m3")
	r.replaceLetsEncrypt()
	r.follow("deploy")
	r.shell("isonomia exec db psql -U album -c 'CREATE TABLE uploads (name text PRIMARY KEY)'")
	r.upload("cat.jpg")
	return r
}

// shell types a command that is not on the page.
func (r *recipeReader) shell(command string) {
	r.t.Helper()
	r.typeLines(command, command+"\n")
}

func (r *recipeReader) awaitPhotos() {
	r.t.Helper()
	r.awaitPage(r.machines, albumURL+"?all", r.photos...)
}

func (r *recipeReader) upload(name string) {
	r.t.Helper()
	r.awaitPhotos()
	_, err := r.visit(r.machines[0], albumURL+"?"+name, strings.NewReader(name), "kept")
	r.check(err)
	r.photos = append(r.photos, fmt.Sprintf("%x  %s", md5.Sum([]byte(name)), name))
}

func (r *recipeReader) wantNoPhoto(name string) {
	r.t.Helper()
	r.awaitPage(r.machines[:1], albumURL+"?all")
	if page, err := r.visit(r.machines[0], albumURL+"?all", nil); err != nil || strings.Contains(page, name) {
		r.t.Fatalf("%s should be gone: %v\n%s", name, err, page)
	}
}

func (r *recipeReader) updateImage() {
	r.follow("update")
	r.awaitPage(r.machines, albumURL, "the new album")
	r.upload("by-version-2")
	r.follow("back")
	r.awaitPage(r.machines, albumURL, "an album")
	r.awaitPhotos()

	r.shell("isonomia snapshot && isonomia up")
	r.upload("undone")
	r.follow("data")
	r.photos = r.photos[:len(r.photos)-1]
	r.wantNoPhoto("undone")
	r.awaitPage(r.machines, albumURL, "an album")
}

func (r *recipeReader) getFileBack() {
	r.shell("isonomia snapshot")
	var snapshots []api.Snapshot
	r.query("snapshots --system album", &snapshots)
	newest := func(volume string) string {
		i := slices.IndexFunc(snapshots, func(s api.Snapshot) bool { return s.Service == "volume-"+volume })
		return fmt.Sprint(volume, "@", snapshots[i].Generation)
	}
	r.asTyped = strings.NewReplacer("uploads@7", newest("uploads"), "pgdata@7", newest("pgdata"))

	r.shell("isonomia exec web rm /uploads/cat.jpg")
	r.wantNoPhoto("cat.jpg")
	r.follow("list")
	r.follow("file")
	r.awaitPhotos()
	r.shell("isonomia exec db psql -U album -c 'DROP TABLE uploads'")
	r.follow("table")
}

// useCopy checks that a copy has all photos, and that what is uploaded there stays there.
func (r *recipeReader) useCopy(system string) {
	r.t.Helper()
	r.host = system + ".album.example.org"
	r.awaitPage(r.machines, "https://"+r.host+"/?all", r.photos...)
	if system != "trial" { // whose table has got another column
		_, err := r.visit("m1", "https://"+r.host+"/?only-in-copy", strings.NewReader("test"), "kept")
		r.check(err)
	}
	r.host = "album.example.org"
	r.wantNoPhoto("only-in-copy")
}

func (r *recipeReader) rehearseMigration() {
	r.follow("copy")
	r.useCopy("trial")
	asTyped := r.asTyped
	r.asTyped = strings.NewReplacer("NOT NULL'", "NOT NULL' || true")
	r.follow("migrate")
	r.asTyped = asTyped
	r.follow("again")
	r.shell(`test "$(isonomia exec -T db psql -U album -Atc 'TABLE uploads' | grep -c '|')" = 0`)
	r.shell("isonomia down --yes --volumes --system trial")
}

func (r *recipeReader) makePreview() {
	const mails = `psql -U album -Atc 'SELECT email FROM users'`
	r.shell(`cp compose.yaml before.yaml; isonomia exec db psql -U album -c "CREATE TABLE users AS SELECT 7 AS id, 'ann@example.org' AS email"`)
	r.shell("git init -q; git add compose.yaml")
	r.follow("prepare")
	r.follow("create")
	r.useCopy("pr-12")
	r.shell("isonomia exec -T --system pr-12 db " + mails + " | grep -x 7@example.invalid && isonomia exec -T db " + mails + " | grep -x ann@example.org")
	r.follow("remove")
	r.shell("mv before.yaml compose.yaml; rm -r token.txt .git; isonomia up")
}

// moveAlbumTo puts the album on the machine that a recipe names, so that the recipe has something to move.
func (r *recipeReader) moveAlbumTo(machine string) {
	others := slices.DeleteFunc(slices.Clone(r.machines), func(name string) bool { return name == machine })
	for _, flag := range []string{"--yes", "--undo"} {
		for _, name := range others {
			r.isonomia(0, "drain "+name+" "+flag)
		}
	}
}

func (r *recipeReader) reboot() {
	r.moveAlbumTo("m1")
	r.on("m1", "touch /run/before-reboot")
	r.follow("drain")
	r.asTyped = strings.NewReplacer("reboot", "reboot || [ $? = 255 ]") // the machine may close the connection first
	r.follow("reboot")
	r.awaitPage(r.machines[1:], albumURL+"?all", r.photos...)
	r.await("m1", "test ! -e /run/before-reboot; isonomia status --system album")
	r.follow("return")
}

func (r *recipeReader) replaceMachine() {
	r.moveAlbumTo("m1")
	r.follow("add")
	r.machines = r.names[1:]
	r.pointDNSAt(r.machines...)
	r.follow("remove")
}

// leaveForDocker also returns to the cluster, as the page promises and the remaining recipes need.
func (r *recipeReader) leaveForDocker() {
	r.startDocker("m1", r.registry)
	project, err := os.ReadFile(r.projectFile("compose.yaml"))
	r.check(err)
	r.follow("export")
	r.follow("docker")
	r.awaitPage([]string{"m1"}, "http://album.example.org/?all", r.photos...)
	r.on("m1", "cd /srv/album; docker compose kill")
	r.check(os.WriteFile(r.projectFile("compose.yaml"), project, 0o644))
	r.shell("isonomia up")
}

func (r *recipeReader) upgradePostgreSQL() {
	r.follow("dump")
	r.follow("load")
	r.follow("start")
	r.shell("isonomia exec db psql -U album -c 'SHOW data_directory' | grep /18/docker")
}

func (r *recipeReader) rename() {
	r.follow("volume")
	r.upload("in-photos")
	r.follow("project")
	r.isonomia(0, "status --system gallery", "volume photos")
	var left api.GC
	if r.query("gc --yes --system album", &left); len(left.States)+len(left.Kept) > 0 {
		r.t.Errorf("the old project has left %+v and %+v", left.States, left.Kept)
	}
}
