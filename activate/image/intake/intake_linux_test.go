package intake

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func shell(t *testing.T, dir, script string, input io.Reader) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Stdin = dir, input
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func archiveOf(t *testing.T, s Source) []byte {
	t.Helper()
	var out bytes.Buffer
	v, err := s.Survey(t.Context())
	if err = errors.Join(err, v.WriteTar(t.Context(), &out)); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestTarUnpacksWhatWasThere(t *testing.T) {
	t.Parallel()
	from, to := t.TempDir(), t.TempDir()
	shell(t, from, `mkdir -m 700 d empty; echo key > d/key; chmod 600 d/key; ln d/key again; ln -s /etc outside; mkfifo pipe
		echo x > "$(printf 'latin\344')"; touch -d @1600000000.5 again; echo secret > .env`, nil)
	source := Source{Path: from, Skip: func(rel string, _ bool) bool { return rel == ".env" }}
	archive := archiveOf(t, source)
	const list = `-printf '%p %M %n %U %T@ %l\n' | sort`
	if got, want := shell(t, to, "tar -xp; find . "+list, bytes.NewReader(archive)), shell(t, from, "find . ! -name .env "+list, nil); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if !bytes.Equal(archiveOf(t, source), archive) {
		t.Error("a second archive differs, so no upload could resume")
	}
	if shell(t, to, "gzip > all.tgz", bytes.NewReader(archive)); !bytes.Equal(archiveOf(t, Source{Path: filepath.Join(to, "all.tgz")}), archive) {
		t.Error("an archive with gzip differs")
	}
}

func TestADeviceIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testkit.MakeDevice(t, filepath.Join(dir, "disk"))
	if _, err := (Source{Path: dir}).Survey(t.Context()); err == nil || !strings.Contains(err.Error(), `"disk" is a device`) {
		t.Errorf("got %v", err)
	}
}

func TestASourceInUseIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	shell(t, dir, "echo 1 > table", nil)
	v, err := Source{Path: dir}.Survey(t.Context())
	testkit.Check(t, err)
	shell(t, dir, "echo 2 >> table", nil)
	var out bytes.Buffer
	if err := v.WriteTar(t.Context(), &out); !errors.Is(err, ErrInUse) || bytes.HasSuffix(out.Bytes(), make([]byte, 1024)) {
		t.Errorf("a changed source: %v", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "table"), os.O_RDWR, 0)
	testkit.Check(t, err)
	defer f.Close()
	if _, err := (Source{Path: dir}).Survey(t.Context()); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), "has table open") {
		t.Errorf("an idle writer: %v", err)
	}
}
