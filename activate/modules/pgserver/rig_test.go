package pgserver

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestMain makes the test binary the keeper: `BINARY keeper DIR`.
func TestMain(m *testing.M) {
	testkit.SkipLongByDefault()
	if len(os.Args) == 3 && os.Args[1] == "keeper" {
		testkit.Exit(keeper.Main(os.Args[2]))
	}
	os.Exit(m.Run())
}

var rigPorts atomic.Int32

// rig is a module with a keeper, and an instance whose directory is too long for a socket.
type rig struct {
	*Module
	t  *testing.T
	in activate.Instance
}

func newRig(t *testing.T) *rig {
	t.Helper()
	if err := Available(); err != nil {
		testkit.Missing(t, "%v", err)
	}
	t.Parallel()
	r, dir, pid := &rig{t: t}, testkit.OpenDir(t), os.Getpid()
	exe, err := os.Executable()
	r.must(err)
	k, err := keeper.Ensure(t.Context(), dir, exe, []string{"keeper", dir})
	r.must(err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		r.must(r.Stop(ctx, r.in), k.Shutdown(ctx, 0))
	})
	r.Module = New(filepath.Join(dir, "marks"), k, slog.New(slog.DiscardHandler))
	r.in = activate.Instance{ID: "n1/postgres/1", Cluster: "c", System: "s", Service: "postgres", Container: Type, Type: Type, Credential: "secret", Settings: map[string]string{},
		StateDir: filepath.Join(dir, strings.Repeat("it's long ", 10)+"state"), RunDir: filepath.Join(dir, "run"), LogDir: filepath.Join(dir, "logs"),
		Spec: activate.Spec{UID: 70123, GID: 70123, Grace: time.Minute, Host: fmt.Sprintf("127.%d.%d.251", 1+pid%250, pid/250%250),
			Ports: map[string]int{"main": 20_000 + int(rigPorts.Add(1))}}}
	return r
}

func (r *rig) must(errs ...error) {
	r.t.Helper()
	testkit.Check(r.t, errs...)
}

func (r *rig) refused(err error, want string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		r.t.Errorf("got %v, want %q", err, want)
	}
}

func (r *rig) layout() Layout { return Layout(r.in.StateDir) }

func (r *rig) start() error {
	r.in.Attempt++
	return r.Start(r.t.Context(), r.in)
}

// want runs a query as the superuser, and compares its first value.
func (r *rig) want(database, query, want string) {
	r.t.Helper()
	c, err := pglocal.Connect(r.t.Context(), r.layout().Sockets(), database)
	r.must(err)
	defer c.Close()
	if got, err := c.Value(r.t.Context(), query); err != nil || got != want {
		r.t.Fatalf("%s: %q, want %q: %v", query, got, want, err)
	}
}
