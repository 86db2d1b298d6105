package pack

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// cutOff ends an answer after some bytes.
type cutOff struct {
	http.ResponseWriter
	after int
}

func (c cutOff) Write(b []byte) (int, error) {
	return c.ResponseWriter.Write(b[:min(len(b), c.after)])
}

func TestPullsResume(t *testing.T) {
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	blob := layerOf(t, "file a "+strings.Repeat("x", 1000))
	const config = `{"config": {"User": "web:www", "Healthcheck": {"Test": ["NONE"], "StartInterval": 5}}}`
	for _, c := range []struct{ answers, asked, fails string }{
		{"cut 503 cut whole", "0 700 700 1400", ""},
		{"cut no-ranges", "0 700", ""},
		{"cut 416 whole", "0 700 0", ""},
		{"damaged whole", "0 0", ""},
		{"damaged damaged whole", "0 0 0", "damaged"},
		{"404 whole", "0 0", "no such image"},
		{"cut 503 503 503 503 503 whole", "0 700 700 700 700 700 700", "503"},
	} {
		var mu sync.Mutex
		var asked []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if strings.Contains(r.URL.Path, "manifests") {
				fmt.Fprintf(w, `{"config": {"digest": "sha256:%x", "size": %d}, "layers": [{"digest": "sha256:%x", "size": %d}]}`,
					sha256.Sum256([]byte(config)), len(config), sha256.Sum256(blob), len(blob))
				return
			}
			if !strings.HasSuffix(r.URL.Path, fmt.Sprintf("%x", sha256.Sum256(blob))) {
				fmt.Fprint(w, config)
				return
			}
			var from, status int
			answer, content := strings.Fields(c.answers)[len(asked)], blob
			_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d", &from)
			asked = append(asked, fmt.Sprint(from))
			switch _, _ = fmt.Sscan(answer, &status); {
			case status != 0:
				w.WriteHeader(status)
				return
			case answer == "cut":
				w = cutOff{w, 700}
			case answer == "no-ranges":
				r.Header.Del("Range")
			case answer == "damaged":
				content = bytes.ToUpper(blob)
			}
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
		}))
		at, cache := server.Listener.Addr().String()+"/web", t.TempDir()
		if c.fails != "" { // the next deployment goes on from there
			if err := pullLayer(t, at, cache); err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: %v", c.answers, err)
			}
		}
		err := pullLayer(t, at, cache)
		server.Close()
		if got := strings.Join(asked, " "); err != nil || got != c.asked || listing(t, cache) != nil {
			t.Errorf("%s: asked from %s, want %s: %v; left %.80q", c.answers, got, c.asked, err, listing(t, cache))
		}
	}
}

func pullLayer(t *testing.T, at, cache string) error {
	t.Helper()
	p, err := PullWith(t.Context(), at, PullOptions{System: "linux/amd64", Cache: cache})
	testkit.Check(t, err)
	p.blobs.pause = 0
	o := p.Original()
	c, err := o.Config()
	if err != nil || c.RunAs != "web:www" || c.Health.StartInterval != 5 || c.Digest != p.Digest {
		t.Fatalf("%+v, %v", c, err)
	}
	files, err := upload.NewStage()
	testkit.Check(t, err)
	defer files.Close()
	done := false
	err = o.StageLayers([]*StagedLayer{{Digest: c.Layers[0], Files: files}}, func(came, total int64) { done = came == total })
	if o.Close(err == nil); err == nil && !done {
		t.Error("the progress did not end at the total")
	}
	return err
}

// nowhere is a transport without a network.
type nowhere struct{}

func (nowhere) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.ErrUnsupported }

func TestLoginsAreEncrypted(t *testing.T) {
	t.Parallel()
	for request, refused := range map[string]bool{
		"GET http://192.0.2.1/v2/ Basic": true, "GET http://localhost.example/v2/ Bearer": true, "POST http://192.0.2.1/token ": true,
		"GET http://192.0.2.1/v2/ ": false, "GET https://192.0.2.1/v2/ Basic": false, "GET http://localhost:5000/ Basic": false, "POST http://[::1]/ ": false,
	} {
		f := strings.Split(request, " ")
		req := httptest.NewRequestWithContext(t.Context(), f[0], f[1], nil)
		req.Header.Set("Authorization", f[2])
		if _, err := (plainHTTPGuard{nowhere{}}).RoundTrip(req); errors.Is(err, errPlainHTTP) != refused { //nolint:bodyclose // there is no answer
			t.Errorf("%s: %v", request, err)
		}
	}
}

func (l layered) stage(to *upload.Stage) error {
	_, err := l.unpackTo(to)
	return err
}

// wantSameStaged checks that fill ends as unpacking into dir did: with an error, or with the same package.
func wantSameStaged(t *testing.T, dir string, failure error, fill func(*upload.Stage) error) {
	t.Helper()
	stage, err := upload.NewStage()
	testkit.Check(t, err)
	defer stage.Close()
	if err := fill(stage); err != nil || failure != nil {
		if err == nil || failure == nil {
			t.Errorf("staged: %v; on disk: %v", err, failure)
		}
		return
	}
	name := func(plain []byte) (tree.ID, error) { return tree.PlainName(plain), nil }
	want, err := directory.Scan(t.Context(), dir, tree.NewPackage(1, name), directory.ScanOptions{Limits: tree.PackageLimits})
	testkit.Check(t, err)
	if got, err := upload.Scan(stage, nil)(t.Context(), name); err != nil || got != want.Top.Dir.ID {
		t.Errorf("staged, it is another package than %q: %v", listing(t, dir), err)
	}
}

func TestLoginIsUsedAtThePullLimit(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch user, _, _ := r.BasicAuth(); {
		case r.URL.Path == "/v2/", user == "expired":
			w.Header().Set("WWW-Authenticate", `Basic realm="here"`)
			w.WriteHeader(http.StatusUnauthorized)
		case user == "ann":
			w.WriteHeader(http.StatusNotFound)
		case strings.HasSuffix(r.URL.Path, "/later"):
			w.Header().Set("Retry-After", "21600")
			fallthrough
		default:
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	pull := func(tag, login string) error {
		_, err := PullWith(t.Context(), host+"/web:"+tag, PullOptions{System: "linux/amd64", Secret: func(string) []byte { return []byte(login) }})
		return err
	}
	for _, tag := range []string{"later", "now"} {
		if err := pull(tag, "ann:password"); !strings.Contains(fmt.Sprint(err), "no such image") {
			t.Errorf("%s: the login was not used: %v", tag, err)
		}
	}
	for _, login := range []string{"", "expired:password"} {
		if err := pull("later", login); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "secret set "+secretOf(host)) {
			t.Errorf("with %q: %v", login, err)
		}
	}
}
