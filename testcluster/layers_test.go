//go:build linux

package testcluster

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	media "github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/isonomia-mesh/isonomia/internal/testkit/release"
)

// layeredApp is a cluster of one node, and a registry with an image whose versions differ in their top layer.
type layeredApp struct {
	t        testing.TB
	node     *Node
	registry *http.Server
	name     string
	base     v1.Layer
	pulls    atomic.Int64 // of base
}

func (a *layeredApp) check(err error) {
	a.t.Helper()
	succeeded(a.t, err)
}

func (a *layeredApp) layer(files map[string][]byte) v1.Layer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for path, content := range files {
		a.check(w.WriteHeader(&tar.Header{Name: path, Mode: 0o755, Uid: 1000, ModTime: time.Unix(1600000000, 0), Size: int64(len(content))}))
		_, err := w.Write(content)
		a.check(err)
	}
	a.check(w.Close())
	return static.NewLayer(b.Bytes(), media.DockerUncompressedLayer)
}

func newLayeredApp(t testing.TB, files map[string][]byte, options ...Option) *layeredApp {
	t.Helper()
	c := New(t, 1, append(options, WithAgentArgs("--allow-root"))...)
	a := &layeredApp{t: t, node: c.Node(0), name: fmt.Sprintf("%s:%d/app", ObserverHost, registryPort)}
	a.node.Start()
	c.AwaitMembers(1)
	needed, err := exec.CommandContext(t.Context(), "ldd", "/bin/sleep", "/bin/stat").Output()
	a.check(err)
	for _, path := range regexp.MustCompile(`/[^\s:]+`).FindAllString(string(needed), -1) {
		files[path], err = os.ReadFile(path)
		a.check(err)
	}
	a.base = a.layer(files)
	digest, err := a.base.Digest()
	a.check(err)
	l, err := c.network.listen(registryPort)
	a.check(err)
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	a.registry = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, digest.Hex) {
			a.pulls.Add(1)
		}
		images.ServeHTTP(w, r)
	})}
	go func() { _ = a.registry.Serve(l) }() // until Close
	t.Cleanup(func() { a.registry.Close() })
	return a
}

// push moves the tag to a new version, and returns its digest.
func (a *layeredApp) push(version string) string {
	img, err := mutate.AppendLayers(empty.Image, a.base, a.layer(map[string][]byte{"data/version": []byte(version), "version": []byte(version)}))
	a.check(err)
	img, err = mutate.Config(img, v1.Config{Cmd: []string{"/bin/sleep", "1000"}, Volumes: map[string]struct{}{"/data": {}}})
	a.check(err)
	ref, err := name.ParseReference(a.name)
	a.check(err)
	digest, err := img.Digest()
	a.check(errors.Join(err, remote.Write(ref, img, remote.WithTransport(&http.Transport{DialContext: a.node.DialContext}))))
	return digest.String()
}

func (a *layeredApp) service(name, suffix, extra string) string {
	return fmt.Sprintf("service %q {\n type = \"image\"\n image = %q\n %s\n}\n", name, a.name+suffix, extra)
}

// deploy deploys as if from a machine that has never seen the image.
func (a *layeredApp) deploy(model string) Result {
	dir := a.t.TempDir()
	a.check(os.WriteFile(filepath.Join(dir, "services.hcl"), []byte(model), 0o644))
	return a.node.machine.run(a.t.Context(), []space{spaceNet, spaceUTS}, a.node.program, []string{"deploy", "--yes", dir},
		[]string{"ISONOMIA_NODE=" + a.node.Socket(), "XDG_CACHE_HOME=" + a.t.TempDir()})
}

func TestLayersOfImages_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	a := newLayeredApp(t, map[string][]byte{})
	stat := func(service, format string, paths ...string) Result {
		return cli(t, a.node, append([]string{"exec", service, "--", "/bin/stat", "-c", format}, paths...)...)
	}
	unpacked := func() int {
		dirs, err := os.ReadDir(filepath.Join(a.node.DataDir(), "packages", ".layers"))
		a.check(err)
		return len(dirs)
	}
	var digest string
	web := a.service("web", "", "")
	for _, version := range []string{"1", "22"} {
		digest = a.push(version)
		deployed(t, a.deploy(web))
	}
	if a.pulls.Load() != 1 || unpacked() != 3 {
		t.Errorf("the base was pulled %d times, and %d layers are unpacked", a.pulls.Load(), unpacked())
	}
	says(t, stat("web", "%U %Y %s", "/version"), 0, "web 1600000000 2")
	deployed(t, cli(t, a.node, "gc", "--yes"))
	if unpacked() != 2 {
		t.Errorf("%d layers are left after gc", unpacked())
	}

	a.registry.Close()
	deployed(t, cli(t, a.node, "rollback", "--yes"))
	says(t, a.deploy(web), 0, "Unchanged", "could not be checked in its registry")
	says(t, a.deploy(web+a.service("root", "@"+digest, `run { user = "root" }`)), 0, "may be out of date")
	says(t, stat("web", "size %s", "/version"), 0, "size 1")
	says(t, stat("root", "%u %a", "/version", "/data/version", "/tmp"), 0, "1000 755\n1000 755\n0 1777")
}

// The second release stored each image as one tree. Such an image stays as it is until its tag moves.
//
//ci:releases
func TestImageWithoutLayers_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	a := newLayeredApp(t, map[string][]byte{}, WithAgent(release.Second.Program(t)))
	web := a.service("web", "", "")
	a.push("flat")
	deployed(t, a.deploy(web))

	upgradeCold(t, a.node.c)
	a.node.c.AwaitSettled(smokeTimeout, 1)
	says(t, a.deploy(web), 0, "Unchanged")
	a.push("1")
	deployed(t, a.deploy(web))
	says(t, cli(t, a.node, "exec", "web", "--", "/bin/stat", "-c", "size %s", "/version"), 0, "size 1")
}

// BenchmarkOneLayerChanged deploys an image of 366 MB in 10,000 files again, after a change of a byte in its top layer.
func BenchmarkOneLayerChanged(b *testing.B) {
	Require(b)
	files := map[string][]byte{}
	for i := range 10_000 {
		content := make([]byte, 36_600)
		rand.Read(content)
		files[fmt.Sprintf("usr/%d/%d", i/10, i)] = content
	}
	a := newLayeredApp(b, files)
	used := func() (kB float64) {
		out, _ := exec.CommandContext(b.Context(), "du", "-sk", a.node.DataDir()).Output() // files come and go
		_, err := fmt.Sscan(string(out), &kB)
		a.check(err)
		return kB
	}
	// By default an update watches the new instance for seconds, whatever its image.
	web := a.service("web", "", `health { command = ["/bin/stat", "/version"] }
		update { steady = "0s" }`)
	a.push("first")
	began := time.Now()
	a.check(a.deploy(web).Failure())
	first, before := time.Since(began), used()
	for version := 0; b.Loop(); version++ {
		b.StopTimer()
		a.push(fmt.Sprint(version))
		b.StartTimer()
		a.check(a.deploy(web).Failure())
	}
	b.ReportMetric(first.Seconds(), "s/first")
	b.ReportMetric((used()-before)/float64(b.N), "kB-stored/op")
	b.ReportMetric(float64(a.pulls.Load()), "pulls-of-base")
}

func TestPullPolicies_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc")
	Require(t)
	t.Parallel()
	a := newLayeredApp(t, map[string][]byte{})
	a.name += ":stable"
	dir, cache, text := t.TempDir(), t.TempDir(), "name: default\nservices:\n"
	for _, policy := range []string{"always", "missing", "daily"} {
		text += fmt.Sprintf("  %s: {image: %q, pull_policy: %[1]s, stop_signal: SIGKILL, healthcheck: {test: [CMD, /bin/stat, /]}}\n", policy, a.name)
	}
	a.check(os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(text), 0o644))
	run := func(cache string, args ...string) Result {
		return a.node.machine.run(t.Context(), []space{spaceNet, spaceUTS}, a.node.program, append(args, dir), []string{"ISONOMIA_NODE=" + a.node.Socket(), "XDG_CACHE_HOME=" + cache})
	}
	a.push("1")
	deployed(t, run(cache, "deploy", "--yes"))
	a.push("22")
	for i, r := range []Result{run(cache, "plan", "--json"), run(t.TempDir(), "plan", "--json"), run(cache, "plan", "--json", "--rebuild")} {
		if got := strings.Count(r.Stdout, `"image": `); got != i+1 {
			t.Errorf("%d services get the new image, want %d: %s%s", got, i+1, r.Stdout, r.Stderr)
		}
	}
	ordinaryWeek(t, a)
}
