package snapshotstore

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// The IDs of trees are a format: a program that computes another root for the same files finds no package and no
// snapshot that exists. A new format needs a new version of the tree objects, and roots of its own beside these.
const (
	goldenPackage  = "2a284c78c6c5766a321f2fe49ea4f83a1b287c5eefbfb3f1d96e0e6d8f153de4"
	goldenSnapshot = "705a10eee9dcfe6b4d25947658a06aef6da5e35119198bfb5106f5ea44d47fa9"
	goldenContent  = "2faf3b7daf3bb1d4dfbb9f6eb61f13f913bea7a26e1f29ceff15666d26708ea9"
)

// goldenFiles are contents for every way in which a file is cut: shorter and longer than a chunk, a buffer, and the
// chunks that an entry names itself; with zeros at the beginning, between, at the end, and in whole grains or not.
func goldenFiles() map[string]string {
	zeros := func(n int) string { return strings.Repeat("\x00", n) }
	out := map[string]string{
		"text":              strings.Repeat("all the same ", 40_000),
		"zeros/all":         zeros(5 * 64 << 10),
		"zeros/odd":         zeros(3*64<<10 + 7),
		"zeros/few":         zeros(100),
		"zeros/first":       zeros(4*64<<10) + noise(20, 100_000),
		"zeros/last":        noise(21, 2*64<<10) + zeros(3*64<<10),
		"zeros/last-odd":    noise(21, 70_000) + zeros(3*64<<10+5),
		"zeros/between":     noise(22, 300_000) + zeros(2<<20) + noise(23, 300_000),
		"zeros/not-aligned": noise(24, 1000) + zeros(64<<10) + noise(25, 1000),
		"zeros/then-chunks": zeros(64<<10) + noise(26, 3<<20),
		"na\xffme":          "not utf-8",
		"new\nline":         "a name with a new line",
		"-rf":               "a name like an option",
		" ":                 "a space",
		"\x01":              "a control character",
		"é":                 "composed",
		"e\u0301":           "decomposed",
		"...":               "three dots",
	}
	out[strings.Repeat("n", 255)] = "a long name"
	for i, size := range []int{0, 1, tree.MinChunk - 1, tree.MinChunk, tree.MinChunk + 1, tree.AvgChunk, tree.MaxChunk - 1, tree.MaxChunk, tree.MaxChunk + 1,
		1<<20 - 1, 1 << 20, 1<<20 + 1, 2<<20 + tree.MinChunk, 9 << 20} {
		out[fmt.Sprintf("sizes/%08d", size)] = noise(uint64(i), size)
	}
	for i := range 700 { // a directory in several parts
		out[fmt.Sprintf("many/%05d-with-a-longer-name", i)] = fmt.Sprint(i % 7)
	}
	deep := strings.Repeat("d/", 40)
	out[deep+"bottom"] = "deep"
	return out
}

// goldenHeaders are the tree of the golden snapshot as members of an archive, sorted by name: everything that a
// snapshot keeps, of any owner. Hard links lead to the first of the names.
func goldenHeaders(content map[string]string) []tar.Header {
	old := time.Unix(981_173_106, 789)
	early := time.Unix(-1_000_001, 999_999_999)
	acl := "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\xd2\x04\x00\x00" +
		"\x04\x00\x04\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
	out := []tar.Header{
		{Typeflag: tar.TypeDir, Name: "./", Mode: 0o2750, Uid: 7, Gid: 8, ModTime: early},
		{Typeflag: tar.TypeDir, Name: "empty", Mode: 0o3770, Uid: 1001, Gid: 2002, ModTime: old},
		{Typeflag: tar.TypeSymlink, Name: "links/absolute", Linkname: "/etc/hostname", Mode: 0o777, Uid: 5, ModTime: early},
		{Typeflag: tar.TypeSymlink, Name: "links/escape", Linkname: "../../../../x/../y", Mode: 0o777, ModTime: old},
		{Typeflag: tar.TypeSymlink, Name: "links/nowhere", Linkname: "no\xffwhere", Mode: 0o777, ModTime: old},
		{Typeflag: tar.TypeFifo, Name: "pipe", Mode: 0o640, Uid: 9, Gid: 10, ModTime: old},
		{Typeflag: tar.TypeReg, Name: "script", Mode: 0o4751, Uid: 1 << 31, Gid: 3, ModTime: old},
		{Typeflag: tar.TypeReg, Name: "attributes", Mode: 0o740, ModTime: old, PAXRecords: map[string]string{
			"SCHILY.xattr." + "user.one": "a\x00b", "SCHILY.xattr." + "user.two": "", "SCHILY.xattr." + "system.posix_acl_access": acl}},
		{Typeflag: tar.TypeDir, Name: "attributes.d", Mode: 0o755, ModTime: old, PAXRecords: map[string]string{
			"SCHILY.xattr." + "user.long": noise(1, 900), "SCHILY.xattr." + "system.posix_acl_default": acl}},
		{Typeflag: tar.TypeLink, Name: "zz-link", Linkname: "sizes/09437184"},
		{Typeflag: tar.TypeLink, Name: "zz-second", Linkname: "sizes/09437184"},
		{Typeflag: tar.TypeLink, Name: "zz-small", Linkname: "script"},
	}
	dirs := map[string]bool{"links": true}
	for path := range content {
		for dir := filepath.Dir(path); dir != "."; dir = filepath.Dir(dir) {
			dirs[dir] = true
		}
		out = append(out, tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: 0o600 + int64(len(path)%8), Uid: len(path), ModTime: old})
	}
	for dir := range dirs {
		out = append(out, tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755, ModTime: old})
	}
	slices.SortFunc(out, func(a, b tar.Header) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// goldenArchive writes the headers with their content as a tar archive.
func goldenArchive(t *testing.T) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	content := goldenFiles()
	for _, h := range goldenHeaders(content) {
		h.Format = tar.FormatPAX
		data := content[h.Name]
		if h.Typeflag == tar.TypeReg {
			h.Size = int64(len(data))
		}
		check(t, w.WriteHeader(&h))
		_, err := w.Write([]byte(data))
		check(t, err)
	}
	check(t, w.Close())
	return b.Bytes()
}

// goldenDirectory makes the same tree with system calls. Some of its zeros are holes, and there is a socket.
func goldenDirectory(t *testing.T) string {
	content := goldenFiles()
	dir := files(t, content)
	headers := goldenHeaders(content)
	for _, h := range headers {
		path := filepath.Join(dir, h.Name)
		switch h.Typeflag {
		case tar.TypeDir:
			check(t, os.MkdirAll(path, 0o755))
		case tar.TypeSymlink:
			check(t, os.MkdirAll(filepath.Dir(path), 0o755))
			check(t, os.Symlink(h.Linkname, path))
		case tar.TypeFifo:
			check(t, unix.Mkfifo(path, 0o600))
		case tar.TypeReg:
			data := content[h.Name]
			if strings.HasPrefix(h.Name, "zeros/b") {
				sparse(t, path, int64(len(data)), map[int64]string{0: data[:300_000], int64(len(data) - 300_000): data[len(data)-300_000:]})
			}
			if data == "" {
				check(t, os.WriteFile(path, nil, 0o600))
			}
		}
	}
	for _, h := range headers {
		if h.Typeflag == tar.TypeLink {
			check(t, os.Link(filepath.Join(dir, h.Linkname), filepath.Join(dir, h.Name)))
		}
	}
	check(t, unix.Mknod(filepath.Join(dir, "socket"), unix.S_IFSOCK|0o600, 0))
	for _, h := range slices.Backward(headers) { // the times of a directory come after those of its entries
		goldenMeta(t, filepath.Join(dir, h.Name), h)
	}
	return dir
}

func goldenMeta(t *testing.T, path string, h tar.Header) {
	if h.Typeflag == tar.TypeLink {
		return
	}
	check(t, os.Lchown(path, h.Uid, h.Gid))
	for name, value := range h.PAXRecords {
		check(t, unix.Setxattr(path, strings.TrimPrefix(name, "SCHILY.xattr."), []byte(value), 0))
	}
	if h.Typeflag != tar.TypeSymlink {
		check(t, unix.Chmod(path, uint32(h.Mode)))
	}
	at := unix.Timespec{Sec: h.ModTime.Unix(), Nsec: int64(h.ModTime.Nanosecond())}
	check(t, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
}

func TestGoldenPackage(t *testing.T) {
	t.Parallel()
	dir := files(t, goldenFiles())
	check(t, os.Chmod(filepath.Join(dir, "text"), 0o755))
	check(t, os.Mkdir(filepath.Join(dir, "empty"), 0o700))
	check(t, os.MkdirAll(filepath.Join(dir, "links/below"), 0o700))
	check(t, os.Symlink("../../text", filepath.Join(dir, "links/below/up")))
	check(t, os.Symlink("no\xffwhere", filepath.Join(dir, "links/nowhere")))
	check(t, os.Link(filepath.Join(dir, "text"), filepath.Join(dir, "zz-link")))
	sparse(t, filepath.Join(dir, "sparse"), 5<<20, map[int64]string{3 << 20: noise(2, 100_000)})
	info, err := scanDir(ctxb, dir, nameOnly)
	check(t, err)
	if info.Root.String() != goldenPackage {
		t.Errorf("root %s, want %s", info.Root, goldenPackage)
	}
	s := newStore(t, Options{})
	if put := putTree(t, s, dir); put != info {
		t.Errorf("put is %+v, want %+v", put, info)
	}
	dest := filepath.Join(outDir(t), "out")
	check(t, s.Materialise(ctxb, info.Root, dest))
	if back, err := scanDir(ctxb, dest, nameOnly); err != nil || back != info {
		t.Errorf("materialised is %+v, want %+v: %v", back, info, err)
	}
}

func TestGoldenSnapshot(t *testing.T) {
	t.Parallel()
	s := stateStore(t, Options{})
	info, err := s.ImportTar(ctxb, bytes.NewReader(goldenArchive(t)), ImportOptions{})
	check(t, err)
	if info.Root.String() != goldenSnapshot || info.Content.String() != goldenContent {
		t.Errorf("root %s, want %s; content %s, want %s", info.Root, goldenSnapshot, info.Content, goldenContent)
	}
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root can give files away")
	}
	dir := goldenDirectory(t)
	for _, opts := range []StateOptions{{NoCache: true}, {}, {}} { // read, read again, known to the cache
		got := putState(t, s, dir, opts)
		if got.Root != info.Root || got.Content != info.Content || got.Totals != info.Totals || got.Skipped != 1 {
			t.Errorf("the directory is %+v, the archive %+v", got, info)
		}
	}
	dest := filepath.Join(outDir(t), "out")
	restore(t, s, info.Root, dest, RestoreOptions{})
	check(t, os.Mkdir(filepath.Join(dir, "x"), 0o700)) // so that the copy is read, not compared
	if got := putState(t, s, dest, StateOptions{}); got.Root != info.Root {
		t.Errorf("the restored is %+v, the archive %+v", got, info)
	}
}
