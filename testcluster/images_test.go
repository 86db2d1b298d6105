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
)

const registryPort = 5000

// startRegistry serves a registry that all nodes reach, with an image of testservice as "web". It listens on port 80 there.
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
	ref, err := name.ParseReference(fmt.Sprintf("%s:%d/web", ObserverHost, registryPort))
	if err != nil {
		t.Fatal(err)
	}
	if err := remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: "ann", Password: "se:same"}), remote.WithTransport(&http.Transport{DialContext: c.Node(0).DialContext})); err != nil {
		t.Fatal(err)
	}
	return server
}

// TestImages: an image runs on all nodes, though only one of them ever sees its registry, and the last one joins when that is off. Each service has port 80 for
// itself.
func TestImages(t *testing.T) {
	Require(t)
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
	deployed(t, c.Node(1).DeployDir(dir))
	answers(t, c, c.AwaitSettled(smokeTimeout, 1), "1")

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
