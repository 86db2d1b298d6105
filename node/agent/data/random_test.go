package data

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/fileset"
	"github.com/isonomia-mesh/isonomia/activate/modules/git"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/activate/modules/subversion"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// anything makes a state at random.
type anything struct {
	*rand.Rand
	t    *testing.T
	seed uint64
}

func (a anything) pick(of ...string) string { return of[a.IntN(len(of))] }

func (a anything) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatalf("ISONOMIA_SEED=%d: %v", a.seed, err)
	}
}

// sh runs a script of other people's programs in a directory.
func (a anything) sh(dir, stdin, script string, args ...string) string {
	a.t.Helper()
	cmd := exec.Command("/bin/bash", append([]string{"-euo", "pipefail", "-c", script, "sh"}, args...)...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(stdin)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/nonexistent", "LC_ALL=C.UTF-8", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=safe.directory", "GIT_CONFIG_VALUE_0=*"}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, stderr.String())
	}
	a.must(err)
	return string(out)
}

var names = []string{"a", "ü", "new\nline", "sp ace", "-rf", "it's", "\xff\xfe", "*", ".hidden", "tab\t", `back\slash`, `"`, strings.Repeat("long", 60)}

func (a anything) name(i int) string { return fmt.Sprintf("%s%d", a.pick(names...), i) }

func (a anything) bytes() []byte {
	b := make([]byte, []int{0, 1, 100, 5000, 200_000}[a.IntN(5)])
	for i := range b {
		b[i] = byte(a.IntN(1 + a.IntN(256)))
	}
	return b
}

// files makes a tree with all that a file system can have.
func (a anything) files(root string) {
	dirs, files := []string{root}, []string(nil)
	for i := range 60 {
		path := filepath.Join(a.pick(dirs...), a.name(i))
		switch kind := a.IntN(12); {
		case kind < 2:
			a.must(os.Mkdir(path, 0o755))
			dirs = append(dirs, path)
		case kind == 2:
			a.must(os.Symlink(a.pick("/nowhere", ".", "../..", "a\nb", "/etc/passwd"), path))
			continue
		case kind == 3 && len(files) > 0:
			a.must(os.Link(a.pick(files...), path))
			continue
		case kind == 4:
			a.must(unix.Mkfifo(path, 0o640))
		case kind == 5:
			a.must(unix.Mknod(path, unix.S_IFSOCK|0o600, 0))
		case kind == 6: // with holes
			f, err := os.Create(path)
			a.must(err)
			_, err = f.WriteAt(a.bytes(), a.Int64N(3<<20))
			a.must(errors.Join(err, f.Truncate(3<<20+a.Int64N(3<<20)), f.Close()))
			files = append(files, path)
		default:
			a.must(os.WriteFile(path, a.bytes(), 0o644))
			files = append(files, path)
		}
		if a.IntN(3) == 0 {
			a.must(os.Chown(path, a.IntN(3)*1000, a.IntN(3)*1000))
		}
		if a.IntN(2) == 0 { // not before the owner: that would take special bits away
			a.must(unix.Chmod(path, uint32(a.IntN(0o10000))))
		}
		if fi, err := os.Lstat(path); err == nil && (fi.Mode().IsRegular() || fi.IsDir()) {
			switch a.IntN(6) {
			case 0:
				a.must(unix.Lsetxattr(path, "user."+a.pick("a", "b c", "ü"), []byte(a.pick("", "x", "\x00\xff")), 0))
			case 1:
				a.sh(root, "", `setfacl -m "$1" -- "$2"`, a.pick("u:1000:rw", "g:2000:r-x", "u:3000:---,m::rwx"), path)
			case 2:
				if fi.IsDir() {
					a.sh(root, "", `setfacl -d -m u:1000:rwx -- "$1"`, path)
				} else {
					a.sh(root, "", `setcap cap_net_bind_service=ep "$1"`, path)
				}
			}
		}
		at := time.Unix(a.Int64N(2e9), a.Int64N(1e9))
		a.must(os.Chtimes(path, at, at))
	}
}

// saidOfFiles is what find, sha256sum and getfattr say of a tree. Sockets are in no snapshot.
func (a anything) saidOfFiles(root string) string {
	said := a.sh(root, "", `export LC_ALL=C
		find . -mindepth 1 ! -type s \( -type f -printf 'file %s %n ' -o -true \) -printf '%y %m %U:%G %l %P\0' | sort -z | tr '\0' '\n'
		find . -mindepth 1 -type f -printf '%T@ %P\0' | sort -z | tr '\0' '\n'
		find . -type f -print0 | sort -z | xargs -0r sha256sum --
		find . -type f -links +1 -printf '%i %P\0' | sort -z -k2 | awk -v RS='\0' '{ if (!($1 in n)) n[$1] = ++c; $1 = n[$1]; print }'`)
	attributes := a.sh(root, "", `find . -mindepth 1 \( -type f -o -type d \) -print0 | sort -z | xargs -0r getfattr -h -d -m - -e hex --`)
	return said + strings.NewReplacer("\n\n", "\n", "\n", " ").Replace(attributes) // a line for each file
}

// commits fills a repository as no person would.
func (a anything) commits(repository string) {
	var b strings.Builder
	for i := 1; i <= 3+a.IntN(20); i++ {
		branch := a.pick("refs/heads/main", "refs/heads/ü/b", "refs/notes/n", "refs/strange/x")
		fmt.Fprintf(&b, "commit %s\nmark :%d\ncommitter %s <a@b> %d %s\n", branch, i, a.pick("A", "Ä ö", "x y z"), a.Int64N(2e9), a.pick("+0000", "-1130", "+1400"))
		text := a.pick("", "one\n", "no end", "\xff latin\n\n\n")
		fmt.Fprintf(&b, "data %d\n%s\n", len(text), text)
		if i > 2 && a.IntN(3) == 0 {
			fmt.Fprintf(&b, "merge :%d\n", 1+a.IntN(i-1))
		}
		for j := range a.IntN(5) {
			content := a.bytes()
			fmt.Fprintf(&b, "M %s inline d%d/f%d\ndata %d\n%s\n", a.pick("100644", "100755", "120000"), a.IntN(3), j, len(content), content)
		}
		if a.IntN(4) == 0 {
			fmt.Fprintf(&b, "tag t%d\nfrom :%d\ntagger A <a@b> 1 +0000\ndata 3\ntag\n", i, i)
		}
	}
	a.sh(repository, b.String(), "git fast-import --quiet --force")
	for range a.IntN(4) {
		a.sh(repository, a.name(0), a.pick("git gc --quiet", "git repack -q", "git pack-refs --all", "git hash-object -w --stdin", "git symbolic-ref refs/heads/other refs/heads/main", "git config some.thing 'a b'",
			"mkdir -p hooks; echo exit 0 > hooks/update; chmod 755 hooks/update", "git update-ref refs/heads/two $(git for-each-ref --format='%(objectname)' --count=1 refs/heads refs/notes refs/strange)"))
	}
}

func (a anything) saidOfCommits(repository string) string {
	return a.sh(repository, "", `git fsck --full --no-dangling 2>&1 | grep -v '^notice' | sort || true
		git symbolic-ref HEAD; git for-each-ref --format='%(refname) %(objectname) %(symref)'; git cat-file --batch-all-objects --batch-check | sort; git config --list --local
		if [ -d hooks ]; then find hooks -type f -perm /100 | sort; fi`)
}

// revisions fills a Subversion repository.
func (a anything) revisions(repository string) {
	url, there := "file://"+repository, []string{""}
	for i := range 2 + a.IntN(6) {
		args := []string{"-U", url, "-m", a.pick("", "one", "zwei ü\n\n")}
		path := fmt.Sprintf("%s%s%d", there[a.IntN(len(there))], a.pick("d", "ü ", "it's"), i)
		args = append(args, "mkdir", path, "put", "/dev/stdin", path+"/file", "propset", a.pick("svn:ignore", "any"), a.pick("x", "a\nb"), path)
		if i > 1 && a.IntN(3) == 0 {
			args = append(args, "cp", "HEAD", there[1], fmt.Sprintf("copy%d", i))
		}
		a.sh(repository, string(a.bytes()), `svnmucc "$@" > /dev/null`, args...)
		there = append(there, path+"/")
	}
	if a.IntN(2) == 0 {
		a.sh(repository, "", `echo 'exit 0' > hooks/post-commit; chmod 755 hooks/post-commit; svnadmin pack -q .`)
	}
}

func (a anything) saidOfRevisions(repository string) string {
	return a.sh(repository, "", `svnadmin verify -q .; svnlook uuid .; svnadmin dump -q . | sha256sum; svnadmin lslocks .; find hooks conf -type f ! -name '*.tmpl' -printf '%s %P\n' | sort`)
}

// TestAtRandom has states made at random saved, and restored elsewhere and in their place. Other people's programs then say the same of them.
//
//soak:random
func TestAtRandom(t *testing.T) {
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root can make files of others")
	}
	for _, program := range []string{"git", "svnmucc", "setfacl", "getfattr", "setcap"} {
		statetest.Need(t, program)
	}
	for _, kind := range []struct {
		typ  string
		open func(dir string) activate.Stateful
		fill func(a anything, dir string)
		said func(a anything, dir string) string
	}{
		{fileset.Type, func(dir string) activate.Stateful { return fileset.New(dir) }, anything.files, anything.saidOfFiles},
		{git.Type, func(dir string) activate.Stateful { return git.New(dir) }, anything.commits, anything.saidOfCommits},
		{subversion.Type, func(dir string) activate.Stateful { return subversion.New(dir) }, anything.revisions, anything.saidOfRevisions},
	} {
		t.Run(kind.typ, func(t *testing.T) {
			t.Parallel()
			d := newStore(t, nil)
			s := &state.State{Cluster: state.Cluster{StoreKey: make([]byte, 32)}}
			statetest.Seeds(t, func(seed uint64) {
				t.Logf("ISONOMIA_SEED=%d", seed)
				a := anything{rand.New(rand.NewPCG(seed, 3)), t, seed}
				base, err := os.MkdirTemp("", "random")
				a.must(err)
				defer os.RemoveAll(base)
				target := func(name string) Target {
					of := papers(t)
					of.Spec.Container, of.Spec.Spec.Type, of.Instance.Container, of.Instance.Type = kind.typ, kind.typ, kind.typ, kind.typ
					of.Instance.StateDir, of.Module, of.Stage = filepath.Join(base, name, "state"), kind.open(filepath.Join(base, name, "module")), Stage(filepath.Join(base, name, "stage"))
					return of
				}
				while := func(of Target, use func(a anything, dir string)) {
					a.must(of.Module.Start(t.Context(), of.Instance))
					dir := statetest.Outputs(kind.typ, of.Instance)["path"]
					if kind.typ == fileset.Type {
						dir = filepath.Join(dir, "in")
					}
					use(a, dir)
					a.must(of.Module.Stop(t.Context(), of.Instance))
				}
				var before string
				compare := func(what string, of Target) {
					while(of, func(a anything, dir string) {
						after := kind.said(a, dir)
						if after == before {
							return
						}
						x, y := strings.Split(before, "\n"), strings.Split(after, "\n")
						lost := slices.DeleteFunc(slices.Clone(x), func(l string) bool { return slices.Contains(y, l) })
						more := slices.DeleteFunc(y, func(l string) bool { return slices.Contains(x, l) })
						t.Errorf("ISONOMIA_SEED=%d: %s: it had\n%.1500s\nand has\n%.1500s", seed, what, strings.Join(lost, "\n"), strings.Join(more, "\n"))
					})
				}
				source, other := target("source"), target("other")
				while(source, func(a anything, dir string) {
					kind.fill(a, dir)
					before = kind.said(a, dir)
				})
				dumped, err := d.Dump(t.Context(), s, source, Ended)
				a.must(err)
				_, err = d.Load(t.Context(), other, dumped.Snapshot)
				a.must(err)
				compare("elsewhere", other)
				while(source, func(a anything, dir string) { a.sh(dir, "", "rm -rf -- *") })
				_, err = d.Load(t.Context(), source, dumped.Snapshot)
				a.must(err)
				compare("in its place", source)
			})
		})
	}
}
