//go:build linux

package testcluster

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

const registryPort = 5000

// startRegistry serves a registry that all nodes reach, with an image of testservice as "web".
func startRegistry(t *testing.T, c *Cluster) (server *http.Server) {
	t.Helper()
	l, err := c.network.listen(registryPort)
	if err != nil {
		t.Fatal(err)
	}
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "se:same" {
			w.Header().Set("WWW-Authenticate", `Basic realm="images"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		images.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })

	ref, err := name.ParseReference(fmt.Sprintf("%s:%d/web", ObserverHost, registryPort))
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.Write(ref, testServiceImage(t), remote.WithAuth(&authn.Basic{Username: "ann", Password: "se:same"}), remote.WithTransport(&http.Transport{DialContext: c.Node(0).DialContext})); err != nil {
		t.Fatal(err)
	}
	return server
}

// testServiceImage returns an image of testservice, which listens on port 80 there.
func testServiceImage(t *testing.T) v1.Image {
	t.Helper()
	program, err := os.ReadFile(TestService(t))
	if err != nil {
		t.Fatal(err)
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	err = errors.Join(w.WriteHeader(&tar.Header{Name: "usr/bin/testservice", Typeflag: tar.TypeReg, Mode: 0o4755, Size: int64(len(program))}))
	if err == nil {
		_, err = w.Write(program)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	added, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer.Bytes())), nil })
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.AppendLayers(empty.Image, added)
	if err == nil {
		img, err = mutate.Config(img, v1.Config{Entrypoint: []string{"testservice"}, Env: []string{"PATH=/usr/bin", "PORT=80"}, User: "33"})
	}
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// TestImages: an image runs on all nodes, though only one of them ever sees its registry, and the last one joins when that is off. Each service has port 80 for
// itself.
func TestImages(t *testing.T) {
	Require(t)
	testkit.NeedOverlays(t)
	t.Parallel()
	c := New(t, 4)
	for _, n := range c.Nodes()[:3] {
		n.Start()
	}
	c.AwaitMembers(3)
	registry := startRegistry(t, c)

	m := Independent(2)
	for i := range m.Services {
		m.Services[i].Instances = "all"
	}
	dir := m.Write(t)
	path := filepath.Join(dir, "services.hcl")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	asImage := strings.NewReplacer(`package = "./package"`, fmt.Sprintf("image = \"%s:%d/web\"", ObserverHost, registryPort), `command = ["bin/testservice"]`, "",
		`"process"`, `"image"`, `assign = "private"`, "to = 80", "HOST = self.host", "", "PORT = self.port.http", "").Replace(string(text))
	if err := os.WriteFile(path, []byte(asImage), 0o644); err != nil {
		t.Fatal(err)
	}
	secret := fmt.Sprintf("registry-%s_%d", strings.ReplaceAll(ObserverHost, ".", "-"), registryPort)
	says(t, c.Node(1).DeployDir(dir), ExitFailed, "isonomia secret set "+secret)
	deployed(t, cli(t, c.Node(1), "secret", "set", secret, "--file", writeModel(t, map[string]string{"login": "ann:se:same\n"}, nil)+"/login"))
	host := fmt.Sprintf("%s:%d", ObserverHost, registryPort)
	says(t, c.Node(1).DeployDir(dir), ExitFailed, "--insecure-registry "+host)
	deployed(t, c.Node(1).DeployDir(dir, "--insecure-registry", host))
	answers(t, c, c.AwaitSettled(smokeTimeout, 1), "1")
	says(t, cli(t, c.Node(1), "images"), 0, "up to date") // the flag is needed only once
	deployed(t, c.Node(1).DeployDir(dir))

	registry.Close()
	c.Node(3).Start()
	Await(t, "the image to run on the new node", smokeTimeout, func() error {
		s, err := c.settled(2)
		if err == nil && len(s.Instances) != 8 {
			err = errors.New(phases(s))
		}
		if err == nil {
			err = answer(c, s, "1")
		}
		return err
	})
}

// nginxImage fills the directory $0 with the files of Debian's nginx, as its packages have them, and with a Dockerfile.
const nginxImage = `cd "$0"; mkdir -p files/run files/var/log/nginx files/var/lib/nginx files/var/www/html
cp -R --parents /etc/nginx /etc/passwd /etc/group files
rm -f files/etc/nginx/modules-enabled/*
cp -L --parents /usr/sbin/nginx $(ldd /usr/sbin/nginx | grep -o '/lib[^ ]*') files
tar -C files -cf files.tar .
echo from an image > index.html
printf 'FROM scratch\nADD files.tar /\nCOPY index.html /var/www/html/\nSTOPSIGNAL SIGQUIT\nCMD ["nginx", "-g", "daemon off;"]\n' > Dockerfile`

// TestImagesOfDocker runs an nginx that Docker has built and saved: from that file, and from Docker's registry program. The last node joins when the
// registry is off. The test needs much software, and runs in make soak.
//
//soak:docker
func TestImagesOfDocker(t *testing.T) {
	soak.Only(t)
	needs(t, "/usr/sbin/nginx", "/usr/sbin/dockerd", "/usr/bin/docker-registry")
	Require(t)
	c := New(t, 4)
	for _, n := range c.Nodes()[:3] {
		n.Start()
	}
	c.AwaitMembers(3)
	at := fmt.Sprintf("%s:%d", c.Node(0).Address(), registryPort)
	const service = "service %q {\n type = \"image\"\n image = %q\n instances = \"all\"\n port \"http\" {\n  assign = %d\n  to = 80\n }\n}\n"
	dir := writeModel(t, map[string]string{"services.hcl": fmt.Sprintf(service+service, "saved", "./nginx.tar", 8080, "pulled", at+"/nginx:1", 8081)}, nil)

	docker, source, saved := testkit.Docker(t), t.TempDir(), filepath.Join(dir, "nginx.tar")
	makeImage(t, nginxImage, source)
	t.Setenv("DOCKER_BUILDKIT", "0") // Debian has no plugin for it
	docker("build", "--tag", "nginx:1", source)
	docker("save", "--output", saved, "nginx:1")

	if err := c.Node(0).WriteEtc("registry.yml", fmt.Sprintf("{version: 0.1, storage: {filesystem: {rootdirectory: /tmp/images}}, http: {addr: %q}}", at)); err != nil {
		t.Fatal(err)
	}
	registry, err := c.Node(0).Spawn(nil, "/usr/bin/docker-registry", "serve", filepath.Join(etcDir, "registry.yml"))
	img, err2 := tarball.ImageFromPath(saved, nil)
	ref, err3 := name.ParseReference(at + "/nginx:1")
	if err := errors.Join(err, err2, err3); err != nil {
		t.Fatal(err)
	}
	Await(t, "the registry to take the image", smokeTimeout, func() error {
		return remote.Write(ref, img, remote.WithTransport(&http.Transport{DialContext: c.Node(0).DialContext}))
	})
	deployed(t, c.Node(1).DeployDir(dir))
	registry.Stop()
	c.Node(3).Start()
	for _, n := range c.Nodes() {
		Await(t, "both on "+n.Name, smokeTimeout, func() error {
			r := c.Node(0).Exec(t.Context(), "/usr/bin/curl", "-sSm5", fmt.Sprintf("http://%s:8080", n.Address()), fmt.Sprintf("http://%s:8081", n.Address()))
			if r.Stdout != "from an image\nfrom an image\n" {
				return errors.New(r.Stdout + r.Stderr)
			}
			return nil
		})
	}
}
