package rootfs

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/layer"
	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

const bindCapability = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// archive writes a layer of entries "TYPE[:MODE] NAME [TARGET OR CONTENT]", separated by commas.
func archive(entries string) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for entry := range strings.SplitSeq(entries, ", ") {
		f := append(strings.Fields(entry), "")
		kind, mode, _ := strings.Cut(f[0], ":")
		h := tar.Header{Name: f[1], Linkname: f[2], Uid: 33, Gid: 34, ModTime: time.Unix(1000, 5), Format: tar.FormatPAX,
			Typeflag:   map[string]byte{"file": tar.TypeReg, "dir": tar.TypeDir, "link": tar.TypeSymlink, "hard": tar.TypeLink, "dev": tar.TypeBlock, "fifo": tar.TypeFifo}[kind],
			PAXRecords: map[string]string{"SCHILY.xattr.security.capability": bindCapability, "SCHILY.xattr.trusted.overlay.opaque": "y"}}
		must(fmt.Sscanf(cmp.Or(mode, "755"), "%o", &h.Mode))
		if kind == "file" {
			h.Linkname, h.Size = "", int64(len(f[2]))
		}
		check(w.WriteHeader(&h))
		must(w.Write([]byte(f[2][:h.Size])))
	}
	check(w.Close())
	return &b
}

type rig struct {
	*Store
	t       *testing.T
	objects *snapshotstore.Store
}

func newRig(t *testing.T) rig {
	t.Helper()
	t.Parallel()
	testkit.NeedOverlays(t)
	objects := must(snapshotstore.Open(t.TempDir(), snapshotstore.Options{}))
	t.Cleanup(func() { objects.Close() })
	return rig{&Store{Dir: t.TempDir(), Objects: objects}, t, objects}
}

// unpack returns the directory of an image's package.
func (r rig) unpack(owners Owners, layers ...string) (string, error) {
	c, files := image.Config{RunAs: "33"}, map[string]string{}
	for _, l := range layers {
		var data strings.Builder
		name := fmt.Sprintf("%x", sha256.Sum256([]byte(l)))
		files[path.Join(layer.Dir, name, layer.IndexFile)] = string(must(layer.Split(archive(l), &data)))
		files[path.Join(layer.Dir, name, layer.DataFile)] = data.String()
		c.Layers = append(c.Layers, "sha256:"+name)
	}
	files[image.ConfigFile] = string(must(json.Marshal(c)))
	id := treetest.Put(r.t, r.objects, files)
	return filepath.Join(r.Dir, id), r.Unpack(r.t.Context(), must(snapshotstore.ParseID(id)), owners)
}

// mounted calls look in the root directory that a service would get.
func (r rig) mounted(files *FS, look func()) {
	ns := must(confine.Root{Layers: files.Dirs, Work: r.t.TempDir(), Tmp: r.t.TempDir(), Dir: "/"}.Make(nil, confine.User{}))
	defer ns.Close()
	check(ownthread.Run(func() error {
		check(unix.Unshare(unix.CLONE_FS))
		defer must(confine.Enter(ns))()
		look()
		return nil
	}))
}

func listing(files fs.FS) string {
	var all []string
	check(fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
		case slices.Contains([]string{"dev", "proc", "sys", "tmp"}, name):
			return fs.SkipDir
		case d.IsDir():
			all = append(all, name+"/")
		case d.Type() == fs.ModeSymlink:
			all = append(all, name+">"+must(fs.ReadLink(files, name)))
		default:
			all = append(all, name+"="+string(must(fs.ReadFile(files, name))))
		}
		return err
	}))
	return strings.Join(all, " ")
}

func TestLayersAddUp_Long(t *testing.T) {
	r := newRig(t)
	many := []string{"file a 1", "hard b a", "file a 1"}
	for i := range layer.MaxStacked + 3 {
		many = append(many, fmt.Sprintf("link %d a, file .wh.%d", i, i-1))
	}
	for what, c := range map[string]struct{ layers, want string }{
		"whiteout":               {"file a 1, file b 1; file .wh.a, file b 2, file .wh.none", "b=2"},
		"whiteout in own layer":  {"file d/old 1; file d/new 2, file a 2, file .wh.d, file .wh.a", "a=2 d/ d/new=2"},
		"opaque":                 {"file d/old 1, file d/e/old 1; file d/e/new 2, file d/.wh..wh..opq", "d/ d/e/ d/e/new=2"},
		"opaque root":            {"file a 1; file .wh..wh..opq, file b 2", "b=2"},
		"directory made again":   {"file d/old 1; file .wh.d; dir d", "d/"},
		"no opaque by attribute": {"file d/old 1; dir d", "d/ d/old=1"},
		"types change":           {"file d/x 1, file f 1; file d 2, dir f, file f/x 2", "d=2 f/ f/x=2"},
		"hard link to below":     {"file x 0, file a 1; hard b a; file a 2", "a=2 b=1 x=0"},
		"behind a link":          {"dir usr/lib, link lib /usr/lib; file lib/x 1", "lib>/usr/lib usr/ usr/lib/ usr/lib/x=1"},
		"nothing escapes":        {"file ../a 1, link up .., file up/b 1, file .wh...", "a=1 b=1 up>.."},
		"a link is replaced":     {"link a ../outside, file a 1", "a=1"},
		"no devices":             {"file a 1, file b; dev a, dev c", "b="},
		"a layer twice":          {"file a 1; file a 2, file b 2; file a 1", "a=1 b=2"},
		"many":                   {strings.Join(many, "; "), "129>a a=1 b=1"},
	} {
		files := must(Open(must(r.unpack(ImageOwners, strings.Split(c.layers, "; ")...)), ImageOwners))
		var overlay string
		r.mounted(files, func() { overlay = listing(os.DirFS("/")) })
		if read := listing(files); overlay != c.want || read != c.want || len(files.Dirs) > layer.MaxStacked {
			t.Errorf("%s: the overlay of %d has %q, FS %q, want %q", what, len(files.Dirs), overlay, read, c.want)
		}
	}
	for entries, want := range map[string]string{"hard a ../outside": "is not a file", "link a a, file a/x": "too many levels", "file a, file a/x": "is a file"} {
		if _, err := r.unpack(ImageOwners, entries); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", entries, err)
		}
	}
}

// attributes describes a directory and what is in it.
func attributes(dir string) string {
	var all []string
	for _, name := range []string{".", "fifo", "link", "su"} {
		info := must(os.Lstat(filepath.Join(dir, name)))
		st := info.Sys().(*syscall.Stat_t)
		all = append(all, fmt.Sprintf("%o %d:%d", st.Mode&0o7777, st.Uid, st.Gid))
		if !info.ModTime().Equal(time.Unix(1000, 5)) {
			all = append(all, "wrong time")
		}
	}
	if _, err := unix.Getxattr(dir+"/su", "security.capability", nil); err == nil {
		all = append(all, "capable")
	}
	if os.SameFile(must(os.Stat(dir+"/su")), must(os.Stat(dir+"/same"))) {
		all = append(all, "linked")
	}
	return strings.Join(all, ", ")
}

func TestAttributes(t *testing.T) {
	r := newRig(t)
	var pkg string
	for owners, want := range map[Owners]string{
		ImageOwners: "1777 33:34, 660 33:34, 777 33:34, 4511 33:34, capable, linked",
		OneOwner:    "755 0:0, 640 0:0, 777 0:0, 711 0:0, linked",
	} {
		pkg = must(r.unpack(owners, "dir:1777 d, file:4511 d/su x, fifo:660 d/fifo, link d/link /d/su",
			"hard d/same d/su, link etc /d, file d/passwd web:x:33:34::/srv:, file d/\xff"))
		r.mounted(must(Open(pkg, owners)), func() {
			if got := attributes("/d"); got != want {
				t.Errorf("%s: %s, want %s", owners, got, want)
			}
		})
	}
	if c := must(layer.ReadConfig(os.DirFS(pkg))); c.User != "web" || c.Home != "/srv" {
		t.Errorf("the user: %+v", c)
	}
	volume := t.TempDir()
	check(must(Open(pkg, ImageOwners)).CopyTo(volume, "/etc", 100))
	if got := attributes(volume); got != "1777 133:134, 660 133:134, 777 133:134, 511 133:134, linked" {
		t.Errorf("a copy: %s", got)
	}
	if mode := must(os.Stat(filepath.Join(r.Dir, layersDir))).Mode().Perm(); mode != 0o700 {
		t.Errorf("users of the node reach set-uid files: %o", mode)
	}
}

func TestLayersAreSharedAndCollected(t *testing.T) {
	r := newRig(t)
	old := must(r.unpack(OneOwner, "file a 1", "file b 1", "file c 1"))
	next := must(r.unpack(OneOwner, "file a 1", "file b 2", "file c 1"))
	check(os.Mkdir(tempDirName(filepath.Join(r.Dir, layersDir, "killed")), 0o700))
	want := func(n int) {
		t.Helper()
		check(r.Collect())
		if left := must(os.ReadDir(filepath.Join(r.Dir, layersDir))); len(left) != n {
			t.Errorf("%d layers, want %d", len(left), n)
		}
	}
	want(4)
	check(os.RemoveAll(old))
	want(3)
	if got := listing(must(Open(next, OneOwner))); got != "a=1 b=2 c=1" {
		t.Error(got)
	}
	check(os.RemoveAll(next))
	want(0)
}

// FuzzDiffs checks what makes it safe to write a layer.Diff as root, for any archive and any index.
func FuzzDiffs(f *testing.F) {
	seed := "dir d, link l /d, file l/x 1, hard y d/x, file d/.wh..wh..opq, link d .., file d/z"
	f.Add(archive(seed).Bytes(), must(layer.Split(archive(seed), new(bytes.Buffer))))
	f.Fuzz(func(t *testing.T, lower, index []byte) {
		below, _ := layer.Split(bytes.NewReader(lower), io.Discard)
		diffs, _ := layer.Stack([]layer.Layer{{Index: below}, {Index: index}})
		for _, diff := range diffs {
			made := map[string]layer.Kind{".": layer.Directory}
			for _, c := range diff {
				if !filepath.IsLocal(c.Path) || made[c.Path] != 0 || made[path.Dir(c.Path)] != layer.Directory || c.Kind == layer.HardLink && made[c.Target] != layer.File {
					t.Fatalf("%+v after %v", c, made)
				}
				made[c.Path] = c.Kind
			}
		}
	})
}
