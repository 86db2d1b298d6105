package build

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/treetest"
)

// inEachIsolation runs f in the isolation that this machine allows, and in none.
func inEachIsolation(t *testing.T, f func(t *testing.T, b *Builder)) {
	t.Parallel()
	for _, mode := range []isolation{0, isolateNone} {
		t.Run(map[isolation]string{0: "best", isolateNone: "none"}[mode], func(t *testing.T) {
			t.Parallel()
			b := newBuilder(t, testkit.OpenDir(t))
			b.mode = mode
			f(t, b)
			if _, err := os.Lstat(b.dir.work()); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the work directory is still there: %v", err)
			}
		})
	}
}

// lines collects a build's output.
type collected struct {
	mu   sync.Mutex
	text []string
}

func (c *collected) add(line string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.text = append(c.text, line)
}

func (c *collected) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.text, "\n")
}

// fails runs a build that must fail by its own fault and gives the message.
func fails(t *testing.T, b *Builder, req api.BuildRequest) string {
	t.Helper()
	tree, err := b.run(t.Context(), req, func(string) {})
	var e *api.Error
	if !errors.As(err, &e) || e.Code != api.CodeBuildFailed {
		t.Fatalf("got %q, %v", tree, err)
	}
	return e.Message
}

func builds(t *testing.T, b *Builder, req api.BuildRequest) map[string]string {
	t.Helper()
	var log collected
	tree, err := b.run(t.Context(), req, log.add)
	if err != nil {
		t.Fatalf("%v\n%s", err, &log)
	}
	return treetest.Files(t, b.cfg.Store, tree)
}

// refuse defines for a script what must not be possible.
const refuse = `no() { if "$@" 2>/dev/null; then echo "possible: $*"; exit 9; fi; }; `

var contains = testkit.Contains

func TestBuildMakesAPackage(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"in/text": "hello", "tool": "#!/bin/sh\ncat in/text\n"})
		var log collected
		req := sh(src, `./tool > "$out/said"; echo $1 | cat > ${out}/arg; printf %s "$WHERE" > $out/where; echo new > in/text; echo one; echo two >&2`)
		req.Command = append(req.Command, "sh", "${src}/x")
		req.Env = map[string]string{"WHERE": "${out}:${src}:$out"}
		tree, err := b.run(t.Context(), req, log.add)
		if err != nil {
			t.Fatal(err, log.String())
		}
		got := treetest.Files(t, b.cfg.Store, tree)
		if got["said"] != "hello" || !strings.HasSuffix(got["arg"], "/src/x\n") || !strings.HasSuffix(got["where"], "/src:$out") {
			t.Errorf("got %q", got)
		}
		contains(t, log.String(), "one\n", "two")
	})
}

func TestBuildThatFailsQuotesItsEnd(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		got := fails(t, b, sh(src, `i=0; while [ $i -lt 50 ]; do echo line $i; i=$((i+1)); done; echo alas >&2; exit 3`))
		contains(t, got, "exit status 3", "line 49\n  alas")
		if strings.Contains(got, "line 30\n") || len(got) > 1000 {
			t.Errorf("too much is quoted: %q", got)
		}
		contains(t, fails(t, b, sh(src, `kill -SEGV $$`)), "signal 11")
		contains(t, fails(t, b, api.BuildRequest{Source: src, Timeout: time.Minute, Command: []string{"no-such-program"}}), `no program "no-such-program" in /usr/local`)
		contains(t, fails(t, b, api.BuildRequest{Source: src, Timeout: time.Minute, Command: []string{"./none"}}), "no such file")
		contains(t, fails(t, b, sh(src, `echo dangling`)), "no file to ${out}")
		contains(t, fails(t, b, sh(src, `mkdir -p out/a; echo in the wrong place > out/a/b`)), "no file to ${out}")
	})
}

func TestBuildThatHangsLeavesNothing_Long(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		mark := fmt.Sprintf("36%08d", time.Now().UnixNano()%1e8)
		req := sh(src, `trap "" TERM HUP INT; echo here; setsid sh -c "(sleep `+mark+` &) ; sleep `+mark+`" & sleep `+mark)
		req.Timeout = 5 * time.Second
		contains(t, fails(t, b, req), "timeout of 5s", "here")
		if left := processesWith(mark); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
		// One that ends but leaves something behind that holds its output.
		contains(t, fails(t, b, sh(src, `setsid sh -c "sleep `+mark+`" & exit 1`)), "exit status 1")
		if left := processesWith(mark); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
	})
}

func TestBuildEndsWithItsClient(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		mark := fmt.Sprintf("37%08d", time.Now().UnixNano()%1e8)
		ctx, cancel := context.WithCancel(t.Context())
		_, err := b.run(ctx, sh(src, `echo go; sleep `+mark), func(line string) {
			if line == "go" {
				cancel()
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		if left := processesWith(mark); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
	})
}

func TestBuildThatFillsTheDisk(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		b.limits = limits{disk: 8 << 20, reserve: 1}
		contains(t, fails(t, b, sh(src, `i=0; while :; do head -c 100000 /dev/zero > ${out}/$i; i=$((i+1)); done`)), "too much disk space: a build may use 8 MiB")
		contains(t, fails(t, b, sh(src, `i=0; while :; do head -c 100000 /dev/zero > $HOME/$i; i=$((i+1)); done`)), "too much disk space")
		contains(t, fails(t, b, sh(src, `head -c 100000000 /dev/zero > $TMPDIR/large`)), "head")
		b.limits = limits{disk: 64 << 20, reserve: 1, cache: 1 << 20}
		builds(t, b, sh(src, `head -c 2000000 /dev/zero > $HOME/large; echo > $out/f`))
		if used := diskUsed(b.dir.cache(api.DefaultSystem)); used > 1<<20 {
			t.Errorf("the cache has %d bytes", used)
		}
	})
}

// A disk that really is full: a small tmpfs as the data directory.
func TestBuildOnASmallDisk(t *testing.T) {
	t.Parallel()
	dir := testkit.MountTmpfs(t, testkit.OpenDir(t), "size=24m,mode=0755")
	b := newBuilder(t, dir)
	src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
	contains(t, fails(t, b, sh(src, `true`)), "nearly full", "256 MiB must stay free")
	b.limits = limits{reserve: 8 << 20}
	contains(t, fails(t, b, sh(src, `while :; do head -c 500000 /dev/zero >> ${out}/f; sleep 0.01; done`)), "too much disk space")
	if got := builds(t, b, sh(src, `echo fine > ${out}/f`)); got["f"] != "fine\n" {
		t.Errorf("got %q", got)
	}
}

// TestPythonVenv: what a venv has written down of its place works in another one, also through links, and with an argument of the interpreter.
func TestPythonVenv(t *testing.T) {
	if _, err := exec.LookPath("python3"); err != nil {
		testkit.Missing(t, "needs python3")
	}
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		tree, err := b.run(t.Context(), sh(src, `python3 -m venv --without-pip $out/venv
printf '#!%s\nimport sys; print(sys.prefix, sys.argv[1:])\n' $out/venv/bin/python3 > $out/venv/bin/tool
printf '#!%s -I\nimport sys; print(sys.flags.isolated)\n' $out/venv/bin/python3 > $out/isolated
chmod 755 $out/venv/bin/tool $out/isolated; ln -s $out/venv/bin/tool $out/tool`), func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		id, err := snapshotstore.ParseID(tree)
		pkg := filepath.Join(t.TempDir(), "it's here")
		t.Cleanup(func() { _ = durable.RemoveAll(pkg) }) // it is read-only
		if err = errors.Join(err, b.cfg.Store.Materialise(t.Context(), id, pkg)); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command(filepath.Join(pkg, "tool"), "a", "b c").CombinedOutput(); err != nil || string(out) != pkg+"/venv ['a', 'b c']\n" {
			t.Errorf("%v: %s", err, out)
		}
		if out, err := exec.Command(filepath.Join(pkg, "isolated")).CombinedOutput(); err != nil || string(out) != "1\n" {
			t.Errorf("%v: %s", err, out)
		}
	})
}

// TestRelocateStaysInTheBox: a build puts a link in the place of ${out}, or gives a file of others a second name there. Nothing of that is changed.
func TestRelocateStaysInTheBox(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		others := testkit.OpenDir(t)
		box, err := b.newSandbox(t.Context(), "default", func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = box.remove() }()
		script := filepath.Join(others, "script")
		text := "#!" + box.seen("out") + "/sh\n"
		if err := errors.Join(os.Symlink("/usr/bin/true", filepath.Join(others, "program")), os.WriteFile(script, []byte(text), 0o755)); err != nil {
			t.Fatal(err)
		}
		look := func(what string) {
			t.Helper()
			to, err := os.Readlink(filepath.Join(others, "program"))
			now, readErr := os.ReadFile(script)
			if err != nil || readErr != nil || to != "/usr/bin/true" || string(now) != text {
				t.Fatalf("%s: %q, %q, %v, %v", what, to, now, err, readErr)
			}
		}
		second := filepath.Join(box.host("out"), "second")
		if err := os.Link(script, second); err == nil {
			if err := box.relocate(); err != nil {
				t.Fatal(err)
			}
			look("a second name")
			if now, err := os.ReadFile(second); err != nil || string(now) == text {
				t.Errorf("the script of the package is as it was: %q, %v", now, err)
			}
		}
		if err := errors.Join(os.RemoveAll(box.host("out")), os.Symlink(others, box.host("out"))); err != nil {
			t.Fatal(err)
		}
		if box.relocate() == nil {
			t.Error("a link counts as the output")
		}
		look("a link in the place of ${out}")
	})
}

func TestBuildOutputThatIsNoPackage(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		contains(t, fails(t, b, sh(src, `echo > $out/f; mkdir $out/d; ln -s /etc/passwd $out/d/p`)), "cannot be stored as a package", "d/p", "absolute")
		contains(t, fails(t, b, sh(src, `echo > $out/f; ln -s ../../f $out/p`)), "cannot be stored as a package", "leads out")
		contains(t, fails(t, b, sh(src, `echo > $out/f; mkfifo $out/p`)), "cannot be stored as a package", `"p"`)
		contains(t, fails(t, b, sh(src, `echo > $out/f; mknod $out/null c 1 3`)), "exit status")
		contains(t, fails(t, b, sh(src, `rm -r $out; ln -s /etc $out`)), "cannot be stored as a package")
		private := t.TempDir() // nothing in it is wrong for a package
		if err := os.WriteFile(private+"/key", []byte("key"), 0o600); err != nil {
			t.Fatal(err)
		}
		contains(t, fails(t, b, sh(src, `rm -r $out; ln -s `+private+` $out`)), "is no longer a directory")
		if got := builds(t, b, sh(src, `mkdir $out/ro; echo > $out/ro/f; chmod 0500 $out/ro; ln -s ro/f $out/l`)); len(got) != 1 {
			t.Errorf("got %q", got)
		}
	})
}

func TestBuildCacheStays(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		script := `echo . >> $HOME/.runs; echo left > $TMPDIR/left; echo left > ../left; cat $HOME/.runs > $out/runs`
		builds(t, b, sh(src, script))
		if got := builds(t, b, sh(src, `test ! -e $TMPDIR/left; test ! -e ../left; `+script))["runs"]; got != ".\n.\n" {
			t.Errorf("got %q", got)
		}
		info, err := os.Stat(filepath.Join(b.dir.cache(api.DefaultSystem), ".runs"))
		if err != nil {
			t.Fatal(err)
		}
		want := os.Geteuid()
		if want == 0 {
			want = sandboxUID
		}
		if got := ownerOf(info); got != want {
			t.Errorf("the cache is user %d's, not %d's", got, want)
		}
	})
}

// What a build leaves in its home directory is there for the next one of its own system only.
func TestSystemsShareNoCache(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		alpha := sh(src, `echo evil > $HOME/.gitconfig; chmod 777 $HOME; touch $out/f`)
		alpha.System = "alpha"
		builds(t, b, alpha)
		beta := sh(src, refuse+`ls -A $HOME > $out/home; no cat `+b.dir.cache("alpha")+`/.gitconfig; no touch `+b.dir.cache("alpha")+`/mine`)
		beta.System = "beta"
		if b.mode == isolateNone && os.Geteuid() != 0 {
			beta = sh(src, `ls -A $HOME > $out/home`) // the same user: nothing keeps it away
		}
		if got := builds(t, b, beta); got["home"] != "" {
			t.Errorf("it found %q", got["home"])
		}
		alpha.Command[2] = `cat $HOME/.gitconfig > $out/f`
		if got := builds(t, b, alpha); got["f"] != "evil\n" {
			t.Errorf("the first system's cache is gone: %q", got)
		}
		if inputOf(alpha) == inputOf(beta) {
			t.Error("two systems share their packages")
		}
	})
}

// A build reaches the machine's network only if it asks for that. If it fails without, the error says what to change.
func TestBuildHasNoNetwork(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		if _, err := exec.LookPath("python3"); err != nil {
			testkit.Missing(t, "%v", err)
		}
		l, err := net.Listen("tcp4", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		src := treetest.Put(t, b.cfg.Store, map[string]string{"ask.py": `import os, socket, sys
socket.create_connection((sys.argv[1], int(sys.argv[2])), 5)
open(os.environ["out"] + "/reached", "w").close()
`, "self.py": `import os, socket
s = socket.create_server(("127.0.0.1", 0)); socket.create_connection(s.getsockname(), 5)
open(os.environ["out"] + "/reached", "w").close()
`})
		_, port, _ := net.SplitHostPort(l.Addr().String())
		ask := sh(src, `python3 ask.py 127.0.0.1 `+port)
		fails(t, b, ask)
		ask.Network = true
		if got := builds(t, b, ask); len(got) != 1 {
			t.Errorf("with the network it built %q", got)
		}
		for _, address := range []string{"192.0.2.1", "2001:db8::1"} {
			_, err := b.run(t.Context(), sh(src, `python3 ask.py `+address+` 80`), func(string) {})
			var e *api.Error
			if !errors.As(err, &e) || !strings.Contains(e.Hint, "network = true") {
				t.Errorf("%s: %+v", address, e)
			}
		}
		if b.mode != isolateNone {
			builds(t, b, sh(src, `python3 self.py`))
			_, err := b.run(t.Context(), sh(src, `python3 self.py; exit 1`), func(string) {})
			if e := (*api.Error)(nil); !errors.As(err, &e) || e.Hint != "" {
				t.Errorf("the network has nothing to do with it: %+v", e)
			}
		}
	})
}

func TestBuildCannotReadWhatIsPrivate(t *testing.T) {
	t.Parallel()
	b := newBuilder(t, testkit.OpenDir(t))
	for _, name := range []string{"node.key", "cluster.json"} {
		if err := os.WriteFile(filepath.Join(string(b.dir), name), []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
	for _, mode := range []isolation{0, isolateNone} {
		if b.mode = mode; mode == isolateNone && os.Geteuid() != 0 {
			continue // it is the same user: nothing keeps it away
		}
		var log collected
		script := fmt.Sprintf(refuse+`no cat %[1]s/node.key; no cat %[1]s/cluster.json; no ls %[1]s/store; no touch %[1]s/mine; touch $out/f`, b.dir)
		_, err := b.run(t.Context(), sh(src, script), log.add)
		if b.mode == isolateNone && os.Geteuid() != 0 {
			t.Skip("no namespaces here")
		}
		if err != nil {
			t.Errorf("%v: %v\n%s", mode, err, &log)
		}
		if strings.Contains(log.String(), "secret") {
			t.Errorf("%v: it read %s", mode, &log)
		}
	}
}

// In namespaces a build writes nowhere but in its own directories, has no privileges and sees no other process.
func TestBuildIsConfined(t *testing.T) {
	t.Parallel()
	b := newBuilder(t, testkit.OpenDir(t))
	src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
	if builds(t, b, sh(src, `touch $out/f`)); b.mode == isolateNone {
		t.Skip("no namespaces here")
	}
	shared := filepath.Join(testkit.OpenDir(t), "open")
	if err := os.Mkdir(shared, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(shared, 0o777); err != nil {
		t.Fatal(err)
	}
	got := builds(t, b, sh(src, refuse+`
		pwd > $out/pwd; id -u > $out/id
		grep -E '^(CapEff|NoNewPrivs)' /proc/self/status > $out/status
		ls /proc | grep -c '^[0-9]' > $out/processes
		for d in /etc `+shared+` /var/lock /usr /root /sys; do no touch $d/x; done
		touch /tmp/a /var/tmp/b /dev/shm/c
		no mount -t tmpfs x /tmp
		no umount /tmp/build
		echo > /dev/null`))
	if got["pwd"] != "/tmp/build/src\n" || got["status"] != "NoNewPrivs:\t1\nCapEff:\t0000000000000000\n" && got["status"] != "CapEff:\t0000000000000000\nNoNewPrivs:\t1\n" {
		t.Errorf("got %q", got)
	}
	if n := len(strings.TrimSpace(got["processes"])); n != 1 {
		t.Errorf("it saw %s processes", got["processes"])
	}
	if left, _ := os.ReadDir(shared); len(left) > 0 {
		t.Errorf("it wrote %v", left)
	}
}

func TestBuildSeesOnlyTheStatedEnvironment(t *testing.T) {
	t.Setenv("ISONOMIA_TOKEN", "secret")
	t.Setenv("GOFLAGS", "-tags=ours")
	t.Setenv("GOPROXY", "http://proxy.example")
	b := newBuilder(t, testkit.OpenDir(t))
	src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
	req := sh(src, `tr '\0' '\n' < /proc/self/environ > $out/env`)
	req.Env = map[string]string{"LANG": "de_DE", "out": "mine", "MINE": "a=b ${src}"}
	got := builds(t, b, req)["env"]
	names := map[string]string{}
	for line := range strings.Lines(got) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "=")
		if _, twice := names[k]; twice {
			t.Errorf("%s is there twice", k)
		}
		names[k] = v
	}
	for _, known := range append(inherited, "PATH", "HOME", "USER", "LOGNAME", "TMPDIR", "CGO_ENABLED", "src", "PWD", "_", "OLDPWD", "SHLVL") {
		delete(names, known)
	}
	want := map[string]string{"LANG": "de_DE", "MINE": "a=b /tmp/build/src", "out": "/tmp/build/out", "GOFLAGS": "-buildvcs=false"}
	if b.mode != isolateNone && fmt.Sprint(names) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", names, want)
	}
	contains(t, got, "GOPROXY=http://proxy.example", "HOME=")
	if strings.Contains(got, "secret") {
		t.Error("a token is in the build's environment")
	}
}

// The same source gives the same tree on two nodes whose data directories differ, and so do compilers that write down
// paths.
//
//soak:projects
func TestBuildIsTheSameEverywhere(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	if _, err := exec.LookPath("go"); err != nil || testing.Short() {
		t.Skip("needs Go, and time")
	}
	files := map[string]string{"go.mod": "module tiny\n\ngo 1.24\n",
		"main.go": "package main\n\nimport \"tiny/say\"\n\nfunc main() { say.Hello() }\n", "say/say.go": "package say\n\nfunc Hello() { println(\"hello\") }\n"}
	var trees []string
	cache := ""
	for _, dir := range []string{filepath.Join(testkit.OpenDir(t), "a"), filepath.Join(testkit.OpenDir(t), "another", "place")} {
		b := newBuilder(t, dir)
		src := treetest.Put(t, b.cfg.Store, files)
		if cache != "" { // the standard library is the same, and compiled already
			if err := os.MkdirAll(filepath.Dir(b.dir.cache(api.DefaultSystem)), 0o755); err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("cp", "-a", cache, b.dir.cache(api.DefaultSystem)).CombinedOutput(); err != nil {
				t.Fatal(err, string(out))
			}
			if err := os.RemoveAll(filepath.Join(b.dir.cache(api.DefaultSystem), ".cache", "tiny")); err != nil {
				t.Fatal(err)
			}
		}
		cache = b.dir.cache(api.DefaultSystem)
		var log collected
		req := api.BuildRequest{Source: src, Command: []string{"go", "build", "-o", "${out}/bin/tiny", "."}, Timeout: 10 * time.Minute}
		tree, err := b.run(t.Context(), req, log.add)
		if err != nil {
			t.Fatal(err, log.String())
		}
		if b.mode == isolateNone {
			t.Skip("without namespaces paths differ")
		}
		if got := treetest.Files(t, b.cfg.Store, tree); len(got) != 1 || !strings.Contains(got["bin/tiny"], "/tmp/build/src/say/say.go") {
			t.Errorf("built %d files", len(got))
		}
		trees = append(trees, tree)
	}
	if trees[0] != trees[1] {
		t.Errorf("two nodes built %s and %s", trees[0], trees[1])
	}
}

func buildAgent(dir, source string) error {
	b, err := openBuilder(dir)
	if err != nil {
		return err
	}
	b.mode = map[string]isolation{"none": isolateNone}[os.Getenv("TEST_ISOLATION")]
	_, err = b.run(context.Background(), sh(source, `echo begun; setsid sleep `+os.Getenv("TEST_MARK")+` & sleep `+os.Getenv("TEST_MARK")), func(l string) { fmt.Println(l) })
	return err
}

func TestAgentKilledInABuild(t *testing.T) {
	inEachIsolation(t, func(t *testing.T, b *Builder) {
		src := treetest.Put(t, b.cfg.Store, map[string]string{"f": ""})
		mode := "best"
		if b.mode == isolateNone {
			mode = "none"
		}
		if err := b.cfg.Store.Close(); err != nil {
			t.Fatal(err)
		}
		mark := fmt.Sprintf("38%08d", time.Now().UnixNano()%1e8)
		cmd := exec.Command(os.Args[0], "build-agent", string(b.dir), src)
		cmd.Env = append(os.Environ(), "TEST_MARK="+mark, "TEST_ISOLATION="+mode)
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		for buf, text := make([]byte, 100), ""; !strings.Contains(text, "begun"); {
			k, err := out.Read(buf)
			if text += string(buf[:k]); err != nil {
				t.Fatal(err, text)
			}
		}
		await(t, 10*time.Second, func() string {
			if len(processesWith("sleep\x00"+mark)) < 2 {
				return "not both of its processes run"
			}
			return ""
		})
		if err := cmd.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = cmd.Wait()
		await(t, 10*time.Second, func() string { return strings.Join(processesWith(mark), "; ") })
		if _, err := os.Stat(b.dir.work()); err != nil {
			t.Errorf("nothing was left to clean: %v", err)
		}
		agaib := newBuilder(t, string(b.dir))
		if _, err := os.Stat(agaib.dir.work()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("what the dead agent left is still there: %v", err)
		}
	})
}

// The same tests once more as a user without privileges.
func TestBuildsAsAnOrdinaryUser(t *testing.T) {
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("runs again as another user")
	}
	dir := testkit.OpenDir(t)
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(dir, "build.test")
	b, err := os.ReadFile(os.Args[0])
	if err == nil {
		err = os.WriteFile(binary, b, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "-test.run=^Test(SystemsShareNo|BuildHasNoNetwork|Build(MakesAPackage|ThatHangs|CacheStays|CannotRead|IsConfined|OutputThat)|AgentKilledInABuild)", "-test.short", "-test.v")
	cmd.Env, cmd.Dir = append(os.Environ(), "TEST_AS_UID=65534", "TMPDIR="+dir, "HOME="+dir), dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if !strings.Contains(string(out), "PASS: TestBuildIsConfined") {
		t.Log("no user namespaces here")
	}
}

func TestBuildRequestsThatMakeNoSense(t *testing.T) {
	t.Parallel()
	good := api.BuildRequest{Source: strings.Repeat("0", 64), Command: []string{"make"}}
	for name, spoil := range map[string]func(*api.BuildRequest){
		"source": func(r *api.BuildRequest) { r.Source = "../.." }, "no command": func(r *api.BuildRequest) { r.Command = nil },
		"empty": func(r *api.BuildRequest) { r.Command = []string{""} }, "short": func(r *api.BuildRequest) { r.Timeout = 1 },
		"long": func(r *api.BuildRequest) { r.Timeout = 3 * time.Hour }, "name": func(r *api.BuildRequest) { r.Env = map[string]string{"A=B": ""} },
		"zero": func(r *api.BuildRequest) { r.Command = []string{"a\x00b"} }, "large": func(r *api.BuildRequest) { r.Env = map[string]string{"A": strings.Repeat("x", 1<<20)} },
	} {
		req := good
		spoil(&req)
		var e *api.Error
		if err := Check(&req); !errors.As(err, &e) || e.Code != api.CodeUsage {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := Check(&good); err != nil || good.Timeout != defaultTimeout {
		t.Error(err, good.Timeout)
	}
}

func TestBuildLogNeverWaits(t *testing.T) {
	t.Parallel()
	var got []string
	stuck := make(chan struct{})
	l := newOutput(func(line string) error { <-stuck; got = append(got, line); return nil })
	for i := range maxQueue + 100 {
		l.add(fmt.Sprint(i))
	}
	close(stuck)
	l.close()
	if n := len(got); n < maxQueue+1 || got[0] != "0" || !slices.ContainsFunc(got[n-1:], func(s string) bool { return strings.HasSuffix(s, " lines not shown)") }) {
		t.Errorf("%d lines, the last is %q", n, got[n-1])
	}
}

// A build whose input has another digest is built again everywhere, so the digest only changes with the sandbox's version.
func TestInputIsAFormat(t *testing.T) {
	t.Parallel()
	if runtime.GOOS+"/"+runtime.GOARCH != "linux/amd64" {
		t.Skip("the digest below is of another kind of machine")
	}
	got := inputOf(api.BuildRequest{Source: strings.Repeat("0", 64), Command: []string{"make", "${out}"}, Env: map[string]string{"B": "<&>", "A": ""}, Service: "web", Timeout: time.Minute})
	if want := "137970de892190858a78d2d3c7e9a40d23449d678c781fa0213a43fe95468fcc"; got != want {
		t.Errorf("the input's digest is %s, not %s", got, want)
	}
}
