package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/statetest"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func init() { statetest.Loads(func(marks string) activate.Stateful { return New(marks) }) }

func git(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin", "HOME=/nonexistent", "GIT_CONFIG_NOSYSTEM=1", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b"}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("git %v: %w: %s", args, err, stderr.String())
	}
	return string(out), err
}

// push commits a file and pushes it, and a tag, from a clone.
func push(ctx context.Context, repository, name string) error {
	dir, err := os.MkdirTemp("", "clone")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, args := range [][]string{
		{"clone", "--quiet", repository, "."}, {"commit", "--quiet", "--allow-empty", "--cleanup=verbatim", "-m", name}, {"tag", "-a", "-m", "tag", "t" + fmt.Sprint(time.Now().UnixNano())},
		{"push", "--quiet", "--tags", "origin", "HEAD:main"},
	} {
		if _, err := git(ctx, dir, args...); err != nil {
			return err
		}
	}
	return nil
}

func instance(t *testing.T) activate.Instance {
	t.Helper()
	statetest.Need(t, "git")
	dir := t.TempDir()
	work, pkg := filepath.Join(dir, "work"), filepath.Join(dir, "package")
	if err := errors.Join(os.Mkdir(work, 0o755), os.Mkdir(pkg, 0o755), os.WriteFile(filepath.Join(work, "file"), []byte("text"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"init", "--quiet", "--initial-branch=main"}, {"add", "."}, {"commit", "--quiet", "-m", "first"}, {"bundle", "create", "--quiet", filepath.Join(pkg, "initial.bundle"), "--all"}} {
		if _, err := git(t.Context(), work, args...); err != nil {
			t.Fatal(err)
		}
	}
	return activate.Instance{ID: "n1/code/1", Attempt: 1, Service: "code", Container: Type, Type: Type, Package: pkg, StateDir: filepath.Join(dir, "state"), Spec: activate.Spec{Grace: 10 * time.Second}}
}

//soak:states
func TestConformance(t *testing.T) {
	t.Parallel()
	in := instance(t)
	path := statetest.Outputs(Type, in)["path"]
	statetest.Run(t, statetest.Subject{
		New:   func(marks string) activate.Stateful { return New(marks) },
		In:    in,
		Write: func(ctx context.Context, name string) error { return push(ctx, path, name) },
		Read: func(ctx context.Context) ([]string, error) {
			out, err := git(ctx, path, "log", "--format=%B%x00", "main")
			var all []string
			for s := range strings.SplitSeq(strings.TrimSpace(out), "\x00") {
				if s = strings.Trim(s, "\n"); s != "" {
					all = append(all, s)
				}
			}
			slices.Sort(all)
			return all, err
		},
		Grow: func(ctx context.Context) error {
			_, err1 := git(ctx, path, "branch", "later", "main")
			_, err2 := git(ctx, path, "update-ref", "refs/notes/later", "main")
			return errors.Join(err1, err2, os.MkdirAll(filepath.Join(path, "hooks"), 0o755), os.WriteFile(filepath.Join(path, "hooks", "update"), []byte("#!/bin/sh\n"), 0o755))
		},
		Initial: []string{"first"},
		Damage: func(t *testing.T, p *activate.Payload) { // the file of the first commit
			id, err := git(t.Context(), p.Dir, "rev-parse", "main:file")
			if err != nil {
				t.Fatal(err)
			}
			id = strings.TrimSpace(id)
			packs, _ := filepath.Glob(filepath.Join(p.Dir, "objects/pack/*.pack"))
			err = os.Remove(filepath.Join(p.Dir, "objects", id[:2], id[2:]))
			for _, pack := range packs {
				fi, serr := os.Stat(pack)
				if serr != nil {
					t.Fatal(serr)
				}
				err = errors.Join(os.Chmod(pack, 0o600), os.Truncate(pack, fi.Size()-1))
			}
			if err != nil {
				t.Fatal(err)
			}
		},
	})
}

// TestDumpFailures damages the repository, and replaces git by programs that lie.
func TestDumpFailures(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	path := statetest.Outputs(Type, in)["path"]
	if err := push(t.Context(), path, "x"); err != nil {
		t.Fatal(err)
	}
	refused := func(what string, in activate.Instance) {
		t.Helper()
		if p, err := m.Dump(t.Context(), in, t.TempDir(), false); err == nil {
			t.Errorf("%s: dumped: %+v", what, p)
		} else {
			t.Log(what+":", err)
		}
	}
	real := statetest.Need(t, "git")
	for name, script := range map[string]string{
		"nothing":                 `exit 0`,
		"one ref":                 `case "$*" in *for-each-ref*) ` + real + ` "$@" | head -n 1;; *) exec ` + real + ` "$@";; esac`,
		"cut":                     `case "$*" in *for-each-ref*) ` + real + ` "$@" | head -c 50;; *) exec ` + real + ` "$@";; esac`,
		"bad fsck":                `case "$*" in *fsck*) echo missing blob >&2; exit 2;; *) exec ` + real + ` "$@";; esac`,
		"killed":                  `case "$*" in *fsck*) kill -9 $$;; *) exec ` + real + ` "$@";; esac`,
		"not a valid object name": `case "$*" in *for-each-ref*) ` + real + ` "$@"; exit 1;; *) exec ` + real + ` "$@";; esac`,
	} {
		bad := in
		bad.Settings = map[string]string{"gitPrograms": t.TempDir()}
		statetest.Program(t, bad.Settings["gitPrograms"], "git", script)
		refused(name, bad)
	}
	if p, err := m.Dump(t.Context(), in, t.TempDir(), false); err != nil || p.Facts["refs"] != "2" {
		t.Fatalf("%+v, %v", p, err)
	}
	t.Run("full disk", func(t *testing.T) {
		if p, err := m.Dump(t.Context(), in, statetest.SmallDisk(t, "4k"), false); err == nil {
			t.Errorf("dumped: %+v", p)
		}
	})
	id, err := git(t.Context(), path, "rev-parse", "main:file")
	if err != nil {
		t.Fatal(err)
	}
	_ = os.Remove(filepath.Join(path, "objects", id[:2], strings.TrimSpace(id[2:])))
	packs, _ := filepath.Glob(filepath.Join(path, "objects/pack/*"))
	for _, p := range packs {
		if err := os.Remove(p); err != nil {
			t.Fatal(err)
		}
	}
	refused("an object missing", in)
}

// TestPacked dumps after housekeeping.
func TestPacked(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	if err := m.Start(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	path := statetest.Outputs(Type, in)["path"]
	for _, n := range []string{"a", "b"} {
		if err := push(t.Context(), path, n); err != nil {
			t.Fatal(err)
		}
	}
	before, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"gc", "--quiet"}, {"pack-refs", "--all"}} {
		if _, err := git(t.Context(), path, args...); err != nil {
			t.Fatal(err)
		}
	}
	after, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err := errors.Join(err, activate.CompareFacts(before.Facts, after.Facts)); err != nil {
		t.Error(err)
	}
}

// TestKeepsEverything: what lies in a repository beside its history is in a dump, and what cannot be is named. Objects that it borrows become its
// own, and commits that git would not make today are no damage.
func TestKeepsEverything(t *testing.T) {
	t.Parallel()
	in, m := instance(t), New(t.TempDir())
	if err := errors.Join(m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	path := statetest.Outputs(Type, in)["path"]
	if err := push(t.Context(), path, "a"); err != nil {
		t.Fatal(err)
	}
	lender := filepath.Join(t.TempDir(), "lender")
	script := `git clone -q --bare . ` + lender + `; rm -rf objects/[0-9a-f][0-9a-f] objects/pack/*; echo ` + lender + `/objects > objects/info/alternates
		mkdir -p lfs/objects/ab/cd; echo large > lfs/objects/ab/cd/abcd; ln -sf /usr/bin/false hooks/pre-receive; touch git-daemon-export-ok; mkfifo pipe
		mkdir -p logs/refs/heads; echo log > logs/refs/heads/main; touch refs/heads/x.lock
		id=$(printf 'tree %s\nauthor a 1 +0000\ncommitter a 1 +0000\n\nold\n' $(git rev-parse main^{tree}) | git hash-object -t commit -w --stdin --literally); git update-ref refs/heads/old $id
		python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind("s")'`
	sh := exec.Command("sh", "-ec", "mkdir -p hooks; "+script)
	if sh.Dir = path; os.Geteuid() != 0 {
		t.Log("the socket's path may be too long")
	}
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	p, err := m.Dump(t.Context(), in, t.TempDir(), false)
	if err != nil || !slices.Equal(p.Left, []string{"s (a socket)"}) {
		t.Fatalf("%q, %v", p.Left, err)
	}
	if err := errors.Join(os.RemoveAll(lender), m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"lfs/objects/ab/cd/abcd", "hooks/pre-receive", "git-daemon-export-ok", "pipe", "logs/refs/heads/main"} {
		if _, err := os.Lstat(filepath.Join(path, name)); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Lstat(filepath.Join(path, "refs/heads/x.lock")); err == nil {
		t.Error("a lock came back")
	}
	if out, err := git(t.Context(), path, "log", "--format=%s", "main", "old"); err != nil || !strings.Contains(out, "old") {
		t.Errorf("%q, %v", out, err)
	}
}

// TestKindsOfRepositories: repositories that do not have everything, or have other names for it, are as good as others.
func TestKindsOfRepositories(t *testing.T) {
	t.Parallel()
	source := filepath.Join(t.TempDir(), "source")
	script := `git init -q -b main "$1"; cd "$1"; git config uploadpack.allowFilter true; for n in 1 2 3; do echo $n > f; git add f; git commit -qm $n; done`
	env := append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
	sh := func(dir, script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script, "sh", source)
		cmd.Dir, cmd.Env = dir, env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	statetest.Need(t, "git")
	sh("/", script)
	for name, script := range map[string]string{
		"shallow":  `git clone -q --bare --depth 1 "file://$1" .`,
		"partial":  `git clone -q --bare --filter=blob:none "file://$1" .`,
		"sha256":   `git init -q --bare --object-format=sha256 -b main .; git --git-dir=. fast-export --all >/dev/null; git --git-dir="$1/.git" fast-export main | git --git-dir=. fast-import --quiet`,
		"worktree": `git clone -q --bare "$1" .; git worktree add -q ../elsewhere main`,
		"unborn":   `git init -q --bare -b other .`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, m := instance(t), New(t.TempDir())
			if err := m.Start(t.Context(), in); err != nil {
				t.Fatal(err)
			}
			path := statetest.Outputs(Type, in)["path"]
			sh(path, `rm -rf ./*; `+script)
			before, _ := git(t.Context(), path, "log", "--all", "--format=%H %s")
			p, err := m.Dump(t.Context(), in, t.TempDir(), false)
			if err := errors.Join(err, m.Stop(t.Context(), in), m.Load(t.Context(), in, p), m.Start(t.Context(), in)); err != nil {
				t.Fatal(err)
			}
			if after, _ := git(t.Context(), path, "log", "--all", "--format=%H %s"); after != before {
				t.Errorf("%q, not %q", after, before)
			}
		})
	}
}

// TestHostile: no dump holds what the repository's owner cannot read, whatever he puts there, and nothing is written through his links.
func TestHostile(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "an agent that is not root reads what the owner may")
	}
	secret := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(secret, "pack"), 0o755), os.WriteFile(filepath.Join(secret, "b"), []byte("CANARY"), 0o600), os.Chmod(secret, 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, script := range []string{
		`rm -f description; ln -s ` + secret + `/b description`,
		`rm -rf refs; ln -s ` + secret + ` refs`,
		`rm -rf objects/info; ln -s ` + secret + ` objects/info`,
		`mv objects/pack old; ln -s ` + secret + ` objects/pack`,
		`echo ` + secret + ` > objects/info/alternates`,
		`git config -f config include.path ` + secret + `/b; rm -f packed-refs; ln -s ` + secret + `/b packed-refs`,
		`git config -f config core.fsmonitor "cat ` + secret + `/b > leaked"; git config -f config core.hooksPath ` + secret,
	} {
		in, m := instance(t), New(t.TempDir())
		in.Spec.UID, in.Spec.GID = 61234, 61234
		if err := m.Start(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		sh := exec.Command("sh", "-ec", script)
		sh.Dir = statetest.Outputs(Type, in)["path"]
		if out, err := sh.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		dir := t.TempDir()
		_, err := m.Dump(t.Context(), in, dir, false)
		t.Log(err)
		if out, err := exec.Command("grep", "-r", "CANARY", dir).Output(); err == nil {
			t.Errorf("%s: %s", script, out)
		}
		if left, err := os.ReadDir(secret); err != nil || len(left) != 2 {
			t.Fatalf("%s: written to through a link: %v, %v", script, left, err)
		}
	}
}

func FuzzParsePacked(f *testing.F) {
	f.Add("# pack-refs with: peeled\n0123456789012345678901234567890123456789 refs/heads/main\n^0123456789012345678901234567890123456789\n")
	f.Fuzz(func(t *testing.T, s string) {
		all := map[string]string{}
		if parsePacked(s, all) != nil {
			return
		}
		for name, id := range all {
			if !strings.HasPrefix(name, "refs/") || strings.ContainsAny(name+id, "\n") {
				t.Errorf("%q: %q", name, id)
			}
		}
	})
}
