package confine

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestReaders(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.Missing(t, "needs root to read as others do")
	}
	dir := t.TempDir()
	inside := filepath.Join(dir, "package")
	path := filepath.Join(inside, "settings")
	for _, err := range []error{os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.Mkdir(inside, 0o755), os.WriteFile(path, []byte("secret"), 0o644),
		Readers(inside, []uint32{50002, 50001, 50002}, []uint32{50009, 50003}, false)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		uid, gid uint32
		may      bool
	}{{50001, 60000, true}, {50002, 60000, true}, {60000, 50003, true}, {60000, 50009, true}, {60000, 60000, false}, {50003, 50001, false}, {60000, 0, false}} {
		cmd := exec.Command("cat", path)
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: c.uid, Gid: c.gid}}
		if out, err := cmd.CombinedOutput(); (err == nil) != c.may {
			t.Errorf("%+v: %v %s", c, err, out)
		}
	}
	many := make([]uint32, 60_000/8) // no file system has room for them
	for i := range many {
		many[i] = uint32(100_000 + i)
	}
	if err := Readers(inside, many, nil, false); err != nil {
		t.Errorf("many services run from one package: %v", err)
	}
	if err := Readers(inside, nil, nil, true); err != nil {
		t.Fatal(err)
	}
	if fi, err := os.Stat(inside); err != nil || fi.Mode().Perm() != 0o755 {
		t.Errorf("for everybody: %v, %v", fi.Mode(), err)
	}
}
