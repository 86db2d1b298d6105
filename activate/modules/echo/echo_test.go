package echo

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

// TestMain makes the test binary the keeper: BINARY keeper DIR.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "keeper" {
		if err := keeper.Main(os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestItSaysWhatIsAsked(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "echo") // short: sockets are in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	k, err := keeper.Ensure(t.Context(), dir, os.Args[0], []string{"keeper", dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := k.Shutdown(ctx, time.Second); err != nil {
			t.Error(err)
		}
	})
	m := New(k, slog.New(slog.DiscardHandler))
	in := activate.Instance{ID: "n1/web", Attempt: 1, Service: "web", Node: "n1", Container: "echo", Type: Type,
		StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"), LogDir: filepath.Join(dir, "logs")}
	if os.Geteuid() == 0 {
		in.Spec.UID, in.Spec.GID = 12345, 12345
	}
	for _, step := range []func(context.Context, activate.Instance) error{m.Prepare, m.Start, m.Stop} {
		if err := step(t.Context(), in); err != nil {
			t.Fatal(err)
		}
	}
	if all, err := m.Observe(t.Context()); err != nil || len(all) != 0 {
		t.Errorf("after the end there is %+v, %v", all, err)
	}
	var said []string
	for line, err := range logs.Read(t.Context(), in.LogDir, in.Service, 100) {
		if err != nil {
			t.Fatal(err)
		}
		said = append(said, line.Text)
	}
	all := strings.Join(said, "\n")
	for _, want := range []string{"activate web in container echo", "ISONOMIA_NODE=n1", "deactivate web in container echo"} {
		if !strings.Contains(all, want) {
			t.Errorf("it did not say %q, but\n%s", want, all)
		}
	}
}
