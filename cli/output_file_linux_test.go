package cli

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestOutputKeepsPipesAndLinks(t *testing.T) {
	t.Parallel()
	for route, command := range map[string][]string{"GET /v1/snapshots/archive": {"snapshots", "export", "db"}, "GET /v1/profile": {"profile", "heap"}} {
		n, dir := newFakeNode(t), t.TempDir()
		n.mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "data") })
		pipe, link, file := filepath.Join(dir, "pipe"), filepath.Join(dir, "link"), filepath.Join(dir, "file")
		made := errors.Join(syscall.Mkfifo(pipe, 0o600), os.WriteFile(file, nil, 0o600), os.Symlink(file, link))
		reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		testkit.Check(t, made, err)
		invoke(t, n, append(command, "-o", pipe)).want(t, 0)
		invoke(t, n, append(command, "-o", link)).want(t, 0)
		piped, _ := io.ReadAll(reader)
		_ = reader.Close()
		if linked, _ := os.ReadFile(file); string(piped) != "data" || string(linked) != "data" {
			t.Errorf("%s: the pipe got %q, and the link's target %q", command, piped, linked)
		}
	}
}
