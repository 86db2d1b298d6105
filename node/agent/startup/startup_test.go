package startup

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/health"
)

func TestWhatCountsAsProgress(t *testing.T) {
	dir := t.TempDir()
	var w Work
	progressed := func(shared bool) bool { return !w.LastProgress(t.Context(), []Dir{{dir, shared}}).IsZero() }
	os.WriteFile(filepath.Join(dir, "app.log"), []byte("waiting"), 0o600)
	if progressed(false) {
		t.Error("a log counts")
	}
	os.WriteFile(filepath.Join(dir, "journal"), []byte("records"), 0o600)
	if !progressed(false) {
		t.Error("data do not count")
	}
	if progressed(true) {
		t.Error("what another program may have written counts")
	}

	journal, err := os.Open(filepath.Join(dir, "journal"))
	testkit.Check(t, err)
	defer journal.Close()
	advances := func(offset int64) bool {
		before := w.LastProgress(t.Context(), []Dir{{Path: dir}})
		journal.Seek(offset, 0)
		w.Sample(os.Getpid())
		return w.LastProgress(t.Context(), []Dir{{Path: dir}}).After(before)
	}
	if got := []bool{advances(1), advances(3), advances(3), advances(1), advances(2)}; !slices.Equal(got, []bool{false, true, false, false, false}) {
		t.Errorf("only reading further is progress, got %v", got)
	}
}

func TestSockets(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Check(t, err)
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	testkit.Check(t, err)
	defer c.Close()
	port := health.Port{Number: l.Addr().(*net.TCPAddr).Port}
	if got := Listeners(os.Getpid()); !slices.Contains(got.Loopback, port) || slices.Contains(got.Open, port) {
		t.Errorf("%v in %+v", port, got)
	}
	if got := PeerPorts(os.Getpid()); !slices.Contains(got, port.Number) {
		t.Errorf("%v is not in %v", port, got)
	}
}
