package intake

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/archive"
)

// TestCopiesAreFaithful sends random trees along every way on which files are copied. find, getfacl and getfattr compare the trees.
func TestCopiesAreFaithful(t *testing.T) {
	t.Parallel()
	testkit.NeedPrograms(t, "tar", "getfacl", "setfacl", "getfattr")
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for round := range 2 {
		source, other := randomTree(t, random), randomTree(t, random)
		want := describeTree(t, source)
		for name, way := range waysToCopy(source, other) {
			t.Run(fmt.Sprint(name, " ", round), func(t *testing.T) {
				store, err := snapshotstore.Open(t.TempDir(), snapshotstore.Options{Keys: [][32]byte{{1}}})
				testkit.Check(t, err)
				defer store.Close()
				got := describeTree(t, way(copier{t, store}))
				if lost, added := linesOnlyIn(want, got), linesOnlyIn(got, want); lost+added != "" {
					t.Errorf("only the source has\n%.1500s\nonly the copy has\n%.1500s", lost, added)
				}
			})
		}
	}
}

// waysToCopy returns functions that copy source, and return the directory of the copy. other is what a destination had before.
func waysToCopy(source, other string) map[string]func(copier) string {
	return map[string]func(copier) string{
		"import, then tar":         func(c copier) string { return c.untar(archiveOf(c.t, Source{Path: source})) },
		"import, export, then tar": func(c copier) string { return c.untar(c.export(c.importVolume(source))) },
		"import, then fetch":       func(c copier) string { return c.fetch(c.export(c.importVolume(source))) },
		"import of an archive":     func(c copier) string { return c.fetch(c.export(c.importVolume(c.file(c.tar(source))))) },
		"snapshots import of tar":  func(c copier) string { return c.fetch(c.export(c.importSnapshot(c.tar(source)))) },
		"snapshots export and import": func(c copier) string {
			return c.fetch(c.export(c.importSnapshot(c.export(c.importVolume(source)))))
		},
		"snapshot and restore": func(c copier) string { return c.restore(c.snapshot(source), c.snapshot(other)) },
		"move of a volume": func(c copier) string {
			return c.fetch(c.export(c.snapshot(c.restore(c.importVolume(source), c.importVolume(other)))))
		},
		"cp": func(c copier) string { return c.unpack(c.pack(source, "d"), "d", c.newPath()) },
		"cp over a copy": func(c copier) string {
			parent := removableDir(c.t)
			c.unpack(c.pack(source, "d"), "d", parent)
			return filepath.Join(c.unpack(c.pack(source, "d"), "d", parent), "d")
		},
		"cp to tar":   func(c copier) string { return c.untar(c.pack(source, filecopy.Contents)) },
		"cp from tar": func(c copier) string { return c.unpack(c.tar(source), filecopy.Contents, c.newPath()) },
	}
}

type copier struct {
	t     *testing.T
	store *snapshotstore.Store
}

func removableDir(t *testing.T) string {
	dir := t.TempDir()
	t.Cleanup(func() { _ = durable.RemoveAll(dir) }) // some directories are read-only
	return dir
}

func (c copier) newPath() string { return filepath.Join(removableDir(c.t), "copy") }

func (c copier) file(content []byte) string {
	name := c.newPath()
	testkit.Check(c.t, os.WriteFile(name, content, 0o600))
	return name
}

const tarFlags = " --acls --xattrs --numeric-owner --warning=none "

func (c copier) tar(dir string) []byte { return []byte(shell(c.t, dir, "tar -c"+tarFlags+".", nil)) }

func (c copier) untar(tarball []byte) string {
	if os.Geteuid() != 0 {
		testkit.Missing(c.t, "only as root does tar unpack a read-only file with attributes")
	}
	dir := removableDir(c.t)
	shell(c.t, dir, "tar -xp --delay-directory-restore"+tarFlags, bytes.NewReader(tarball))
	return dir
}

func (c copier) importVolume(path string) snapshotstore.ID {
	draft, err := c.store.NewDraft(nil)
	testkit.Check(c.t, err)
	defer draft.Close()
	info, err := draft.Import(c.t.Context(), bytes.NewReader(archiveOf(c.t, Source{Path: path})), archive.Options{IDs: volumes.ImportedIDs{}})
	testkit.Check(c.t, err)
	return info.Root
}

func (c copier) importSnapshot(tarball []byte) snapshotstore.ID {
	owners := volumes.OwnersFor(state.InstanceSpec{Container: types.Volume})
	info, err := c.store.ImportTar(c.t.Context(), bytes.NewReader(tarball), snapshotstore.ImportOptions{Foreign: true, Owners: owners})
	testkit.Check(c.t, err)
	return info.Root
}

func (c copier) export(root snapshotstore.ID) []byte {
	var out bytes.Buffer
	testkit.Check(c.t, volumes.Export(state.Snapshot{Container: types.Volume}, &out, func(w io.Writer) error { return c.store.ExportTar(c.t.Context(), root, w) }))
	return out.Bytes()
}

// fetch unpacks as "backup fetch" does, below a directory whose default ACL and set-gid bit the copy must not inherit.
func (c copier) fetch(tarball []byte) string {
	dir := c.newPath()
	shell(c.t, filepath.Dir(dir), "chmod g+s .; setfacl -d -m u:4321:rwx .", nil)
	testkit.Check(c.t, pack.Appear(dir, func(work string) error { return filecopy.UnpackExport(bytes.NewReader(tarball), work, c.unexpected) }))
	return dir
}

func (c copier) snapshot(dir string) snapshotstore.ID {
	info, err := c.store.PutState(c.t.Context(), dir, snapshotstore.StateOptions{Quiet: true})
	testkit.Check(c.t, err)
	return info.Root
}

// restore unpacks a snapshot as a move does: over the warm copy of an earlier one.
func (c copier) restore(root, earlier snapshotstore.ID) string {
	dir := c.newPath()
	_, err := c.store.RestoreState(c.t.Context(), earlier, dir, snapshotstore.RestoreOptions{Warm: true})
	testkit.Check(c.t, err)
	_, err = c.store.RestoreState(c.t.Context(), root, dir, snapshotstore.RestoreOptions{})
	testkit.Check(c.t, err)
	return dir
}

func (c copier) pack(dir, name string) []byte {
	var out bytes.Buffer
	testkit.Check(c.t, filecopy.Pack(&out, filecopy.At(dir).WithOwners(true), name, c.unexpected))
	return out.Bytes()
}

func (c copier) unpack(tarball []byte, name, dir string) string {
	testkit.Check(c.t, filecopy.Unpack(bytes.NewReader(tarball), filecopy.At(dir).WithOwners(true), name, c.unexpected))
	return dir
}

func (c copier) unexpected(warning string) { c.t.Error(warning) }

var oddNames = []string{".git", ".env", "a", "A", "with space ", "-rf", "new\nline", "latin\xe4", "üñí", `back\slash`, "*", "..dots", strings.Repeat("long", 63)}

func pick[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

// randomTree makes a directory with random files, links, owners, modes, times and attributes. Its owner can read all of it.
func randomTree(t *testing.T, random *rand.Rand) string {
	top := removableDir(t)
	dirs, files := []string{top}, []string{}
	for range 60 {
		name := filepath.Join(pick(random, dirs...), pick(random, oddNames...))
		if _, err := os.Lstat(name); err == nil {
			continue
		}
		switch kind := random.IntN(8); {
		case kind < 2:
			dirs = append(dirs, name)
			testkit.Check(t, os.Mkdir(name, 0o700))
		case kind == 2:
			testkit.Check(t, os.Symlink(pick(random, "/etc/passwd", "../..", ".", "./a//b/", pick(random, oddNames...)), name))
		case kind == 3 && len(files) > 0:
			testkit.Check(t, os.Link(pick(random, files...), name))
		default:
			files = append(files, name)
			content := strings.Repeat(pick(random, name, "\x00"), pick(random, 0, 1, 5000))
			testkit.Check(t, os.WriteFile(name, []byte(content), 0o600))
		}
	}
	var script strings.Builder
	for _, name := range append(files, dirs...) {
		script.WriteString(setRandomMetadata(t, random, name, slices.Contains(dirs, name)))
	}
	shell(t, top, "sh -e", strings.NewReader(script.String()))
	return top
}

// setRandomMetadata returns the shell commands that set the file's ACLs.
func setRandomMetadata(t *testing.T, random *rand.Rand, name string, isDir bool) (script string) {
	id := func() int { return pick(random, 0, 33, 1000, 65535) }
	uid, gid, mode := id(), id(), random.Uint32N(0o2000)|0o400
	if os.Geteuid() == 0 {
		testkit.Check(t, os.Chown(name, uid, gid))
	}
	if random.IntN(4) == 0 {
		testkit.Check(t, unix.Setxattr(name, pick(random, "user.tag", "user.a=b", "user.100%3D"), []byte(pick(random, "red", "\x00\n\xff")), 0))
	}
	lists := []string{"--modify"}
	if isDir {
		mode, lists = mode|0o100|pick[uint32](random, 0, unix.S_ISGID), append(lists, "--default --modify")
	}
	testkit.Check(t, unix.Chmod(name, mode), os.Chtimes(name, time.Time{}, time.Unix(random.Int64N(2e9), random.Int64N(1e9))))
	for _, list := range lists {
		entries := pick(random, fmt.Sprintf("u:%d:%d", id(), random.IntN(8)), fmt.Sprintf("u:%d:rw,u:7:0,g:%d:rx,m::%d", id(), id(), random.IntN(8)), "o::r")
		if random.IntN(3) == 0 {
			script += fmt.Sprintf("setfacl %s %s -- %s\n", list, entries, shellword.Quote(name))
		}
	}
	return script
}

// describeTree returns lines that each name a file.
func describeTree(t *testing.T, dir string) []string {
	const script = `find . -type l -printf '%p -> %l %U:%G\0' -o -type d -printf '%p %M %U:%G %T@\0' -o -printf '%p %M %U:%G %T@ %n links\0'
		find . -type f -exec sha256sum -z {} +
		{ getfacl -RPn .; getfattr -RPhd -e hex .; } | awk 'BEGIN { RS = "" } { gsub("\n", " "); printf "%s%c", $0, 0 }'`
	return strings.Split(shell(t, dir, script, nil), "\x00")
}

func linesOnlyIn(these, others []string) (only string) {
	for _, line := range these {
		if !slices.Contains(others, line) {
			only += fmt.Sprintf("%q\n", strings.ReplaceAll(line, strings.Repeat("long", 63), "LONG"))
		}
	}
	return only
}
