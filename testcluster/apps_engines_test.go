//go:build linux

package testcluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	media "github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

const (
	appsDir = "testdata/compose"
	// appsTimeout is a limit for broken commands, not an expectation.
	appsTimeout = 10 * time.Minute

	debianBase = "debian"
	// tagFile has the tag of an image, and is all that differs between its imageTags.
	tagFile = "/tag"
)

var imageTags = []string{"1", "2", "3", "4"}

var succeeded = testkit.Check

func runHere(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
}

// baseLayer returns a file that images/base.sh makes. It is kept in the user's cache until the script changes.
func baseLayer(t testing.TB, name string) string {
	const script = appsDir + "/images/base.sh"
	text, err := os.ReadFile(script)
	cache, err2 := os.UserCacheDir()
	succeeded(t, err, err2)
	file := filepath.Join(cache, "isonomia-test", fmt.Sprintf("compose-%s-%.8x.tar", name, sha256.Sum256(text)))
	if _, err := os.Stat(file); err != nil {
		succeeded(t, os.MkdirAll(filepath.Dir(file), 0o755))
		runHere(t, script, name, file)
	}
	return file
}

// appImages returns a registry with an image for each directory of images/: its files on top of a baseLayer. It leaves out those
// whose base is neither debianBase nor named, because they need micromamba.
func appImages(t testing.TB, otherBases ...string) http.Handler {
	registry, dir := http.NewServeMux(), t.TempDir()
	registry.HandleFunc("/v2/{$}", func(http.ResponseWriter, *http.Request) {})
	serve := func(file string, kind media.MediaType, paths ...string) v1.Descriptor {
		f, err := os.Open(file)
		succeeded(t, err)
		defer f.Close()
		digest, size, err := v1.SHA256(f)
		succeeded(t, err)
		for _, path := range append(paths, "/v2/{name}/{kind}/"+digest.String()) {
			registry.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", string(kind))
				w.Header().Set("Docker-Content-Digest", digest.String())
				http.ServeFile(w, r, file)
			})
		}
		return v1.Descriptor{MediaType: kind, Digest: digest, Size: size}
	}
	encode := func(file string, v any) string {
		text, err := json.Marshal(v)
		succeeded(t, err, os.WriteFile(file, text, 0o644))
		return file
	}
	layerOf := func(files string) v1.Descriptor {
		file := filepath.Join(t.TempDir(), "layer.tar")
		runHere(t, "tar", "-C", files, "--owner=0", "--group=0", "--mode=go=rX", "-cf", file, ".")
		return serve(file, media.OCIUncompressedLayer)
	}
	tags := map[string]v1.Descriptor{}
	for _, tag := range imageTags {
		files := t.TempDir()
		succeeded(t, os.WriteFile(files+tagFile, []byte(tag), 0o644))
		tags[tag] = layerOf(files)
	}
	bases := map[string]v1.Descriptor{}
	for _, name := range append(otherBases, debianBase) {
		bases[name] = serve(baseLayer(t, name), media.OCIUncompressedLayer)
	}
	var images map[string]struct {
		v1.Config
		Base string
	}
	text, err := os.ReadFile(appsDir + "/images/configs.json")
	succeeded(t, err, json.Unmarshal(text, &images))
	for name, image := range images {
		base, wanted := bases[cmp.Or(image.Base, debianBase)]
		if !wanted {
			continue
		}
		own := layerOf(appsDir + "/images/" + name)
		image.Env = append(image.Env, "PATH=/usr/local/bin:/usr/sbin:/usr/bin")
		for tag, top := range tags {
			file := filepath.Join(dir, name+tag)
			described := encode(file+".config", v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: image.Config,
				RootFS: v1.RootFS{Type: "layers", DiffIDs: []v1.Hash{base.Digest, own.Digest, top.Digest}}})
			manifest := v1.Manifest{SchemaVersion: 2, MediaType: media.OCIManifestSchema1, Config: serve(described, media.OCIConfigJSON), Layers: []v1.Descriptor{base, own, top}}
			serve(encode(file+".manifest", manifest), manifest.MediaType, "/v2/"+name+"/manifests/"+tag)
		}
	}
	return registry
}

// serveImages makes a registry the node's localhost:5000.
func serveImages(t testing.TB, n *Node, registry http.Handler) {
	h, err := n.machine.running()
	succeeded(t, err)
	serveImagesOn(t, h, registry)
}

func serveImagesOn(t testing.TB, h *host, registry http.Handler) {
	var l net.Listener
	succeeded(t, inside(h.pid, []space{spaceNet}, func() (err error) {
		l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:5000")
		return err
	}))
	server := &http.Server{Handler: registry}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })
}

// composeEngine runs Compose projects. Each is a directory below the cluster's binDir, which nodes and the test both see.
type composeEngine interface {
	cluster() *Cluster
	up(file string, env ...string) Result
	// run is for the verbs that both have: exec, logs and restart.
	run(project, verb, service string, command ...string) Result
}

// dockerEngine is Debian's Docker on the first node of a cluster.
type dockerEngine struct {
	c      *Cluster
	daemon *Task
}

func startDockerEngine(t testing.TB, registry http.Handler) dockerEngine {
	return startDockerOn(t, New(t, 2, WithAgent("/bin/false"), WithoutInvariants()), registry)
}

func startDockerOn(t testing.TB, c *Cluster, registry http.Handler) dockerEngine {
	compose, err := exec.LookPath("docker-compose")
	_, err2 := exec.LookPath("dockerd")
	if err := errors.Join(err, err2); err != nil {
		testkit.Missing(t, "%v (make compose-apps)", err)
	}
	d := dockerEngine{c: c}
	d.c.AddProgram(compose, "docker-compose")
	serveImages(t, d.c.Node(0), registry)
	d.daemon = spawnDockerDaemon(t, d.c.Node(0))
	Await(t, "dockerd", smokeTimeout, func() error {
		select {
		case <-d.daemon.Exited():
			t.Fatal(d.daemon.Output())
		default:
		}
		return d.compose(nil, "ls").Failure()
	})
	return d
}

func spawnDockerDaemon(t testing.TB, n *Node) *Task {
	daemon, err := exec.LookPath("dockerd")
	succeeded(t, err)
	// Of the control groups of version 1, a node has fewer than Docker needs.
	const onlyVersion2 = `cd /sys/fs/cgroup; if [ -d unified ]; then mount --bind unified .; fi; cd /; exec "$0" "$@"`
	task, err := n.Spawn(nil, "/usr/bin/unshare", "--mount", "/bin/sh", "-ec", onlyVersion2, daemon, "--log-level", "warn", "--host", dockerSocket, "--data-root", binDir+"/docker-data")
	succeeded(t, err)
	return task
}

const dockerSocket = "unix://" + nodeDir + "/docker.sock"

func (d dockerEngine) compose(env []string, args ...string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), appsTimeout)
	defer cancel()
	return d.c.Node(0).machine.run(ctx, allSpaces, binDir+"/docker-compose", args, append(env, "DOCKER_HOST="+dockerSocket, "DOCKER_CONFIG=/tmp/docker"))
}

// isonomia runs the command line on Docker's machine, where it sees Docker's files and processes.
func (d dockerEngine) isonomia(args ...string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), appsTimeout)
	defer cancel()
	return d.c.Node(0).machine.run(ctx, allSpaces, binDir+"/isonomia", args,
		[]string{"DOCKER_HOST=" + dockerSocket, "ISONOMIA_NODE=" + dataDir + "/" + filepath.Base(d.c.Node(0).Socket()), "XDG_CACHE_HOME=" + binDir + "/cache"})
}

func (d dockerEngine) cluster() *Cluster { return d.c }

func (d dockerEngine) up(file string, env ...string) Result {
	return d.compose(env, "--file", filepath.Join(binDir, file), "up", "--detach", "--quiet-pull")
}

func (d dockerEngine) run(project, verb, service string, command ...string) Result {
	return d.compose(nil, append([]string{"--project-directory", filepath.Join(binDir, project), verb, service}, command...)...)
}

type isonomiaEngine struct{ c *Cluster }

func (e isonomiaEngine) cli(env []string, args ...string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), appsTimeout)
	defer cancel()
	n := e.c.Up()[0]
	return n.machine.run(ctx, []space{spaceNet, spaceUTS}, n.program, args, append(env, "ISONOMIA_NODE="+n.Socket(), "XDG_CACHE_HOME="+filepath.Join(e.c.bin, "cache")))
}

func (e isonomiaEngine) cluster() *Cluster { return e.c }

func (e isonomiaEngine) up(file string, env ...string) Result {
	return e.cli(env, "deploy", "--yes", filepath.Join(e.c.bin, file))
}

func (e isonomiaEngine) run(project, verb, service string, command ...string) Result {
	return e.cli(nil, append([]string{verb, "--system", project, strings.ReplaceAll(service, "_", "-"), "--"}, command...)...)
}
