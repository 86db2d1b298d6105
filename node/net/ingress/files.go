package ingress

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"
)

const (
	pageExtension = ".html"
	indexFile     = "index.html"
	notFoundFile  = "404.html"
)

// assetExtensions mark requests that must not get the fallback HTML page. Other extensions may be part of an app's route, as in /users/ann.lee.
var assetExtensions = strings.Fields(".js .mjs .css .map .json .wasm .webmanifest .xml .txt .ico .png .jpg .jpeg .gif .svg .webp .avif .woff .woff2 .ttf .otf")

// extraMIMETypes are missing from Go's built-in table, and the machine may have no MIME table of its own.
var extraMIMETypes = map[string]string{
	".woff": "font/woff", ".woff2": "font/woff2", ".ttf": "font/ttf", ".otf": "font/otf",
	".map": "application/json", ".webmanifest": "application/manifest+json",
}

// serveFile serves a static file from a deployed package. Every file is opened through an os.Root, so no name or symlink can escape the package.
func (x *httpExchange) serveFile(r *pathRule) *requestError {
	if x.request.Method != http.MethodGet && x.request.Method != http.MethodHead {
		return errReadOnly
	}
	name, ok := fileNameForPath(x.entry.Path, r.Files.At)
	if !ok {
		return errNoFile
	}
	root, tree := x.server.openPackage(r.Packages)
	if root == nil {
		return errUnavailable
	}
	defer root.Close()
	file, isIndex := findFile(root, r.Files.Root, name, x.fallbackFiles(r, name)...)
	if file == nil {
		return x.serveNotFound(root, r.Files.Root)
	}
	defer file.Close()
	if (isIndex || path.Base(name) == indexFile) && x.bypassesAccessRule(r, isIndex) {
		return errNoFile
	}
	if isIndex && !r.Exact && !strings.HasSuffix(x.entry.Path, "/") { // relative links in an index page need the trailing slash
		x.redirect(http.StatusTemporaryRedirect, x.entry.Path+"/")
		return nil
	}
	h, extension := x.Header(), strings.ToLower(path.Ext(file.Name()))
	if known := cmp.Or(extraMIMETypes[extension], mime.TypeByExtension(extension)); known != "" {
		h.Set("Content-Type", known)
	}
	// The ETag comes from the package's hash. Modification times would not work: after a rollback, the right file is the older one.
	h.Set("Etag", fmt.Sprintf(`"%x"`, hashOf(tree, *r.Files, name)))
	h.Set("Cache-Control", "no-cache")
	x.respondWithCompression(func(w http.ResponseWriter) { http.ServeContent(w, x.request, "", time.Time{}, file) })
	return nil
}

// fallbackFiles returns the files to try if the requested file is missing, in order of preference.
func (x *httpExchange) fallbackFiles(r *pathRule, name string) (names []string) {
	page, _ := x.site.matchPathRules(x.entry.Path + pageExtension)
	isGuardedAlike := !slices.ContainsFunc(page.guards, func(g *pathRule) bool { return !slices.Contains(x.match.guards, g) })
	if name != "." && !strings.HasSuffix(x.entry.Path, "/") && path.Base(name)+pageExtension != indexFile && isGuardedAlike {
		names = append(names, name+pageExtension)
	}
	wantsAsset := slices.Contains(assetExtensions, strings.ToLower(path.Ext(name))) && !strings.Contains(x.request.Header.Get("Accept"), "text/html")
	if !wantsAsset || path.Ext(r.Files.Fallback) != pageExtension {
		names = append(names, r.Files.Fallback)
	}
	return names
}

func (x *httpExchange) serveNotFound(pkg *os.Root, root string) *requestError {
	page, _ := findFile(pkg, root, notFoundFile)
	if page == nil {
		return errNoFile
	}
	defer page.Close()
	x.Header().Set("Content-Type", "text/html; charset=utf-8")
	x.Header().Set("Cache-Control", "no-cache")
	x.WriteHeader(http.StatusNotFound)
	if x.request.Method != http.MethodHead {
		_, _ = io.Copy(x, page) // the error is ignored, because it means only that the client has disconnected
	}
	return nil
}

// bypassesAccessRule reports whether an index page is also reachable under another path, whose access rule this request has not passed.
func (x *httpExchange) bypassesAccessRule(served *pathRule, byDirectory bool) bool {
	dir := strings.TrimSuffix(x.entry.Path, "/")
	if !byDirectory {
		dir = dir[:max(0, strings.LastIndexByte(dir, '/'))]
	}
	unpassed := func(r *pathRule) bool {
		same := reflect.DeepEqual(r.Auth, served.Auth) && reflect.DeepEqual(r.Users, served.Users) && slices.Equal(r.Allow, served.Allow)
		namesPage := r.Exact || path.Base(r.Prefix) == indexFile
		return namesPage && r.Files != nil && (r.Auth != nil || len(r.Users)+len(r.Allow) > 0) && !same && !slices.Contains(x.match.guards, r)
	}
	return slices.ContainsFunc([]string{cmp.Or(dir, "/"), dir + "/", dir + "/" + indexFile}, func(other string) bool {
		m, _ := x.site.matchPathRules(other)
		return slices.ContainsFunc(m.guards, unpassed)
	})
}

// fileNameForPath returns the file name for a request path below prefix, or "." for the prefix itself. ok is false for hidden files, and for a
// non-canonical path, because the canonical path might have stricter access rules.
func fileNameForPath(requested, prefix string) (name string, ok bool) {
	segments := strings.Split(strings.TrimSuffix(requested, "/"), "/")
	segments = segments[min(len(segments), 1+strings.Count(strings.TrimSuffix(prefix, "/"), "/")):]
	for i, written := range segments {
		segments[i] = unescapeLeniently(written)
		hidden := strings.HasPrefix(segments[i], ".") && segments[i] != ".well-known"
		if hidden || written == "" || strings.ContainsAny(segments[i], "/\\\x00") {
			return "", false
		}
	}
	name = cmp.Or(strings.Join(segments, "/"), ".")
	return name, fs.ValidPath(name)
}

// openPackage opens the first of the given package versions that this node has, or returns nil.
func (s *Server) openPackage(trees []string) (_ *os.Root, tree string) {
	for _, tree := range trees {
		if root, err := os.OpenRoot(filepath.Join(s.packages, tree)); err == nil {
			return root, tree
		}
	}
	return nil, ""
}

// findFile opens the named file, or the index page of the named directory, or the first fallback that exists. It returns nil if none exists.
func findFile(pkg *os.Root, root, name string, substitutes ...string) (_ *os.File, isIndex bool) {
	dir, err := pkg.OpenRoot(root)
	if err != nil {
		if name == "." {
			return openRegularFile(pkg, root), false
		}
		return nil, false
	}
	defer dir.Close()
	if file := openRegularFile(dir, name); file != nil {
		return file, false
	}
	if file := openRegularFile(dir, path.Join(name, indexFile)); file != nil {
		return file, true
	}
	for _, other := range substitutes {
		if file := openRegularFile(dir, other); file != nil {
			return file, false
		}
	}
	return nil, false
}

func openRegularFile(dir *os.Root, name string) *os.File {
	if info, err := dir.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, _ := dir.Open(name)
	return file
}
