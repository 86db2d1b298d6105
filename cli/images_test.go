package cli

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// TestImagesAreBroughtOnce: what the node has of an image is neither fetched nor unpacked again, wherever it comes from.
func TestImagesAreBroughtOnce(t *testing.T) {
	t.Parallel()
	n, store := storeNode(t)
	n.mux.HandleFunc("GET /v1/members", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.Members{Members: []api.Member{{Name: "n1", Attributes: map[string]string{state.AttrOS: "linux", state.AttrArch: "arm64"}}}})
	})
	n.mux.HandleFunc("POST /v1/objects/image", func(w http.ResponseWriter, r *http.Request) {
		var asked api.ImageRequest
		_ = json.NewDecoder(r.Body).Decode(&asked)
		var has api.ImageReply
		for _, l := range asked.Layers {
			id, _ := snapshotstore.ParseID(l.Tree)
			if info, err := store.Info(id); err == nil {
				has.Layers = append(has.Layers, api.ImageLayer{Digest: l.Digest, Tree: l.Tree, Size: int64(info.Bytes)})
			}
		}
		_ = json.NewEncoder(w).Encode(has)
	})
	reg, fetched := registry.New(registry.Logger(log.New(io.Discard, "", 0))), 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			fetched++
		}
		reg.ServeHTTP(w, r)
	}))
	defer server.Close()
	img, err := random.Image(1000, 3)
	if err == nil {
		img, err = mutate.Config(img, v1.Config{Cmd: []string{"/x"}, Volumes: map[string]struct{}{"/data": {}}, ExposedPorts: map[string]struct{}{"80/tcp": {}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	ref, err := name.ParseReference(strings.TrimPrefix(server.URL, "http://") + "/web:1")
	if err == nil {
		err = remote.Write(ref, img)
	}
	dir, cache := t.TempDir(), t.TempDir()
	if err == nil {
		err = tarball.WriteToFile(filepath.Join(dir, "web.tar"), ref, img)
	}
	if err != nil {
		t.Fatal(err)
	}
	writeFiles(t, dir, map[string]string{"services.hcl": `service "web" {
  type  = "process"
  image = "` + ref.String() + `"
}
service "file" {
  type  = "process"
  image = "./web.tar"
}
`})
	trees := map[string]bool{}
	for range 2 {
		op, _ := newOperation(n)
		op.getenv = func(name string) string { return map[string]string{"XDG_CACHE_HOME": cache}[name] }
		if err := op.readModel(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		trees[op.req.Packages["web"]], trees[op.req.Packages["file"]] = true, true
		if len(op.prepared.Warnings) != 4 || !strings.Contains(op.prepared.Warnings[0], "/data") || !strings.Contains(op.prepared.Warnings[1], "port 80") {
			t.Errorf("notes: %q", op.prepared.Warnings)
		}
	}
	if len(trees) != 2 { // a package records the digest of the manifest, which the file lacks
		t.Errorf("an image from two sources became %v", trees)
	}
	if fetched != 2 { // the configuration twice; the layers have come from the file
		t.Errorf("the registry was asked for %d blobs", fetched)
	}
}
