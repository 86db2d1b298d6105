package pack

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// layerOf writes a layer. Each line is "TYPE NAME [TARGET OR CONTENT]", with a mode behind a colon if it is not the usual one.
func layerOf(t testing.TB, lines ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, line := range lines {
		f := append(strings.SplitN(line, " ", 3), "")
		kind, mode, _ := strings.Cut(f[0], ":")
		h := tar.Header{Name: f[1], Mode: 0o644, Uid: 33, Gid: 33, Linkname: f[2],
			Typeflag: map[string]byte{"file": tar.TypeReg, "dir": tar.TypeDir, "link": tar.TypeSymlink, "hard": tar.TypeLink, "dev": tar.TypeChar}[kind]}
		if mode != "" {
			_, _ = fmt.Sscanf(mode, "%o", &h.Mode)
		} else if kind == "dir" {
			h.Mode = 0o755
		}
		if kind == "file" {
			h.Linkname, h.Size = "", int64(len(f[2]))
		}
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, f[2][:h.Size]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func opener(raw []byte) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(raw)), nil }
}

// listing returns what is below a directory: "bin/sh -> dash", "etc/", "etc/passwd = text".
func listing(t testing.TB, dir string) (list []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(dir, path)
		switch {
		case err != nil || rel == ".":
			return err
		case d.IsDir():
			list = append(list, rel+"/")
		case d.Type() == fs.ModeSymlink:
			to, _ := os.Readlink(path)
			list = append(list, rel+" -> "+to)
		default:
			text, err := os.ReadFile(path)
			list = append(list, rel+" = "+string(text))
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestLayers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what   string
		layers [][]string
		want   string
		fails  string
	}{
		{what: "a file is taken away, and another replaced", layers: [][]string{{"file a 1", "file b 1"}, {"file .wh.a", "file b 2"}}, want: "b = 2"},
		{what: "a directory is emptied, but for what the same layer has", layers: [][]string{{"file d/old 1", "file d/e/old 1"}, {"file d/new 2", "file d/.wh..wh..opq", "file d/e/new 2"}},
			want: "d/|d/e/|d/e/new = 2|d/new = 2"},
		{what: "a directory becomes a file, and a file a directory", layers: [][]string{{"file d/x 1", "file f 1"}, {"file d 2", "dir f", "file f/x 2"}}, want: "d = 2|f/|f/x = 2"},
		{what: "a hard link to a file below, which is then written anew", layers: [][]string{{"file a 1"}, {"hard b a"}, {"file a 2"}}, want: "a = 2|b = 1"},
		{what: "absolute links stay inside", layers: [][]string{{"dir usr/bin", "link bin /usr/bin", "link usr/bin/sh /bin/dash", "link up ../../../etc"}},
			want: "bin -> usr/bin|up -> etc|usr/|usr/bin/|usr/bin/sh -> ../../bin/dash"},
		{what: "files are put behind links", layers: [][]string{{"dir usr/lib", "link lib usr/lib"}, {"file lib/x 1", "link lib/y /lib/x"}}, want: "lib -> usr/lib|usr/|usr/lib/|usr/lib/x = 1|usr/lib/y -> ../../lib/x"},
		{what: "names lead nowhere else", layers: [][]string{{"file ../../a 1", "file /b 1", "link out /", "file out/c 1", "link far ../../..", "file far/d 1"}}, want: "a = 1|b = 1|c = 1|d = 1|far -> .|out -> ."},
		{what: "a hard link to what is outside", layers: [][]string{{"hard a ../../../../etc/passwd"}}, fails: "no such file"},
		{what: "links in a circle", layers: [][]string{{"link a b", "link b a", "file a/x 1"}}, fails: "too many links"},
		{what: "a file with something in it", layers: [][]string{{"file a 1", "file a/x 1"}}, fails: "is a file"},
		{what: "devices are the machine's", layers: [][]string{{"dev dev/null", "file a 1"}}, want: "a = 1|dev/"},
	} {
		dir := t.TempDir()
		l := layered{config: []byte(`{"config":{}}`)}
		for _, lines := range c.layers {
			l.layers = append(l.layers, opener(layerOf(t, lines...)))
		}
		_, err := l.unpack(dir)
		wantSameStaged(t, dir, err, l.stage)
		if c.fails != "" {
			if err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("%s: %v", c.what, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.what, err)
			continue
		}
		if got := strings.Join(listing(t, filepath.Join(dir, image.Root)), "|"); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", c.what, got, c.want)
		}
	}
}

// What is made of an image is a package, whatever its links are like.
func FuzzLayers(f *testing.F) {
	f.Add(layerOf(f, "file a/b 1", "link c /a/b", "hard d a/b"), layerOf(f, "file a/.wh.b", "link e ../../..", "file e/x 1"))
	f.Add(layerOf(f, "dir x", "file x/.wh..wh..opq", "file .wh.", "file .wh..", "file ..", "link y /../.././z/../q"), []byte("x"))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		beside := t.TempDir()
		dir := filepath.Join(beside, "in")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		l := layered{config: []byte(`{"config":{}}`), layers: []func() (io.ReadCloser, error){opener(a), opener(b)}}
		if _, err := l.unpack(dir); err == nil {
			wantSameStaged(t, dir, nil, l.stage)
			objects := tree.NewPackage(1, func(plain []byte) (tree.ID, error) { return tree.PlainName(plain), nil })
			if _, err := directory.Scan(t.Context(), dir, objects, directory.ScanOptions{Limits: tree.PackageLimits, Now: time.Now()}); err != nil {
				t.Errorf("%v in\n%s", err, strings.Join(listing(t, dir), "\n"))
			}
		}
		entries, _ := os.ReadDir(beside)
		for _, e := range entries {
			if e.Name() != "in" {
				t.Errorf("%s is outside", e.Name())
			}
		}
	})
}

// An image is the same package in whatever form it comes.
func TestFormsOfImages(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, err := tarball.LayerFromOpener(opener(layerOf(t, "file:755 bin/web program", "file:600 etc/key secret", "file:4755 bin/su rights", "dir:1777 tmp",
		"file etc/passwd root:x:0:0::/root:/bin/sh\nweb:x:101:101::/home/web:/bin/sh\n")))
	if err != nil {
		t.Fatal(err)
	}
	img, err := mutate.AppendLayers(empty.Image, l)
	if err == nil {
		img, err = mutate.Config(img, v1.Config{Entrypoint: []string{"/bin/web"}, User: "101:101", Volumes: map[string]struct{}{"/data/": {}}, StopSignal: "3", WorkingDir: "srv"})
	}
	if err != nil {
		t.Fatal(err)
	}
	ref, _ := name.ParseReference("example.org/web:1")
	saved, written := filepath.Join(dir, "saved.tar"), filepath.Join(dir, "layout")
	if err := tarball.WriteToFile(saved, ref, img); err != nil {
		t.Fatal(err)
	}
	p, err := layout.Write(written, empty.Index)
	for _, system := range []string{"arm64", "amd64"} {
		if err == nil {
			err = p.AppendImage(img, layout.WithPlatform(v1.Platform{OS: "linux", Architecture: system}))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(dir, "layout.tar")
	f, err := os.Create(archive)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(f)
	if err := w.AddFS(os.DirFS(written)); err != nil {
		t.Fatal(err)
	}
	w.Close()
	f.Close()
	var first []string
	for _, at := range []string{saved, written, archive} {
		to := t.TempDir()
		c, err := unpackSaved(at, to)
		if err != nil {
			t.Errorf("%s: %v", at, err)
			continue
		}
		if c.User != "web" || c.Home != "/home/web" || c.StopSignal != "SIGQUIT" || c.Dir != "/srv" || !slices.Equal(c.Volumes, []string{"/data"}) || !slices.Equal(c.Modes["600"], []string{"etc/key"}) || len(c.Modes) != 1 {
			t.Errorf("%s: %+v", at, c)
		}
		got := listing(t, to)
		if first == nil {
			first = got
		}
		if !slices.Equal(got, first) || len(got) < 8 {
			t.Errorf("%s:\n%s\nwant\n%s", at, strings.Join(got, "\n"), strings.Join(first, "\n"))
		}
		if info, err := os.Stat(filepath.Join(to, image.Root, "bin/su")); err != nil || info.Mode() != 0o755 {
			t.Errorf("%s: %v, %v", at, info, err)
		}
	}
	other := layered{config: []byte(`{"os":"linux","architecture":"arm64"}`), system: "linux/amd64"}
	if _, err := other.unpack(t.TempDir()); err == nil || !strings.Contains(err.Error(), "the image is for linux/arm64") {
		t.Errorf("an image for another system: %v", err)
	}
	blobs, _ := filepath.Glob(filepath.Join(written, "blobs/sha256/*"))
	for _, path := range blobs {
		raw, _ := os.ReadFile(path)
		raw[len(raw)/2] ^= 1
		_ = os.WriteFile(path, raw, 0o644)
	}
	if _, err := unpackSaved(written, t.TempDir()); err == nil {
		t.Error("a damaged image is taken")
	}
}

// TestPull: an image of a registry is what its name means now, and its password is that of docker login.
func TestPull(t *testing.T) {
	reg := registry.New(registry.Logger(log.New(t.Output(), "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "secret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="here"`)
			http.Error(w, "{}", http.StatusUnauthorized)
			return
		}
		reg.ServeHTTP(w, r)
	}))
	defer server.Close()
	host := strings.TrimPrefix(server.URL, "http://")
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("DOCKER_CONFIG", home)
	pull := func(name string) (image.Config, string, []string, error) {
		dir := t.TempDir()
		var came int64
		p, err := PullWith(t.Context(), host+"/"+name, PullOptions{System: "linux/amd64", Secret: func(string) []byte { return nil }})
		if err != nil {
			return image.Config{}, "", nil, err
		}
		p.blobs.resetProgress(p.digests, func(n, _ int64) { came = n })
		c, err := p.unpack(dir)
		if err == nil && came == 0 {
			t.Error("nobody heard of the progress")
		}
		return c, p.Digest, listing(t, dir), err
	}
	if _, _, _, err := pull("web:1"); err == nil || !strings.Contains(err.Error(), "docker login") {
		t.Errorf("without a password: %v", err)
	}
	config := fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, base64.StdEncoding.EncodeToString([]byte("ann:secret")))
	if err := os.WriteFile(filepath.Join(home, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, _, err := pull("web:1"); err == nil || !strings.Contains(err.Error(), "no such image") {
		t.Errorf("without an image: %v", err)
	}
	ref, err := name.ParseReference(host + "/web:1")
	if err != nil {
		t.Fatal(err)
	}
	digests := map[string]bool{}
	for _, text := range []string{"1", "2"} {
		l, err := tarball.LayerFromOpener(opener(layerOf(t, "file version "+text)))
		if err != nil {
			t.Fatal(err)
		}
		img, err := mutate.AppendLayers(empty.Image, l)
		if err == nil {
			img, err = mutate.Config(img, v1.Config{Cmd: []string{"/version", text}})
		}
		if err == nil {
			err = remote.Write(ref, img, remote.WithAuthFromKeychain(authn.DefaultKeychain))
		}
		if err != nil {
			t.Fatal(err)
		}
		c, digest, files, err := pull("web:1")
		if err != nil || !slices.Equal(c.Cmd, []string{"/version", text}) || !slices.Contains(files, "rootfs/version = "+text) {
			t.Errorf("%+v, %q, %v", c, files, err)
		}
		digests[digest] = true
		if _, again, _, err := pull("web@" + digest); err != nil || again != digest {
			t.Errorf("%s is %s, %v", digest, again, err)
		}
	}
	if len(digests) != 2 {
		t.Errorf("two images are %v", digests)
	}
}

func TestEachRegistryHasItsOwnSecret(t *testing.T) {
	t.Parallel()
	long, hosts := strings.Repeat("a", 60), map[string]string{}
	for _, host := range []string{"a.corp.com", "a-corp.com", "a-.corp.com", "a.-corp.com", "a.com:5", "a.com.5", "a.com_5", "[::1]:5", long + ".com", long + ".org"} {
		name := secretOf(host)
		if other, twice := hosts[name]; twice || !state.ValidSecret(name) {
			t.Errorf("%s has the secret %q; so has %q", host, name, other)
		}
		hosts[name] = host
	}
}

// unpack applies the layers in a directory, where a test can look at them.
func (l layered) unpack(dir string) (c image.Config, err error) {
	err = onDisk(dir, func(to target) error {
		c, err = l.unpackTo(to)
		return err
	})
	return c, err
}

func unpackSaved(at, dir string) (image.Config, error) {
	o, err := OpenImage(at, "linux/amd64")
	if err != nil {
		return image.Config{}, err
	}
	defer o.Close(false)
	return o.unpack(dir)
}
