package ingress

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestStaticFiles(t *testing.T) {
	t.Parallel()
	f := start(t, says("web"))
	for _, name := range []string{"v1/www/index.html", "v1/www/a b.css", "v1/www/docs/index.html", "v1/www/bare/x", "v1/www/.env", "v1/www/about.html", "v1/www/404.html", "v1/private", "v2/www/index.html"} {
		path := filepath.Join(f.packages, name)
		equal(t, name, os.MkdirAll(filepath.Dir(path), 0o755), nil)
		equal(t, name, os.WriteFile(path, []byte(name), 0o644), nil)
	}
	for name, to := range map[string]string{
		"www/inner": "docs/index.html", "www/up": "../private", "www/parent": "..", "www/absolute": filepath.Join(f.packages, "v1/private"),
		"www/loop": "loop", "www/bare/index.html": "../../private", "other": "../v2/www",
	} {
		equal(t, name, os.Symlink(to, filepath.Join(f.packages, "v1", name)), nil)
	}
	serve := func(trees ...string) {
		f.publish(func(s *routing.Site) {
			s.Paths = nil
			for _, files := range []state.IngressFiles{{At: "/one", Root: "www/bare/x"}, {At: "/out", Root: "other"}, {At: "/app", Root: "www", Fallback: indexFile}, {At: "/", Root: "www"}} {
				s.Paths = append(s.Paths, routing.Path{Prefix: files.At, Files: &files, Packages: trees})
			}
		})
	}
	serve("missing", "v1")
	for path, want := range map[string]string{
		"/": "index.html", "/a%20b.css": "a b.css", "/docs/": "docs/index.html", "/inner": "docs/index.html", "/one": "bare/x", "/app/cart/7": "index.html", "/app/up": "index.html",
		"/about": "about.html", "/app/about": "about.html", "/about/": "404.html", "/app/old.js": "404.html", "/app/ann.lee": "index.html",
	} {
		equal(t, path, f.ask("GET "+path).body, "v1/www/"+want)
	}
	for _, path := range []string{"/up", "/parent/private", "/absolute", "/loop", "/bare/", "/.env", "/%2eenv", "/out/", "/one/x", "//docs", "/docs%2Findex.html", "/a%00", "/app/old.js", "/docs/index"} {
		equal(t, path, f.ask("GET "+path).status, 404)
	}
	equal(t, "a directory", f.ask("GET /docs?a").header.Get("Location"), "/docs/?a")
	equal(t, "a route like a script", f.ask("GET /app/chart.js", "Accept: text/html").status, 200)
	equal(t, "a POST", f.ask("POST /").status, 405)
	part := f.ask("GET /a%20b.css", "Range: bytes=3-5")
	equal(t, "a range", fmt.Sprint(part.status, part.body, part.header["Content-Type"]), "206www[text/css; charset=utf-8]")
	cached := "If-None-Match: W/" + f.ask("GET /").header.Get("Etag")
	equal(t, "unchanged", f.ask("GET /", cached).status, 304)
	serve("v2", "v1")
	equal(t, "changed", f.ask("GET /", cached).body, "v2/www/index.html")
	serve()
	equal(t, "without the package", f.ask("GET /").status, 503)

	for guarded, other := range map[string]string{"/docs/": "/docs/index.html", "/docs/index.html": "/docs/", "/about.html": "/about"} {
		f.publish(func(s *routing.Site) {
			open := routing.Path{Prefix: "/", Files: &state.IngressFiles{At: "/", Root: "www"}, Packages: []string{"v1"}}
			s.Paths = []routing.Path{open, open}
			s.Paths[0].Prefix, s.Paths[0].Exact, s.Paths[0].Users = guarded, true, routing.Users{"ann": nil}
		})
		equal(t, guarded, fmt.Sprint(f.ask("GET "+guarded).status, f.ask("GET "+other).status, f.ask("GET /").status), "401 404 200")
	}
}

func FuzzFileName(f *testing.F) {
	for _, path := range []string{"", "a/b/", "../a", "%2e%2e/a", "a%2f..", "/a", ".well-known/a"} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		if name, ok := fileNameForPath("/"+path, "/"); ok && (!filepath.IsLocal(name) || filepath.Clean(name) != name || strings.HasPrefix(path, "/")) {
			t.Errorf("%q names %q", path, name)
		}
	})
}
