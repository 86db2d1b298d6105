package statedir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func fill(text string) func(string) error {
	return func(dir string) error {
		return errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "f"), []byte(text), 0o644))
	}
}

// TestMakeIsAllOrNothing lets a making fail, and crash, at each of its points.
func TestMakeIsAllOrNothing(t *testing.T) {
	t.Parallel()
	p := Place(filepath.Join(t.TempDir(), "state"))
	is := func(want string) {
		t.Helper()
		dir, _, err := p.Find()
		got, _ := os.ReadFile(filepath.Join(dir, "f"))
		if err != nil || string(got) != want {
			t.Fatalf("%q in %q, not %q: %v", got, dir, want, err)
		}
	}
	broken := errors.New("broken")
	half := func(dir string) error { return errors.Join(fill("half")(dir), broken) }
	if err := p.Make(half); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	is("")
	if _, err := os.Lstat(p.fresh()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
	if err := fill("of an agent that died")(p.fresh()); err != nil {
		t.Fatal(err)
	}
	is("")
	if err := p.Make(fill("one")); err != nil {
		t.Fatal(err)
	}
	is("one")
	if err := p.Make(half); !errors.Is(err, broken) {
		t.Fatal(err)
	}
	is("one")
	if err := p.Make(fill("two")); err != nil {
		t.Fatal(err)
	}
	is("two")
	if fi, err := os.Stat(p.keep()); err != nil || fi.Mode().Perm() != 0o700 {
		t.Errorf("others can look into what is kept: %v %v", fi.Mode(), err)
	}
	if err := errors.Join(p.Open(), p.Open()); err != nil {
		t.Fatal(err)
	}
	if err := p.Make(fill("three")); err == nil {
		t.Error("replaced what is live")
	}
	if err := p.Delete(); err == nil {
		t.Error("deleted what is live")
	}
	is("two")
	if err := errors.Join(p.Close(t.Context(), 0), p.Close(t.Context(), 0)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.Delete(), p.Delete()); err != nil {
		t.Fatal(err)
	}
	is("")
	if err := p.Open(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("opened nothing: %v", err)
	}
}

func TestGiveFollowsNoLinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	outside := filepath.Join(dir, "outside")
	in := filepath.Join(dir, "in")
	err := errors.Join(os.WriteFile(outside, nil, 0o600), os.Mkdir(in, 0o700), os.Symlink(outside, filepath.Join(in, "link")), os.WriteFile(filepath.Join(in, "x"), nil, 0o500))
	if err != nil {
		t.Fatal(err)
	}
	var owner *Owner
	if os.Geteuid() == 0 {
		owner = &Owner{1234, 1235}
	}
	if err := Give(in, owner); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]fs.FileMode{outside: 0o600, in: fs.ModeDir | fs.ModeSetgid | 0o770, filepath.Join(in, "x"): 0o550} {
		if fi, err := os.Stat(path); err != nil || fi.Mode() != want {
			t.Errorf("%s: %v, %v", path, fi.Mode(), err)
		}
	}
}

// Files that an earlier instance wrote under another number become the new one's; what is others' stays theirs, and
// links lead nowhere.
func TestAdopt(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root gives files away")
	}
	outside := filepath.Join(t.TempDir(), "outside")
	dir := filepath.Join(t.TempDir(), "state")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.WriteFile(outside, nil, 0o600))
	must(os.Lchown(outside, 50001, 50001))
	must(os.MkdirAll(filepath.Join(dir, "sub"), 0o755))
	for name, uid := range map[string]int{"file": 50001, "sub/file": 50001, "other": 50007, "root": 0} {
		must(os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		must(os.Lchown(filepath.Join(dir, name), uid, uid))
	}
	must(os.Symlink(outside, filepath.Join(dir, "link")))
	for _, name := range []string{"", "sub", "link"} {
		must(os.Lchown(filepath.Join(dir, name), 50001, 50001))
	}
	for range 2 {
		must(Adopt(dir, &Owner{50002, 50003}))
		for name, want := range map[string]Owner{"": {50002, 50003}, "file": {50002, 50003}, "sub": {50002, 50003}, "sub/file": {50002, 50003},
			"link": {50002, 50003}, "other": {50007, 50007}, "root": {0, 0}, "../../outside": {}} {
			path := filepath.Join(dir, name)
			if name == "../../outside" {
				path, want = outside, Owner{50001, 50001}
			}
			fi, err := os.Lstat(path)
			must(err)
			if got := ownerOf(fi); got != want {
				t.Errorf("%q belongs to %v, not %v", name, got, want)
			}
		}
	}
	must(Adopt(filepath.Join(dir, "absent"), &Owner{1, 1}))
	must(Adopt(filepath.Join(dir, "link"), &Owner{1, 1}))
}

// TestLeftovers: what cannot be deleted costs a replacement nothing, and goes with the state.
func TestLeftovers(t *testing.T) {
	t.Parallel()
	p := Place(filepath.Join(t.TempDir(), "state"))
	if err := p.Make(fill("one")); err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(p.kept(), "f")
	if err := exec.Command("chattr", "+a", log).Run(); err != nil {
		testkit.Missing(t, "needs the right to make a file append-only: chattr: %v", err)
	}
	for range 2 {
		if err := p.Make(fill("two")); err != nil {
			t.Fatal(err)
		}
	}
	if b, err := os.ReadFile(log); err != nil || string(b) != "two" {
		t.Errorf("%q, %v", b, err)
	}
	if left := LeftoversOf(string(p)); len(left) != 1 {
		t.Errorf("left are %q", left)
	}
	if err := p.Delete(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(string(p)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("something is there still: %v", err)
	}
}

// TestRights: what the kernel takes from a program when it gets another owner is given back, and what no archive of files keeps can be noted.
func TestRights(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root gives files away")
	}
	script := `mkdir state; cd state; for f in helper server log; do echo x > $f; done; chmod 4755 helper; chmod 755 server; setcap cap_net_bind_service=ep server
		chown -R 50001:50001 .; chmod 4755 helper; setcap cap_net_bind_service=ep server; chattr +a log`
	sh := exec.Command("sh", "-ec", script)
	sh.Dir, sh.Env = filepath.Dir(dir), append(os.Environ(), "PATH=/usr/sbin:/sbin:/usr/bin:/bin")
	if out, err := sh.CombinedOutput(); err != nil {
		testkit.Missing(t, "%v: %s", err, out)
	}
	t.Cleanup(func() { _ = Remove(dir) })
	facts := map[string]string{}
	if err := surveyMarks(facts, dir); err != nil || facts["mark.log"] != "a" || !strings.HasPrefix(facts["mark.server"], " ") || len(facts) != 2 {
		t.Fatalf("%q, %v", facts, err)
	}
	if err := Adopt(dir, &Owner{50002, 50002}); err != nil {
		t.Fatal(err)
	}
	again := map[string]string{}
	if err := surveyMarks(again, dir); err != nil || !maps.Equal(facts, again) {
		t.Errorf("with another owner: %q, %v", again, err)
	}
	if fi, err := os.Stat(filepath.Join(dir, "helper")); err != nil || fi.Mode() != 0o755|fs.ModeSetuid || ownerOf(fi) != (Owner{50002, 50002}) {
		t.Errorf("%v, %v", fi, err)
	}
	other := filepath.Join(t.TempDir(), "copy")
	t.Cleanup(func() { _ = Remove(other) })
	if out, err := exec.Command("cp", "-r", dir, other).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := SetMarks(other, facts); err != nil {
		t.Fatal(err)
	}
	clear(again)
	if err := surveyMarks(again, other); err != nil || !maps.Equal(facts, again) {
		t.Errorf("in a copy: %q, %v", again, err)
	}
}

func TestSecurityAttributesComeBack(t *testing.T) {
	t.Parallel()
	const name = "security.NTACL"
	dir, other := t.TempDir(), t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/file", nil, 0o600), os.WriteFile(other+"/file", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	paths := []string{"/.", "/file"}
	for _, path := range paths {
		if err := unix.Setxattr(dir+path, name, []byte("\x00\xff"+path), 0); err != nil {
			t.Skip("only root can set such attributes:", err)
		}
	}
	var s Survey
	if err := errors.Join(s.MarkTop(dir), Walk(dir, s.addEntry)); err != nil {
		t.Fatal(err)
	}
	facts := map[string]string{}
	s.AddMarks(facts)
	if err := SetMarks(other, facts); err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		value := make([]byte, 100)
		if n, err := unix.Getxattr(other+path, name, value); err != nil || string(value[:n]) != "\x00\xff"+path {
			t.Errorf("%s has %q: %v", path, value, err)
		}
	}
}

// TestLongPaths: a state may be deeper than the kernel takes in one path.
func TestLongPaths(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	deep := strings.TrimSuffix(strings.Repeat(strings.Repeat("d", 200)+"/", 25), "/")
	if err := errors.Join(root.MkdirAll(deep, 0o755), root.WriteFile(deep+"/f", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	var last string
	if err := Walk(dir, func(e *Entry) error { last = e.Path; return nil }); err != nil || last != deep+"/f" {
		t.Errorf("%d bytes of path, %v", len(last), err)
	}
	if err := errors.Join(Give(dir, nil), SyncTree(dir)); err != nil {
		t.Error(err)
	}
}

func surveyMarks(facts map[string]string, dir string) error {
	var s Survey
	err := Walk(dir, s.readFlagsAndCapabilities)
	s.AddMarks(facts)
	return err
}
