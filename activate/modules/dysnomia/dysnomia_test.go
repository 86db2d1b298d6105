package dysnomia

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
)

// notes is a module as people write them for Dysnomia: it keeps a file of notes, and does not know what it does not know.
const notes = `#!/bin/bash
set -e
name=$(basename "$2")
snapshots=$DYSNOMIA_STATEDIR/snapshots/$3/$name
generations=$DYSNOMIA_STATEDIR/generations/$3/$name
container=$3
mark() { mkdir -p "$DYSNOMIA_STATEDIR/$1/$container"; touch "$DYSNOMIA_STATEDIR/$1/$container/$name"; }
case "$1" in
    activate)
        mkdir -p "$notesDir"
        [ -e "$notesDir/$name" ] || cp "$2/initial" "$notesDir/$name"
        [ "$greeting" = "it's \"here\" \$x" ] || { echo "greeting is $greeting"; exit 3; }
        rm -f "$DYSNOMIA_STATEDIR/garbage/$3/$name"
        mark activated
        echo "activated $name in $3"
        ;;
    deactivate)
        [ -e "$DYSNOMIA_STATEDIR/activated/$3/$name" ]
        rm "$DYSNOMIA_STATEDIR/activated/$3/$name"
        mark garbage
        ;;
    snapshot)
        [ -z "$broken" ] || exit 0
        hash=$(sha256sum < "$notesDir/$name"); hash=${hash:0:64}
        mkdir -p "$snapshots/$hash" "$generations"
        cp "$notesDir/$name" "$snapshots/$hash/notes"
        ln -s "../../../snapshots/$3/$name/$hash" "$generations/1"
        ;;
    restore)
        [ -z "$lazy" ] || exit 0
        last=$(ls "$generations" | sort -n | tail -1)
        cp "$generations/$last/notes" "$notesDir/$name"
        ;;
    collect-garbage)
        if [ -e "$DYSNOMIA_STATEDIR/garbage/$3/$name" ]; then
            rm "$notesDir/$name" "$DYSNOMIA_STATEDIR/garbage/$3/$name"
        fi
        ;;
esac
`

// subject is an instance whose package has the module, and the file that the module keeps.
func subject(t *testing.T, settings map[string]string) (in activate.Instance, file string) {
	t.Helper()
	dir := t.TempDir()
	pkg := filepath.Join(dir, "package-id")
	if err := errors.Join(os.MkdirAll(filepath.Join(pkg, "libexec", "dysnomia"), 0o755), os.WriteFile(filepath.Join(pkg, "initial"), []byte("first\n"), 0o644),
		os.WriteFile(filepath.Join(pkg, "libexec", "dysnomia", "notes"), []byte(notes), 0o755)); err != nil {
		t.Fatal(err)
	}
	in = activate.Instance{ID: "n1/accounts", Service: "accounts", Container: Type, Type: Type, System: "shop", Managed: true, Attempt: 1, Package: pkg,
		StateDir: filepath.Join(dir, "state"), LogDir: filepath.Join(dir, "logs"),
		Settings: map[string]string{"module": "notes", "notesDir": filepath.Join(dir, "notes"), "greeting": `it's "here" $x`}}
	for k, v := range settings {
		in.Settings[k] = v
	}
	return in, filepath.Join(dir, "notes", "accounts")
}

func contains(t *testing.T, file, want string) {
	t.Helper()
	if b, err := os.ReadFile(file); err != nil || string(b) != want {
		t.Fatalf("the state is %q, not %q: %v", b, want, err)
	}
}

// TestLife: activated twice, dumped twice, changed, moved, restored, deactivated twice, collected. Of Disnix's defects it has D7 (generation 10 comes
// before 2), D8 and D17 (settings that a shell would change), and D21 (a stop before any start).
func TestLife(t *testing.T) {
	t.Parallel()
	in, file := subject(t, nil)
	m, ctx := New(t.TempDir()), t.Context()
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	check("stop what never started", m.Stop(ctx, in))
	check("prepare", m.Prepare(ctx, in))
	check("start", m.Start(ctx, in))
	check("start again", m.Start(ctx, in))
	contains(t, file, "first\n")
	if seen, err := m.Observe(ctx); err != nil || len(seen) != 1 {
		t.Fatalf("observed %v, %v", seen, err)
	}
	first, err := m.Dump(ctx, in, t.TempDir(), false)
	check("dump", err)
	again, err := m.Dump(ctx, in, t.TempDir(), false)
	check("dump again", err)
	if first.Facts[factID] != again.Facts[factID] {
		t.Errorf("the same state is %v and %v", first.Facts, again.Facts)
	}
	check("change", os.WriteFile(file, []byte("second\n"), 0o644))
	for range 10 {
		later, err := m.Dump(ctx, in, t.TempDir(), false)
		if check("dump later", err); later.Facts[factID] == first.Facts[factID] {
			t.Fatal("a later dump is the first one")
		}
	}
	if err := m.Delete(ctx, in); !errors.As(err, new(*activate.NotGarbageError)) {
		t.Errorf("a live state was deleted: %v", err)
	}
	check("stop", m.Stop(ctx, in))
	check("stop again", m.Stop(ctx, in))
	contains(t, file, "second\n")
	check("load", m.Load(ctx, in, first))
	contains(t, file, "first\n")
	check("start", m.Start(ctx, in))
	check("stop", m.Stop(ctx, in))

	elsewhere, moved := subject(t, nil)
	other := New(t.TempDir())
	check("load elsewhere", other.Load(ctx, elsewhere, first))
	contains(t, moved, "first\n")

	list, err := m.Garbage(ctx)
	if err != nil || len(list) != 1 {
		t.Fatalf("garbage: %v, %v", list, err)
	}
	said, err := os.ReadFile(filepath.Join(in.LogDir, "accounts.log"))
	if err != nil || !strings.Contains(string(said), " o activated accounts in notes\n") {
		t.Errorf("the log has %q, %v", said, err)
	}
	check("delete", m.Delete(ctx, in))
	check("delete again", m.Delete(ctx, in))
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the state is still there: %v", err)
	}
}

// TestSuccessIsNotBelieved: a module that ends with 0 and has done nothing has failed (Disnix's defect D9; D10 and D22 are in TestEmptySnapshots).
func TestSuccessIsNotBelieved(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	in, file := subject(t, map[string]string{"lazy": "1"})
	m := New(t.TempDir())
	if err := m.Start(ctx, in); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.WriteFile(file, []byte("second\n"), 0o644), m.Stop(ctx, in)); err != nil {
		t.Fatal(err)
	}
	if err := m.Load(ctx, in, p); err == nil || !strings.Contains(err.Error(), "has restored nothing") {
		t.Errorf("a restore that does nothing: %v", err)
	}
	contains(t, file, "second\n")
	in.Settings["broken"] = "1"
	if _, err := m.Dump(ctx, in, t.TempDir(), true); err == nil || !strings.Contains(err.Error(), "wrote no snapshot") {
		t.Errorf("a snapshot that is none: %v", err)
	}
	in.Settings["greeting"] = "wrong"
	if err := m.Start(ctx, in); err == nil || !strings.Contains(err.Error(), "module notes, operation activate") || !strings.Contains(err.Error(), "greeting is wrong") {
		t.Errorf("a module that fails: %v", err)
	}
}

// TestUnused: a state that was made to load a snapshot into is not saved first. Many modules cannot save an empty one.
func TestUnused(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	in, _ := subject(t, nil)
	m := New(t.TempDir())
	if err := m.Start(ctx, in); err != nil {
		t.Fatal(err)
	}
	p, err := m.Dump(ctx, in, t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	moved, file := subject(t, nil)
	script := filepath.Join(moved.Package, "libexec", "dysnomia", "notes")
	healed := strings.Replace(notes, `[ -z "$broken" ]`, `grep -q first "$notesDir/$name"`, 1) // unless there is something
	if err := errors.Join(os.WriteFile(script, []byte(healed), 0o755), os.WriteFile(filepath.Join(moved.Package, "initial"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	other := New(t.TempDir())
	if err := other.Load(ctx, moved, p); err != nil {
		t.Fatal(err)
	}
	contains(t, file, "first\n")
	if err := errors.Join(os.WriteFile(file, nil, 0o644), other.Start(ctx, moved), other.Stop(ctx, moved)); err != nil {
		t.Fatal(err)
	}
	if err := other.Load(ctx, moved, p); err == nil || !strings.Contains(err.Error(), "save the service's current data before the restore") {
		t.Errorf("a state that was used, and cannot be saved, is replaced: %v", err)
	}
}

// TestWithoutState: what a module without state leaves is no garbage.
func TestWithoutState(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for _, tc := range []struct {
		module  string
		managed bool
		garbage int
	}{{"notes", true, 1}, {"notes", false, 1}, {"wrapper", false, 0}} {
		in, _ := subject(t, map[string]string{"module": tc.module})
		in.Managed = tc.managed
		if err := errors.Join(os.Mkdir(filepath.Join(in.Package, "bin"), 0o755), os.WriteFile(filepath.Join(in.Package, "bin", "wrapper"), []byte("#!/bin/sh\n"), 0o755)); err != nil {
			t.Fatal(err)
		}
		m := New(t.TempDir())
		if err := errors.Join(m.Start(ctx, in), m.Stop(ctx, in)); err != nil {
			t.Fatal(err)
		}
		if all, err := m.Garbage(ctx); err != nil || len(all) != tc.garbage {
			t.Errorf("%s, managed %t: garbage %v, %v", tc.module, tc.managed, all, err)
		}
	}
}

// TestWrapper: a component manages itself, by the program bin/wrapper of its package.
func TestWrapper(t *testing.T) {
	t.Parallel()
	in, _ := subject(t, map[string]string{"module": "wrapper"})
	m, ctx := New(t.TempDir()), t.Context()
	if err := m.Prepare(ctx, in); err == nil {
		t.Error("a package without bin/wrapper is prepared")
	}
	script := "#!/bin/sh\necho \"$# $1 $2\" >> $DYSNOMIA_STATEDIR/said\n"
	if err := errors.Join(os.Mkdir(filepath.Join(in.Package, "bin"), 0o755), os.WriteFile(filepath.Join(in.Package, "bin", "wrapper"), []byte(script), 0o755)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.Prepare(ctx, in), m.Start(ctx, in), m.Lock(ctx, in), m.Unlock(ctx, in), m.Stop(ctx, in)); err != nil {
		t.Fatal(err)
	}
	contains(t, filepath.Join(in.StateDir, "dysnomia", "said"), "2 activate wrapper\n2 lock wrapper\n2 unlock wrapper\n2 deactivate wrapper\n")
}

// TestWildModules: what a module does wrong is an error that names the operation, within its deadline and with a bounded log. A server that it leaves behind is
// none: it goes on.
func TestWildModules(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ script, want string }{
		"hangs":        {"sleep 1000 & sleep 1000", "module wild, operation activate: run wild: the program did not finish in time (1s)"},
		"floods":       {"yes | head -c 50000000; exit 4", "module wild, operation activate: run wild: exit status 4: y"},
		"says garbage": {`head -c 100000 /dev/urandom; printf '\033[2J\n'; exit 5`, "module wild, operation activate: run wild: exit status 5"},
		"is killed":    {"kill -9 $$", "module wild, operation activate: run wild: signal: killed"},
		"forks":        {`sleep 1000 & echo $! > "$DYSNOMIA_STATEDIR/pid"`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, _ := subject(t, map[string]string{"module": "wild", "deadline": "1s"})
			if name != "hangs" {
				in.Settings["deadline"] = "1m"
			}
			if err := os.WriteFile(filepath.Join(in.Package, "libexec", "dysnomia", "wild"), []byte("#!/bin/bash\n"+tc.script+"\n"), 0o755); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			err := New(t.TempDir()).Start(t.Context(), in)
			if err == nil && tc.want != "" || err != nil && (tc.want == "" || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("%v, not %s", err, tc.want)
			}
			if took := time.Since(began); took > 45*time.Second {
				t.Errorf("it took %v", took)
			}
			if fi, err := os.Stat(filepath.Join(in.LogDir, "accounts.log")); err != nil || fi.Size() > 50*maxSaid {
				t.Errorf("the log: %v, %v", fi, err)
			}
			if raw, err := os.ReadFile(filepath.Join(in.StateDir, "dysnomia", "pid")); name == "forks" {
				pid, _ := strconv.Atoi(strings.TrimSpace(string(raw)))
				if err != nil || syscall.Kill(pid, syscall.SIGKILL) != nil {
					t.Errorf("what it started is gone: %q, %v", raw, err)
				}
			}
		})
	}
}

// TestDysnomiasOwn takes Dysnomia's modules as they are through a life, where $DYSNOMIA_MODULES says in which directory they are.
func TestDysnomiasOwn(t *testing.T) {
	dir := os.Getenv("DYSNOMIA_MODULES")
	if dir == "" {
		t.Skip("it needs the modules of Dysnomia: make dysnomia DYSNOMIA_MODULES=DIR")
	}
	t.Setenv("DYSNOMIA_MODULES_PATH", dir)
	for module, tc := range map[string]struct {
		files    map[string]string // of the package
		settings func(dir string) map[string]string
		change   string // a script that changes the state, in that directory
		look     string // one that says what it is
	}{
		"fileset": {map[string]string{".dysnomia-fileset": "mkdir notes\n"}, func(dir string) map[string]string {
			return map[string]string{"targetDir": dir, "filesetOwner": "root:root"}
		}, "echo $0 > notes/text", "cat notes/text"},
		"subversion-repository": {nil, func(dir string) map[string]string {
			return map[string]string{"svnBaseDir": dir, "svnGroup": "root"}
		}, "svn mkdir --parents -q -m $0 file://$PWD/accounts/$0", "svn ls file://$PWD/accounts | tail -1 | tr -d /"},
	} {
		t.Run(module, func(t *testing.T) {
			m, ctx := New(t.TempDir()), t.Context()
			here, there := t.TempDir(), t.TempDir()
			instance := func(dir string) activate.Instance {
				in, _ := subject(t, nil)
				in.Settings = tc.settings(dir)
				in.Settings["module"] = module
				for name, text := range tc.files {
					if err := os.WriteFile(filepath.Join(in.Package, name), []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				return in
			}
			sh := func(dir, script, arg string) string {
				t.Helper()
				c := exec.Command("sh", "-ec", script, arg)
				c.Dir = dir
				out, err := c.CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v: %s", script, err, out)
				}
				return strings.TrimSpace(string(out))
			}
			check := func(what string, err error) {
				t.Helper()
				if err != nil {
					t.Fatalf("%s: %v", what, err)
				}
			}
			in := instance(here)
			check("stop what never started", m.Stop(ctx, in))
			check("activate", errors.Join(m.Prepare(ctx, in), m.Start(ctx, in), m.Start(ctx, in)))
			sh(here, tc.change, "first")
			first, err := m.Dump(ctx, in, t.TempDir(), false)
			check("snapshot", err)
			again, err := m.Dump(ctx, in, t.TempDir(), false)
			if check("snapshot again", err); again.Facts[factID] != first.Facts[factID] {
				t.Errorf("the same state is %v and %v", first.Facts, again.Facts)
			}
			sh(here, tc.change, "second")
			check("deactivate", errors.Join(m.Stop(ctx, in), m.Stop(ctx, in)))
			check("restore", errors.Join(m.Load(ctx, in, first), m.Start(ctx, in)))
			if got := sh(here, tc.look, ""); got != "first" {
				t.Errorf("restored: %q", got)
			}
			moved, other := instance(there), New(t.TempDir())
			check("move", errors.Join(other.Load(ctx, moved, first), other.Start(ctx, moved)))
			if got := sh(there, tc.look, ""); got != "first" {
				t.Errorf("moved: %q", got)
			}
			check("collect", errors.Join(m.Stop(ctx, in), m.Delete(ctx, in)))
			if left := sh(here, "ls", ""); left != "" {
				t.Errorf("left: %s", left)
			}
		})
	}
}

// TestEmptySnapshots: a dump that failed behind a pipe, or was cut off before its files came, is none, and the last good one stays.
func TestEmptySnapshots(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{"a pipe hides the failure": "false | xz > $dir/dump.xz", "cut off": ":", "an empty file": ": > $dir/dump"} {
		in, _ := subject(t, map[string]string{"module": "hollow"})
		text := "#!/bin/bash\n[ $1 = snapshot ] || exit 0\nstate=$DYSNOMIA_STATEDIR; dir=$state/snapshots/$3/accounts/abc\nmkdir -p $dir $state/generations/$3/accounts\n" +
			"ln -s ../../../snapshots/$3/accounts/abc $state/generations/$3/accounts/1\n" + script + "\nexit 0\n"
		if err := os.WriteFile(filepath.Join(in.Package, "libexec", "dysnomia", "hollow"), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
		m := New(t.TempDir())
		if err := m.Start(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Dump(t.Context(), in, t.TempDir(), false); err == nil || !strings.Contains(err.Error(), "the snapshot is not usable") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
