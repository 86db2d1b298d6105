package runner

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func init() {
	Work("echo", func(args []string) error {
		if args[0] == "fail" {
			return errors.New("as it was told")
		}
		fmt.Println(args, os.Getuid())
		return nil
	})
}

// nobody owns the states of these tests.
var nobody = &User{UID: 65534, GID: 65534}

// state makes a directory that only root can reach, with the state of nobody in it, and a secret beside it.
func state(t *testing.T) (dir, secret string) {
	t.Helper()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "only root can run programs as others")
	}
	top := t.TempDir()
	dir, secret = filepath.Join(top, "a", "state"), filepath.Join(top, "a", "secret")
	err := errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, 65534, 65534), os.Chmod(top, 0o700),
		os.WriteFile(secret, []byte("secret"), 0o644), os.Symlink(secret, filepath.Join(dir, "link")), os.Symlink("/etc/shadow", filepath.Join(dir, "shadow")))
	if err != nil {
		t.Fatal(err)
	}
	return dir, secret
}

// TestView: a program sees its state, where it is, and nothing that lies elsewhere, whatever links say; it has no rights but its user's.
func TestView(t *testing.T) {
	t.Parallel()
	dir, secret := state(t)
	run := func(v *View, script string) (string, error) {
		return Output(t.Context(), Command{Program: "sh", Args: []string{"-c", script}, Dir: dir, User: nobody, View: v})
	}
	if out, err := run(&View{Write: []string{dir}}, "id -u; id -G; echo x > new; cat "+dir+"/new; umask; cat /dev/null; echo > ${TMPDIR:-/tmp}/x"); err != nil || out != "65534\n65534\nx\n0022\n" {
		t.Errorf("%q, %v", out, err)
	}
	if _, err := run(&View{Write: []string{dir}}, "/usr/bin/test -r "+dir+"/new"); err != nil {
		t.Errorf("access(2) refuses a file of the view: %v", err)
	}
	if _, err := run(&View{Write: []string{dir}}, "echo x >link || truncate -s 0 link || rm "+secret); err == nil {
		t.Error("a file outside the view was changed")
	}
	if _, err := run(&View{Write: []string{dir}}, "chown 1 new"); err == nil {
		t.Error("the program has kept a capability of root")
	}
	for _, path := range []string{"link", "shadow", secret, "/etc/shadow", "/proc/1/root/etc/passwd", "/root", "/work", "/dev/tty"} {
		if out, err := run(&View{Read: []string{dir}}, "cat "+path+" || ls "+path+"/."); err == nil {
			t.Errorf("%s can be read: %q", path, out)
		}
	}
	if _, err := run(&View{Read: []string{dir}}, "echo x > other"); err == nil {
		t.Error("what should only be read was written to")
	}
	if _, err := run(&View{Read: []string{filepath.Join(dir, "absent")}}, "true"); err == nil {
		t.Error("a view of what is absent")
	}
	// As root, as a client of a server that wants root: it has no capability and no other file either.
	root := Command{Program: "sh", Args: []string{"-c", "cat " + dir + "/shadow"}, View: &View{Write: []string{dir}}}
	if out, err := Output(t.Context(), root); err == nil {
		t.Errorf("root reads %q", out)
	}
	root.Args[1] = "grep CapEff /proc/self/status; cat " + secret + "; chown 1:1 " + dir
	if out, err := Output(t.Context(), root); err == nil {
		t.Errorf("root may give files away: %q", out)
	}
}

// TestViewOfNamed: what a model names as a socket or as programs does not lead past a closed directory.
func TestViewOfNamed(t *testing.T) {
	t.Parallel()
	_, secret := state(t)
	named := []string{filepath.Dir(secret)}
	for _, c := range []Command{{View: &View{Sockets: named}}, {View: &View{}, Dirs: named}} {
		c.Program, c.Args, c.User = "sh", []string{"-c", "cat " + secret + "; echo ran"}, nobody
		if out, err := Output(t.Context(), c); err != nil || out != "ran\n" {
			t.Errorf("%+v: %q, %v", c, out, err)
		}
	}
}

// TestSelf: work of this program's own runs in a process as the state's owner.
func TestSelf(t *testing.T) {
	t.Parallel()
	dir, _ := state(t)
	c := Command{Program: Self, Args: []string{"echo", "a", "b"}, User: nobody, View: &View{Write: []string{dir}}}
	if out, err := Output(t.Context(), c); err != nil || out != "[a b] 65534\n" {
		t.Errorf("%q, %v", out, err)
	}
	c.Args[1] = "fail"
	if _, err := Output(t.Context(), c); err == nil || !strings.Contains(err.Error(), "as it was told") {
		t.Error(err)
	}
}

// TestWithoutMounts runs the tests above as in a container, where root may not mount.
func TestWithoutMounts(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("setpriv"); err != nil || os.Geteuid() != 0 {
		testkit.Missing(t, "needs root and setpriv")
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	lacks := []string{"-sys_admin"}
	if version, _ := landlockVersion(); version >= landlockTruncates {
		lacks = append(lacks, "-sys_admin,-dac_read_search") // as under Docker
	}
	for _, dropped := range lacks {
		out, err := exec.Command("setpriv", "--bounding-set", dropped, exe, "-test.run", "TestView$|TestSelf$").CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v: %s", dropped, err, out)
		}
	}
}
