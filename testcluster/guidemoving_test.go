package testcluster

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestMovingIn follows the page from a laptop, with the way back and a second move. Then Docker's machine dies.
//
//soak:guides
func TestMovingIn(t *testing.T) {
	soak.Only(t)
	followMovingIn(newGuideLab(t, "album.example.org", 3).read("docs/start/MOVING-IN.md"))
}

func followMovingIn(r *guideReader) {
	const plain, secure = "http://album.example.org/", "https://album.example.org/"
	first := r.names[:1]
	var photos []string // the album lists one only if it has both its row and its file
	upload := func(site, name string) {
		r.t.Helper()
		r.awaitPage(first, site+"?all", photos...)
		_, err := r.visit("m1", site+"?"+name, strings.NewReader(name), "kept")
		r.check(err)
		photos = append(photos, fmt.Sprintf("%x  %s", md5.Sum([]byte(name)), name))
	}
	r.runUnderDocker(r.file("compose.yaml"))
	r.pointDNSAt(first...)
	upload(plain, "under-docker")
	r.follow("prepare")
	r.replaceLetsEncrypt()
	upload(plain, "beside-isonomia")
	r.follow("move")
	r.awaitPage(first, plain+"?all", photos...)
	r.follow("back")
	upload(plain, "back-under-docker")
	r.follow("move")
	upload(plain, "moved-in")

	r.follow("home")
	r.follow("https")
	upload(secure, "with-https")
	r.follow("replica")
	r.pointDNSAt(r.names...)
	r.awaitPage(r.names, secure+"?all", photos...)
	r.awaitReplica("album")
	Await(r.t, "a copy of the uploads", labTimeout, func() error {
		var all []api.Snapshot
		r.query("snapshots --system album", &all)
		if newest := slices.IndexFunc(all, func(s api.Snapshot) bool { return s.Service == uploadsVolume }); newest < 0 || len(all[newest].Holders) < 2 {
			return fmt.Errorf("%+v", all)
		}
		return nil
	})
	r.awaitPage(r.pullPlug("m1"), secure+"?all", photos...)
	r.finish()
}

// runUnderDocker starts the album on m1. Only the names of its images differ from the page.
func (l *guideLab) runUnderDocker(project string) {
	registry := l.serveRegistry()
	l.startDocker("m1", registry)
	project = imagesAt(registry).Replace(project)
	l.on("m1", "mkdir -p /srv/album; cd /srv/album; echo DB_PASSWORD=hush-hush >.env; printf %s "+shellword.Quote(project)+" >compose.yaml; docker compose up -d")
	l.await("m1", `docker exec album-web-1 sh -c 'psql $DATABASE_URL -c "CREATE TABLE uploads (name text PRIMARY KEY)"'`)
}

// serveRegistry returns the address of a registry with the album's images. registry.sh describes the optional argument.
func (l *guideLab) serveRegistry(newerPostgreSQL ...string) string {
	needs(l.t, "/bin/busybox")
	dir := l.t.TempDir()
	runHere(l.t, "testdata/outside/registry.sh", append([]string{dir}, newerPostgreSQL...)...)
	files := http.FileServerFS(os.DirFS(dir))
	return l.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/manifests/") {
			w.Header().Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
		}
		files.ServeHTTP(w, r)
	}))
}

// imagesAt makes a Compose file take its images from a registry.
func imagesAt(registry string) *strings.Replacer {
	return strings.NewReplacer("image: registry.example.org", "image: "+registry, "image: ", "image: "+registry+"/")
}

func (l *guideLab) startDocker(machine, registry string) {
	needs(l.t, "/usr/sbin/dockerd")
	plugin, err := exec.LookPath("docker-compose")
	if err != nil {
		testkit.Missing(l.t, "%v (make soak-guides)", err)
	}
	l.check(copyProgram(plugin, l.dir+"/"+machine+"/root/root/.docker/cli-plugins/docker-compose"))
	l.on(machine, "dpkg -i /var/mirror/runc.deb; systemd-run --unit dockerd -p Type=notify -p Delegate=yes dockerd --insecure-registry "+registry)
}
